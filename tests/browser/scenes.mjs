// Canned answers of the v2 API, one set per scene.

import { events, hex, keyText } from "./past.mjs";

/** A store's address that contains markup. */
export const MARKUP = `<img src=x onerror="document.title='broken out'"><b>10.0.0.9</b>:20160`;

const now = () => Date.now();
/** Time of the last row of a silent store. */
const SILENT_MS = now();
export const health = (more = {}) => ({
  verdict: "ok",
  as_of_ms: now(),
  member: "pd-2",
  leader: "pd-1",
  by_leader: false,
  term: 7,
  no_leader_since_ms: null,
  cluster_id: "7301234567890123456",
  bootstrapped: true,
  heard: { regions_permille: 1_000, stores: 5, stores_expected: 5 },
  checks: [],
  muted: [],
  ...more,
});
export const check = (more) => ({
  code: "REGION_SHORT",
  severity: "degraded",
  count: 4_000,
  bytes: 412_316_860_416,
  since_ms: now() - 252_000,
  oldest_ms: 252_000,
  summary: "4,000 regions are short of a replica because store 4 is down",
  cause: { code: "STORE_DOWN", subject: { store: 4 } },
  subjects: Array.from({ length: 50 }, (_, at) => ({ region: 7 + at })),
  more: 3_950,
  next: ["pd-ctl why store 4"],
  muted_until_ms: null,
  ...more,
});
export const store = (id, more = {}) => ({
  id,
  address: `10.0.0.${id}:20160`,
  status_address: `10.0.0.${id}:20180`,
  labels: { zone: `z${id % 3}`, host: `h${id}` },
  state: "Up",
  node_state: "Serving",
  liveness: "Connected",
  used_bytes: (((id * 37) % 80) + 5) * 2 ** 30,
  // Other programs use 10 GiB of the disk.
  available_bytes: (85 - ((id * 37) % 80)) * 2 ** 30,
  capacity_bytes: 100 * 2 ** 30,
  full_in_s: id % 5 ? null : 86_400 * 3,
  regions: 1_204 + id * 3,
  leaders: 400 + id,
  learners: 0,
  pending: 0,
  region_score: 62 * 2 ** 30,
  leader_score: 400 + id,
  slow_score: 1,
  sending_snaps: 0,
  receiving_snaps: id % 4,
  limits: [
    { kind: "add-peer", rate: 15, refused_1h: id * 3 },
    { kind: "remove-peer", rate: null, refused_1h: null },
  ],
  version: "7.5.1",
  started_ms: now() - 86_400_000,
  last_heartbeat_ms: now() - 4_000,
  load: LOAD,
  ...more,
});
const figure = (name, label, unit, value, note) => ({
  name,
  label,
  unit,
  value,
  note,
  step_ms: 10_000,
  series: Array.from({ length: 360 }, (_, at) =>
    at < 40 ? null : value * (1 + 0.2 * Math.sin(at / 17) + 0.05 * Math.sin(at * 3)),
  ),
});
const stats = () => ({
  as_of_ms: now(),
  from: "pd-1",
  figures: [
    figure("timestamps", "Timestamps", "/s", 212_400, "p99 0.4 ms"),
    figure("heartbeats", "Region heartbeats", "/s", 16_021, null),
    figure("written", "Writes", "bytes/s", 150 * 2 ** 20, "sum of all stores"),
    figure("read", "Reads", "bytes/s", 410 * 2 ** 20, "sum of all stores"),
    figure("regions", "Regions", "", 1_012_204, "12 pending, oldest 4 m (region 77)"),
    figure("stores", "Stores up", "", 4, "of 5"),
    figure("used", "Bytes used", "bytes", 5.1e13, null),
    figure("operators", "Operators", "", 14, "3 waiting"),
  ],
});
/** The history of a store that joined 20 min ago. */
export function storeStats() {
  const of = (name, label, unit, value) => {
    const series = figure(name, label, unit, value).series.slice(-120);
    return { name, label, unit, value, note: null, step_ms: 30_000, series: series.map((it, at) => (at < 79 ? null : unit.endsWith("/s") ? it : value)) };
  };
  const figures = [
    of("written", "Writes", "bytes/s", 12 * 2 ** 20),
    of("read", "Reads", "bytes/s", 20 * 2 ** 20),
    of("queries", "Queries", "/s", 1_200),
    of("used", "Disk used", "bytes", 62 * 2 ** 30),
    of("regions", "Regions", "", 1_204),
    of("leaders", "Leaders", "", 400),
  ];
  return { as_of_ms: now(), from: "pd-1", figures };
}
export const operator = (id, more = {}) => ({
  id,
  region: 100 + id,
  kind: "replica",
  desc: "replace-down-peer",
  state: "running",
  created_ms: now() - 61_000,
  started_ms: now() - 12_000,
  finished_ms: null,
  limit_ms: now() + 600_000,
  steps: ["add learner on store 5", "promote peer on store 5", "remove peer on store 4"],
  step: 1,
  reason: null,
  waiting_for: null,
  stores: [4, 5],
  bytes: 96 << 20,
  gain: null,
  ...more,
});
const gain = (unit, reached) => {
  const [from_before, from_after, to_before, to_after] =
    unit === "bytes" ? [12 << 20, 11 << 20, 1 << 20, 2 << 20] : [9, 8, 3, 4];
  return { unit, from: 1, from_before, from_after, to: 5, to_before, to_after, reached };
};
const operators = () => ({
  rates: [{ kind: "replica", begun: 14, finished: 9, broken_off: 2 }],
  as_of_ms: now(),
  from: "pd-1",
  total: 5,
  next: null,
  rows: [
    operator(1),
    operator(2, { step: 0 }),
    operator(3, { state: "waiting", waiting_for: "the limit of snapshots into store 5: 3 of at most 3" }),
    operator(4, { state: "finished", finished_ms: now() - 20_000, started_ms: null, step: 3, gain: gain("bytes", true) }),
    operator(5, {
      gain: gain("leaders", false),
      bytes: 0,
      state: "timeout",
      finished_ms: now() - 40_000,
      reason: "no heartbeat showed the learner within 10 m",
    }),
  ],
});
const members = () => ({
  as_of_ms: now(),
  from: "pd-2",
  leader: "pd-1",
  term: 7,
  leads_since_ms: now() - 600_000,
  no_leader_since_ms: null,
  rows: ["pd-1", "pd-2", "pd-3"].map((name, at) => ({
    id: String(at + 1),
    name,
    role: at ? "follower" : "leader",
    client_urls: [`http://10.0.1.${at + 1}:2379`],
    healthy: at < 2,
    term: 7,
    applied: 120_441 - at,
    lag: at,
    fsync_mean_ms: 1.24,
    fsync_p99_ms: null,
    clock_offset_ms: at,
    clock_ms: now(),
    version: "0.1.0",
    data_bytes: 40_123_456,
    last_heard_ms: now() - 500,
  })),
  changes: [{ at_ms: now() - 600_000, from: "pd-3", to: "pd-1", term: 7, gap_ms: 640 }],
  timestamps: { per_s: 212_400, bound_ahead_ms: 2_400, offset_ms: 0 },
  safe_points: [
    { service: "gc", value: "449312345678901248", age_ms: 3 * 86_400_000 },
    { service: "ticdc", value: "449312345678901249", age_ms: 3 * 86_400_000 },
    { service: "br", value: "449380000000000000", age_ms: 720_000 },
  ],
  tidb_servers: [true, false].map((running, at) => ({ address: `10.0.2.${at + 1}:4000`, running, started_ms: now() - 7_200_000, version: "v8.5.3" })),
});

