// Looks up the keys of a table, and continues to their range.

import { effect, h } from "../lib/dom.js";
import { format, withParameters } from "../lib/router.js";
import { keyHex } from "../keytext.js";
import { empty, panel } from "../parts.js";
import { pending, polled } from "../polled.js";

/** How often the page repeats a lookup that failed. */
const AGAIN_MS = 30_000;

/** The query for a name as the page prints it, such as `keyspace 1, shop.orders (partition p1)`. @param {string} text */
export function tableQuery(text) {
  const [, keyspace, name] = /^(?:keyspace (\d+), *)?(?:table (?=\d+$))?(.*?)(?: \(partition .*\))?$/s.exec(text) ?? [];
  return new URLSearchParams({ ...(keyspace && { keyspace }), name });
}

/** @param {string} text */
export const keyPlace = (text) => `#/keys?key=${keyHex(text)}`;

/**
 * Says why a lookup has found no single table, and what to try instead. Null unless that is its error.
 * @param {any} error @param {string} name @param {(table: string) => string} placeOf
 */
export function notFound(error, name, placeOf) {
  if (![400, 404].includes(error?.details?.status)) return null;
  // If several databases have such a table, the message names them.
  const candidates = String(error.message).split(/[\s,;"]+/).filter((word) => word.toLowerCase().endsWith(`.${name.toLowerCase()}`));
  const links = [...new Set(candidates)].map((table) => h("a", { class: "chip", href: placeOf(table) }, table));
  return [empty(error.message), h("p", { class: "next" }, ...links, h("a", { href: keyPlace(name) }, "Search for this text as a key"))];
}

/** @param {import("../lib/router.js").Place} place @param {string} name such as `shop.orders`, `orders` or `t_118` */
export function findTable(place, name) {
  /** @type {import("../polled.js").Polled<import("../types.d.ts").TableRange>} */
  const table = polled(() => `table?${tableQuery(name)}`, AGAIN_MS);
  const instead = (/** @type {Record<string, string>} */ changes) => format(withParameters(place, { table: null, ...changes }));
  effect(() => {
    const found = table.response.value;
    // Replace the address, so that the browser's back button does not return to this lookup.
    if (found) location.replace(instead({ start: found.start_hex, end: found.end_hex }));
  });
  return panel(`Table ${name}`, () => notFound(table.error.value, name, (table) => instead({ table })) ?? pending(table)());
}
