// Looks up the keys of a table, and continues to their range.

import { effect, h } from "../lib/dom.js";
import { format, withParameters } from "../lib/router.js";
import { keyHex } from "../keytext.js";
import { empty, panel } from "../parts.js";
import { optional, pending } from "../polled.js";

/** How often the page repeats a lookup that failed. */
const AGAIN_MS = 30_000;

/** The query for a name as the page prints it, such as `keyspace 1, shop.orders (partition p1)`. @param {string} text */
function query(text) {
  const [, keyspace, name] = /^(?:keyspace (\d+), *)?(?:table (?=\d+$))?(.*?)(?: \(partition .*\))?$/s.exec(text) ?? [];
  return new URLSearchParams({ ...(keyspace && { keyspace }), name });
}

/** @param {import("../lib/router.js").Place} place @param {string} name such as `shop.orders` or `t_118` */
export function findTable(place, name) {
  /** @type {import("../polled.js").Optional<import("../types.d.ts").TableRange>} */
  const table = optional(() => `table?${query(name)}`, AGAIN_MS);
  effect(() => {
    const found = table.answer.value;
    // Replace the address, so that the browser's back button does not return to this lookup.
    if (found) location.replace(format(withParameters(place, { table: null, start: found.start_hex, end: found.end_hex })));
  });
  const missing = () =>
    table.absent()
      ? [
          empty(table.error.value.message),
          h("p", null, h("a", { href: `#/keys?key=${keyHex(name)}` }, "Search for this text as a key")),
        ]
      : "";
  return panel(`Table ${name}`, pending(table), missing);
}
