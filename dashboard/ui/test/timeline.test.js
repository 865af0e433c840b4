import assert from "node:assert/strict";
import { test } from "node:test";
import { ticks } from "../draw/time-axis.js";
import { fitted, problems } from "../draw/timeline.js";

const event = (kind, at_ms, stores, since_ms = 1) => ({ kind, at_ms, stores, since_ms, code: "REGION_SHORT", severity: "degraded", text: kind });
const periods = (...events) => problems(events).map((it) => [it.from, it.to]);

const partial = (...given) => ({ ...event("ended", ...given), partial: true });

test("a problem lasts until each of its begins has ended completely", () => {
  const partly = [event("began", 2, [1]), event("began", 3, [2, 3]), partial(4, [3]), event("ended", 5, [1])];
  assert.deepEqual(periods(...partly), [[1, null]]);
  assert.deepEqual(periods(...partly, event("ended", 6, [2])), [[1, 6]]);
  assert.deepEqual(periods(partial(4, [3])), [[1, null]]);
});

test("the problem of one store ends although it lasts for other stores", () => {
  assert.deepEqual(problems([event("began", 2, [1, 2]), partial(4, [1])], true).map((it) => it.to), [4]);
});

test("problems are paired by their start, also without stores or without their begin", () => {
  assert.deepEqual(periods(event("began", 2), event("leader", 3), event("ended", 4), event("began", 9, [], 8)), [[1, 4], [8, null]]);
  assert.deepEqual(periods(event("ended", 4, [1])), [[1, 4]]);
});

test("the axis has round times, and the day at midnight", () => {
  const from = Date.UTC(2026, 4, 3, 14, 7);
  assert.deepEqual(ticks({ from, to: from + 86_400_000 }, 4).map((it) => it.text), ["18:00", "04 May", "06:00", "12:00"]);
});

test("the axis starts shortly before the first event, but not before the chosen time", () => {
  const minutes = (...events) => (1e9 - fitted({ events, as_of_ms: 1e9 }, 3_600_000).from) / 60_000;
  assert.deepEqual([minutes(), minutes({ at_ms: 1e9 - 1_200_000, since_ms: 1 }), minutes({ at_ms: 1e9 - 3_500_000 })], [60, 22, 60]);
});
