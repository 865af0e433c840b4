// The totals of each zone, or of each value of another label, with trouble first.

import { computed, each, effect, h, signal } from "../lib/dom.js";
import { amount, bytes, count, known } from "../lib/format.js";
import { bar, panel, rowsTable, showMore, subjectPlace } from "../parts.js";
import { presentStores, taken, traffic } from "../store-state.js";
import { flags, troubleFirst, zones } from "../zones.js";

/** @typedef {import("../types.d.ts").StoreRow} StoreRow */
/** @typedef {(selector: string) => string} Listing returns the address that lists these stores */

/** Rows that are shown at first. A button adds the same number again. */
const WINDOW = 8;

/** @param {() => string | null} label @param {Listing} listing */
export function totals(label, listing) {
  const all = computed(() => troubleFirst(zones(presentStores(), label())));
  const size = signal(WINDOW);
  const body = h("tbody", null);
  each(body, () => all.value.slice(0, size.value), (it) => it.selector ?? it.name, (item) => row(item, listing));
  const table = rowsTable("totals", "Totals, the worst first", ["Group", "State", "Disk", "Stores", "Load", "Regions", "Leaders"], body, [3, 4, 5, 6]);
  const box = panel("Totals", table, showMore(size, () => all.value.length));
  effect(() => (box.hidden = all.value.length === 0));
  return box;
}

/** @param {import("../lib/dom.js").Signal<import("../zones.js").Zone>} item @param {Listing} listing */
function row(item, listing) {
  const { name, selector } = item.peek();
  const sum = (/** @type {(row: StoreRow) => number | null} */ read) => {
    const values = item.value.stores.map(({ row }) => read(row)).filter(known);
    return values.length ? values.reduce((all, it) => all + it) : null;
  };
  const [used, capacity] = [() => sum(taken), () => sum((it) => (taken(it) === null ? null : it.capacity_bytes))];
  const number = (/** @type {string} */ head, /** @type {() => string} */ text) => h("td", { class: "number", "data-head": head }, text);
  return h(
    "tr",
    { tabindex: "-1", "data-row": `stores ${selector ?? name}`, "data-why": selector && `${subjectPlace({ stores: selector })}?why=1` },
    h("th", { scope: "row" }, selector ? h("a", { href: () => listing(selector) }, selector) : name),
    h("td", null, h("span", { class: "flags" }, () => flags(item.value))),
    h(
      "td",
      { class: "wide" },
      bar(() => (used() ?? NaN) / (capacity() ?? NaN) || null, `disks of ${name} used`),
      h("span", { class: "labels whole" }, () => `${bytes(used())} of ${bytes(capacity())}`),
    ),
    number("Stores", () => count(item.value.stores.length)),
    number("Load", () => (sum(traffic) === null ? "–" : amount(sum(traffic), "bytes/s"))),
    number("Regions", () => count(sum((it) => it.regions))),
    number("Leaders", () => count(sum((it) => it.leaders))),
  );
}
