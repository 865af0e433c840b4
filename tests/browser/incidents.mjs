// Canned clusters of any size with one incident each. A scene is named like `zone-1000`, or `drain-4-plain` without labels.

import { DRAIN, SCENES, check, health, hold, operator, store } from "./scenes.mjs";

const MIB = 2 ** 20;
const DISK = 2 ** 41;

/** A healthy store. Large clusters have four stores per host. */
function usual(id, size, isPlain) {
  const host = size > 12 ? 3 * Math.floor((id - 1) / 12) + ((id - 1) % 3) + 1 : id;
  const noise = (seed) => 0.85 + ((id * seed) % 31) / 100;
  return store(id, {
    address: `10.0.${host >> 8}.${host % 256}:${20160 + (size > 12 ? Math.floor(((id - 1) % 12) / 3) : 0)}`,
    labels: isPlain ? {} : { zone: `z${((id - 1) % 3) + 1}`, host: `h${host}` },
    capacity_bytes: DISK,
    available_bytes: Math.round(DISK * (1 - 0.45 * noise(7))),
    used_bytes: Math.round(DISK * 0.44 * noise(7)),
    full_in_s: null,
    regions: Math.round(3_000 * noise(7)),
    leaders: Math.round(1_000 * noise(5)),
    load: { written_bytes: Math.round(12 * MIB * noise(11)), read_bytes: Math.round(20 * MIB * noise(13)), queries: Math.round(2_000 * noise(17)) },
  });
}

const silent = () => ({ liveness: "Disconnected", leaders: 0, load: null, last_heartbeat_ms: Date.now() - 252_000 });
const ofStores = (stores, more) => check({ stores, subjects: stores.slice(0, 50).map((store) => ({ store })), more: 0, bytes: null, cause: null, ...more });
const moving = (pairs) =>
  pairs.map(([from, to], at) =>
    operator(at + 1, {
      desc: "balance-region",
      stores: [from, to],
      steps: [`add-learner peer 9 on store ${to}`, `promote-learner peer 9 on store ${to}`, `remove-peer peer 8 on store ${from}`],
    }),
  );

