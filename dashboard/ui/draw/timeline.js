// Draws events on a time axis: a bar for the duration of each problem, and a mark for every other event.

import { h } from "../lib/dom.js";
import { some, span, stamp } from "../lib/format.js";
import { headline, rank, severityOf } from "../parts.js";
import { position, timeAxis } from "./time-axis.js";

/** @typedef {import("../types.d.ts").Event} Event */
/** @typedef {import("../types.d.ts").Check} Check */
/** @typedef {import("./time-axis.js").Period} Period */
/** @typedef {{from: number, to: number | null, severity: string, text: string}} Problem `to` is null while it lasts */

/** A fitted axis starts this share of its length, and this time, before its first event. */
const MARGIN = 0.05;
const MARGIN_MS = 60_000;
/** Most labels of the axis. */
const TICKS = 8;
/** Events within the same one of this many parts of the axis share a mark. */
const MARKS_MAX = 200;
/** Most events in the tooltip of a mark. */
const TOOLTIP_MAX = 5;

/**
 * Pairs the begins and ends of problems by their code and start. A problem begins again when it spreads, so it lasts until
 * each begin has an end that is not partial.
 * @param {Event[]} events the oldest first
 * @param {boolean} [ofOneStore] the events are filtered by a store, for which a partial end is final
 * @returns {Problem[]}
 */
export function problems(events, ofOneStore = false) {
  /** @type {Map<string, Problem & {open: number}>} */
  const found = new Map();
  for (const event of events) {
    if (event.kind !== "began" && event.kind !== "ended") continue;
    const from = event.since_ms ?? event.at_ms;
    const name = `${event.code} ${from}`;
    const text = event.headline || event.text.replace(/^ended .*?: /, "");
    const it = found.get(name) ?? { from, to: null, severity: severityOf(event), text, open: 0 };
    found.set(name, it);
    const ends = event.kind === "ended" && (ofOneStore || !event.partial);
    if (event.kind === "began") Object.assign(it, { text, open: it.open + 1 });
    if (ends) it.open = Math.max(0, it.open - 1);
    it.to = ends && it.open === 0 ? event.at_ms : null;
  }
  return [...found.values()].map(({ from, to, severity, text }) => ({ from, to, severity, text }));
}

/**
 * The part of the last `spanMs` that has events. A problem can be far older than its event, so its start does not count.
 * @param {import("../types.d.ts").EventList} list @param {number} spanMs @returns {Period}
 */
export function fitted({ events, as_of_ms: to }, spanMs) {
  const needed = events.length ? (1 + MARGIN) * (to - events[0].at_ms) + MARGIN_MS : spanMs;
  return { from: to - Math.min(spanMs, needed), to };
}

/**
 * @param {Event[]} events the oldest first @param {Period} period
 * @param {Check[]} checks the current problems. Those that began before the period have no event in it.
 * @param {boolean} [ofOneStore] the events are filtered by a store
 */
export function timeline(events, period, checks, ofOneStore = false) {
  const part = (/** @type {number} */ ms) => position(period, ms) / 100;
  const percent = (/** @type {number} */ share) => `${(100 * share).toFixed(2)}%`;
  const older = checks
    .filter((it) => it.since_ms && it.since_ms < period.from && !events.some(({ code, since_ms }) => code === it.code && since_ms === it.since_ms))
    .map((it) => ({ from: it.since_ms ?? 0, to: null, severity: severityOf(it), text: headline(it) }));
  // The worst are drawn last, so that nothing covers them.
  const within = problems(events, ofOneStore).filter((it) => (it.to ?? Infinity) >= period.from);
  const all = [...older, ...within].sort((a, b) => rank(b.severity) - rank(a.severity));
  const bars = all.map(({ from, to, severity, text }) =>
    h("span", {
      class: "problem",
      "data-severity": severity,
      title: `${stamp(from)}, ${to === null ? "still lasts" : `for ${span(to - from)}`}: ${text}`,
      style: { "--at": percent(part(from)), width: percent(part(to ?? period.to) - part(from)) },
    }),
  );
  const others = events.filter((it) => it.kind !== "began" && it.kind !== "ended" && it.at_ms >= period.from);
  /** @type {Map<number, Event[]>} */
  const groups = new Map();
  for (const event of others) {
    const slot = Math.floor(part(event.at_ms) * MARKS_MAX);
    groups.set(slot, [...(groups.get(slot) ?? []), event]);
  }
  const marks = [...groups.values()].map((group) =>
    h("span", {
      class: group.some((it) => it.kind === "leader") ? "moment leader" : "moment",
      title: group.slice(-TOOLTIP_MAX).map((it) => `${stamp(it.at_ms)}: ${it.text}`).join("\n"),
      style: { "--at": percent(part(group[0].at_ms)) },
    }),
  );
  const name = `${some(all.length, "problem")} and ${some(others.length, "other event")} since ${stamp(period.from)}`;
  return h(
    "div",
    { class: "timeline", role: "img", "aria-label": name },
    h("div", { class: "track" }, ...bars, ...marks),
    timeAxis(period, TICKS),
  );
}

/** Explains the shapes of a timeline. */
export const timelineLegend = () =>
  h(
    "span",
    { class: "timeline-legend" },
    h("span", null, ...["attention", "degraded", "at-risk"].map((it) => h("span", { class: "problem", "data-severity": it })), " problem (taller is worse)"),
    h("span", null, h("span", { class: "moment leader" }), "new PD leader"),
    h("span", null, h("span", { class: "moment" }), "other event"),
    h("span", null, "times in UTC"),
  );
