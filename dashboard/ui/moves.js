// Sums up operators as moves from one store to another.

import { operators } from "./live.js";
import { groupBy } from "./parts.js";

/** @typedef {import("./types.d.ts").OperatorRow} OperatorRow */
/** @typedef {{from: number | null, to: number, what: "replica" | "leader", count: number}} Move a new replica comes from no store */

/** Finished operators count for this long, because most take only seconds and the picture would flicker. */
export const RECENT_MS = 60_000;

/**
 * The moves of running and recently finished operators: replicas before leaders, and then the most frequent first.
 * @param {OperatorRow[]} rows @param {number} nowMs @returns {Move[]}
 */
export function movesOf(rows, nowMs) {
  const counts = (/** @type {OperatorRow} */ it) =>
    it.state === "running" || (it.state === "finished" && nowMs - (it.finished_ms ?? 0) < RECENT_MS);
  const single = rows.filter(counts).flatMap(({ steps }) => move(steps) ?? []);
  return [...groupBy(single, (it) => `${it.from} ${it.to} ${it.what}`).values()]
    .map((same) => ({ ...same[0], count: same.length }))
    .sort((a, b) => b.what.localeCompare(a.what) || b.count - a.count || a.to - b.to);
}

/** The direction of an operator, which only the texts of its steps tell. @param {string[]} steps @returns {Move | null} */
function move(steps) {
  const store = (/** @type {RegExp} */ step) => Number(steps.map((text) => step.exec(text)?.[1]).find(Boolean)) || null;
  const added = store(/^add-learner .* store (\d+)/);
  if (added) return { from: store(/^remove-peer .* store (\d+)/), to: added, what: "replica", count: 1 };
  const led = store(/^transfer-leader .* to store (\d+)/);
  return led ? { from: store(/^transfer-leader from store (\d+)/), to: led, what: "leader", count: 1 } : null;
}

/** The current moves. */
export const moves = () => movesOf([...(operators.value?.rows.values() ?? [])], operators.value?.asOf ?? 0);
