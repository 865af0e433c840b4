// The problems of the key map as a table, also for users who cannot see the map.

import { each, h, signal } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { border } from "../keytext.js";
import { empty, mark, panel, regionLink, rowsTable, showMore } from "../parts.js";
import { troubleKinds, troubles } from "./keys-cell.js";

/** @typedef {import("../types.d.ts").KeyMap} KeyMap */

/** Rows that are shown at first. A button adds the same number again. */
const WINDOW = 20;

/** Neighboring cells that are combined into one range. @typedef {{from: number, to: number}} Stretch */

/**
 * Returns the key ranges with problems, the unavailable ones first. Neighboring cells with the same kinds of problems
 * are combined.
 * @param {KeyMap} map @returns {Stretch[]}
 */
export function stretches(map) {
  /** @type {Stretch[]} */
  const found = [];
  for (const at of Object.keys(map.trouble).map(Number)) {
    const last = found.at(-1);
    if (last?.to === at && kinds(map, at) === kinds(map, last.from)) last.to = at + 1;
    else found.push({ from: at, to: at + 1 });
  }
  const isUnavailable = (/** @type {Stretch} */ it) => map.trouble[it.from].unavailable > 0;
  return found.sort((a, b) => Number(isUnavailable(b)) - Number(isUnavailable(a)));
}

/** @param {KeyMap} map @param {number} at */
const kinds = (map, at) => troubleKinds(map.trouble[at]).join();

/** @param {import("../lib/dom.js").Signal<KeyMap | null>} shown @param {(cell: number) => void} select */
export function problems(shown, select) {
  const body = h("tbody", null);
  const rows = () => {
    const map = shown.value;
    return map ? stretches(map).map((it) => ({ ...it, map })) : [];
  };
  const size = signal(WINDOW);
  each(
    body,
    () => rows().slice(0, size.value),
    (it) => `${it.from} ${it.to}`,
    (item) => {
      const { from, to } = item.peek();
      const map = () => item.value.map;
      const worst = () => [...Array(to - from).keys()].map((at) => map().trouble[from + at]);
      const example = () => worst().find((it) => it?.example)?.example;
      const why = () => (example() ? `#/region/${example()}?why=1` : null);
      const trouble = () => [
        worst().some((it) => it?.unavailable) ? mark("unavailable") : "",
        troubles(worst()) || "–",
        ...(example() ? [" ", regionLink(/** @type {number} */ (example()))] : []),
      ];
      return h(
        "tr",
        { tabindex: "-1", "data-row": `cell ${from}`, "data-why": why, "data-open": why },
        h(
          "th",
          { scope: "row" },
          h(
            "button",
            { type: "button", class: "plain-button", onclick: () => select(from) },
            () => `${border(map(), from)} to ${border(map(), to)}`,
          ),
        ),
        h("td", { class: "number", "data-head": "Regions" }, () =>
          count(map().regions.slice(from, to).reduce((sum, it) => sum + it, 0)),
        ),
        h("td", { class: "wide" }, trouble),
      );
    },
  );
  const table = rowsTable("problems", "Key ranges with problems", ["Keys", "Regions", "Problems"], body, [1]);
  return panel(
    "Problems",
    () => (shown.value && !rows().length ? empty("No Region in this range has a problem.") : ""),
    h("div", { hidden: () => rows().length === 0 }, table),
    showMore(size, () => rows().length),
  );
}