const trouble = (example) => ({
  unavailable: 0,
  missing: 1,
  down: 0,
  pending: 0,
  offline: 0,
  unplaced: 0,
  holes: 0,
  regions: 1,
  example,
});

/** @param {number} cells */
function map(cells, name = (text) => text) {
  const range = Array.from({ length: cells }, (_, at) => at);
  return {
    as_of_ms: now(),
    heard_permille: 998,
    keys: [...range.map((at) => (at ? hex(at) : "")), ""],
    key_texts: [...range, cells].map((at) => name(keyText(at))),
    regions: range.map(() => 700),
    bytes: range.map((at) => 700 * 96 * 2 ** 20 + at),
    leader: range.map((at) => (at % 11 === 3 ? 0 : 1 + ((at >> 4) % 5))),
    rule: range.map((at) => (at > cells / 2 ? 1 : 0)),
    rules: ["pd/default", "pd/late"],
    trouble: {
      40: { unavailable: 0, missing: 3, down: 3, pending: 0, offline: 0, unplaced: 0, holes: 0, regions: 3, example: 77 },
      901: { unavailable: 0, missing: 0, down: 0, pending: 12, offline: 0, unplaced: 0, holes: 0, regions: 12, example: 78 },
    },
    ops: { 41: 2 },
  };
}

