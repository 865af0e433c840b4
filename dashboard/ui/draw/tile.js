// One store in the picture of the cluster: a card in a small cluster, and a square in a large one.

import { h } from "../lib/dom.js";
import { amount, count, some } from "../lib/format.js";
import { bar, mark } from "../parts.js";
import { OVERLOADED, diskSeverity, fullness, isSilent, storeState, traffic } from "../store-state.js";
import { hostOf } from "../zones.js";

/** @typedef {import("../store-state.js").Store} Store */
/** @typedef {import("../lib/dom.js").Signal<Store>} Item */
/** @typedef {"state" | "disk" | "load"} Colour */
/** @typedef {{colour: Colour, fullLoad: () => number}} Scale `fullLoad` is the traffic that fills a tile */

/** @param {Store} store */
const percentText = ({ row }) => (fullness(row) === null ? "?" : `${Math.floor(100 * (fullness(row) ?? 0))} %`);
/** @param {Store} store */
const loadText = ({ row }) => (row.load ? amount(traffic(row), "bytes/s") : "–");
/** @param {Store} store @param {Scale} scale */
const loadShare = ({ row }, { fullLoad }) => (row.load ? (traffic(row) ?? 0) / (fullLoad() || 1) : null);
/** @param {Store} store */
const loadSeverity = (store) => (store.conditions.includes(OVERLOADED) ? OVERLOADED.severity : undefined);

/** All that a tile shows, in words. @param {Store} store */
export const describe = (store) =>
  [
    `Store ${store.row.id} on ${hostOf(store)}`,
    ...store.conditions.map(({ word }) => word),
    `disk ${percentText(store)}`,
    `load ${loadText(store)}`,
    some(store.row.regions, "Region"),
  ].join(" · ");

/**
 * A tile shows the worst condition, or is filled to a level. A silent store has no level, so it always shows its state.
 * @param {Store} store @param {Scale} scale @returns {{severity?: string, icon?: string, level?: number}}
 */
export function look(store, scale) {
  const { colour } = scale;
  if (colour === "state" || isSilent(store.row)) return store.conditions[0];
  if (colour === "disk") return { severity: diskSeverity(store), level: fullness(store.row) ?? 0 };
  return { severity: loadSeverity(store), level: loadShare(store, scale) ?? 0 };
}

/** @param {Item} item @param {Scale} scale */
function attributes(item, scale) {
  const { id } = item.peek().row;
  const it = () => look(item.value, scale);
  return {
    href: `#/store/${id}`,
    "data-store": id,
    "data-why": `#/store/${id}?why=1`,
    "data-severity": () => it().severity,
    "data-icon": () => it().icon,
    class: () => (it().level === undefined ? "tile" : "tile level"),
    style: scale.colour === "state" ? null : () => ({ "--level": `${Math.round(100 * (it().level ?? 0))}%` }),
  };
}

/** @param {Item} item @param {Scale} scale @param {boolean} numbered whether it has room for the ID */
export function square(item, scale, numbered) {
  const { id } = item.peek().row;
  const name = () => `store ${id}: ${{ state: () => item.value.conditions[0].word, disk: percentText, load: loadText }[scale.colour](item.value)}`;
  return h("a", { ...attributes(item, scale), tabindex: "-1", "aria-label": name }, numbered && h("span", null, String(id)));
}

/** @param {Item} item @param {Scale} scale @param {() => import("../moves.js").Move[]} moves */
export function card(item, scale, moves) {
  const { id } = item.peek().row;
  /** @param {"from" | "to"} end @param {string} word @param {string} icon */
  const moving = (end, word, icon) => () => {
    const replicas = moves().reduce((sum, it) => sum + (it[end] === id && it.what === "replica" ? it.count : 0), 0);
    return replicas ? h("span", { class: "moving", title: `${some(replicas, "replica")} moved ${word} in the last minute` }, mark("planned", icon), `${count(replicas)} ${word}`) : "";
  };
  return h(
    "a",
    { ...attributes(item, scale), "data-row": `store ${id}`, "data-open": `#/store/${id}` },
    h("span", { class: "name" }, h("b", null, `Store ${id}`), h("span", { class: "host-name" }, () => item.value.row.labels.host ?? item.value.row.address)),
    h("span", { class: "states" }, storeState(() => item.value), moving("from", "out", "drain"), moving("to", "in", "join")),
    h("span", null, "Disk"),
    bar(() => fullness(item.value.row), `disk of store ${id} used`, () => diskSeverity(item.value)),
    h("span", { class: "number" }, () => percentText(item.value)),
    h("span", null, "Load"),
    bar(() => loadShare(item.value, scale), null, () => loadSeverity(item.value)),
    h("span", { class: "number" }, () => loadText(item.value)),
  );
}
