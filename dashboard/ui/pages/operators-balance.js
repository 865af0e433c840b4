// The account of balancing: what it has copied and transferred for each cause, and whether that helped.

import { h } from "../lib/dom.js";
import { bytes, count } from "../lib/format.js";
import { health } from "../live.js";
import { command, panel, rowsTable } from "../parts.js";
import { pending, recorded } from "../polled.js";

/** How often an open page updates the account. */
const AGAIN_MS = 10_000;
const HEADS = ["Cause", "Replicas copied", "Bytes copied", "Leader transfers"];

export function balancePanel() {
  /** @type {import("../polled.js").Optional<import("../types.d.ts").BalanceAccount>} */
  const data = recorded(() => "why/balance", AGAIN_MS);
  const isHidden = () => data.absent() || health.value?.bootstrapped === false;
  const box = panel(
    "Balancing",
    () => (isHidden() ? "" : pending(data)()),
    h("div", { id: "balance" }, () => {
      const account = data.response.value;
      return account ? [...account.periods.flatMap(period), sentence(account.sizes)] : "";
    }),
    h("div", { class: "next" }, command("pd-ctl why balance")),
  );
  return h("div", { hidden: isHidden }, box);
}

/** @param {import("../types.d.ts").BalancePeriod} it */
function period({ title, causes, load }) {
  const body = h("tbody", null, ...causes.map(row));
  return [h("h3", null, capital(title)), rowsTable("balance", `Balancing ${title}`, HEADS, body, [1, 2, 3]), sentence(load?.text)];
}

/** @param {import("../types.d.ts").BalanceCost} it */
function row(it) {
  const values = [count(it.replicas), bytes(it.bytes), count(it.transfers)];
  const cells = values.map((text, at) => h("td", { class: "number", "data-head": HEADS[at + 1] }, text));
  return h("tr", null, h("th", { scope: "row" }, it.cause), ...cells);
}

/** @param {string} text */
const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {string | null | undefined} text */
const sentence = (text) => (text ? h("p", null, `${capital(text)}.`) : "");
