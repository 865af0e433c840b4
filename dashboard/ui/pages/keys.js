// The page "Key space": the map of rules and problems, which also selects a key range, and the load of that range over time.

import { effect, h, onEnd, signal } from "../lib/dom.js";
import { share } from "../lib/format.js";
import { border, key, keyHex } from "../keytext.js";
import { choice, format, parse, withParameters } from "../lib/router.js";
import { ask } from "../lib/stream.js";
import { endpoint, health, looking, paused } from "../live.js";
import { ago, chips, empty, panel, skeleton, trouble } from "../parts.js";
import { keepPainted } from "../draw/canvas.js";
import { HEIGHT, LANES, draw } from "../draw/strip.js";
import { gestures } from "../draw/gestures.js";
import { cell } from "./keys-cell.js";
import { findTable } from "./keys-find.js";
import { heat } from "./keys-heat.js";
import { problems } from "./keys-table.js";
import { carried, holding, remembered, stretch, within } from "./keys-view.js";

/** @typedef {import("../types.d.ts").KeyMap} KeyMap */
/** @typedef {import("../lib/router.js").Place} Place */

/** How often an open page loads the map again. */
const AGAIN_MS = 5_000;
/** How long the view must stay unchanged before its map is loaded. */
const REST_MS = 250;
/** Number of cells on a narrow screen and on a wide one. */
const CELLS = /** @type {const} */ ([250, 1_500]);
const LANE_NAMES = { rule: "Rule", trouble: "Trouble" };
const MEASURES = ["write", "read", "queries"];
const WIDTHS = ["regions", "bytes", "keys"];
const SPANS_MS = { "1h": 3_600_000, "6h": 21_600_000, "24h": 86_400_000 };

/**
 * The last map. It is shown when the user returns to this page and no new map is available. The page shows its age.
 * @type {{key: string, map: KeyMap} | null}
 */
let kept = null;
/** The keys of maps that extend beyond the last one, for zooming out. @type {string[][]} */
let wider = [];