const withMarkup = (text) => `${text} ${MARKUP}`;
export const hold = (more) => ({ selector: "host=h5", stores: [5], since_ms: SILENT_MS, until_ms: SILENT_MS + 7_200_000, by: "alice", ...more });
export const DRAIN = {
  kind: "drain",
  summary: "drain of store 200: 42 % done, 28 GiB left, about 12 m; waiting because store 200 has reached its remove-peer limit",
  stores: [200],
  done_permille: 420,
  left_ms: 720_000,
  limit: "store 200 has reached its remove-peer limit",
};
const LOAD = { written_bytes: 30 * 2 ** 20, read_bytes: 2_048, queries: 1_200 };

export const SCENES = {
  /** One of five stores is down. */
  degraded: () => ({
    health: health({
      verdict: "degraded",
      checks: [
        check({}),
        check({
          code: "STORE_DOWN",
          count: 1,
          bytes: null,
          summary: "store 4 is silent for 4 m",
          subjects: [{ store: 4 }],
          more: 0,
          cause: { code: "STORE_DOWN", subject: { store: 4 } },
        }),
        check({
          code: "MEMBER_UNREACHABLE",
          severity: "attention",
          count: 1,
          bytes: null,
          summary: "pd-3 is disconnected",
          cause: null,
          subjects: [{ member: "pd-3" }],
          more: 0,
          next: ["pd-ctl member"],
        }),
      ],
    }),
    stats: stats(),
    stores: {
      as_of_ms: now(),
      rows: [1, 2, 3, 4, 5].map((id) =>
        store(id, {
          ...(id === 4 && { liveness: "Down", last_heartbeat_ms: now() - 252_000, used_bytes: null, available_bytes: null }),
          // Other programs' data fills most of the disk.
          ...(id === 3 && { used_bytes: 119 * 2 ** 20, available_bytes: 5 * 2 ** 30 }),
        }),
      ),
    },
    operators: operators(),
    members: members(),
    map: map(1_500),
  }),
  /** Some Regions have lost two of three replicas, and others have lost one. */
  unavailable: () => {
    const lost = { cause: { code: "STORE_DOWN", subject: { store: 4 } }, bytes: null, more: 0 };
    const { map: whole, ...rest } = SCENES.degraded();
    return {
      ...rest,
      health: health({
        verdict: "at-risk",
        checks: [
          check({
            ...lost,
            code: "REGION_NO_QUORUM",
            severity: "at-risk",
            count: 2,
            summary: "2 regions have lost quorum because store 4 is down",
            subjects: [{ region: 79 }, { region: 80 }],
          }),
          check({
            ...lost,
            code: "REGION_LAST_REPLICA",
            severity: "at-risk",
            count: 1,
            summary: "1 region is on the last healthy replica because store 4 is down",
            subjects: [{ region: 81 }],
          }),
          check({}),
        ],
      }),
      map: { ...whole, trouble: { ...whole.trouble, 600: { ...trouble(79), unavailable: 2, down: 2, missing: 0, regions: 2 } } },
    };
  },
  /** A member that is cut off from the others. */
  alone: () => ({
    ...SCENES.degraded(),
    health: health({ verdict: "down", leader: null, no_leader_since_ms: now() - 60_000, heard: null }),
  }),
  /** All checks are muted. One mute has no check at the moment. */
  muted: () => {
    const until_ms = now() + 3_500_000;
    const mute = (more) => ({ until_ms, since_ms: now() - 100_000, by: "alice", subject: null, ...more });
    return {
      ...SCENES.degraded(),
      health: health({
        verdict: "ok",
        checks: [check({ muted_until_ms: until_ms })],
        muted: [
          mute({ code: "REGION_SHORT", subject: { store: 4 } }),
          mute({ code: "FROM_THE_FUTURE", by: MARKUP, subject: { rule: MARKUP } }),
        ],
      }),
    };
  },
  /** Texts that contain markup, and values of a later version. */
  markup: () => ({
    name: withMarkup,
    health: health({
      verdict: "frozen-over",
      survives: MARKUP,
      work: [{ ...DRAIN, kind: MARKUP, summary: MARKUP }],
      holds: [hold({ selector: MARKUP, by: MARKUP })],
      checks: [
        check({
          code: "FROM_THE_FUTURE",
          severity: "odd",
          headline: MARKUP,
          outlook: MARKUP,
          summary: `store at ${MARKUP} is odd`,
          subjects: [{ moon: 3 }],
          cause: { code: "X", subject: { rule: MARKUP } },
          since_ms: 1e300,
          tables: [MARKUP],
          location: MARKUP,
        }),
      ],
    }),
    stats: { as_of_ms: now(), figures: [{ ...figure("x", MARKUP, "", 1, MARKUP), value: null }] },
    stores: {
      as_of_ms: now(),
      rows: [
        store(1, {
          address: MARKUP,
          labels: { "<i>": MARKUP, zone: MARKUP, host: MARKUP },
          state: "Melting",
          node_state: "Melted",
          liveness: "Sublimated",
          version: MARKUP,
        }),
        store(2),
      ],
    },
    operators: {
      as_of_ms: now(),
      rows: [operator(1, { desc: MARKUP, kind: "<u>", state: "levitating", steps: [MARKUP] })],
    },
    members: {
      ...members(),
      rows: [
        {
          ...members().rows[0],
          name: MARKUP,
          role: "king",
          client_urls: ["javascript:document.title='broken out'", MARKUP],
        },
      ],
    },
    map: map(1_500, withMarkup),
  }),
  /** Three healthy stores. */
  small: () => ({
    ...SCENES.degraded(),
    health: health({ survives: "the loss of any one zone" }),
    stores: { as_of_ms: now(), rows: [1, 2, 3].map((id) => store(id)) },
    map: { ...map(1_500), trouble: {} },
  }),
  /** One zone of 300 stores is lost, while one other store is draining and one is on hold. */
  zone: () => {
    const all = Array.from({ length: 300 }, (_, at) => at + 1);
    const lost = check({
      headline: "Zone z1 is down",
      outlook: "PD starts to replace their replicas in 26 m.",
      summary: "4,000 regions have too few healthy replicas because all 100 stores in zone z1 are disconnected",
      cause: { code: "STORE_DISCONNECTED" },
      since_ms: SILENT_MS - 252_000,
      since_latest_ms: SILENT_MS - 60_000,
      stores: all.filter((id) => id % 3 === 1),
      location: "zone=z1",
      tables: ["shop.orders", "shop.items", "shop.customers", "shop.payments", "table 131"],
      next: ["pd-ctl why store zone=z1", "pd-ctl hold zone=z1 --for 2h"],
      steps: [{ action: "pd-ctl why store zone=z1" }, { action: "pd-ctl hold zone=z1 --for 2h", only_if: "the stop is planned" }],
    });
    const { code, severity, since_ms, stores, headline, summary } = lost;
    const state = (id) =>
      id % 3 === 1 ? { liveness: "Disconnected", leaders: 0 } : id === 200 ? { state: "Offline", node_state: "Removing" } : {};
    return {
      ...SCENES.degraded(),
      health: health({ verdict: "degraded", checks: [lost], work: [DRAIN], holds: [hold()] }),
      stores: { as_of_ms: now(), rows: all.map((id) => store(id, state(id))) },
      recent: [{ at_ms: SILENT_MS - 40_000, kind: "began", code, severity, since_ms, stores, headline, text: summary }],
    };
  },
  /** A member of an older version, which lacks some routes and fields. */
  older: () => ({ ...SCENES.degraded(), older: true }),
  /** A server that only watches another PD. */
  shadow: () => ({
    ...SCENES.degraded(),
    health: health({ shadow: { of: "the old PD", read_ms: now() - 4_000, error: null } }),
  }),
  /** Three hundred stores. */
  many: () => ({
    health: health(),
    stats: stats(),
    stores: { as_of_ms: now(), rows: Array.from({ length: 300 }, (_, at) => store(at + 1)) },
    operators: operators(),
    members: members(),
    map: map(1_500),
  }),
  /** No store has ever started. */
  empty: () => ({
    health: health({
      verdict: "attention",
      bootstrapped: false,
      heard: null,
      cluster_id: null,
      checks: [
        check({
          code: "NOT_BOOTSTRAPPED",
          severity: "attention",
          count: 1,
          bytes: null,
          since_ms: null,
          oldest_ms: null,
          summary: "no store has ever started here",
          cause: null,
          subjects: [],
          more: 0,
          next: ["store --pd 127.0.0.1:2379 --addr 127.0.0.1:20160 --data-dir store-1"],
        }),
      ],
    }),
    stats: { as_of_ms: now(), figures: [] },
    stores: { as_of_ms: now(), rows: [] },
    operators: { as_of_ms: now(), rows: [] },
    members: { ...members(), leads_since_ms: null, changes: [], safe_points: [], timestamps: null },
    // Like the real server: a cluster that does not exist has no map.
    refused: { map: [503, { code: "NOT_BOOTSTRAPPED", message: "no store has ever started here" }] },
  }),
  /** Two disks are full, and two repairs are blocked without a known cause. */
  alike: () => ({
    ...SCENES.degraded(),
    health: health({
      verdict: "blocked",
      checks: [1, 2, 1].map((id, at) =>
        check({
          code: at < 2 ? "STORE_LOW_SPACE" : "REPAIR_BLOCKED",
          severity: "attention",
          count: 1,
          bytes: null,
          oldest_ms: null,
          summary: at < 2 ? `the disk of store ${id} is nearly full` : "no store can take a replica",
          cause: null,
          subjects: at < 2 ? [{ store: id }] : [],
          more: 0,
          next: [],
        }),
      ).flatMap((it) => (it.code === "REPAIR_BLOCKED" ? [it, { ...it, summary: "scheduling is halted" }] : [it])),
    }),
    map: { ...map(1_500), trouble: Object.fromEntries(Array.from({ length: 300 }, (_, at) => [at, trouble(at)])) },
  }),
  /** No store has sent a heartbeat for a while. */
  silent: () => ({
    ...SCENES.degraded(),
    stores: { as_of_ms: SILENT_MS, rows: [1, 2].map((id) => store(id, { last_heartbeat_ms: SILENT_MS - 26_000 })) },
  }),
  /** The server is overloaded. */
  shedding: () => ({ ...SCENES.degraded(), shed: true }),
};

