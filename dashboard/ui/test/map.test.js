import assert from "node:assert/strict";
import { test } from "node:test";
import { carried, holding, remembered, stretch, within as inView } from "../pages/keys-view.js";
import { troubles } from "../pages/keys-cell.js";
import { stretches } from "../pages/keys-table.js";

const map = /** @type {any} */ ({
  keys: ["", "10", "1080", "20", ""],
  regions: [1, 1, 1, 1],
  trouble: { 2: { missing: 1 } },
});

test("a key is in the cell that begins at or before it", () => {
  assert.equal(holding(map, null), -1);
  assert.equal(holding(map, "00"), 0);
  assert.equal(holding(map, "10"), 1);
  assert.equal(holding(map, "107F"), 1);
  assert.equal(holding(map, "1080"), 2);
  assert.equal(holding(map, "FF"), 3);
});

test("one trouble of many neighbours is one row", () => {
  const down = { down: 1, missing: 0, regions: 1, example: 7 };
  const trouble = { 0: down, 1: { ...down, down: 3 }, 2: down, 3: { ...down, pending: 1 }, 5: down };
  const rows = stretches({ ...map, trouble });
  assert.deepEqual(
    rows.map((it) => [it.from, it.to]),
    [[0, 3], [3, 4], [5, 6]],
  );
  assert.equal(troubles([down, { ...down, down: 3 }].map((it) => /** @type {any} */ (it))), "4 down");
});

const keyed = (/** @type {string[]} */ ...keys) => /** @type {any} */ ({ keys, regions: keys.slice(1).map(() => 1) });

test("a key outside of the map is in no cell", () => {
  assert.equal(holding(keyed("10", "20", "30"), "0F"), -1);
  assert.equal(holding(keyed("10", "20", "30"), "30"), -1);
  assert.equal(holding(keyed("10", "20", "30"), "2F"), 1);
  assert.equal(holding(keyed("", ""), ""), 0);
});

test("a view stays at its keys when cells split, and begins anew with another stretch", () => {
  const old = keyed("", "10", "20", "30", "");
  assert.deepEqual(carried({ from: 0, to: 4 }, old, keyed("", "08", "10", "20", "30", "")), { from: 0, to: 5 });
  assert.deepEqual(carried({ from: 1.5, to: 3 }, old, keyed("", "08", "10", "20", "30", "")), { from: 2.5, to: 4 });
  assert.deepEqual(carried({ from: 2, to: 3 }, old, keyed("", "10", "40", "")), { from: 1, to: 2 }, "its cells were merged");
  assert.deepEqual(carried({ from: 1, to: 2 }, old, keyed("10", "20", "30")), { from: 0, to: 2 });
  assert.deepEqual(carried({ from: -1, to: 3 }, keyed("10", "20", "30"), keyed("10", "20", "28", "30")), { from: -1, to: 4 });
});

test("one looks beyond a map only where there are more keys, and never quite off it", () => {
  assert.deepEqual(inView(keyed("", "10", "20", ""), { from: -1, to: 5 }), { from: 0, to: 3 });
  assert.deepEqual(inView(keyed("10", "20", "30"), { from: -1, to: 3 }), { from: -1, to: 3 });
  assert.deepEqual(inView(keyed("10", "20", "30"), { from: -90, to: -88 }), { from: -2, to: 0 });
  assert.deepEqual(inView(keyed("", "10", "20"), { from: 9, to: 9.5 }), { from: 2, to: 3 });
});

test("what lies beyond a map is known from wider ones, else it is all there is", () => {
  const whole = keyed("", "10", "20", "30", "40", "50", "60", "");
  const part = keyed("20", "28", "30", "38", "40");
  const wider = remembered([], whole, part);
  assert.deepEqual(stretch(part, wider, { from: 1, to: 2.5 }), { start: "28", end: "38" });
  assert.deepEqual(stretch(part, wider, { from: -2, to: 6 }), { start: "10", end: "50" });
  assert.deepEqual(stretch(part, wider, { from: 0.5, to: 4.5 }), { start: "20", end: "50" }, "at least one cell more");
  assert.deepEqual(stretch(part, wider, { from: -9, to: 90 }), { start: "", end: "" });
  assert.deepEqual(stretch(part, [], { from: -1, to: 3 }), { start: "", end: "38" });
  assert.deepEqual(remembered(wider, part, whole), [], "what reaches no further leads nowhere");
  // The map of the neighboring range. The previous map does not extend to its left, but the one before that does.
  const deep = remembered([whole.keys, keyed("10", "28", "40").keys], part, keyed("10", "20", "28"));
  assert.deepEqual(stretch(keyed("10", "20", "28"), deep, { from: -1, to: 2 }), { start: "", end: "28" });
  const many = Array.from({ length: 40 }, (_, at) => ["", String(90 - at)]);
  assert.equal(remembered(many, null, keyed("10", "20")).length, 20);
});

test("what is unavailable comes first in the table", () => {
  const down = { unavailable: 0, down: 1 };
  const trouble = { 0: down, 2: { unavailable: 1, down: 2 } };
  const rows = stretches({ ...map, trouble });
  assert.deepEqual(
    rows.map((it) => it.from),
    [2, 0],
  );
});
