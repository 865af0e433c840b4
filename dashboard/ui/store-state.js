// The state of a store in the words that all pages use, and the stores that a selector names.

import { h } from "./lib/dom.js";
import { health } from "./live.js";
import { state } from "./parts.js";

/** @typedef {import("./types.d.ts").StoreRow} StoreRow */

/** Words for the values of `node_state`. Being in service is normal, so it has none. */
const PHASES = /** @type {Record<string, string>} */ ({
  Serving: "",
  Preparing: "Joining",
  Removing: "Draining",
  Removed: "Tombstone",
});

/** The words for a store's state, the most important first. @param {StoreRow} row */
export function stateWords({ id, liveness, node_state }) {
  const phase = PHASES[node_state] ?? node_state;
  if (node_state === "Removed") return [phase];
  const isHeld = health.value?.holds?.some((hold) => hold.stores.includes(id));
  return [liveness === "Connected" && phase ? "" : liveness, phase, isHeld ? "on hold" : ""].filter(Boolean);
}

/** A store's state as shape and words. @param {() => StoreRow | null} read */
export function storeState(read) {
  const words = () => {
    const row = read();
    return row ? stateWords(row) : ["?"];
  };
  return [
    state(() => words()[0]),
    h("span", { class: "quiet" }, () => ["", ...words().slice(1)].join(" · ")),
  ];
}

/**
 * Whether a selector such as `4,7` or `zone=z1` names a store. As on the server, the values of one label add up, and
 * different labels narrow the selection.
 * @param {string} selector @param {StoreRow} row
 */
export function selects(selector, row) {
  const terms = selector.toLowerCase().replaceAll(" ", "").split(",");
  const own = Object.entries(row.labels).map((label) => label.join("=").toLowerCase());
  const keys = terms.filter((term) => term.includes("=")).map((term) => term.slice(0, term.indexOf("=") + 1));
  const matches = (/** @type {string} */ key) => own.some((label) => label.startsWith(key) && terms.includes(label));
  return terms.includes(String(row.id)) || (keys.length > 0 && keys.every(matches));
}