/**
 * The requested part of a map, with at most the requested number of cells.
 * @param {ReturnType<typeof map>} whole @param {URLSearchParams} asked
 */
export function cut(whole, asked) {
  const [start, end] = [asked.get("start") ?? "", asked.get("end") ?? ""];
  const all = whole.regions.map((_, at) => at);
  const mine = all.filter((at) => (!end || whole.keys[at] < end) && (!whole.keys[at + 1] || whole.keys[at + 1] > start));
  const size = Math.ceil(mine.length / Number(asked.get("cells") ?? 1_500));
  const cells = Array.from({ length: Math.ceil(mine.length / size) }, (_, at) => mine.slice(at * size, (at + 1) * size));
  const sum = (column) => cells.map((cell) => cell.reduce((all, at) => all + column[at], 0));
  const first = (column) => cells.map(([at]) => column[at]);
  // If several cells become one, it gets the first value that exists in any of them.
  const some = (column) =>
    Object.fromEntries(
      cells.flatMap((cell, to) => {
        const at = cell.find((it) => column[it]);
        return at === undefined ? [] : [[to, column[at]]];
      }),
    );
  return {
    ...whole,
    keys: [...cells.map(([at], to) => (to ? whole.keys[at] : start)), end],
    key_texts: [...first(whole.key_texts), whole.key_texts[mine.at(-1) + 1]],
    regions: sum(whole.regions),
    bytes: sum(whole.bytes),
    leader: first(whole.leader),
    rule: first(whole.rule),
    trouble: some(whole.trouble),
    ops: some(whole.ops),
  };
}

