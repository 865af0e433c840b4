// The page "Stores": the totals of each zone, and one row per store. The address has the order, filter and grouping.

import { computed, each, h, signal } from "../lib/dom.js";
import { amount, bytes, count, some, span } from "../lib/format.js";
import { choice, format, withParameters } from "../lib/router.js";
import { now, stores } from "../live.js";
import { ago, bar, chips, counted, empty, panel, rank, showMore, skeleton, state, storeLink, withTools } from "../parts.js";
import { allStores, diskSeverity, fullness, labelText, presentStores, selects, storeState, taken, traffic } from "../store-state.js";
import { zoneLabel } from "../zones.js";
import { totals } from "./stores-totals.js";

/** @typedef {import("../types.d.ts").StoreRow} StoreRow */
/** @typedef {import("../store-state.js").Store} Store */
/** @typedef {import("../lib/dom.js").Signal<Store>} Item */
/** @typedef {import("../lib/router.js").Place} Place */
/**
 * @typedef {(changes: Record<string, string | null>) => () => string} Here Returns the address of this view with changes. It follows what the user types.
 */
/** @typedef {{name: string, head: string, number?: boolean, order: (store: Store) => string | number | null, cell: (item: Item) => import("../lib/dom.js").Child}} Column */

/** Rows that are shown at first. A button adds the same number again. */
const WINDOW = 50;
/** The data of a store is old if it has missed three heartbeats, which come every 10 s. */
const OLD_MS = 30_000;

/**
 * A column of numbers.
 * @param {string} name @param {string} head @param {(row: StoreRow) => number | null} read
 * @param {(value: number | null, row: StoreRow) => string} [text] @returns {Column}
 */
const numbers = (name, head, read, text = count) => ({
  name,
  head,
  number: true,
  order: ({ row }) => read(row),
  cell: (item) => () => text(read(item.value.row), item.value.row),
});

/** @type {Column[]} */
const COLUMNS = [
  { name: "id", head: "Store", order: ({ row }) => row.id, cell: (item) => storeLink(item.peek().row.id) },
  { name: "liveness", head: "State", order: ({ conditions }) => rank(conditions[0].severity), cell: (item) => storeState(() => item.value) },
  {
    name: "address",
    head: "Address",
    order: ({ row }) => row.address,
    cell: (item) => [h("span", { class: "address" }, () => item.value.row.address), h("span", { class: "labels" }, () => labelText(item.value.row))],
  },
  {
    name: "used",
    head: "Disk",
    order: ({ row }) => fullness(row),
    cell: (item) => [
      bar(() => fullness(item.value.row), `disk of store ${item.peek().row.id} used`, () => diskSeverity(item.value)),
      h("span", { class: "labels whole" }, () => `${bytes(taken(item.value.row))} of ${bytes(item.value.row.capacity_bytes)}`),
    ],
  },
  { ...numbers("full", "Full in", (row) => row.full_in_s), cell: (item) => () => fullIn(item.value) ?? "–" },
  numbers("load", "Load", traffic, (value) => (value === null ? "–" : amount(value, "bytes/s"))),
  numbers("regions", "Regions", (row) => row.regions),
  numbers("leaders", "Leaders", (row) => row.leaders),
  numbers("slow", "Slow score", (row) => row.slow_score),
  numbers("snapshots", "Snapshots in / out", (row) => row.receiving_snaps, (value, row) => `${count(value)} / ${count(row.sending_snaps)}`),
  { name: "version", head: "Version", order: ({ row }) => row.version, cell: (item) => () => item.value.row.version || "?" },
  { ...numbers("heard", "Last seen", (row) => row.last_heartbeat_ms), cell: (item) => ago(() => item.value.row.last_heartbeat_ms) },
];

/** The time until a disk is full, marked if a check warns about the disk. @param {Store} store */
export function fullIn(store) {
  const [seconds, severity] = [store.row.full_in_s, diskSeverity(store)];
  if (seconds === null) return null;
  return severity ? state(() => span(seconds * 1_000), () => severity) : span(seconds * 1_000);
}

export const topics = ["stores"];
export const title = () => "Stores";

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  // By default, stores in trouble come first.
  const sort = choice(place, "sort", [...new Set(["liveness", ...COLUMNS.map((it) => it.name)])], wrong);
  const direction = choice(place, "order", ["up", "down"], wrong);
  const text = signal(place.parameters.get("filter") ?? "");
  /** @type {Here} */
  const here = (changes) => () => format(withParameters(place, { filter: text.value, ...changes }));
  const column = COLUMNS.find((it) => it.name === sort) ?? COLUMNS[0];
  const rows = computed(() => sorted(filtered([...allStores().values()], text.value), column, direction));
  const present = () => rows.value.filter(({ row }) => row.state !== "Tombstone");
  const gone = () => rows.value.filter(({ row }) => row.state === "Tombstone");
  const none = () => {
    if (!stores.value) return skeleton();
    if (rows.value.length) return "";
    return empty(text.value ? `No store's ID, address, label or state contains “${text.value}”.` : "No store has joined yet. The Overview shows the command that starts one.");
  };
  const list = panel(["Stores", counted(() => present().length)], none, table(here, "Stores", present, sort, direction), tombstones(here, gone, sort, direction));
  return [groups(here, place.parameters.get("group")), withTools(list, filter(here, text))];
}

