// The time limits of the page, on a clock that the test moves. So a busy machine cannot change the result.

import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseBy, current, endpoint, health, pause, start, want } from "../live.js";

/** The page must say within this time that its member has fallen silent. */
const PROMISED_MS = 6_000;
const STEP_MS = 10;

let nowMs = 0;
/** @type {Set<{at: number, every: number | null, run: () => void}>} */
const timers = new Set();
const timer = (repeats) => (run, ms) => {
  const made = { at: nowMs + ms, every: repeats ? ms : null, run };
  timers.add(made);
  return made;
};

/** Moves the clock, and runs the timers that are due. */
async function advance(ms) {
  for (const end = nowMs + ms; nowMs < end;) {
    nowMs += STEP_MS;
    for (const due of [...timers].filter(({ at }) => at <= nowMs)) {
      if (due.every === null) timers.delete(due);
      else due.at = nowMs + due.every;
      due.run();
    }
    await new Promise(setImmediate);
  }
}

/** A member that sends one health status on each stream, and then hangs with the connection open. */
async function hangingMember(_, { signal }) {
  const status = JSON.stringify({ as_of_ms: nowMs, verdict: "ok", leader: "pd-1" });
  const body = new ReadableStream({
    start(stream) {
      stream.enqueue(new TextEncoder().encode(`event: health\ndata: ${status}\n\n`));
      signal.addEventListener("abort", () => stream.error(signal.reason));
    },
  });
  return { ok: true, headers: new Map(), body };
}

test("a member that hangs makes the state unknown within 6 s, a busy browser does not, and the page goes on with another one", async (t) => {
  const listens = { addEventListener() {} };
  Object.assign(globalThis, { document: { ...listens, hidden: false }, window: listens });
  Object.defineProperty(globalThis, "navigator", { value: {} });
  t.mock.method(Date, "now", () => nowMs);
  t.mock.method(performance, "now", () => nowMs);
  t.mock.method(globalThis, "setTimeout", timer(false));
  t.mock.method(globalThis, "setInterval", timer(true));
  t.mock.method(globalThis, "clearTimeout", (made) => timers.delete(made));
  globalThis.fetch = hangingMember;
  let other = null;
  chooseBy(async () => other);
  start();
  want(["health"]);

  await advance(3_000);
  assert.equal(health.peek()?.verdict, "ok");
  assert.ok(current.peek(), "a status that is a little late is still current");
  await advance(PROMISED_MS - 3_000);
  assert.ok(!current.peek());

  other = { endpoint: { name: "pd-2", url: "", api: "pd-2/" }, health: { as_of_ms: nowMs, leader: "pd-2" } };
  await advance(1_500);
  assert.equal(endpoint.peek().name, "pd-2");
  assert.ok(current.peek());

  // No timer runs and no data is read while the browser is busy.
  other = null;
  nowMs += 2 * PROMISED_MS;
  await advance(1_000);
  assert.ok(current.peek());
  await advance(PROMISED_MS);
  assert.ok(!current.peek());
  pause(true);
});
