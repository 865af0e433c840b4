// The current data. The stream of one member updates these signals, and the pages follow them.
//
// New data comes every second. If it stops, the page no longer knows the current state. It then says so, and continues
// with another member.

import { signal } from "./lib/dom.js";
import { Failure, ask, read, target } from "./lib/stream.js";

/** @typedef {import("./types.d.ts").Health} Health */
/** @typedef {import("./types.d.ts").Stats} Stats */
/** @typedef {import("./types.d.ts").MemberList} Members */
/** @typedef {import("./types.d.ts").StoreRow} StoreRow */
/** @typedef {import("./types.d.ts").OperatorRow} OperatorRow */
/** @typedef {import("./types.d.ts").OperatorRate} OperatorRate */
/** @template Row @typedef {{asOf: number, rows: Map<number, Row>, rates: OperatorRate[]}} Table */
/**
 * Why the page polls: the server has too many streams, other tabs use all streams of this browser, or streams break
 * off.
 * @typedef {"full" | "crowded" | "broken"} Polls
 */
/**
 * A member: its name, the origin of its page, and the URL of its API.
 * @typedef {{name: string, url: string, api: string}} Endpoint
 */
/**
 * Finds the member to continue with. Returns null if none responds.
 * @typedef {(over: AbortSignal) => Promise<{endpoint: Endpoint, health: Health} | null>} Choose
 */

/** Pauses between attempts to reach a member. After this many broken streams in a row, the page polls instead. */
const RETRY_MS = [0, 250, 500, 1_000];
/** How long the page polls before it tries a stream again. A hidden page polls at this interval. */
const POLL_MS = 10_000;
/** How often a polling page asks for the health status. A stream sends it equally often. */
const HEALTH_MS = 1_000;
/**
 * Most streams of all tabs in this browser. A browser has six connections per server, and pages need some of them to
 * load.
 */
const TABS_MAX = 4;
/** A health status that is older than this counts as outdated. Before that, the page has time to try other members. */
const OLD_MS = 5_000;
/** If a timer comes this late, the browser was busy, and new data may be waiting behind the timer. */
const LATE_MS = 1_000;
/** The same limit for a hidden page, which the browser wakes only once per minute. */
const HIDDEN_OLD_MS = 75_000;
/** The page leaves a member that is silent for this long. */
const SILENT_MS = 1_800;
/** An election takes less time than this. A member that knows no leader for longer may be cut off from the others. */
const ELECTION_MS = 1_000;
/** How often the page tries the other members while no leader is known. */
const SEEK_MS = 3_000;
/** How often the page checks these limits. */
const WATCH_MS = 200;
/** Rows per request for a list. The server allows no more. */
const PAGE_ROWS = 1_000;
/** Most rows per topic, far more than the server sends. It limits the memory of a page that stays open for days. */
const ROWS_MAX = 20_000;

/** Data that the server wrote into the page. @type {DOMStringMap} */
const written = globalThis.document?.documentElement.dataset ?? {};

/** @type {import("./lib/dom.js").Signal<Health | null>} */
export const health = signal(/** @type {Health | null} */ (null));
/** @type {import("./lib/dom.js").Signal<Stats | null>} */
export const stats = signal(/** @type {Stats | null} */ (null));
/** @type {import("./lib/dom.js").Signal<Members | null>} */
export const members = signal(/** @type {Members | null} */ (null));
/** @type {import("./lib/dom.js").Signal<Table<StoreRow> | null>} */
export const stores = signal(/** @type {Table<StoreRow> | null} */ (null));
/** @type {import("./lib/dom.js").Signal<Table<OperatorRow> | null>} */
export const operators = signal(/** @type {Table<OperatorRow> | null} */ (null));
/**
 * Until when, by the server's clock, a leader is known to have confirmed the rows. Rows that do not change are not sent
 * again.
 */
export const led = signal(0);
/** Whether the shown data is current. */
export const current = signal(true);
/** Why the page polls. Null while it has a stream. */
export const polls = signal(/** @type {Polls | null} */ (null));
/** Whether the user has paused the page. It then sends no requests, so that all its data has the same age. */
export const paused = signal(false);
/** Whether the page is visible and not paused, so that it needs new data. */
export const looking = () => !document.hidden && !paused.peek();
/** The server's time, updated every second. Ages are therefore correct even if the clock of this computer is wrong. */
export const now = signal(Number(written.asOf) || Date.now());
/** Errors in received data, by topic. */
export const failures = signal(/** @type {Record<string, string>} */ ({}));
/** Whether the server has other files than this page. */
export const otherVersion = signal(false);
/** The member that served the page. @type {Endpoint} */
export const OWN = { name: written.member ?? "", url: "", api: target.api };
/** The member that the page currently uses. */
export const endpoint = signal(OWN);

