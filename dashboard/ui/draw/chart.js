// A line chart over time. Its legend shows the newest values, or those under the pointer.

import { h, signal } from "../lib/dom.js";
import { amount, clock, known } from "../lib/format.js";
import { plot } from "./svg.js";
import { timeAxis } from "./time-axis.js";

/** @typedef {{label: string, values: (number | null)[]}} Line */
/** @typedef {{title: string, unit: string, lines: Line[], lastMs: number, stepMs: number}} Chart all lines end at `lastMs` */

/** Most labels of the time axis. */
const TICKS = 5;

/** Drops the time before the first known value, so that the axis fits the data. @param {Line[]} lines @returns {Line[]} */
export function trimmed(lines) {
  const first = Math.min(...lines.map(({ values }) => values.findIndex(known)).filter((at) => at >= 0));
  return lines.map((it) => ({ ...it, values: it.values.slice(first) }));
}

/** A round value of at least `most`, whose half is round too. @param {number} most @param {string} unit */
export function axisTop(most, unit) {
  if (most <= 2) return 2;
  const prefix = unit.startsWith("bytes") ? 1024 ** Math.floor(Math.log2(most) / 10) : 1;
  const power = prefix * 10 ** Math.floor(Math.log10(most / prefix));
  return power * ([1, 2, 4, 6, 8].find((it) => it * power >= most) ?? 10);
}

/** @param {Chart} chart */
export function chart({ title, unit, lines: whole, lastMs, stepMs }) {
  const lines = trimmed(whole);
  const steps = lines[0].values.length;
  const caption = (/** @type {import("../lib/dom.js").Child[]} */ ...legend) => h("figcaption", null, h("b", null, title), ...legend);
  if (!steps) return h("figure", { class: "chart" }, caption(), h("p", { class: "empty" }, "Nothing was recorded."));
  const most = Math.max(...lines.flatMap(({ values }) => values.filter(known)));
  const top = axisTop(most, unit);
  const period = { from: lastMs - (steps - 1) * stepMs, to: lastMs };
  const pointed = signal(/** @type {number | null} */ (null));
  const point = (/** @type {PointerEvent} */ event) => {
    const { left, width } = area.getBoundingClientRect();
    pointed.value = Math.max(0, Math.min(steps - 1, Math.round(((event.clientX - left) / width) * (steps - 1))));
  };
  const area = h(
    "div",
    { class: "canvas", onpointermove: point, onpointerdown: point, onpointerleave: () => (pointed.value = null) },
    plot(lines.map((it) => it.values), top, `${title} since ${clock(period.from)}: at most ${amount(most, unit)}`),
    h(
      "span",
      { class: "pointer", hidden: () => pointed.value === null, style: () => ({ "--at": `${(100 * (pointed.value ?? 0)) / (steps - 1 || 1)}%` }) },
      h("time", null, () => clock(period.from + (pointed.value ?? 0) * stepMs)),
    ),
  );
  const value = (/** @type {Line} */ { values }) => () => {
    const it = values[pointed.value ?? steps - 1];
    return known(it) ? amount(it, unit) : "no data";
  };
  const legend = lines.map((it, at) => h("span", { class: `key line-${at}` }, lines.length > 1 && `${it.label} `, h("b", null, value(it))));
  return h(
    "figure",
    { class: "chart" },
    caption(...legend),
    h("div", { class: "scale", "aria-hidden": "true" }, ...[top, top / 2].map((it) => h("span", null, amount(it, unit))), h("span", null, "0")),
    area,
    timeAxis(period, TICKS),
  );
}
