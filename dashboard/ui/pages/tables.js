// The page "Tables": the largest and the busiest tables of TiDB.

import { each, h } from "../lib/dom.js";
import { count, some } from "../lib/format.js";
import { choice, format, withParameters } from "../lib/router.js";
import { health } from "../live.js";
import { chips, command, empty, panel, rowsTable, withTools } from "../parts.js";
import { optional, pending } from "../polled.js";
import { LOAD_HEADS, MEASURES, ranked, tableName, tablePlace, totalCells } from "./table-totals.js";

/** @typedef {import("../lib/router.js").Place} Place */

/** The server reads every Region for this list, and each reports its load once a minute. */
const AGAIN_MS = 60_000;
const ORDERS = /** @type {import("./table-totals.js").Measure[]} */ (Object.keys(MEASURES));

/** @type {string[]} */
export const topics = [];
export const title = () => "Tables";

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  const order = choice(place, "by", ORDERS, wrong);
  /** @type {import("../polled.js").Optional<import("../types.d.ts").TableList>} */
  const data = optional(() => "tables", AGAIN_MS);
  const rows = () => ranked(data.response.value?.rows ?? [], order);
  const body = h("tbody", null);
  each(body, rows, tablePlace, row);
  const status = () => {
    if (data.absent()) return empty("The PD leader runs an older version, which cannot list the tables.");
    if (health.value?.bootstrapped === false) return empty("Tables appear once the first store has started.");
    return data.response.value?.rows.length === 0 ? empty("No Region starts in a table of TiDB.") : pending(data)();
  };
  const note = () => {
    const omitted = data.response.value?.omitted;
    const more = omitted ? ` Smaller and less busy tables or partitions: ${count(omitted)} more.` : "";
    return `Each Region counts for the table in which it starts, with the size of one copy.${more}`;
  };
  const table = rowsTable("table-list", "Tables", ["Table", "Regions", "Size", ...LOAD_HEADS], body, [1, 2, 3, 4, 5]);
  const box = panel(
    "Largest and busiest tables",
    status,
    h("div", { hidden: () => rows().length === 0 }, table, h("p", { class: "explained" }, note)),
    h("div", { class: "next" }, command("pd-ctl why table")),
  );
  return [finder(), withTools(box, chips("Sort by", ORDERS, order, (by) => format(withParameters(place, { by }))))];
}

/** Opens any table, including those that the list leaves out. */
function finder() {
  const input = /** @type {HTMLInputElement} */ (h("input", { type: "search", placeholder: "db.table or ID" }));
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (input.value.trim()) location.hash = `#/table/${encodeURIComponent(input.value.trim())}`;
  };
  return h("form", { class: "controls filter", onsubmit }, h("label", null, "Table ", input), h("button", { type: "submit" }, "open"));
}

/** @param {import("../lib/dom.js").Signal<import("../types.d.ts").TableRow>} item */
function row(item) {
  const place = tablePlace(item.peek());
  const partitions = () => (item.value.partitions ? h("span", { class: "labels" }, some(item.value.partitions, "partition")) : "");
  return h(
    "tr",
    { tabindex: "-1", "data-row": place, "data-open": place, "data-why": place },
    h("th", { scope: "row", class: "wide" }, h("a", { href: place }, () => tableName(item.value)), partitions),
    ...totalCells(() => item.value.totals),
  );
}
