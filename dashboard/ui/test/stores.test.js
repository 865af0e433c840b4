import assert from "node:assert/strict";
import { test } from "node:test";
import { tasks } from "../pages/store.js";
import { assess, overloads, selects } from "../store-state.js";
import { hostOf, troubleFirst, zoneLabel, zones } from "../zones.js";

const store = (id, zone, more) => ({ id, address: `10.0.0.${id}:20160`, labels: { zone, rack: `r${id}` }, liveness: "Connected", node_state: "Serving", ...more });

test("selectors match as on the server", () => {
  const all = [store(1, "z1"), store(2, "z1"), store(3, "z10"), store(4, "z2")];
  const ids = (selector) => all.filter((it) => selects(selector, it)).map((it) => it.id);
  assert.deepEqual(["Zone = Z1", "4, 1", "zone=z1,zone=z2", "zone=z1,rack=r2,3", "zone="].map(ids), [[1, 2], [1, 4], [1, 2, 4], [2, 3], []]);
  assert.deepEqual(["10.0.0.2:20160,4", "10.0.0.3", "10.0.0", "10.0.0.1:2016"].map(ids), [[2, 4], [3], [], []]);
});

const words = (row, status = null) => assess([row], status)[0].conditions.map((it) => `${it.word} ${it.severity}`);

test("a draining store is called draining, whether or not it is connected", () => {
  assert.deepEqual(words(store(1, "z1", { node_state: "Removing" })), ["Draining planned"]);
  assert.deepEqual(words(store(1, "z1", { node_state: "Removing", liveness: "Down" })), ["Down down", "Draining planned"]);
});

test("a silent store under a hold is in maintenance, unless a check says worse", () => {
  const [silent, holds] = [store(1, "z1", { liveness: "Disconnected" }), [{ stores: [1] }]];
  assert.deepEqual(words(silent, { holds }), ["Maintenance planned", "Disconnected planned"]);
  assert.deepEqual(words(store(1, "z1"), { holds }), ["On hold planned"]);
  const checks = [{ code: "HOLD_EXPIRING", severity: "degraded", stores: [1] }, { code: "STORE_FULL", severity: "degraded", stores: [2] }];
  assert.equal(words(silent, { holds, checks })[0], "Hold expiring degraded");
});

test("a warning does not hide that a store is stopped or draining", () => {
  const checks = [{ code: "STORE_LOW_SPACE", severity: "attention", stores: [1] }];
  assert.deepEqual(words(store(1, "z1", { node_state: "Removing" }), { checks }), ["Draining planned", "Low on space attention"]);
  assert.equal(words(store(1, "z1", { liveness: "Disconnected" }), { checks, holds: [{ stores: [1] }] })[0], "Maintenance planned");
});

test("a store is overloaded only with far more load than most, and not in an idle or growing cluster", () => {
  const loaded = (mib, at) => store(at + 1, "z1", { load: { written_bytes: mib * 2 ** 20, read_bytes: 0, queries: 0 } });
  const ids = (...mib) => [...overloads(mib.map(loaded)).keys()];
  assert.deepEqual([ids(10, 11, 30, 12), ids(10, 11, 20, 12), ids(0, 0, 5), ids(19, 19, 19, 0, 0, 0), ids(50)], [[3], [], [], [], []]);
  const tiflash = { ...loaded(90, 3), labels: { engine: "tiflash" } };
  assert.equal(overloads([...[10, 10, 10].map(loaded), tiflash]).size, 0);
});

test("zones are sorted by name, or with trouble first, and stores without labels form one group", () => {
  const all = assess([store(1, "z10"), store(2, "z2"), store(3, "z3", { node_state: "Removing" }), store(4, "z4", { liveness: "Down" }), store(5)], null);
  const names = (found) => found.map((it) => it.name);
  assert.deepEqual(names(zones(all, zoneLabel(all))), ["z2", "z3", "z4", "z10", "No zone"]);
  assert.deepEqual(names(troubleFirst(zones(all, "zone"))), ["z4", "z3", "z2", "z10", "No zone"]);
  const plain = assess([store(1, "", { labels: {}, address: "[::1]:20160" })], null);
  assert.deepEqual([names(zones(plain, zoneLabel(plain))), hostOf(plain[0])], [["All stores"], "[::1]"]);
});

test("only a running store is offered a stop or a hold", () => {
  const offersStop = (more) => tasks(1, store(1, "z1", more)).some(([, text]) => /ok-to-stop|hold/.test(text));
  const states = [{}, { liveness: "Disconnected" }, { liveness: "Down" }, { liveness: "Unknown", state: "Tombstone" }];
  assert.deepEqual(states.map(offersStop), [true, false, false, false]);
});

test("a store is up, disconnected or down, as in pd-ctl", () => {
  const all = ["Connected", "Disconnected", "Down"].map((liveness) => words(store(1, "z1", { liveness }))[0].split(" ")[0]);
  assert.deepEqual(all, ["Up", "Disconnected", "Down"]);
});