/** The effect of losing stores. @param {string} id or a selector */
export function loss(id) {
  return {
    as_of_ms: Date.now() - 3_000,
    heard_permille: 1_000,
    store: Number(id) || 1,
    regions: 1_204,
    lost: 0,
    on_one_replica: 1_203,
    without_majority: 1_204,
    named: [77, 78],
    summary: `if store ${id} fails now, 1,204 regions lose a replica: 0 regions would be lost, 1,203 regions on one replica`,
  };
}

/** An operator that has ended. */
const ENDED = {
  text: "replace-down-peer: timed out after 10 m",
  kind: null,
  severity: null,
  number: null,
  limit: null,
  subject: null,
  times: null,
};

/** The answer to "why". With `store`, it also says why this store gets no replica. @param {"region" | "store"} kind @param {number | string} id or a selector @param {string | null} store */
export function why(kind, id, store, name) {
  const subject = typeof id === "string" ? "stores" : kind;
  const reason = {
    text: "store 4 has 9 % of its disk free, less than 20 %",
    kind: "LowSpace",
    severity: "attention",
    number: 9,
    limit: 20,
    subject: { store: 4 },
    at_ms: Date.now() - 5_000,
    times: 3,
  };
  const kept = { place: "voter", fit: "is one of the 3 required voters" };
  const replaced = { place: "to-replace", fit: "is one of the 3 required voters, but will be replaced because it is down" };
  const surplus = { place: "surplus", fit: "surplus: a learner, while 3 of 3 voters exist" };
  return {
    as_of_ms: Date.now(),
    subject: { [subject]: id },
    summary:
      store === null
        ? `${subject} ${id} lacks a replica because store 4 is down`
        : `store ${store} gets no replica of ${kind} ${id}: ${reason.text}`,
    healthy: false,
    may_take: store === null ? null : false,
    lines: store !== null ? [{ ...reason, at_ms: null, times: null }] : [
      {
        ...reason,
        text: "one of three replicas is on store 4, which is down",
        kind: null,
        number: null,
        limit: null,
        at_ms: null,
        times: null,
        severity: "degraded",
      },
      reason,
    ],
    // Two operators ended in the same way.
    kept: [
      reason,
      ...[600_000, 300_000].map((ago) => ({ ...ENDED, at_ms: SILENT_MS - ago })),
    ],
    events: kind === "store" ? events(new URLSearchParams({ store: "1" }), name).events : [],
    next: [`pd-ctl why ${kind} ${id}`],
    region:
      kind === "region"
        ? {
            id: id,
            start_hex: "7480000000000000FF5F",
            end_hex: "",
            keys_text: name("shop.orders, row 870000 to the end"),
            load: LOAD,
            conf_ver: 5,
            version: 31,
            leader: 1,
            available: id !== 79,
            bytes: 96 << 20,
            keys: 120_000,
            heard_ms: Date.now() - 2_000,
            wanted: 3,
            open: 0,
            peers: [
              { ...kept, id: 11, store: 1, role: "Voter", state: "healthy", down_s: null },
              { ...kept, id: 12, store: 2, role: "Voter", state: "pending", down_s: null },
              { ...replaced, id: 13, store: 4, role: "Voter", state: "down", down_s: 640 },
              { ...surplus, id: 14, store: 5, role: "Learner", state: "healthy", down_s: null },
            ],
          }
        : null,
    store: subject === "store" ? { id, load: LOAD } : null,
    operator: {
      cause: "replace-down-peer",
      kind: "replica",
      steps: ["add learner on store 5", "promote it", "remove the peer on store 4"],
      step: 1,
      created_ms: Date.now() - 30_000,
      waits_for: null,
    },
  };
}