/** @type {string[]} */
export const topics = [];
export const title = () => "Key space";

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  const table = place.parameters.get("table");
  if (table) return [findTable(place, table)];
  // Older links call the measure `metric`.
  const measure = choice(place, place.parameters.has("measure") ? "measure" : "metric", MEASURES, wrong);
  const span = choice(place, "span", ["24h", "1h", "6h"], wrong);
  const by = choice(place, "by", WIDTHS, wrong);
  for (const name of ["start", "end"])
    if (!/^([0-9a-f]{2})*$/i.test(place.parameters.get(name) ?? "")) wrong(`${name} is not hexadecimal`);
  const shown = signal(/** @type {KeyMap | null} */ (null));
  /** @type {import("../lib/dom.js").Signal<any>} */
  const error = signal(/** @type {any} */ (null));
  const view = signal({ from: 0, to: 1 });
  const cursor = signal(-1);
  const range = signal({ start: hex(place, "start"), end: hex(place, "end") });

  /** @param {KeyMap} map */
  const show = (map) => {
    const old = shown.peek();
    const named = place.parameters.get("key");
    // Cells move when Regions split. Keep the selection at the same keys.
    const at = old && cursor.peek() >= 0 ? old.keys[cursor.peek()] : named === null ? null : keyHex(named);
    wider = remembered(wider, old, map);
    shown.value = map;
    view.value = carried(view.peek(), old, map);
    cursor.value = holding(map, at);
  };
  /** Whether the last map is of another key range than the address names. */
  const isOutdated = () => kept?.key !== `${range.peek().start} ${range.peek().end} ${by}`;
  if (kept && !isOutdated()) show(kept.map);

  /**
   * @type {AbortController | null} The running request. A newer one aborts it, so that its response cannot arrive late.
   */
  let flight = null;
  /** The member that was asked last. @type {import("../live.js").Endpoint | null} */
  let asked = null;
  const load = async () => {
    // Before the first store there is no map, and a request would fail.
    if (health.peek()?.bootstrapped === false) return;
    asked = endpoint.peek();
    flight?.abort();
    const mine = (flight = new AbortController());
    const { start, end } = range.peek();
    const cells = matchMedia("(max-width: 760px)").matches ? CELLS[0] : CELLS[1];
    try {
      /** @type {KeyMap} */
      const map = await ask(
        `map?${new URLSearchParams({ ...(start && { start }), ...(end && { end }), cells: String(cells), by })}`,
        mine.signal,
      );
      if (mine.signal.aborted) return;
      kept = { key: `${start} ${end} ${by}`, map };
      show(map);
      error.value = null;
    } catch (failure) {
      if (!mine.signal.aborted) error.value = failure;
    } finally {
      if (flight === mine) flight = null;
    }
  };
  // The first request waits for the health status, which says whether there is a map. After a switch to another member,
  // the page asks at once.
  effect(() => void (health.value && !paused.value && endpoint.value !== asked && load()));
  /** The timer that ends a gesture, or 0. */
  let resting = 0;
  const timer = setInterval(() => looking() && !flight && !resting && load(), AGAIN_MS);
  onEnd(() => {
    clearInterval(timer);
    clearTimeout(resting);
    flight?.abort();
  });

  /**
   * Shows the cells `from..to` at once, and loads their map when the view has stayed unchanged for a moment.
   * @param {number} from @param {number} to
   */
  const look = (from, to) => {
    const map = shown.peek();
    if (!map?.regions.length) return;
    view.value = within(map, { from, to });
    // The map of the previous gesture would reset the view.
    if (isOutdated()) flight?.abort();
    clearTimeout(resting);
    resting = window.setTimeout(settle, REST_MS);
  };
  const settle = () => {
    resting = 0;
    const map = shown.peek();
    if (!map) return;
    const { start, end } = stretch(map, wider, view.peek());
    if (start !== map.keys[0] || end !== map.keys.at(-1) || isOutdated()) go(start, end);
  };
  const panels = h("div", { style: { display: "flow-root" } });
  /** @param {string} start @param {string} end */
  const go = (start, end) => {
    // The panels of another range can be shorter. The browser would then scroll, and move the strip under the pointer.
    panels.style.minHeight = `${panels.offsetHeight}px`;
    // A map that was still to be loaded is no longer needed.
    clearTimeout(resting);
    resting = 0;
    range.value = { start, end };
    history.replaceState(null, "", format(withParameters(parse(location.hash), { start, end })));
    load();
  };

  const whole = () => {
    view.value = { from: 0, to: Math.max(1, shown.peek()?.regions.length ?? 1) };
    go("", "");
  };

  const none = () =>
    shown.value ? total(shown.value) === 0 : !error.value && health.value?.bootstrapped === false;
  const all = () => !range.value.start && !range.value.end;
  // The address with the current key range, which changes without a new visit.
  const here = (/** @type {Record<string, string>} */ changes) => format(withParameters(place, { ...range.value, ...changes }));
  const button = (/** @type {string} */ text, /** @type {() => void} */ onclick, disabled = () => false) =>
    h("button", { type: "button", onclick, disabled }, text);
  const strip = lanes(shown, view, cursor, look);
  const select = (/** @type {number} */ at) => {
    cursor.value = at;
    strip.querySelector("canvas")?.focus();
  };
  const heatControls = h(
    "div",
    { class: "controls" },
    chips("Load", MEASURES, measure, (measure) => here({ measure, metric: "" })),
    chips("Last", Object.keys(SPANS_MS), span, (span) => here({ span })),
  );
  const [heatMap, hottest] = heat(measure, SPANS_MS[span], range, heatControls, go);
  const sought = place.parameters.get("key");
  // Runs after the visit, which scrolls to the top.
  if (sought !== null) setTimeout(() => strip.parentElement?.scrollIntoView({ block: "center" }));
  panels.append(
    // This panel has a fixed height, because the strip below it must not move under the pointer during a zoom.
    heatMap,
    panel(
      "Regions now",
      h(
        "div",
        { class: "controls" },
        chips("Width by", WIDTHS, by, (by) => here({ by })),
        h(
          "span",
          { class: "choices" },
          button("zoom in", () => zoom(view, cursor, look, 0.5)),
          button("zoom out", () => zoom(view, cursor, look, 2), all),
          button("whole key space", whole, all),
        ),
      ),
      () => (error.value ? trouble(error.value, load) : shown.value || none() ? "" : skeleton()),
      () => (none() ? empty("There are no Regions yet. The first store creates one when it starts.") : ""),
      sought !== null && h("p", { class: "quiet" }, `The cell that contains the key ${key(keyHex(sought))} is selected.`),
      strip,
      cell(shown, cursor),
    ),
    hottest,
    problems(shown, select),
  );
  return [panels];
}