/** @param {Here} here @param {string | null} chosen the label whose values form the groups */
function groups(here, chosen) {
  const label = computed(() => chosen ?? zoneLabel(presentStores()));
  const choices = () => {
    const names = [...new Set(presentStores().flatMap(({ row }) => Object.keys(row.labels)))].sort();
    return names.length ? chips("Group by", names, label.value ?? "", (group) => here({ group })()) : "";
  };
  const box = totals(() => label.value, (filter) => here({ filter })());
  return withTools(box, h("span", null, choices));
}

/** @param {Here} here @param {import("../lib/dom.js").Signal<string>} text */
function filter(here, text) {
  const field = h("input", {
    type: "search",
    value: text.peek(),
    placeholder: "ID, address, label, state",
    oninput: (/** @type {Event} */ event) => {
      text.value = /** @type {HTMLInputElement} */ (event.target).value;
      // Change the address without a new visit, so that the field keeps the focus.
      history.replaceState(null, "", here({})());
    },
  });
  return h("label", { class: "choices" }, "Filter ", field);
}

/** @param {Here} here @param {() => Store[]} read @param {string} sort @param {string} direction */
function tombstones(here, read, sort, direction) {
  return h(
    "details",
    { hidden: () => read().length === 0 },
    h("summary", null, () => some(read().length, "tombstone")),
    table(here, "Tombstones", read, sort, direction),
  );
}

/** @param {Here} here @param {string} name @param {() => Store[]} read @param {string} sort @param {string} direction */
function table(here, name, read, sort, direction) {
  const size = signal(WINDOW);
  const body = h("tbody", null);
  each(
    body,
    () => read().slice(0, size.value),
    (it) => it.row.id,
    row,
  );
  const heads = COLUMNS.map((column) => {
    const sorts = column.name === sort;
    const next = sorts && direction === "up" ? "down" : "up";
    return h(
      "th",
      {
        scope: "col",
        class: column.number ? "number" : null,
        "aria-sort": sorts ? (direction === "up" ? "ascending" : "descending") : null,
      },
      h(
        "a",
        { href: here({ sort: column.name, order: next === "down" ? "down" : null }) },
        column.head,
        sorts ? (direction === "up" ? " ▲" : " ▼") : "",
      ),
    );
  });
  return h(
    "div",
    { class: "scroll", hidden: () => read().length === 0 },
    h(
      "table",
      { class: "rows stores" },
      h("caption", { class: "spoken" }, () => `${name} (${some(read().length, "store")})`),
      h("thead", null, h("tr", null, ...heads)),
      body,
    ),
    showMore(size, () => read().length),
  );
}

/** @param {Item} item */
function row(item) {
  const { id } = item.peek().row;
  const cells = COLUMNS.map((column, at) => {
    const content = column.cell(item);
    return h(
      at ? "td" : "th",
      {
        scope: at ? null : "row",
        class: column.number ? "number" : null,
        "data-head": column.head,
        "data-column": column.name,
      },
      content,
    );
  });
  return h(
    "tr",
    {
      tabindex: "-1",
      "data-row": `store ${id}`,
      "data-open": `#/store/${id}`,
      "data-why": `#/store/${id}?why=1`,
      class: () => (old(item.value.row) ? "aged" : null),
    },
    ...cells,
  );
}

/**
 * Whether the data is older than three heartbeat intervals. This needs the clock, because a silent store gets no new
 * row.
 * @param {StoreRow} row
 */
const old = (row) => row.last_heartbeat_ms === null || now.value - row.last_heartbeat_ms > OLD_MS;

/** @param {Store[]} all sorted by ID @param {Column} column @param {string} direction @returns {Store[]} with unknown values last */
function sorted(all, column, direction) {
  const sign = direction === "down" ? -1 : 1;
  return all.sort((a, b) => {
    const [x, y] = [column.order(a), column.order(b)];
    if (x === null || y === null) return Number(x === null) - Number(y === null);
    return sign * (typeof x === "string" && typeof y === "string" ? x.localeCompare(y) : Number(x) - Number(y));
  });
}

/**
 * A selector matches exactly, so that `zone=z1` leaves out `zone=z10`. Other text can be any part of a row.
 * @param {Store[]} all @param {string} text
 */
function filtered(all, text) {
  if (text === "") return all;
  const selected = /[=,.:]/.test(text) ? all.filter(({ row }) => selects(text, row)) : [];
  const words = (/** @type {Store} */ { row, conditions }) =>
    [`store ${row.id}`, row.address, row.state, row.node_state, row.liveness, ...conditions.map(({ word }) => word), labelText(row)].join(" ");
  return selected.length ? selected : all.filter((it) => words(it).toLowerCase().includes(text.toLowerCase()));
}
