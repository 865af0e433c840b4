import assert from "node:assert/strict";
import { test } from "node:test";
import { cropped, folded, grid, heatColour, heatValue, labels, overTime } from "../draw/heat.js";

const of = (tables, bytes, columns = 1) =>
  grid({
    keys: [...tables, ""].map((_, at) => String(at)),
    key_texts: tables.map((_, at) => `key ${at}`),
    tables,
    columns,
    start_ms: 0,
    step_ms: 60_000,
    cells: { min: 1, max: 1_000, v: Buffer.from(bytes).toString("base64") },
  });

test("heat is decoded, and missing cells have no load", () => {
  assert.deepEqual([...of([null, null], [0, 1, 254], 2).cells], [0, 1, 254, 0]);
  assert.deepEqual([...of([null, null], [0, 1, 254]).cells], [0, 1]);
});

test("a byte of heat means a value on a logarithmic scale", () => {
  const lane = { min: 10, max: 1_000 };
  assert.equal(heatValue(0, lane), 0);
  assert.equal(heatValue(1, lane), 10);
  assert.equal(Math.round(heatValue(254, lane)), 1_000);
  assert.ok(Math.abs(heatValue(127, lane) - 100) < 2);
  assert.equal(heatValue(7, { min: 5, max: 5 }), 5, "all cells are equally hot");
});

test("in both themes, cold is blue, hot is red, and the hottest stands out most", () => {
  for (const dark of [true, false]) {
    const colours = [1, 64, 128, 192, 254].map((byte) => heatColour(byte, dark));
    const contrast = colours.map(([red, green, blue]) => Math.abs(0.3 * red + 0.6 * green + 0.1 * blue - (dark ? 0 : 255)));
    assert.deepEqual(contrast, contrast.toSorted((a, b) => a - b));
    assert.deepEqual([colours[0], colours[4]].map((it) => it.indexOf(Math.max(...it))), [2, 0]);
  }
});

test("a small hot table keeps its label among larger ones, and keys label rows without a table", () => {
  const heat = of([null, "a", "a", "a", "hot", "b", "b", "b"], [1, 9, 9, 9, 254, 9, 9, 9]);
  assert.deepEqual(labels(heat, 8).map((it) => it.text), ["key 0", "a", "hot", "b"]);
  assert.deepEqual(labels(heat, 2).map((it) => it.text), ["key 0", "hot"]);
  heat.map.indexes = [null, "by_date", "by_date"];
  assert.deepEqual(labels(heat, 8).map((it) => it.text), ["key 0", "a, index by_date", "a", "hot", "b"]);
});

test("the time before the first load is cut off", () => {
  const { map, cells } = cropped(of(["a", "b"], [0, 0, 0, 5, 0, 0, 7, 0], 4));
  assert.deepEqual([map.start_ms, map.columns, [...cells]], [120_000, 2, [0, 5, 7, 0]]);
});

test("idle system tables share one band, and a hot one keeps its row", () => {
  const { map, cells } = folded(of(["mysql.a", "mysql.b", "sys.c", "mysql.hot", "shop.a", "shop.b"], [1, 9, 3, 254, 2, 2]));
  assert.deepEqual(map.tables, ["idle system tables", "mysql.hot", "shop.a", "shop.b"]);
  assert.deepEqual([map.keys, [...cells]], [["0", "3", "4", "5", "6"], [9, 254, 2, 2]]);
});

test("the load of a range over time is that of its hottest row, and unknown without a record", () => {
  assert.deepEqual(overTime(of(["a", "a"], [0, 1, 1, 0, 0, 254], 3)), [null, 1, 1_000]);
});
