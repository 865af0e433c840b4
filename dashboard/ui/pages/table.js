// The page of one table: its size and load, its indexes, its stores and its placement rules.

import { each, effect, h, signal } from "../lib/dom.js";
import { amount, bytes, count } from "../lib/format.js";
import { ago, fact, panel, rowsTable, showMore, state, storeLink, subjectPlace, suggestions, withTools } from "../parts.js";
import { pending, polled } from "../polled.js";
import { keyPlace, notFound, tableQuery } from "./keys-find.js";
import { LOAD_HEADS, loadCells, numberCell, totalCells } from "./table-totals.js";

/** @typedef {import("../lib/router.js").Place} Place */
/** @typedef {import("../lib/dom.js").Signal<import("../types.d.ts").WhyTable | null>} Response */

/** The server checks every Region against the rules for this page. */
const AGAIN_MS = 30_000;
/** Stores that are shown at first. A button adds the same number again. */
const STORES_SHOWN = 10;

/** @type {string[]} */
export const topics = [];
/** @param {Place} place */
export const title = (place) => `Table ${place.argument || "?"}`;

/** With the parameter `else=key`, a name that no table has is searched as a key. @param {Place} place */
export function page({ argument: name, parameters }) {
  const [query, keyspace] = [tableQuery(name), parameters.get("keyspace")];
  if (keyspace) query.set("keyspace", keyspace);
  /** @type {import("../polled.js").Polled<import("../types.d.ts").WhyTable>} */
  const data = polled(() => `why/table?${query}`, AGAIN_MS);
  const { response } = data;
  effect(() => {
    if (data.error.value?.details?.status === 404 && parameters.get("else") === "key") location.replace(keyPlace(name));
  });
  const status = () => notFound(data.error.value, name, (table) => `#/table/${encodeURIComponent(table)}`) ?? pending(data)();
  const keys = () => `#/keys?${new URLSearchParams({ table: response.value?.table.name ?? name })}`;
  const box = panel("Size and load", status, () => overview(response));
  return [withTools(box, h("a", { href: keys }, "Heat map")), parts(response), stores(response), rules(response)];
}

/** @param {Response} response */
function overview({ value: why }) {
  if (!why) return "";
  const { load } = why.table.totals;
  const sentence = (/** @type {string} */ line) => h("li", null, `${line[0].toUpperCase()}${line.slice(1)}.`);
  return [
    h("p", { class: "summary", id: "table-summary" }, h("b", null, why.summary)),
    h(
      "dl",
      { class: "tally" },
      fact("Writes", amount(load.written_bytes, "bytes/s")),
      fact("Reads", amount(load.read_bytes, "bytes/s")),
      fact("Queries", amount(load.queries, "/s")),
      fact("Keys", count(why.table.totals.keys)),
    ),
    h("ul", { class: "plain" }, ...why.lines.map(sentence)),
    h("div", { class: "next" }, ...suggestions(why)),
  ];
}

/** A panel that is hidden while it has no rows. @param {() => unknown[]} rows @param {HTMLElement} box */
function unlessEmpty(rows, box) {
  effect(() => (box.hidden = rows().length === 0));
  return box;
}

/** @param {Response} response */
function parts(response) {
  const rows = () => response.value?.parts ?? [];
  const body = h("tbody", null);
  each(body, rows, (it) => it.name, (item) =>
    h("tr", null, h("th", { scope: "row", class: "wide" }, item.peek().name), ...totalCells(() => item.value.totals)),
  );
  const table = rowsTable("table-parts", "Rows and indexes", ["Part", "Regions", "Size", ...LOAD_HEADS], body, [1, 2, 3, 4, 5]);
  const note = () =>
    rows().some((it) => it.name === "mixed") ? h("p", { class: "explained" }, "Mixed Regions may hold several indexes, or an index and rows.") : "";
  return unlessEmpty(rows, panel("Rows and indexes", table, note));
}

/** @param {Response} response */
function stores(response) {
  const rows = () => response.value?.stores ?? [];
  const size = signal(STORES_SHOWN);
  const body = h("tbody", null);
  each(body, () => rows().slice(0, size.value), (it) => it.id, (item) =>
    h(
      "tr",
      { tabindex: "-1", "data-row": `store ${item.peek().id}` },
      h("th", { scope: "row", class: "wide" }, storeLink(item.peek().id)),
      numberCell("Replicas", () => count(item.value.replicas)),
      numberCell("Leaders", () => count(item.value.leaders)),
      numberCell("Size", () => bytes(item.value.bytes)),
      ...loadCells(() => item.value.load),
    ),
  );
  const heads = ["Store", "Replicas", "Leaders", "Size", ...LOAD_HEADS];
  const table = rowsTable("table-stores", "Stores of this table", heads, body, [1, 2, 3, 4, 5, 6]);
  const note = h("p", { class: "explained" }, "The busiest stores come first. Load counts for the store that leads a Region.");
  return unlessEmpty(rows, panel("Stores", table, showMore(size, () => rows().length), note));
}

/** @param {Response} response */
function rules(response) {
  const rows = () => response.value?.rules.rows ?? [];
  const body = h("tbody", null);
  each(body, rows, (it) => it.name, (item) => {
    const words = () => (item.value.problem ? ["not met", "blocked"] : response.value?.rules.learning ? ["unknown", "learning"] : ["met", "ok"]);
    return h(
      "tr",
      { tabindex: "-1", "data-row": `rule ${item.peek().name}` },
      h("th", { scope: "row" }, h("a", { href: subjectPlace({ rule: item.peek().name }) }, item.peek().name)),
      h("td", null, () => item.value.covers),
      h("td", { class: "wide" }, () => item.value.requires),
      h("td", { class: "wide" }, state(() => words()[0], () => words()[1]), () => (item.value.problem ? `: ${item.value.problem}` : "")),
    );
  });
  const table = rowsTable("rules", "Placement rules of this table", ["Rule", "Covers", "Requires", "State"], body);
  const note = h("p", { class: "explained" }, h("span", null, "The state applies to the Regions of this table. Checked ", ago(() => response.value?.rules.as_of_ms), "."));
  return unlessEmpty(rows, panel("Placement rules", table, note));
}