/** Time of the rows that only a leader knows. Null if there are none. */
export const rowsOf = () => Math.max(led.value, stores.value?.asOf ?? 0, operators.value?.asOf ?? 0) || null;

/** The time on two clocks. Nobody can change the first one, but only the second one runs while the computer sleeps. */
const moment = () => ({ steady: performance.now(), wall: Date.now() });
/** Milliseconds since that moment. @param {ReturnType<typeof moment>} then */
const passed = (then) => Math.max(performance.now() - then.steady, Date.now() - then.wall);

/** The server's time in the last health status, and when it arrived. */
let pulse = { server: now.peek(), came: moment() };
/** When the page was opened, became visible, was resumed or stopped being busy. */
let opened = moment();
/** When the page started to use the current member. */
let begun = moment();
/** When the page last checked its limits. */
let watched = moment();
/** @type {string[]} */
let topics = [];
let stop = () => {};
let leave = () => {};
/** Until this is set, the page stays with its own member. @type {Choose | null} */
let choose = null;
/** Whether no member has responded since the last data. */
let isCut = false;

/** Sets the function that finds another member. @param {Choose} by */
export const chooseBy = (by) => void (choose = by);

/** Subscribes to these topics instead of the previous ones. @param {string[]} wanted */
export function want(wanted) {
  const next = [...new Set(["health", ...wanted])].sort();
  if (next.join() === topics.join()) return;
  topics = next;
  if (!paused.peek()) open();
}

/** Pauses or resumes the page. @param {boolean} stands whether to pause */
export function pause(stands) {
  paused.value = stands;
  if (stands) stop();
  else open();
}

/**
 * Starts the updates. A hidden page closes its stream, because a browser has only six connections per server for all
 * tabs.
 */
export function start() {
  document.addEventListener("visibilitychange", () => paused.peek() || open());
  window.addEventListener("pagehide", () => stop());
  window.addEventListener("pageshow", (event) => event.persisted && !paused.peek() && open());
  setInterval(() => (now.value = pulse.server + passed(pulse.came)), 1_000);
  setInterval(watch, WATCH_MS);
  open();
}

function open() {
  stop();
  opened = moment();
  // The topics are known after the first page's module is loaded. Before that, a stream would have all topics.
  if (topics.length === 0) return;
  const over = new AbortController();
  stop = () => over.abort();
  follow(over.signal);
}

/** Updates `current`. Leaves a member that is silent, or that knows no leader although others may know one. */
function watch() {
  if (!document.hidden && passed(watched) > LATE_MS) opened = begun = moment();
  watched = moment();
  if (paused.peek()) return;
  const silent = passed(pulse.came);
  // A page that becomes visible again shows its old data until new data arrives. Data that is already marked as outdated
  // stays so.
  const isPatient = current.peek() && (document.hidden || passed(opened) < OLD_MS);
  current.value = !isCut && silent < (isPatient ? HIDDEN_OLD_MS : OLD_MS);
  if (document.hidden) return;
  const followed = passed(begun);
  const since = health.peek()?.no_leader_since_ms;
  const isAlone = health.peek()?.leader === null && pulse.server - (since ?? pulse.server) > ELECTION_MS;
  if (Math.min(silent, followed) > SILENT_MS || (isAlone && followed > SEEK_MS)) leave();
}

/** Follows one member, and another one when that fails, until `over` is aborted. @param {AbortSignal} over */
async function follow(over) {
  const news = { tries: 0, last: "" };
  while (!over.aborted) {
    const left = new AbortController();
    leave = () => left.abort();
    begun = moment();
    const until = AbortSignal.any([over, left.signal]);
    const ended = document.hidden ? null : await listen(news, until);
    let isGone = ended === "broken" && news.tries < RETRY_MS.length;
    if (!isGone && !over.aborted) {
      polls.value = ended;
      isGone = await poll(until).then(
        () => false,
        () => true,
      );
    }
    while (isGone && !over.aborted) {
      await sleep(RETRY_MS[Math.min(news.tries, RETRY_MS.length - 1)], over);
      news.tries += 1;
      isGone = !(await goOn(over));
      if (isGone && document.hidden && !over.aborted) {
        // A hidden page has no other sign: the browser may wake it only once per minute.
        isCut = true;
        current.value = false;
      }
    }
  }
}

/**
 * Continues with the member that `choose` finds.
 * @param {AbortSignal} over @returns {Promise<boolean>} false if none responds
 */
async function goOn(over) {
  if (!choose) return true;
  const found = await choose(over);
  if (!found || over.aborted) return false;
  target.api = found.endpoint.api;
  endpoint.value = found.endpoint;
  apply("health", found.health);
  return true;
}

