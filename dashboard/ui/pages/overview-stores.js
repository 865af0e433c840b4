// The stores on the Overview, the worst first. Stores that have failed together in a zone, rack or host share a row.

import { each, h } from "../lib/dom.js";
import { bytes, count, known, some } from "../lib/format.js";
import { health, stores } from "../live.js";
import { bar, empty, panel, rank, rowsTable, skeleton, subjectLink, subjectPlace, subjectText, taken } from "../parts.js";
import { selects, storeState } from "../store-state.js";

/** @typedef {import("../types.d.ts").StoreRow} StoreRow */
/** @typedef {import("../types.d.ts").Check} Check */
/**
 * `stores` has the worst store first. `total` counts all stores of the subject, including those that have not failed.
 * @typedef {{subject: import("../types.d.ts").Subject, stores: StoreRow[], total: number}} Row
 */

/** Most rows. The page "Stores" has all stores. */
const ROWS_SHOWN = 12;
const LIVENESS = ["Down", "Disconnected", "Unknown", "Connected"];
/** Disks are compared in this many steps, so that the rows do not change places with every heartbeat. */
const DISK_STEPS = 20;

/** @param {StoreRow[]} all @param {Check[]} checks @returns {Row[]} */
export function worstFirst(all, checks) {
  const about = (/** @type {StoreRow} */ { id }) =>
    checks.filter((it) => it.stores?.includes(id) || it.subjects.some((subject) => subject.store === id));
  const order = (/** @type {StoreRow} */ store) => [
    LIVENESS.indexOf(store.liveness),
    Math.min(rank("ok"), ...about(store).map((it) => rank(it.severity))),
    Number(store.node_state === "Serving"),
    -Math.floor((DISK_STEPS * (taken(store) ?? 0)) / (store.capacity_bytes || 1)),
    store.id,
  ];
  const sorted = all
    .map((store) => ({ store, order: order(store) }))
    .sort((a, b) => a.order.map((it, at) => it - b.order[at]).find(Boolean) ?? 0);
  /** @type {Map<string | number, Row>} */
  const rows = new Map();
  for (const { store } of sorted) {
    const location = about(store).find((it) => it.location && selects(it.location, store))?.location;
    const row = rows.get(location ?? store.id) ?? {
      subject: location ? { stores: location } : { store: store.id },
      stores: [],
      total: location ? all.filter((it) => selects(location, it)).length : 1,
    };
    row.stores.push(store);
    rows.set(location ?? store.id, row);
  }
  return [...rows.values()];
}

/** "100 stores", or "4 of 100 stores" after a partial outage. @param {Row} row */
export const failed = ({ stores, total }) => `${stores.length < total ? `${count(stores.length)} of ` : ""}${some(total, "store")}`;

export function section() {
  const present = () => [...(stores.value?.rows.values() ?? [])].filter((it) => it.state !== "Tombstone");
  const shown = () => worstFirst(present(), health.value?.checks ?? []).slice(0, ROWS_SHOWN);
  const body = h("tbody", null);
  each(body, shown, (it) => subjectText(it.subject), row);
  const rest = () => {
    if (!stores.value) return skeleton();
    if (present().length === 0) return empty("No store yet.");
    const left = present().length - shown().flatMap((it) => it.stores).length;
    return left > 0 ? h("p", null, h("a", { href: "#/stores" }, `and ${some(left, "more store")}`)) : "";
  };
  const heads = ["Store", "State", "Disk", "Used", "Regions", "Leaders"];
  const table = rowsTable("glance", "Stores at a glance, the worst first", heads, body, [3, 4, 5]);
  return panel("Stores", h("div", { hidden: () => present().length === 0 }, table), rest);
}

/** @param {import("../lib/dom.js").Signal<Row>} item */
function row(item) {
  const { subject } = item.peek();
  const [name, place] = [subjectText(subject), subjectPlace(subject)];
  const sum = (/** @type {(store: StoreRow) => number | null} */ read) => () => {
    const values = item.value.stores.map(read).filter(known);
    return values.length ? values.reduce((all, it) => all + it) : null;
  };
  const [used, capacity] = [sum(taken), sum((it) => it.capacity_bytes)];
  const [regions, leaders] = [sum((it) => it.regions), sum((it) => it.leaders)];
  return h(
    "tr",
    { tabindex: "-1", "data-row": name, "data-open": place, "data-why": `${place}?why=1` },
    h("th", { scope: "row" }, subject.stores ? h("a", { href: place }, subject.stores) : subjectLink(subject)),
    h(
      "td",
      null,
      storeState(() => item.value.stores[0]),
      () => (subject.stores ? h("span", { class: "whole" }, ` · ${failed(item.value)}`) : ""),
    ),
    h("td", { class: "wide" }, bar(used, capacity, `disk of ${name} used`)),
    h("td", { class: "number" }, () => `${bytes(used())} of ${bytes(capacity())}`),
    h("td", { class: "number", "data-head": "Regions" }, () => count(regions())),
    h("td", { class: "number", "data-head": "Leaders" }, () => count(leaders())),
  );
}
