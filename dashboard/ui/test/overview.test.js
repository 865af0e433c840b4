import assert from "node:assert/strict";
import { test } from "node:test";
import { arrow } from "../draw/arrows.js";
import { RECENT_MS, movesOf } from "../moves.js";
import { affected, causes } from "../pages/overview-cause.js";
import { hottestTables } from "../pages/overview-tables.js";

test("checks with the same headline share an entry, and those of an older server do not", () => {
  const check = (code, headline, summary) => ({ code, headline, summary });
  const all = causes([check("A", "Zone z2 is down", "a"), check("B", "", "b"), check("C", "Zone z2 is down", "c"), check("B", undefined, "d")]);
  assert.deepEqual(all.map((it) => [it.row, it.checks.map(({ summary }) => summary).join()]), [["A", "a,c"], ["B", "b"], ["B 2", "d"]]);
});

test("an arrow and its head keep clear of the numbers of both stores", () => {
  const tile = (x, y) => ({ x, y, width: 41, height: 32 });
  for (const to of [tile(44, 0), tile(0, -55), tile(-300, 0), tile(130, 110)]) {
    for (const [, x, y] of arrow(tile(0, 0), to).matchAll(/(-?[\d.e-]+) (-?[\d.e-]+)/g))
      for (const centre of [tile(0, 0), to]) assert.ok(Math.abs(x - centre.x) > 14 || Math.abs(y - centre.y) > 8, `${x} ${y}`);
  }
});

test("operators add up to moves between stores, also for a minute after they have finished", () => {
  const replica = ["add-learner peer 9 on store 5", "transfer-leader from store 4 to store 1", "remove-peer peer 8 on store 4"];
  const rows = [
    { state: "running", steps: ["transfer-leader from store 1 to store 2"] },
    { state: "waiting", steps: ["add-learner peer 9 on store 6"] },
    { state: "running", steps: ["add-learner peer 9 on store 6"] },
    { state: "running", steps: replica },
    { state: "finished", finished_ms: 1, steps: replica },
    { state: "finished", finished_ms: 0, steps: replica },
    { state: "cancelled", finished_ms: 1, steps: replica },
    { state: "running", steps: ["split-region Scan 0 keys"] },
  ];
  assert.deepEqual(movesOf(rows, RECENT_MS).map(Object.values), [[4, 5, "replica", 2], [null, 6, "replica", 1], [1, 2, "leader", 1]]);
});

test("tables are ranked by their summed load, and idle ones are left out", () => {
  const row = (id, written_bytes) => ({ id, keyspace: null, name: `table ${id}`, totals: { load: { written_bytes } } });
  assert.deepEqual(hottestTables([row(1, 5), row(2, 0), row(3, 9)], "writes").map((it) => it.place), ["#/table/3", "#/table/1"]);
});

test("tables from a sample of Regions say so", () => {
  const check = (more) => ({ tables: ["shop.orders"], subjects: Array(50).fill({ region: 1 }), more });
  assert.deepEqual([0, 2_233].map(check).map(affected), ["Affects shop.orders", "Affects at least shop.orders, judging by only 50 of these regions"]);
});
