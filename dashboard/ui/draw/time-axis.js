// The labels of a time axis.

import { h } from "../lib/dom.js";
import { clock, stamp } from "../lib/format.js";

/** @typedef {{from: number, to: number}} Period in ms since 1970 */

const MINUTE_MS = 60_000;
/** Possible distances between the labels. */
const STEPS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 240, 360, 720, 1_440, 2_880, 7_200, 14_400].map((minutes) => minutes * MINUTE_MS);
/** Most labels on a narrow screen. */
const NARROW_MAX = 4;

/** The round times within a period. @param {Period} period @param {number} most */
export function ticks({ from, to }, most) {
  const step = STEPS_MS.find((it) => Math.floor((to - from) / it) <= most) ?? to - from;
  const first = Math.ceil(from / step);
  return Array.from({ length: Math.floor(to / step) - first + 1 }, (_, at) => {
    const ms = (first + at) * step;
    return { ms, text: ms % (1_440 * MINUTE_MS) ? clock(ms).slice(0, 5) : stamp(ms).slice(0, 6).trim() };
  });
}

/** The position of a time in a period, from 0 to 100. @param {Period} period @param {number} ms */
export const position = ({ from, to }, ms) => 100 * Math.max(0, Math.min(1, (ms - from) / (to - from || 1)));

/** @param {Period} period @param {number} most the number of labels that fit on a wide screen */
export function timeAxis(period, most) {
  const labels = ticks(period, matchMedia("(max-width: 760px)").matches ? NARROW_MAX : most);
  return h("div", { class: "ticks" }, ...labels.map(({ ms, text }) => h("span", { style: { "--at": `${position(period, ms).toFixed(2)}%` } }, text)));
}
