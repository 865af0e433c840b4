import assert from "node:assert/strict";
import { test } from "node:test";
import { axisTop, trimmed } from "../draw/chart.js";
import { path } from "../draw/svg.js";

test("gaps in a line stay gaps, and a value between two gaps is a dot", () => {
  assert.equal(path([1, null, 2, 4, null], 4), "M0.00 75.00h0M50.00 50.00h0L75.00 0.00");
});

test("a chart starts at the first value of any of its lines", () => {
  const values = (...lines) => trimmed(lines.map((values) => ({ values }))).map((it) => it.values);
  assert.deepEqual(values([null, null, 1, null], [null, 0, 2, 3]), [[null, 1, null], [0, 2, 3]]);
  assert.deepEqual(values([null, null]), [[]]);
});

test("the axis ends at a round value, in binary units for bytes", () => {
  assert.deepEqual([0, 3, 1_204, 9_000].map((most) => axisTop(most, "")), [2, 4, 2_000, 10_000]);
  assert.equal(axisTop(31 * 2 ** 20, "bytes/s"), 40 * 2 ** 20);
});