/** @param {Place} place @param {string} name */
const hex = (place, name) =>
  /^([0-9a-f]{2})+$/i.test(place.parameters.get(name) ?? "") ? (place.parameters.get(name) ?? "").toUpperCase() : "";
/** @param {KeyMap} map */
const total = (map) => map.regions.reduce((sum, it) => sum + it, 0);

/** @param {import("../lib/dom.js").Signal<{from: number, to: number}>} view @param {import("../lib/dom.js").Signal<number>} cursor @param {(from: number, to: number) => void} look @param {number} factor */
function zoom(view, cursor, look, factor) {
  const { from, to } = view.peek();
  const middle = cursor.peek() >= from && cursor.peek() < to ? cursor.peek() + 0.5 : (from + to) / 2;
  look(middle - (middle - from) * factor, middle + (to - middle) * factor);
}

/** @param {string} colour */
const swatch = (colour) => h("span", { class: "swatch", "aria-hidden": "true", style: { background: colour } });

/** @param {import("../lib/dom.js").Signal<KeyMap | null>} shown @param {import("../lib/dom.js").Signal<{from: number, to: number}>} view @param {import("../lib/dom.js").Signal<number>} cursor @param {(from: number, to: number) => void} look */
function lanes(shown, view, cursor, look) {
  const canvas = /** @type {HTMLCanvasElement} */ (
    h("canvas", {
      tabindex: "0",
      role: "application",
      "aria-label":
        "Key space from left to right: arrows move the cell cursor, Enter opens, plus and minus zoom. The last table lists its problems.",
      "aria-describedby": "cell-text",
      style: { height: `${HEIGHT}px` },
    })
  );
  const band = signal(/** @type {{from: number, to: number} | null} */ (null));
  keepPainted(canvas, () => {
    // Read all signals before the check of the width. An effect runs again only for signals that it has read.
    const scene = { view: view.value, cursor: cursor.value, band: band.value };
    if (shown.value && canvas.clientWidth) draw(canvas, { map: shown.value, ...scene });
  });
  gestures(canvas, {
    view: () => view.peek(),
    look,
    band: (next) => (band.value = next),
    point: (place) =>
      (cursor.value = Math.max(0, Math.min((shown.peek()?.regions.length ?? 1) - 1, Math.floor(place)))),
    move: (by) => {
      const cells = shown.peek()?.regions.length ?? 0;
      if (cells)
        cursor.value = Math.max(
          0,
          Math.min(cells - 1, (cursor.peek() < 0 ? (by > 0 ? -1 : cells) : cursor.peek()) + by),
        );
    },
    zoom: (factor) => zoom(view, cursor, look, factor),
    open: () => /** @type {HTMLElement | null} */ (document.querySelector("#cell-open"))?.click(),
  });
  const names = h(
    "div",
    { class: "lane-names", "aria-hidden": "true" },
    ...LANES.map(([lane, height]) => h("span", { style: { height: `${height}px` } }, LANE_NAMES[lane])),
  );
  const axis = () => {
    if (!shown.value) return "";
    const { keys } = shown.value;
    const { from, to } = view.value;
    const [start, end] = [Math.max(0, Math.floor(from)), Math.min(keys.length - 1, Math.ceil(to))];
    return [
      h("span", { title: keys[start] }, from < 0 ? "… " : "", border(shown.value, start)),
      h("span", { title: keys[end] }, border(shown.value, end), to > keys.length - 1 ? " …" : ""),
    ];
  };
  return h(
    "div",
    { class: "strip", hidden: () => shown.value === null },
    names,
    canvas,
    h("div", { class: "axis" }, axis),
    h(
      "div",
      { class: "legend" },
      h("span", null, h("span", { class: "swatch unavailable", "aria-hidden": "true" }), "unavailable: no majority of replicas"),
      h("span", null, swatch("var(--degraded)"), "missing, down or without a Region"),
      h("span", null, swatch("var(--attention)"), "minor problems"),
      h("span", null, swatch("var(--planned)"), "operators"),
      h("span", null, "updated ", ago(() => shown.value?.as_of_ms), () => ` · ${share(shown.value?.heard_permille)} of regions known`),
    ),
  );
}
