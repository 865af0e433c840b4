// What the views of tables share: their measures, their links, and the cells with their sums.

import { h } from "../lib/dom.js";
import { amount, bytes, count } from "../lib/format.js";
import { format } from "../lib/router.js";

/** @typedef {import("../types.d.ts").TableRow} TableRow */
/** @typedef {import("../types.d.ts").TableTotals} TableTotals */
/** @typedef {keyof typeof MEASURES} Measure */

/** What tables are ranked by. The server's list has the leading tables of each. */
export const MEASURES = {
  size: (/** @type {TableTotals} */ it) => it.bytes,
  writes: (/** @type {TableTotals} */ it) => it.load.written_bytes,
  reads: (/** @type {TableTotals} */ it) => it.load.read_bytes,
  queries: (/** @type {TableTotals} */ it) => it.load.queries,
};
export const LOAD_HEADS = ["Writes", "Reads", "Queries"];

/** @param {TableRow[]} rows @param {Measure} measure */
export const ranked = (rows, measure) => [...rows].sort((a, b) => MEASURES[measure](b.totals) - MEASURES[measure](a.totals));

/** @param {TableRow} row */
export const tablePlace = ({ id, keyspace }) =>
  format({ page: "table", argument: String(id), parameters: new URLSearchParams(keyspace === null ? {} : { keyspace: String(keyspace) }) });

/** @param {TableRow} row */
export const tableName = ({ name, shared }) => (shared ? `${name} and later tables` : name);

/** @param {string} head shown on a phone @param {() => string} text */
export const numberCell = (head, text) => h("td", { class: "number", "data-head": head }, text);

/** @param {() => import("../types.d.ts").WhyLoad} load */
export const loadCells = (load) => [
  numberCell("Writes", () => amount(load().written_bytes, "bytes/s")),
  numberCell("Reads", () => amount(load().read_bytes, "bytes/s")),
  numberCell("Queries", () => amount(load().queries, "/s")),
];

/** The cells for Regions, size and load. @param {() => TableTotals} totals */
export const totalCells = (totals) => [
  numberCell("Regions", () => count(totals().regions)),
  numberCell("Size", () => bytes(totals().bytes)),
  ...loadCells(() => totals().load),
];
