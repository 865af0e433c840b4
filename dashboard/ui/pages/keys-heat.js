// The heat map of keys by time, with tables on the key axis, events on the time axis, and the selected cell in words.

import { computed, effect, h, signal } from "../lib/dom.js";
import { amount, clock, span, stamp } from "../lib/format.js";
import { health, now } from "../live.js";
import { ago, empty, panel, withTools } from "../parts.js";
import { recentEvents } from "../event-list.js";
import { pending, recorded } from "../polled.js";
import { keepPainted } from "../draw/canvas.js";
import { cropped, draw, folded, grid, heatColour, heatValue, labels } from "../draw/heat.js";
import { timeline, timelineLegend } from "../draw/timeline.js";
import { headline, hottest } from "./keys-hottest.js";

/** @typedef {import("../draw/heat.js").Grid} Grid */
/** @typedef {import("./keys-view.js").Stretch} Stretch */
/** @typedef {{key: string, ms: number}} Spot a cell by its first key and its start, because rows and columns move */

/** The server records the load once a minute. */
const AGAIN_MS = 60_000;
/** A map with fewer columns is requested again for its own time. */
const COARSE_COLUMNS = 50;
/** Number of labels that fit on the key axis. */
const LABELS = 18;
/** Rows and columns that each key moves the selection by. */
const MOVES = /** @type {Record<string, [number, number]>} */ ({
  ArrowUp: [-1, 0],
  ArrowDown: [1, 0],
  ArrowLeft: [0, -1],
  ArrowRight: [0, 1],
  PageUp: [-10, 0],
  PageDown: [10, 0],
  Home: [0, -Infinity],
  End: [0, Infinity],
});

/**
 * The panels about the load of a key range: the heat map, and the hottest Regions.
 * @param {string} measure @param {number} spanMs @param {import("../lib/dom.js").Signal<Stretch>} range
 * @param {HTMLElement} controls @param {(start: string, end: string) => void} go shows another range
 */
export function heat(measure, spanMs, range, controls, go) {
  /** When the load of a range began. The server makes the columns of a shorter time finer. */
  const begun = signal(/** @type {{range: Stretch, ms: number} | null} */ (null));
  const since = () => String(Math.round(Math.max(now.peek() - spanMs, begun.value?.range === range.value ? begun.value.ms : 0)));
  /** @type {import("../polled.js").Optional<import("../types.d.ts").HeatMap>} */
  const data = recorded(() => `heat?${new URLSearchParams({ measure, since_ms: since(), ...range.value })}`, AGAIN_MS);
  const shown = computed(() => (data.response.value?.cells.max ? folded(cropped(grid(data.response.value))) : null));
  effect(() => {
    const map = shown.value?.map;
    if (map && map.step_ms > AGAIN_MS && map.columns < COARSE_COLUMNS && begun.peek()?.range !== range.peek())
      begun.value = { range: range.peek(), ms: map.start_ms };
  });
  const none = () =>
    data.response.value && !shown.value
      ? empty(`No load was recorded for these keys in the last ${span(spanMs)}. The leader records it once a minute.`)
      : "";
  const absent = () =>
    data.absent() ? empty("This server has no history of load, because it is a shadow or the leader runs an older version.") : "";
  const content = h("div", { class: "heat-box", hidden: data.absent }, pending(data), none, headline(data.response), chart(shown, spanMs, go));
  effect(() => (controls.hidden = data.absent()));
  return [withTools(panel("Load over time", absent, content), controls), hottest(data.response)];
}

/**
 * @param {import("../lib/dom.js").Signal<Grid | null>} shown @param {number} spanMs
 * @param {(start: string, end: string) => void} go
 */
