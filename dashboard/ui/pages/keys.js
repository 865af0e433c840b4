// The page "Key space": the key map, the selected cell in words, and a table of hot ranges and problems.

import { effect, h, onEnd, signal } from "../lib/dom.js";
import { share } from "../lib/format.js";
import { key, keyHex } from "../keytext.js";
import { choice, format, parse, withParameters } from "../lib/router.js";
import { ask } from "../lib/stream.js";
import { endpoint, health, looking, paused, stores } from "../live.js";
import { ago, empty, panel, skeleton, trouble } from "../parts.js";
import { HEIGHT, LANES, decodeHeat, draw, heatColour, storeColour } from "../draw/strip.js";
import { gestures } from "../draw/gestures.js";
import { cell, number } from "./keys-cell.js";
import { twin } from "./keys-table.js";
import { carried, holding, remembered, stretch, within } from "./keys-view.js";

/** @typedef {import("../types.d.ts").KeyMap} KeyMap */
/** @typedef {import("../lib/router.js").Place} Place */
/** @typedef {{map: KeyMap, heat: Uint8Array}} Shown */

/** How often an open page loads the map again. */
const AGAIN_MS = 5_000;
/** How long the view must stay unchanged before its map is loaded. */
const REST_MS = 250;
/** Number of cells on a narrow screen and on a wide one. */
const CELLS = /** @type {const} */ ([250, 1_500]);
const LANE_NAMES = { leader: "Leader", heat: "Heat now", rule: "Rule", trouble: "Trouble" };

/**
 * The last map. It is shown when the user returns to this page and no new map is available. The page shows its age.
 * @type {{key: string, map: KeyMap} | null}
 */
let kept = null;
/** The keys of maps that extend beyond the last one, for zooming out. @type {string[][]} */
let wider = [];

export const topics = ["stores"];
export const title = () => "Key space";

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  const metric = choice(place, "metric", ["write", "read"], wrong);
  const by = choice(place, "by", ["regions", "bytes", "keys"], wrong);
  const picked = picks(place, wrong);
  for (const name of ["start", "end"])
    if (!/^([0-9a-f]{2})*$/i.test(place.parameters.get(name) ?? "")) wrong(`${name} is not hexadecimal`);
  /** @type {import("../lib/dom.js").Signal<Shown | null>} */
  const shown = signal(/** @type {Shown | null} */ (null));
  /** @type {import("../lib/dom.js").Signal<any>} */
  const error = signal(/** @type {any} */ (null));
  const view = signal({ from: 0, to: 1 });
  const cursor = signal(-1);
  const range = signal({ start: hex(place, "start"), end: hex(place, "end") });

  /** @param {KeyMap} map */
  const show = (map) => {
    const old = shown.peek()?.map ?? null;
    const named = place.parameters.get("key");
    // Cells move when Regions split. Keep the selection at the same keys.
    const at = old && cursor.peek() >= 0 ? old.keys[cursor.peek()] : named === null ? null : keyHex(named);
    wider = remembered(wider, old, map);
    shown.value = { map, heat: decodeHeat(map.heat?.[metric]?.v, map.regions.length) };
    view.value = carried(view.peek(), old, map);
    cursor.value = holding(map, at);
  };
  if (kept?.key === `${range.peek().start} ${range.peek().end} ${by}`) show(kept.map);

  /**
   * @type {AbortController | null} The running request. A newer one aborts it, so that its answer cannot arrive late.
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
    const cells = matchMedia("(max-width: 640px)").matches ? CELLS[0] : CELLS[1];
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
  const timer = setInterval(() => looking() && !flight && load(), AGAIN_MS);
  let resting = 0;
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
    const map = shown.peek()?.map;
    if (!map?.regions.length) return;
    view.value = within(map, { from, to });
    clearTimeout(resting);
    resting = window.setTimeout(settle, REST_MS);
  };
  const settle = () => {
    const map = shown.peek()?.map;
    if (!map) return;
    const { start, end } = stretch(map, wider, view.peek());
    if (start !== map.keys[0] || end !== map.keys.at(-1)) go(start, end);
  };
  /** @param {string} start @param {string} end */
  const go = (start, end) => {
    // A map that was still to be loaded is no longer needed.
    clearTimeout(resting);
    range.value = { start, end };
    history.replaceState(null, "", format(withParameters(parse(location.hash), { start, end })));
    load();
  };

  const whole = () => {
    view.value = { from: 0, to: Math.max(1, shown.peek()?.map.regions.length ?? 1) };
    go("", "");
  };

  const none = () =>
    shown.value ? total(shown.value.map) === 0 : !error.value && health.value?.bootstrapped === false;
  const strip = lanes(shown, view, cursor, picked, look, metric);
  return [
    controls(
      place,
      metric,
      by,
      range,
      whole,
      (factor) => zoom(view, cursor, look, factor),
    ),
    panel(
      "Map",
      () => (error.value ? trouble(error.value, load) : shown.value || none() ? "" : skeleton()),
      () => (none() ? empty("There are no Regions yet. The first store creates one when it starts.") : ""),
      strip,
      h("p", { class: "quiet" }, () =>
        shown.value
          ? [
              "made ",
              ago(() => shown.value?.map.as_of_ms),
              ` · ${share(shown.value.map.heard_permille)} of regions known`,
            ]
          : "",
      ),
    ),
    panel("Cell", cell(shown, cursor, metric)),
    twin(shown, cursor, metric),
  ];
}

