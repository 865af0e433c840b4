// The page "Stores": one row per store. The address has the order, filter and grouping.

import { each, h, signal } from "../lib/dom.js";
import { bytes, count, some, span } from "../lib/format.js";
import { choice, format, withParameters } from "../lib/router.js";
import { now, stores } from "../live.js";
import { ago, bar, counted, empty, panel, skeleton, storeLink, taken } from "../parts.js";
import { selects, stateWords, storeState } from "../store-state.js";

/** @typedef {import("../types.d.ts").StoreRow} StoreRow */
/** @typedef {import("../lib/dom.js").Signal<StoreRow>} Item */
/** @typedef {import("../lib/router.js").Place} Place */
/**
 * @typedef {(changes: Record<string, string | null>) => () => string} Here Returns the address of this view with changes. It follows what the user types.
 */
/** @typedef {{name: string, head: string, number?: boolean, order: (row: StoreRow) => string | number | null, cell: (item: Item) => import("../lib/dom.js").Child}} Column */

/** Rows that are shown at first. A button adds the same number again. */
const WINDOW = 200;
/** The data of a store is old if it has missed three heartbeats, which come every 10 s. */
const OLD_MS = 30_000;

/** @type {Column[]} */
const COLUMNS = [
  { name: "id", head: "Store", order: (row) => row.id, cell: (item) => storeLink(item.peek().id) },
  {
    name: "liveness",
    head: "State",
    order: (row) => stateWords(row).join(),
    cell: (item) => storeState(() => item.value),
  },
  {
    name: "address",
    head: "Address",
    order: (row) => row.address,
    cell: (item) => [
      h("span", { class: "address" }, () => item.value.address),
      h("span", { class: "labels" }, () => labels(item.value)),
    ],
  },
  {
    name: "used",
    head: "Used",
    number: true,
    order: (row) => ratio(row),
    cell: (item) => [
      bar(
        () => taken(item.value),
        () => item.value.capacity_bytes,
        `disk of store ${item.peek().id} used`,
      ),
      h("span", null, () => ` ${bytes(taken(item.value))} of ${bytes(item.value.capacity_bytes)}`),
      h("span", { class: "labels" }, () =>
        item.value.used_bytes === null ? "" : `${bytes(item.value.used_bytes)} its own`,
      ),
    ],
  },
  {
    name: "full",
    head: "Full in",
    number: true,
    order: (row) => row.full_in_s,
    cell: (item) => () => (item.value.full_in_s === null ? "–" : span(item.value.full_in_s * 1_000)),
  },
  {
    name: "regions",
    head: "Regions",
    number: true,
    order: (row) => row.regions,
    cell: (item) => () => count(item.value.regions),
  },
  {
    name: "leaders",
    head: "Leaders",
    number: true,
    order: (row) => row.leaders,
    cell: (item) => () => count(item.value.leaders),
  },
  {
    name: "score",
    head: "Score",
    number: true,
    order: (row) => row.region_score,
    cell: (item) => () => bytes(item.value.region_score),
  },
  {
    name: "slow",
    head: "Slow",
    number: true,
    order: (row) => row.slow_score,
    cell: (item) => () => count(item.value.slow_score),
  },
  {
    name: "snapshots",
    head: "Snaps in/out",
    number: true,
    order: (row) => row.receiving_snaps,
    cell: (item) => () => `${count(item.value.receiving_snaps)} / ${count(item.value.sending_snaps)}`,
  },
  {
    name: "limits",
    head: "Refused in 1 h",
    number: true,
    order: (row) => refused(row),
    cell: (item) => () => count(refused(item.value)),
  },
  { name: "version", head: "Version", order: (row) => row.version, cell: (item) => () => item.value.version || "?" },
  {
    name: "heard",
    head: "Last seen",
    number: true,
    order: (row) => row.last_heartbeat_ms,
    cell: (item) => ago(() => item.value.last_heartbeat_ms),
  },
];

export const topics = ["stores"];
export const title = () => "Stores";

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  const sort = choice(
    place,
    "sort",
    COLUMNS.map((it) => it.name),
    wrong,
  );
  const direction = choice(place, "order", ["up", "down"], wrong);
  const label = place.parameters.get("group");
  const text = signal(place.parameters.get("filter") ?? "");
  /** @type {Here} */
  const here = (changes) => () => format(withParameters(place, { filter: text.value, ...changes }));
  const column = COLUMNS.find((it) => it.name === sort) ?? COLUMNS[0];
  const rows = () => sorted(filtered([...(stores.value?.rows.values() ?? [])], text.value), column, direction);
  const present = () => rows().filter((row) => row.state !== "Tombstone");
  const gone = () => rows().filter((row) => row.state === "Tombstone");
  const head = controls(here, text, label);
  const none = () =>
    !stores.value
      ? skeleton()
      : rows().length
        ? ""
        : empty(
            text.value
              ? `No store's ID, address, label or state contains “${text.value}”.`
              : "No store has joined yet. The Overview shows the command that starts one.",
          );
  if (label)
    return [
      head,
      panel("Stores", none, groups(here, present, label, sort, direction)),
      tombstones(here, gone, sort, direction),
    ];
  return [
    head,
    panel(["All stores", counted(() => present().length)], none, table(here, "All stores", present, sort, direction)),
    tombstones(here, gone, sort, direction),
  ];
}