/**
 * Reads one stream to its end and returns why it ended.
 * @param {{tries: number, last: string}} news @param {AbortSignal} until @returns {Promise<Polls>}
 */
async function listen(news, until) {
  const on = {
    open: (/** @type {string} */ hash) => {
      polls.value = null;
      otherVersion.value = hash !== "" && written.hash !== undefined && hash !== written.hash;
    },
    message: (/** @type {import("./lib/stream.js").Message} */ { event, id, data }) => {
      news.tries = 0;
      news.last = id || news.last;
      take(event, data);
    },
  };
  try {
    return (await inPlace(() => read(topics, news.last, on, until))) ? "broken" : "crowded";
  } catch (error) {
    return error instanceof Failure && error.details.status === 503 ? "full" : "broken";
  }
}

/**
 * Runs `body` while holding one of the stream places that all tabs share. Returns false if all are taken. Without a
 * secure origin, tabs do not know about each other, and each visible one has its own stream.
 * @param {() => Promise<void>} body @returns {Promise<boolean>}
 */
async function inPlace(body) {
  const whole = () => body().then(() => true);
  if (!navigator.locks) return whole();
  for (let place = 0; place < TABS_MAX; place += 1) {
    const options = { ifAvailable: true };
    if (await navigator.locks.request(`stream ${place}`, options, (lock) => (lock ? whole() : false))) return true;
  }
  return false;
}

/** @param {number} ms @param {AbortSignal} over @returns {Promise<void>} */
function sleep(ms, over) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    over.addEventListener("abort", () => (clearTimeout(timer), resolve()), { once: true });
  });
}

/**
 * Polls for a while. It asks for each topic once, and for the health status repeatedly. Throws if the member fails.
 * @param {AbortSignal} until
 */
async function poll(until) {
  if (!document.hidden) await askAll(until);
  const pause = document.hidden ? POLL_MS : HEALTH_MS;
  for (let left = POLL_MS; left > 0; left -= pause) {
    await sleep(pause, until);
    until.throwIfAborted();
    apply("health", await ask("health", until));
  }
}

/** @param {AbortSignal} until */
async function askAll(until) {
  for (const topic of topics) {
    const rows = topic === "stores" || topic === "operators";
    const response = await ask(rows ? `${topic}?limit=${PAGE_ROWS}` : topic, until);
    apply(topic, rows ? { ...response, full: true } : response);
    for (let next = response.next; rows && next;) {
      const more = await ask(`${topic}?limit=${PAGE_ROWS}&cursor=${encodeURIComponent(next)}`, until);
      apply(topic, more);
      next = more.next;
    }
  }
}

/** Processes a message. An invalid one does not end the stream. @param {string} topic @param {string} text */
function take(topic, text) {
  try {
    apply(topic, JSON.parse(text));
    if (failures.peek()[topic]) failures.value = { ...failures.peek(), [topic]: "" };
  } catch (error) {
    failures.value = { ...failures.peek(), [topic]: `the data about ${topic} cannot be read: ${error}` };
  }
}

/** @param {string} topic @param {any} value */
function apply(topic, value) {
  if (topic === "resync") return;
  if (topic === "health") {
    pulse = { server: Number(value.as_of_ms), came: moment() };
    isCut = false;
    now.value = pulse.server;
    current.value = true;
    if (value.leader !== null && stores.peek()) led.value = pulse.server;
    health.value = value;
  } else if (topic === "stats") stats.value = { ...value, figures: value.figures.map(withSeries) };
  else if (topic === "members") members.value = value;
  else if (topic === "stores") stores.value = merge(stores.peek(), value);
  else if (topic === "operators") operators.value = merge(operators.peek(), value);
}

/**
 * Between two samples the server sends only the value, so keep the previous series.
 * @param {import("./types.d.ts").Figure} figure
 */
function withSeries(figure) {
  if (figure.series) return figure;
  return { ...figure, series: stats.peek()?.figures.find((it) => it.name === figure.name)?.series ?? null };
}

/**
 * @template {{id: number}} Row @param {Table<Row> | null} table
 * @param {{as_of_ms: number, full?: boolean, rows: Row[], gone?: number[], rates?: OperatorRate[]}} change new and changed rows, or all rows
 * @returns {Table<Row>}
 */
export function merge(table, change) {
  const rows = new Map(change.full ? [] : table?.rows);
  for (const id of change.gone ?? []) rows.delete(id);
  for (const row of change.rows) rows.set(row.id, row);
  // Remove the oldest rows first. A map keeps the order of insertion.
  for (const id of rows.keys()) {
    if (rows.size <= ROWS_MAX) break;
    rows.delete(id);
  }
  return { asOf: change.as_of_ms, rows, rates: change.rates ?? table?.rates ?? [] };
}
