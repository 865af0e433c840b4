// The key map as a table, for users who cannot see it. It has all problems and the hottest key ranges.

import { each, h, signal } from "../lib/dom.js";
import { count, some } from "../lib/format.js";
import { key } from "../keytext.js";
import { empty, mark, panel, regionLink, storeLink } from "../parts.js";
import { heatValue } from "../draw/strip.js";
import { number, troubleKinds, troubles } from "./keys-cell.js";

/** @typedef {import("./keys.js").Shown} Shown */

/** Most hot key ranges in the table. */
const HOT_ROWS = 20;
/** Rows that are shown at first. A button adds the same number again. */
const WINDOW = 20;
/** A cell counts as hot if its heat byte is at least this share of the largest one. */
const HOT_SHARE = 0.75;

/** Neighboring cells that are combined into one range. @typedef {{from: number, to: number, bad: boolean}} Stretch */

/**
 * Returns the key ranges with problems, the unavailable ones first, and then the hottest ones. Neighboring cells with
 * the same kinds of problems are combined.
 * @param {Shown} shown @returns {Stretch[]}
 */
export function stretches({ map, heat }) {
  /** @type {Stretch[]} */
  const bad = [];
  for (const at of Object.keys(map.trouble).map(Number)) {
    const last = bad.at(-1);
    if (last?.to === at && kinds(map, at) === kinds(map, last.from)) last.to = at + 1;
    else bad.push({ from: at, to: at + 1, bad: true });
  }
  const known = (/** @type {number} */ at) => (heat[at] === 255 || map.trouble[at] ? 0 : heat[at]);
  const peak = (/** @type {Stretch} */ it) =>
    heat.slice(it.from, it.to).reduce((most, byte) => Math.max(most, byte), 0);
  const least = Math.max(1, HOT_SHARE * heat.reduce((most, _, at) => Math.max(most, known(at)), 0));
  /** @type {Stretch[]} */
  const hot = [];
  for (let at = 0; at < heat.length; at += 1) {
    if (known(at) < least) continue;
    const last = hot.at(-1);
    if (last?.to === at) last.to = at + 1;
    else hot.push({ from: at, to: at + 1, bad: false });
  }
  hot.sort((a, b) => peak(b) - peak(a) || a.from - b.from);
  const isUnavailable = (/** @type {Stretch} */ it) => map.trouble[it.from].unavailable > 0;
  bad.sort((a, b) => Number(isUnavailable(b)) - Number(isUnavailable(a)));
  return [...bad, ...hot.slice(0, HOT_ROWS)];
}

/** @param {import("../types.d.ts").KeyMap} map @param {number} at */
const kinds = (map, at) => troubleKinds(map.trouble[at]).join();

/** The caption, which says what the table contains. @param {Shown | null} shown */
function caption(shown) {
  const cells = Object.keys(shown?.map.trouble ?? {}).length;
  return cells ? `Problems in ${some(cells, "cell")}, and the hottest ranges` : "The hottest ranges";
}

/**
 * The table that has the same content as the key map.
 * @param {import("../lib/dom.js").Signal<Shown | null>} shown @param {import("../lib/dom.js").Signal<number>} cursor
 * @param {"write" | "read"} metric
 */
export function twin(shown, cursor, metric) {
  const body = h("tbody", null);
  const rows = () =>
    shown.value ? stretches(shown.value).map((it) => ({ ...it, shown: /** @type {Shown} */ (shown.value) })) : [];
  const size = signal(WINDOW);
  each(
    body,
    () => rows().slice(0, size.value),
    // A range that was hot and now has a problem gets a new row.
    (it) => `${it.from} ${it.to} ${it.bad}`,
    (item) => {
      const { from, to, bad } = item.peek();
      const map = () => item.value.shown.map;
      const of = (/** @type {number[]} */ column) => column.slice(from, to);
      const worst = () => [...Array(to - from).keys()].map((at) => map().trouble[from + at]);
      const example = () => (bad ? worst().find((it) => it?.example)?.example : null);
      const why = () => (example() ? `#/region/${example()}?why=1` : null);
      const lane = () => map().heat[metric];
      const leaders = () => {
        const stores = [...new Set(of(map().leader))];
        return stores.length === 1 && stores[0] ? storeLink(stores[0]) : "several";
      };
      const hottest = () => number(heatValue(Math.max(...item.value.shown.heat.slice(from, to)), lane()), lane().unit);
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
            { type: "button", class: "plain-button", onclick: () => (cursor.value = from) },
            () => `${key(map().keys[from])} to ${key(map().keys[to], "end")}`,
          ),
        ),
        h("td", { class: "number", "data-head": "Regions" }, () =>
          count(of(map().regions).reduce((sum, it) => sum + it, 0)),
        ),
        h("td", { "data-head": "Leader" }, leaders),
        h("td", { class: "number", "data-head": metric }, hottest),
        h("td", { class: bad ? "wide" : "none" }, bad ? trouble : "–"),
      );
    },
  );
  const heads = ["Keys", "Regions", "Leader", `Hottest ${metric}`, "Problems"].map((text, at) =>
    h("th", { scope: "col", class: at === 1 || at === 3 ? "number" : null }, text),
  );
  const none = () => (shown.value && !rows().length ? empty("No load and no problems.") : "");
  return panel(
    "Problems and hot ranges",
    none,
    h(
      "div",
      { class: "scroll", hidden: () => rows().length === 0 },
      h(
        "table",
        { class: "rows" },
        h("caption", null, () => caption(shown.value)),
        h("thead", null, h("tr", null, ...heads)),
        body,
      ),
    ),
    () =>
      rows().length > size.value
        ? h(
            "button",
            { type: "button", onclick: () => (size.value += WINDOW) },
            `show ${count(Math.min(WINDOW, rows().length - size.value))} more of ${count(rows().length)}`,
          )
        : "",
  );
}
