// Groups stores by zone and host, and says in a few words what is unusual in a group.

import { h } from "./lib/dom.js";
import { count, some } from "./lib/format.js";
import { groupBy, mark, rank } from "./parts.js";

/** @typedef {import("./store-state.js").Store} Store */
/** @typedef {import("./store-state.js").Condition} Condition */
/** @typedef {{name: string, selector: string | null, stores: Store[]}} Zone `selector` is null for stores without the label */

/** The usual labels for failure domains. The first that any store has counts as the zone. */
const ZONE_LABELS = ["zone", "topology.kubernetes.io/zone", "az", "dc", "datacenter", "region", "rack"];

/** @param {Store[]} stores */
export const zoneLabel = (stores) => ZONE_LABELS.find((label) => stores.some(({ row }) => row.labels[label])) ?? null;

/** The label of a store's host, or else its address without the port. @param {Store} store */
export const hostOf = ({ row }) => row.labels.host ?? row.labels["kubernetes.io/hostname"] ?? row.address.replace(/:\d+$/, "");

const NAMES = new Intl.Collator("en", { numeric: true });

/** The stores by the values of a label, sorted by name. @param {Store[]} stores @param {string | null} label @returns {Zone[]} */
export function zones(stores, label) {
  const groups = [...groupBy(stores, ({ row }) => (label && Object.hasOwn(row.labels, label) ? row.labels[label] : ""))];
  return groups
    .sort(([a], [b]) => Number(!a) - Number(!b) || NAMES.compare(a, b))
    .map(([value, stores]) =>
      value ? { name: value, selector: `${label}=${value}`, stores } : { name: label ? `No ${label}` : "All stores", selector: null, stores },
    );
}

/** The unusual conditions in a zone with their stores, the worst first. Each store counts once. @param {Zone} zone */
export function unusual(zone) {
  const groups = groupBy(zone.stores.filter((it) => it.conditions[0].severity !== "ok"), (it) => it.conditions[0].word);
  return [...groups.values()]
    .map((stores) => ({ condition: stores[0].conditions[0], stores }))
    .sort((a, b) => rank(a.condition.severity) - rank(b.condition.severity) || b.stores.length - a.stores.length);
}

/** Sorts zones by their worst condition, and then by how many stores have it. @param {Zone[]} all */
export function troubleFirst(all) {
  const ranked = all.map((zone) => ({ zone, worst: unusual(zone).at(0) }));
  const level = (/** @type {typeof ranked[number]} */ it) => rank(it.worst?.condition.severity ?? "ok");
  return ranked.sort((a, b) => level(a) - level(b) || (b.worst?.stores.length ?? 0) - (a.worst?.stores.length ?? 0)).map((it) => it.zone);
}

/** Links that name the unusual stores of a zone, such as "All 100 stores: disconnected". @param {Zone} zone */
export function flags(zone) {
  const all = unusual(zone).map(({ condition: { word, severity, icon }, stores }) => {
    const { id } = stores[0].row;
    const isWhole = stores.length > 2 && stores.length === zone.stores.length;
    const who = stores.length === 1 ? `Store ${id}` : isWhole ? `All ${count(stores.length)} stores` : some(stores.length, "store");
    const href = stores.length === 1 ? `#/store/${id}` : `#/stores?${new URLSearchParams({ filter: zone.selector ?? word })}`;
    return h("a", { class: "flag", href, "data-severity": severity }, mark(severity, icon), h("span", null, `${who}: ${word.toLowerCase()}`));
  });
  return all.length ? all : [h("span", { class: "flag", "data-severity": "ok" }, mark("ok"), "All connected")];
}