/** @param {Place} place @param {string} name */
const hex = (place, name) =>
  /^([0-9a-f]{2})+$/i.test(place.parameters.get(name) ?? "") ? (place.parameters.get(name) ?? "").toUpperCase() : "";
/** @param {KeyMap} map */
const total = (map) => map.regions.reduce((sum, it) => sum + it, 0);

/** @param {Place} place @param {(text: string) => void} wrong @returns {number | null} */
function picks(place, wrong) {
  const text = place.parameters.get("store");
  if (text === null) return null;
  if (/^\d+$/.test(text)) return Number(text);
  wrong(`store=${text} is not a number`);
  return null;
}

/** @param {import("../lib/dom.js").Signal<{from: number, to: number}>} view @param {import("../lib/dom.js").Signal<number>} cursor @param {(from: number, to: number) => void} look @param {number} factor */
function zoom(view, cursor, look, factor) {
  const { from, to } = view.peek();
  const middle = cursor.peek() >= from && cursor.peek() < to ? cursor.peek() + 0.5 : (from + to) / 2;
  look(middle - (middle - from) * factor, middle + (to - middle) * factor);
}

/** @param {Place} place @param {string} metric @param {string} by @param {import("../lib/dom.js").Signal<{start: string, end: string}>} range @param {() => void} whole @param {(factor: number) => void} closer */
function controls(place, metric, by, range, whole, closer) {
  // The address with the current key range, which changes without a new visit.
  const here = (/** @type {Record<string, string | null>} */ changes) => () =>
    format(withParameters(place, { ...range.value, ...changes }));

  const chips = (/** @type {string} */ name, /** @type {string[]} */ values, /** @type {string} */ present) =>
    values.map((value) =>
      h(
        "a",
        {
          class: "chip",
          href: here({ [name]: value }),
          "aria-current": value === present ? "true" : null,
        },
        value,
      ),
    );
  const all = () => !range.value.start && !range.value.end;
  const storeChips = () =>
    [...(stores.value?.rows.values() ?? [])]
      .filter((it) => it.state !== "Tombstone")
      .slice(0, 32)
      .map((it) =>
        h(
          "a",
          {
            class: "chip",
            href: here({ store: place.parameters.get("store") === String(it.id) ? null : String(it.id) }),
            "aria-current": place.parameters.get("store") === String(it.id) ? "true" : null,
          },
          swatch(storeColour(it.id, dark())),
          `store ${it.id}`,
        ),
      );
  return h(
    "div",
    { class: "controls" },
    h("span", { class: "choices" }, "Heat ", ...chips("metric", ["write", "read"], metric)),
    h("span", { class: "choices" }, "Width by ", ...chips("by", ["regions", "bytes", "keys"], by)),
    h(
      "span",
      { class: "choices" },
      h("button", { type: "button", onclick: () => closer(0.5) }, "zoom in"),
      h("button", { type: "button", onclick: () => closer(2), disabled: all }, "zoom out"),
      h(
        "button",
        { type: "button", onclick: whole, disabled: all },
        "whole key space",
      ),
    ),
    h("span", { class: "choices stores" }, "Leader ", storeChips),
  );
}