function chart(shown, spanMs, go) {
  const events = recentEvents(spanMs);
  const { canvas, selected } = selectable(shown, () => zoom());
  // The chart is hidden until the load of the new range arrives, which takes the focus from it.
  let hadFocus = false;
  effect(() => {
    if (!shown.value || !hadFocus) return;
    hadFocus = false;
    queueMicrotask(() => document.activeElement === document.body && canvas.focus());
  });
  const zoom = () => {
    hadFocus = document.activeElement === canvas;
    const [keys, cell] = [shown.peek()?.map.keys, selected()];
    if (keys && cell) go(keys[cell.row], keys[cell.row + 1]);
  };
  const ramp = h("span", { class: "ramp", "aria-hidden": "true" });
  keepPainted(canvas, (dark) => {
    const stops = [1, 64, 127, 191, 254].map((byte) => `rgb(${heatColour(byte, dark).join(" ")})`);
    ramp.style.background = `linear-gradient(to right, ${stops.join()})`;
    if (shown.value) draw(canvas, shown.value, dark);
  });
  const of = (/** @type {(it: Grid) => import("../lib/dom.js").Content | Node[]} */ read) => () =>
    shown.value ? read(shown.value) : "";
  const percent = (/** @type {number} */ part, whole = 1) => `${(100 * part) / whole}%`;
  const axis = of((it) =>
    labels(it, LABELS).map(({ from, to, text }) =>
      h("div", { style: { top: percent(from, it.rows), height: percent(to - from, it.rows) } }, h("span", { title: text }, text)),
    ),
  );
  const cursor = of(({ map, rows }) => {
    const cell = selected();
    if (!cell) return "";
    const [left, width] = [percent(cell.column, map.columns), percent(1, map.columns)];
    return h("div", { class: "cursor", style: { left, width, top: percent(cell.row, rows), height: percent(1, rows) } });
  });
  const times = of(({ map }) => {
    const period = { from: map.start_ms, to: map.start_ms + map.columns * map.step_ms };
    return timeline(events.response.value?.events ?? [], period, health.peek()?.checks ?? []);
  });
  const text = of((it) => {
    const cell = selected();
    return cell ? words(it, cell.row, cell.column) : "Point at a cell, touch it, or use the arrow keys.";
  });
  return h(
    "div",
    { class: "heat", hidden: () => shown.value === null },
    h("div", { class: "tables" }, axis),
    h("div", { class: "cells" }, canvas, cursor),
    h("span", { class: "quiet events-name" }, "Events"),
    h("div", null, times),
    h(
      "div",
      { class: "explained" },
      h(
        "span",
        null,
        of(({ map }) => `${cellRate(map.cells.min, map.cells.unit)} `),
        ramp,
        of(({ map }) => ` ${cellRate(map.cells.max, map.cells.unit)} per Region, logarithmic`),
      ),
      timelineLegend(),
      h("span", null, "updated ", ago(() => shown.value?.map.as_of_ms)),
    ),
    h(
      "p",
      { class: "selection" },
      h("span", { id: "heat-text", "aria-live": "polite" }, text),
      " ",
      h("button", { type: "button", class: "plain-button", hidden: () => !selected(), onclick: zoom }, "show only these keys"),
    ),
  );
}

/**
 * A canvas whose cells can be selected. A click or a key selects one, and the mouse overrides that while it points at
 * another.
 * @param {import("../lib/dom.js").Signal<Grid | null>} shown @param {() => void} open
 */
function selectable(shown, open) {
  const chosen = signal(/** @type {Spot | null} */ (null));
  const pointed = signal(/** @type {Spot | null} */ (null));
  const selected = () => {
    const [map, spot] = [shown.value?.map, pointed.value ?? chosen.value];
    if (!map || !spot) return null;
    const row = map.keys.slice(0, -1).findLastIndex((key) => key <= spot.key);
    const column = Math.floor((spot.ms - map.start_ms) / map.step_ms);
    return row < 0 || column < 0 || column >= map.columns ? null : { row, column };
  };
  /** @param {(it: Grid) => [number, number]} place row and column, which may lie outside of the grid */
  const spot = (place) => {
    const it = shown.peek();
    if (!it) return null;
    const within = (/** @type {number} */ at, /** @type {number} */ size) => Math.max(0, Math.min(size - 1, Math.floor(at)));
    const [row, column] = place(it);
    return { key: it.map.keys[within(row, it.rows)], ms: it.map.start_ms + within(column, it.map.columns) * it.map.step_ms };
  };
  const under = (/** @type {MouseEvent} */ { offsetX, offsetY }) =>
    spot((it) => [(offsetY / canvas.clientHeight) * it.rows, (offsetX / canvas.clientWidth) * it.map.columns]);
  const hottestCell = () =>
    spot(({ map, cells }) => [cells.lastIndexOf(254) / map.columns, cells.lastIndexOf(254) % map.columns]);
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    const [move, cell] = [MOVES[event.key], selected()];
    if ((!move && event.key !== "Enter") || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    event.stopPropagation();
    if (!move) return open();
    pointed.value = null;
    chosen.value = cell ? spot(() => [cell.row + move[0], cell.column + move[1]]) : hottestCell();
  };
  /** @type {HTMLCanvasElement} */
  const canvas = /** @type {any} */ (
    h("canvas", {
      tabindex: "0",
      role: "application",
      "aria-label":
        "Load with keys from top to bottom and time from left to right: arrows select a cell, Enter shows only its keys. The table below lists the hottest Regions.",
      "aria-describedby": "heat-text",
      onpointermove: (/** @type {PointerEvent} */ event) => (pointed.value = under(event)),
      onpointerleave: () => (pointed.value = null),
      onclick: (/** @type {MouseEvent} */ event) => (chosen.value = under(event)),
      onfocus: () => (chosen.value ??= hottestCell()),
      onkeydown,
    })
  );
  return { canvas, selected };
}

/** Most cells are the mean of a range, which can be tiny but must not read as 0. @param {number} value @param {string} unit */
const cellRate = (value, unit) => (value < 1 ? `< ${amount(1, unit)}` : amount(value, unit));

/** @param {Grid} grid @param {number} row @param {number} column */
function words({ map, cells }, row, column) {
  const start = map.start_ms + column * map.step_ms;
  const value = heatValue(cells[row * map.columns + column], map.cells);
  const load = value ? `${cellRate(value, map.cells.unit)} per Region` : "no load recorded";
  const time = `${stamp(start).slice(0, -7)} to ${clock(start + map.step_ms).slice(0, 5)} UTC`;
  return `${load} · ${time} · ${map.key_texts[row]} to ${map.key_texts[row + 1]}`;
}
