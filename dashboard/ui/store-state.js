// The state of each store in the words that all pages use, and the stores that a selector names.

import { h } from "./lib/dom.js";
import { known } from "./lib/format.js";
import { health, stores } from "./live.js";
import { groupBy, rank, state } from "./parts.js";

/** @typedef {import("./types.d.ts").StoreRow} StoreRow */
/** @typedef {import("./types.d.ts").Health} Health */
/** @typedef {keyof import("./types.d.ts").WhyLoad} Measure */
/** @typedef {{word: string, severity: string, icon?: string}} Condition without an icon, it has that of its severity */
/** @typedef {{row: StoreRow, conditions: Condition[]}} Store has at least one condition, the most important first */
/** @typedef {{measure: Measure, value: number, usual: number}} Overload */

/** A store is overloaded from this many times the load that three quarters of the stores stay within, */
const OVERLOAD_RATIO = 2;
/** but only from this load per second, so that an idle cluster has no overloaded store. @type {[Measure, number][]} */
const OVERLOAD_MIN = [["written_bytes", 10 * 2 ** 20], ["read_bytes", 10 * 2 ** 20], ["queries", 5_000]];

export const OVERLOADED = { word: "Overloaded", severity: "attention", icon: "bolt" };
export const MAINTENANCE = { word: "Maintenance", severity: "planned", icon: "pause" };
const UP = { word: "Up", severity: "ok" };
const ON_HOLD = { word: "On hold", severity: "planned", icon: "pause" };
/** By `node_state`. @type {Record<string, Condition>} */
export const PHASES = {
  Preparing: { word: "Joining", severity: "planned", icon: "join" },
  Removing: { word: "Draining", severity: "planned", icon: "drain" },
  Removed: { word: "Tombstone", severity: "learning" },
};
/** The checks that say something about the stores that they name. @type {Record<string, {word: string, icon?: string}>} */
const FINDINGS = {
  STORE_FULL: { word: "Disk full", icon: "disk" },
  STORE_LOW_SPACE: { word: "Low on space", icon: "disk" },
  STORE_FILLING: { word: "Filling up", icon: "disk" },
  STORE_DAMAGED: { word: "Damaged" },
  STORE_UNREACHABLE: { word: "Unreachable" },
  STORE_FLAPPING: { word: "Flapping" },
  STORE_SLOW: { word: "Slow" },
  STORE_SATURATED: { word: "Saturated" },
  PEER_DOWN: { word: "Cut off" },
  DRAIN_BLOCKED: { word: "Drain blocked" },
  HOLD_EXPIRING: { word: "Hold expiring" },
};

/** Whether a store has stopped sending heartbeats. @param {StoreRow} row */
export const isSilent = (row) => row.liveness === "Down" || row.liveness === "Disconnected";

/**
 * The stores with far more load than the others, by ID. TiFlash is compared only with TiFlash.
 * @param {StoreRow[]} rows @returns {Map<number, Overload>}
 */
export function overloads(rows) {
  const found = new Map();
  for (const alike of groupBy(rows.filter((row) => row.load), (row) => row.labels.engine ?? "").values()) {
    for (const [measure, least] of OVERLOAD_MIN) {
      const values = alike.map((row) => row.load?.[measure] ?? 0);
      const usual = values.toSorted((a, b) => a - b)[Math.floor(0.75 * (values.length - 1))];
      values.forEach((value, at) => {
        if (value >= Math.max(least, OVERLOAD_RATIO * usual) && !found.has(alike[at].id)) found.set(alike[at].id, { measure, value, usual });
      });
    }
  }
  return found;
}

/** A small tile shows only the first condition, so a mere warning must not hide a stop or a drain. @param {Condition} it */
const place = (it) => (it === MAINTENANCE || it === PHASES.Removing ? rank("attention") - 0.5 : rank(it.severity));