/** Each returns what differs from a healthy cluster. `one` is the ID of the store that it hits, and `zone` has the IDs of zone z2. */
const INCIDENTS = {
  healthy: () => ({}),
  zone: ({ zone, size }) => ({
    change: [zone, silent()],
    checks: [
      check({
        headline: "Zone z2 is down",
        summary: `${(size * 1_000).toLocaleString("en-US")} regions have too few healthy replicas because all ${zone.length} stores in zone z2 are disconnected`,
        outlook: "PD starts to replace their replicas in 26 m. Until they are back, no further store may stop.",
        cause: { code: "STORE_DISCONNECTED" },
        stores: zone,
        location: "zone=z2",
        next: ["pd-ctl why store zone=z2", "pd-ctl hold zone=z2 --for 2h"],
      }),
    ],
  }),
  overload: ({ one }) => ({ change: [[one], { load: { written_bytes: 96 * MIB, read_bytes: 31 * MIB, queries: 3_100 } }] }),
  drain: ({ one, size }) => ({
    change: [[one], { state: "Offline", node_state: "Removing", regions: 1_740, leaders: 0, available_bytes: DISK * 0.74 }],
    work: [{ ...DRAIN, stores: [one], summary: DRAIN.summary.replaceAll("200", one) }],
    operators: moving([1, 2, 3, 4, 5, 6].map((at) => [one, size < 12 ? 1 : (one + 3 * at * 53) % (size - (size % 3)) || 3])),
  }),
  join: ({ size }) => ({
    change: [[size - 2, size - 1, size], { node_state: "Preparing", regions: 620, leaders: 180, available_bytes: DISK * 0.91 }],
    work: [{ ...DRAIN, kind: "join", stores: [size - 2, size - 1, size], done_permille: 270, summary: "join of 3 stores: 27 % done, about 12 m" }],
    operators: moving([1, 2, 3, 1, 2, 3].map((from) => [from, size - ((size - from) % 3)])),
  }),
  full: ({ one }) => ({
    change: [[one], { available_bytes: 2 ** 30 }],
    checks: [
      ofStores([one], {
        code: "STORE_FULL",
        headline: `Store ${one} is out of disk space`,
        summary: `store ${one} has no room for writes: its disk is 99 % full`,
        next: [`pd-ctl why store ${one}`],
      }),
    ],
  }),
  maintenance: ({ zone }) => ({
    change: [zone, silent()],
    holds: [hold({ selector: "zone=z2", stores: zone })],
    checks: [
      ofStores(zone, {
        code: "STORE_MAINTENANCE",
        severity: "attention",
        headline: "Zone z2 is down for maintenance",
        summary: `${zone.length} stores are down for maintenance, with 1 h 59 m of the hold left`,
        next: ["pd-ctl why store zone=z2"],
      }),
    ],
  }),
  member: () => ({
    memberDown: true,
    checks: [
      ofStores([], {
        code: "MEMBER_UNREACHABLE",
        severity: "attention",
        headline: "PD member pd-3 is unreachable",
        summary: "pd-3 is disconnected, so the group tolerates no further failure",
        subjects: [{ member: "pd-3" }],
        next: ["pd-ctl member"],
      }),
    ],
  }),
  quorum: ({ one }) => {
    const stores = [one - 1, one];
    const same = { stores, headline: `Stores ${one - 1} and ${one} are down, and 276 regions are unavailable`, cause: { code: "STORE_DISCONNECTED" }, next: [`pd-ctl why store ${stores}`] };
    return {
      change: [stores, silent()],
      checks: [
        check({ ...same, code: "REGION_NO_QUORUM", severity: "at-risk", summary: "276 regions have lost quorum because 2 stores are disconnected", tables: ["shop.orders"] }),
        check({ ...same, summary: "4,000 regions have too few healthy replicas because 2 stores are disconnected" }),
      ],
    };
  },
  /** Thirty problems with different causes. */
  flood: () => ({
    checks: Array.from({ length: 30 }, (_, at) =>
      ofStores([at + 1], { code: "STORE_SLOW", severity: "attention", headline: `Store ${at + 1} is slow`, summary: "its slow score is 80", next: [`pd-ctl why store ${at + 1}`] }),
    ),
  }),
};

/** @param {string} name */
export function incident(name) {
  const [kind, number, plain] = name.split("-");
  const size = Number(number);
  const ids = Array.from({ length: size }, (_, at) => at + 1);
  const found = INCIDENTS[kind]({ size, one: size < 12 ? 4 : Math.round(size * 0.417), zone: ids.filter((id) => id % 3 === 2) });
  const { change: [changed, fields] = [[]], checks = [], work = [], holds = [], operators = [], memberDown = false } = found;
  const rows = ids.map((id) => ({ ...usual(id, size, plain), ...(changed.includes(id) && fields) }));
  const base = SCENES.small();
  const sum = (read) => rows.reduce((all, row) => all + (read(row) ?? 0), 0);
  const values = {
    written: [sum((row) => row.load?.written_bytes)],
    read: [sum((row) => row.load?.read_bytes)],
    regions: [size * 1_000],
    stores: [sum((row) => row.liveness === "Connected" && row.state === "Up"), `of ${size}`],
    used: [sum((row) => DISK - row.available_bytes), "45 % of the disks"],
    operators: [operators.length],
  };
  const scaled = (it, [value, note = null]) => ({ ...it, value, note, series: it.series.map((old) => old && (it.unit.endsWith("/s") ? (old * value) / it.value : value)) });
  const survives = checks.some((it) => it.stores?.length && it.code !== "STORE_FULL") ? null : `the loss of any one ${plain ? "store" : "zone"}`;
  return {
    ...base,
    health: health({ verdict: checks[0]?.severity ?? "ok", checks, work, holds, survives }),
    stats: { ...base.stats, figures: base.stats.figures.map((it) => (values[it.name] ? scaled(it, values[it.name]) : it)) },
    stores: { ...base.stores, rows },
    operators: { ...base.operators, rows: operators },
    members: { ...base.members, rows: base.members.rows.map((row) => ({ ...row, healthy: !(memberDown && row.name === "pd-3") })) },
  };
}
