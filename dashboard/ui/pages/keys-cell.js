// Describes the selected cell of the key map in words, and lists its Regions on request.

import { effect, h, signal } from "../lib/dom.js";
import { bytes, count, some } from "../lib/format.js";
import { border, key } from "../keytext.js";
import { ask } from "../lib/stream.js";
import { command, regionLink, storeLink, trouble } from "../parts.js";

/** @typedef {import("../types.d.ts").KeyMap} KeyMap */

/** The path of tikv/pd's API, relative to ours. Both are below the path of the page, so a proxy needs only one rule. */
const V1 = "../v1/";
/** Most Regions of a cell that are listed. */
const REGIONS_SHOWN = 50;

/**
 * The panel about the selected cell.
 * @param {import("../lib/dom.js").Signal<KeyMap | null>} shown @param {import("../lib/dom.js").Signal<number>} cursor
 */
export function cell(shown, cursor) {
  const regions = signal(/** @type {{cell: string, list: HTMLElement} | null} */ (null));
  /**
   * Identifies a cell by its keys, because its number changes when Regions before it split.
   * @param {KeyMap | null} now @param {number} at
   */
  const name = (now, at) => (now && at >= 0 ? `${now.keys[at]} ${now.keys[at + 1]}` : "");
  effect(() => {
    // Remove the list if it belongs to another cell.
    if (regions.peek()?.cell !== name(shown.value, cursor.value)) regions.value = null;
  });
  const text = () => {
    const now = shown.value;
    const at = cursor.value;
    if (!now || at < 0 || at >= now.regions.length) return "Point at the map, touch it, or focus it with the keyboard.";
    return words(now, at);
  };
  const open = async () => {
    const now = shown.peek();
    const at = cursor.peek();
    if (!now || at < 0) return;
    const list = await inRange(now.keys[at], now.keys[at + 1]).catch((error) => trouble(error, open));
    // The user may have selected another cell while the response was on its way.
    if (name(now, at) === name(shown.peek(), cursor.peek())) regions.value = { cell: name(now, at), list };
  };
  const example = () => shown.value?.trouble[cursor.value]?.example;
  const chosen = () => shown.value !== null && cursor.value >= 0;
  return h(
    "div",
    { "data-why-here": () => (example() ? `#/region/${example()}?why=1` : null) },
    h("p", { id: "cell-text", "aria-live": "polite" }, text),
    h(
      "div",
      { class: "next", hidden: () => !chosen() },
      h("button", { type: "button", id: "cell-open", onclick: open }, "its regions"),
      () => regionLinkOf(example()),
      () => (chosen() && shown.value ? listing(shown.value, cursor.value) : ""),
    ),
    () => regions.value?.list,
  );
}

/** @param {number | null | undefined} id */
const regionLinkOf = (id) => (id ? regionLink(id) : "");

/** The command that lists the Regions of a cell. @param {KeyMap} map @param {number} at */
function listing({ keys }, at) {
  return command(`pd-ctl region keys --format=hex ${keys[at] || '""'} ${keys[at + 1]}`.trim());
}

/** @param {KeyMap} map @param {number} at */
function words(map, at) {
  const trouble = troubles([map.trouble[at]]);
  return [
    `Cell ${count(at + 1)} of ${count(map.regions.length)}: ${border(map, at)} to ${border(map, at + 1)}`,
    `${some(map.regions[at], "region")}, ${bytes(map.bytes[at])}`,
    ...(map.leader[at] ? [`led by store ${map.leader[at]}`] : []),
    `rule ${map.rules[map.rule[at]] ?? "not known"}`,
    trouble ? `trouble: ${trouble}` : "no trouble",
    map.ops[at] ? some(map.ops[at], "operator") : "no operator",
  ].join(" · ");
}

/** A table of the first Regions in a key range. @param {string} start @param {string} end */
async function inRange(start, end) {
  const query = new URLSearchParams({ key: start, end_key: end, format: "hex", limit: String(REGIONS_SHOWN) });
  /** @type {{regions: {id: number, start_key: string, end_key: string, leader?: {store_id?: number}}[] | null}} */
  const response = await ask(`${V1}regions/key?${query}`);
  const regions = response.regions ?? [];
  const texts = await decoded(regions[0]?.start_key ?? start, regions.at(-1)?.end_key ?? end);
  const rows = regions.map(({ id, start_key, end_key, leader }) =>
    h(
      "tr",
      { tabindex: "-1", "data-row": `region ${id}`, "data-open": `#/region/${id}`, "data-why": `#/region/${id}?why=1` },
      h("th", { scope: "row" }, regionLink(id)),
      h("td", null, (start_key && texts.get(start_key)) || key(start_key)),
      h("td", null, (end_key && texts.get(end_key)) || key(end_key, "end")),
      h("td", null, leader?.store_id ? storeLink(leader.store_id) : "no leader known"),
    ),
  );
  const heads = ["Region", "From", "To", "Leader"].map((text) => h("th", { scope: "col" }, text));
  return h(
    "table",
    { class: "rows" },
    h(
      "caption",
      null,
      `${rows.length === REGIONS_SHOWN ? "The first " : ""}${some(rows.length, "region")} of this cell`,
    ),
    h("thead", null, h("tr", null, ...heads)),
    h("tbody", null, ...rows),
  );
}

/**
 * The borders of the Regions in a short range for people, by their hex. The API of tikv/pd does not decode keys, but a map
 * with a cell for each Region does.
 * @param {string} start @param {string} end
 */
async function decoded(start, end) {
  /** @type {KeyMap | null} */
  const map = await ask(`map?${new URLSearchParams({ start, end, cells: String(2 * REGIONS_SHOWN) })}`).catch(() => null);
  return new Map(map?.keys.map((hex, at) => [hex, border(map, at)]));
}

/** @typedef {KeyMap["trouble"][string] | undefined} Trouble */

/** The kinds of problems in a cell. @param {Trouble} trouble */
export const troubleKinds = (trouble) =>
  Object.entries(trouble ?? {})
    .filter(([name, value]) => value && name !== "example" && name !== "regions")
    .map(([name]) => name);

/** The problems in some cells as text. Empty if there are none. @param {Trouble[]} cells */
export function troubles(cells) {
  const sum = (/** @type {string} */ name) =>
    cells.reduce((all, it) => all + (/** @type {Record<string, number>} */ (/** @type {unknown} */ (it ?? {}))[name] ?? 0), 0);
  const word = (/** @type {string} */ name) => (name === "offline" ? "on a draining store" : name);
  return [...new Set(cells.flatMap(troubleKinds))].map((name) => `${count(sum(name))} ${word(name)}`).join(", ");
}