/** Finds the conditions of each store. @param {StoreRow[]} rows @param {Health | null} status @returns {Store[]} */
export function assess(rows, status) {
  const held = new Set(status?.holds?.flatMap((hold) => hold.stores));
  const overloaded = overloads(rows);
  const findings = (status?.checks ?? [])
    .filter(({ code }) => FINDINGS[code])
    .map((it) => ({ ids: new Set(it.stores ?? it.subjects.map(({ store }) => store)), condition: { ...FINDINGS[it.code], severity: it.severity } }));
  return rows.map((row) => {
    const { id, liveness, node_state } = row;
    if (node_state === "Removed") return { row, conditions: [PHASES.Removed] };
    /** @type {Condition[]} */
    const all = findings.filter(({ ids }) => ids.has(id)).map((it) => it.condition);
    if (held.has(id)) all.push(isSilent(row) ? MAINTENANCE : ON_HOLD);
    if (liveness !== "Connected") all.push({ word: liveness, severity: !isSilent(row) ? "learning" : held.has(id) ? "planned" : "down" });
    if (overloaded.has(id)) all.push(OVERLOADED);
    if (node_state !== "Serving") all.push(PHASES[node_state] ?? { word: node_state, severity: "learning" });
    return { row, conditions: all.length ? all.sort((a, b) => place(a) - place(b)) : [UP] };
  });
}

/** The last result of `allStores`, with its sources. */
let last = { from: /** @type {unknown[]} */ ([]), byId: /** @type {Map<number, Store>} */ (new Map()) };

/** All stores by ID. An unchanged store stays the same object, so that a thousand tiles are not updated every second. */
export function allStores() {
  const from = [stores.value, health.value];
  if (from.every((it, at) => it === last.from[at])) return last.byId;
  const text = (/** @type {Store} */ it) => it.conditions.map(({ word, severity }) => word + severity).join();
  const fresh = assess([...(stores.value?.rows.values() ?? [])], health.value).map((it) => {
    const old = last.byId.get(it.row.id);
    return old?.row === it.row && text(old) === text(it) ? old : it;
  });
  last = { from, byId: new Map(fresh.sort((a, b) => a.row.id - b.row.id).map((it) => [it.row.id, it])) };
  return last.byId;
}

/** All stores without tombstones. */
export const presentStores = () => [...allStores().values()].filter(({ row }) => row.state !== "Tombstone");

/** A store's conditions as shape and words. @param {() => Store | undefined} read */
export function storeState(read) {
  const worst = () => read()?.conditions[0];
  return [
    state(() => worst()?.word ?? "?", () => worst()?.severity ?? "learning", () => worst()?.icon),
    h("span", { class: "quiet also" }, () => read()?.conditions.slice(1).map(({ word }) => ` · ${word}`).join("")),
  ];
}

/**
 * Used bytes of a store's disk, including files of other programs. Alarms and the planner use this value too.
 * @param {StoreRow | undefined} row
 */
export const taken = (row) =>
  known(row?.capacity_bytes) && known(row.available_bytes) ? Math.max(0, row.capacity_bytes - row.available_bytes) : null;

/** The used part of a store's disk, from 0 to 1. @param {StoreRow} row */
export function fullness(row) {
  const used = taken(row);
  return used !== null && row.capacity_bytes ? used / row.capacity_bytes : null;
}

/** The severity of the worst check about a store's disk, if there is one. @param {Store | undefined} store */
export const diskSeverity = (store) => store?.conditions.find((it) => it.icon === "disk")?.severity;

/** Bytes that a store reads and writes per second. @param {StoreRow} row */
export const traffic = ({ load }) => (load ? load.written_bytes + load.read_bytes : null);

/** The labels of a store, such as `zone=z1 host=h1`. @param {StoreRow} row */
export const labelText = (row) => Object.entries(row.labels).map((label) => label.join("=")).join(" ");

/**
 * Whether a selector such as `4,10.0.0.7` or `zone=z1` names a store. As on the server, the values of one label add up, and
 * different labels narrow the selection.
 * @param {string} selector @param {StoreRow} row
 */
export function selects(selector, row) {
  const terms = selector.toLowerCase().replaceAll(" ", "").split(",");
  const own = Object.entries(row.labels).map((label) => label.join("=").toLowerCase());
  const keys = terms.filter((term) => term.includes("=")).map((term) => term.slice(0, term.indexOf("=") + 1));
  const matches = (/** @type {string} */ key) => own.some((label) => label.startsWith(key) && terms.includes(label));
  const address = row.address.toLowerCase();
  const host = address.replace(/:\d+$/, "");
  const names = [String(row.id), address, host, host.replace(/^\[|\]$/g, "")];
  return names.some((name) => terms.includes(name)) || (keys.length > 0 && keys.every(matches));
}
