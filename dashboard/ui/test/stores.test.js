import assert from "node:assert/strict";
import { test } from "node:test";
import { failed, worstFirst } from "../pages/overview-stores.js";
import { selects, stateWords } from "../store-state.js";

const store = (id, zone, more) => ({ id, labels: { zone, rack: `r${id}` }, liveness: "Connected", node_state: "Serving", ...more });

test("selectors match as on the server", () => {
  const all = [store(1, "z1"), store(2, "z1"), store(3, "z10"), store(4, "z2")];
  const ids = (selector) => all.filter((it) => selects(selector, it)).map((it) => it.id);
  assert.deepEqual(["Zone = Z1", "4, 1", "zone=z1,zone=z2", "zone=z1,rack=r2,3", "zone="].map(ids), [[1, 2], [1, 4], [1, 2, 4], [2, 3], []]);
});

test("a draining store is called draining, whether or not it is connected", () => {
  assert.deepEqual(stateWords(store(1, "z1", { node_state: "Removing" })), ["Draining"]);
  assert.deepEqual(stateWords(store(1, "z1", { node_state: "Removing", liveness: "Down" })), ["Down", "Draining"]);
});

test("the worst stores come first, and only those of a failed zone share a row", () => {
  const silent = { liveness: "Disconnected" };
  const all = [store(1, "z2"), store(2, "z2", { node_state: "Removing" }), store(3, "z2"), store(4, "z1", silent), store(5, "z1", silent), store(6, "z3", { liveness: "Down" })];
  const checks = [
    { severity: "at-risk", location: "zone=z1", stores: [4, 5, 6], subjects: [] },
    { severity: "attention", subjects: [{ store: 3 }] },
  ];
  assert.deepEqual(worstFirst(all, checks).map((row) => row.stores.map((it) => it.id)), [[6], [4, 5], [3], [2], [1]]);
  assert.equal(failed(worstFirst(all, checks)[1]), "2 stores");
  assert.equal(failed(worstFirst([...all, store(7, "z1")], checks)[1]), "2 of 3 stores");
});