/** @param {Here} here @param {import("../lib/dom.js").Signal<string>} text @param {string | null} label */
function controls(here, text, label) {
  const names = () =>
    [...new Set([...(stores.value?.rows.values() ?? [])].flatMap((row) => Object.keys(row.labels)))].sort();
  const field = h("input", {
    type: "search",
    value: text.peek(),
    placeholder: "id, address, label, state",
    oninput: (/** @type {Event} */ event) => {
      text.value = /** @type {HTMLInputElement} */ (event.target).value;
      // Change the address without a new visit, so that the field keeps the focus.
      history.replaceState(null, "", here({})());
    },
  });
  const links = () =>
    [null, ...names()].map((name) =>
      h(
        "a",
        {
          class: "chip",
          href: here({ group: name }),
          "aria-current": name === label ? "true" : null,
        },
        name ?? "none",
      ),
    );
  return h(
    "div",
    { class: "controls" },
    h("label", null, "Filter ", field),
    h("span", { class: "choices", hidden: () => !label && names().length === 0 }, "Group by ", links),
  );
}

/** @param {Here} here @param {() => StoreRow[]} read @param {string} label @param {string} sort @param {string} direction */
function groups(here, read, label, sort, direction) {
  const box = h("div", null);
  const values = () => [...new Set(read().map((row) => row.labels[label] ?? ""))].sort();
  each(
    box,
    values,
    (value) => value,
    (value) => {
      const name = value.peek();
      const mine = () => read().filter((row) => (row.labels[label] ?? "") === name);
      return h(
        "div",
        { class: "group" },
        table(here, name ? `${label} = ${name}` : `without ${label}`, mine, sort, direction),
      );
    },
  );
  return box;
}

/** @param {Here} here @param {() => StoreRow[]} read @param {string} sort @param {string} direction */
function tombstones(here, read, sort, direction) {
  return h(
    "details",
    { hidden: () => read().length === 0 },
    h("summary", null, () => some(read().length, "tombstone")),
    table(here, "Tombstones", read, sort, direction),
  );
}

/** @param {Here} here @param {string} name @param {() => StoreRow[]} read @param {string} sort @param {string} direction */
function table(here, name, read, sort, direction) {
  const size = signal(WINDOW);
  const body = h("tbody", null);
  each(
    body,
    () => read().slice(0, size.value),
    (row) => row.id,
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
  const more = () =>
    read().length > size.value
      ? h(
          "button",
          { type: "button", onclick: () => (size.value += WINDOW) },
          `show ${count(Math.min(WINDOW, read().length - size.value))} more of ${count(read().length)}`,
        )
      : "";
  return h(
    "div",
    { class: "scroll", hidden: () => read().length === 0 },
    h(
      "table",
      { class: "rows stores" },
      h("caption", null, () => `${name} (${some(read().length, "store")})`),
      h("thead", null, h("tr", null, ...heads)),
      body,
    ),
    more,
  );
}

/** @param {Item} item */
function row(item) {
  const { id } = item.peek();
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
      class: () => (old(item.value) ? "aged" : null),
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

/**
 * @param {StoreRow[]} rows @param {Column} column @param {string} direction
 * @returns {StoreRow[]} with unknown values last
 */
export function sorted(rows, column, direction) {
  const sign = direction === "down" ? -1 : 1;
  return rows.sort((a, b) => {
    const [x, y] = [column.order(a), column.order(b)];
    if (x === null || y === null) return Number(x === null) - Number(y === null) || a.id - b.id;
    const order = typeof x === "string" && typeof y === "string" ? x.localeCompare(y) : Number(x) - Number(y);
    return sign * order || a.id - b.id;
  });
}

/**
 * A selector matches exactly, so that `zone=z1` leaves out `zone=z10`. Other text can be any part of a row.
 * @param {StoreRow[]} rows @param {string} text
 */
function filtered(rows, text) {
  const selected = /[=,]/.test(text) ? rows.filter((row) => selects(text, row)) : [];
  return selected.length ? selected : rows.filter((row) => contains(row, text));
}

/** @param {StoreRow} row @param {string} text */
function contains(row, text) {
  if (text === "") return true;
  const all = [`store ${row.id}`, row.address, row.state, row.node_state, row.liveness, ...stateWords(row), labels(row)]
    .join(" ")
    .toLowerCase();
  return all.includes(text.toLowerCase());
}

/** @param {StoreRow} row */
const labels = (row) =>
  Object.entries(row.labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(" ");
/** @param {StoreRow} row */
const ratio = (row) => {
  const used = taken(row);
  return used !== null && row.capacity_bytes ? used / row.capacity_bytes : null;
};
/** @param {StoreRow} row */
const refused = (row) =>
  row.limits.reduce(
    (/** @type {number | null} */ sum, it) => (it.refused_1h === null ? sum : (sum ?? 0) + it.refused_1h),
    null,
  );