/** @param {string} colour */
const swatch = (colour) => h("span", { class: "swatch", "aria-hidden": "true", style: { background: colour } });
const dark = () => matchMedia("(prefers-color-scheme: dark)").matches;

/** @param {import("../lib/dom.js").Signal<Shown | null>} shown @param {import("../lib/dom.js").Signal<{from: number, to: number}>} view @param {import("../lib/dom.js").Signal<number>} cursor @param {number | null} picked @param {(from: number, to: number) => void} look @param {"write" | "read"} metric */
function lanes(shown, view, cursor, picked, look, metric) {
  const canvas = /** @type {HTMLCanvasElement} */ (
    h("canvas", {
      tabindex: "0",
      role: "application",
      "aria-label":
        "Key space from left to right: arrows move the cell cursor, Enter opens, plus and minus zoom. The table below has the same data.",
      "aria-describedby": "cell-text",
      style: { height: `${HEIGHT}px` },
    })
  );
  const band = signal(/** @type {{from: number, to: number} | null} */ (null));
  const paint = () => {
    // Read all signals before the check of the width. An effect runs again only for signals that it has read.
    const scene = { view: view.value, cursor: cursor.value, band: band.value, picked, dark: dark() };
    if (shown.value && canvas.clientWidth) draw(canvas, { ...shown.value, ...scene });
  };
  effect(paint);
  const size = new ResizeObserver(() => paint());
  size.observe(canvas);
  const theme = matchMedia("(prefers-color-scheme: dark)");
  theme.addEventListener("change", paint);
  onEnd(() => {
    size.disconnect();
    theme.removeEventListener("change", paint);
  });
  gestures(canvas, {
    view: () => view.peek(),
    look,
    band: (next) => (band.value = next),
    point: (place) =>
      (cursor.value = Math.max(0, Math.min((shown.peek()?.map.regions.length ?? 1) - 1, Math.floor(place)))),
    move: (by) => {
      const cells = shown.peek()?.map.regions.length ?? 0;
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
    const { keys } = shown.value.map;
    const { from, to } = view.value;
    const [start, end] = [keys[Math.max(0, Math.floor(from))], keys[Math.min(keys.length - 1, Math.ceil(to))]];
    return [
      h("span", { title: start }, from < 0 ? "… " : "", key(start)),
      h("span", { title: end }, key(end, "end"), to > keys.length - 1 ? " …" : ""),
    ];
  };
  return h(
    "div",
    { class: "strip", hidden: () => shown.value === null },
    names,
    canvas,
    h("div", { class: "axis" }, axis),
    h("div", { class: "legend" }, () => legend(shown.value?.map ?? null, metric)),
  );
}

/** @param {KeyMap | null} map @param {"write" | "read"} metric */
function legend(map, metric) {
  if (!map) return [];
  const lane = map.heat?.[metric];
  const ramp = h(
    "span",
    { class: "ramp", "aria-hidden": "true" },
    ...[1, 43, 85, 127, 169, 211, 254].map((byte) => swatch(heatColour(byte, dark()))),
  );
  return [
    h(
      "span",
      null,
      `${metric} `,
      lane && lane.max > 0
        ? [number(lane.min, lane.unit), " ", ramp, " ", number(lane.max, lane.unit), ", logarithmic"]
        : "nothing",
    ),
    h("span", null, "leader: short bars where several stores lead"),
    h(
      "span",
      null,
      h("span", { class: "swatch unavailable", "aria-hidden": "true" }),
      "unavailable: no majority of replicas ",
      swatch("var(--risk)"),
      "missing, down or without a Region ",
      swatch("var(--warn)"),
      "minor problems ",
      swatch("var(--good)"),
      "operators",
    ),
  ];
}
