// The hottest tables on the Overview.

import { effect, h } from "../lib/dom.js";
import { amount } from "../lib/format.js";
import { now } from "../live.js";
import { bar, empty, groupBy, panel, withTools } from "../parts.js";
import { pending, recorded } from "../polled.js";

/** @typedef {import("../types.d.ts").HeatMap} HeatMap */

/** The server records the load once a minute. */
const AGAIN_MS = 60_000;
const SPAN_MS = 15 * 60_000;
/** Most tables for each measure. */
const SHOWN = 3;

/** The hottest Region of each table, the hottest first. A Region outside of tables stands for itself. @param {HeatMap} map */
export const hottestTables = ({ hottest }) => [...groupBy(hottest, (it) => it.table ?? it.region).values()].map(([first]) => first);

export function section() {
  const [writes, reads] = ["write", "read"].map((measure) =>
    recorded(() => `heat?${new URLSearchParams({ measure, since_ms: String(Math.round(now.peek() - SPAN_MS)) })}`, AGAIN_MS),
  );
  const regions = () => [writes, reads].flatMap((it) => it.response.value?.hottest ?? []);
  const title = () => (regions().length && !regions().some((it) => it.table) ? "Hottest Regions" : "Hottest tables");
  const note = () => {
    if (regions().length) return h("p", { class: "explained" }, "Peak load per Region in the last 15 min");
    return writes.response.value && reads.response.value ? empty("No load in the last 15 min.") : "";
  };
  const waiting = () => pending(writes)() || pending(reads)();
  const box = panel(title, waiting, () => ranking("Writes", writes.response.value), () => ranking("Reads", reads.response.value), note);
  effect(() => (box.hidden = writes.absent()));
  return withTools(box, h("a", { href: "#/keys" }, "Heat map"));
}

/** @param {string} title @param {HeatMap | null} map */
function ranking(title, map) {
  const tables = map ? hottestTables(map).slice(0, SHOWN) : [];
  if (!map || !tables.length) return "";
  const rows = tables.map((it) =>
    h(
      "li",
      null,
      h("a", { href: `#/region/${it.region}`, title: it.keys_text }, it.table ?? `Region ${it.region}`),
      h("span", { class: "number whole" }, amount(it.rate, map.cells.unit)),
      bar(() => it.rate / tables[0].rate, null),
    ),
  );
  return [h("h3", null, title), h("ol", { class: "plain ranking" }, ...rows)];
}
