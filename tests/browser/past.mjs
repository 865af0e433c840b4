// Canned events, heat, rules and balancing. `name` changes each text that comes from outside, so that a scene can add markup.

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
/** All times are relative to this one, so that repeated responses have the same events. */
const START_MS = Date.now();
const TABLES = ["mysql.stats_meta", "shop.customers", "shop.items", "shop.orders", "shop.payments", "logs.requests_by_day_and_region", "table 131"];
/** The first row of each table in the heat map, and the number of rows. */
const FIRST_ROWS = [1, 3, 25, 42, 60, 66, 97];
const ROWS = 100;
const HOT_ROW = 58;

/** The key at a border of the map of 1,500 cells. */
export const hex = (at) => `7480${(at * 4_000).toString(16).padStart(12, "0").toUpperCase()}`;
const rowKey = (row) => (row % ROWS ? hex(15 * row) : "");
const tableOf = (row) => TABLES[FIRST_ROWS.findLastIndex((first) => first <= row)] ?? null;

/** A border of the map of 1,500 cells, as the server decodes it. */
export function keyText(at) {
  if (at % 1_500 === 0) return at ? "the end" : "the start";
  return `${tableOf(at / 15) ?? "table 1"}, row ${at * 1_000}`;
}

export const ORDERS = { name: "shop.orders", start_hex: rowKey(42), end_hex: rowKey(60) };

/** @param {URLSearchParams} asked @param {(text: string) => string} name @param {object[]} recent further events */
export function events(asked, name, recent = []) {
  const at = (hours) => Math.round(START_MS - hours * HOUR_MS);
  const problem = (from, to, code, severity, headline, text, stores) => {
    const common = { code, headline, severity, stores, since_ms: at(from) };
    return [
      { ...common, at_ms: at(from) + 20_000, kind: "began", text },
      { ...common, at_ms: at(to), kind: "ended", text: `ended after ${Math.round((from - to) * 60)} m: ${text}` },
    ];
  };
  const quorum = problem(8.6, 8.55, "REGION_NO_QUORUM", "at-risk", "Stores 1 and 2 are down, and 276 regions are unavailable", `276 regions have lost quorum (${name("shop.orders")})`, [1, 2]);
  const all = [
    { at_ms: at(100), kind: "member", text: "pd-3 has joined" },
    ...problem(20, 17, "STORE_SLOW", "attention", "Store 2 is slow", "store 2 is slow", [2]),
    { at_ms: at(14), kind: "config", text: `rules/${name("pd/orders")} was set by alice` },
    ...problem(9, 8.2, "REGION_SHORT", "degraded", "Store 1 is down", "249 regions have too few healthy replicas because store 1 is disconnected", [1]),
    quorum[0],
    { ...quorum[1], at_ms: at(8.58), partial: true, stores: [1], text: `ended for store 1 after 1 m: ${quorum[0].text}` },
    { ...quorum[1], stores: [2] },
    { at_ms: at(8.5), kind: "leader", text: "pd-1 leads instead of pd-3, after 415 ms without a leader" },
    { at_ms: at(8.4), kind: "operators", text: "212 operators finished: replace-down-peer" },
    { at_ms: at(0.5), kind: "store", text: "store 3 has restarted", stores: [3] },
    ...recent,
  ];
  const store = Number(asked.get("store"));
  const wanted = (it) =>
    it.at_ms >= Number(asked.get("since_ms")) &&
    (asked.get("operators") !== "0" || it.kind !== "operators") &&
    (!store || it.stores?.includes(store));
  return { as_of_ms: Date.now(), from: "pd-2", events: all.filter(wanted).sort((a, b) => a.at_ms - b.at_ms), more: false };
}

/** One Region of `shop.orders` was hot until half an hour ago. @param {URLSearchParams} asked @param {(text: string) => string} name */
export function heat(asked, name) {
  const [start, end, measure] = [asked.get("start") ?? "", asked.get("end") ?? "", asked.get("measure")];
  const since = Number(asked.get("since_ms"));
  const step_ms = Math.ceil((Date.now() - since - MINUTE_MS) / (288 * MINUTE_MS)) * MINUTE_MS;
  const start_ms = since - (since % step_ms);
  const columns = Math.floor((Date.now() - start_ms) / step_ms) + 1;
  const rows = [...Array(ROWS).keys()].filter((row) => (!end || rowKey(row) < end) && (row === ROWS - 1 || rowKey(row + 1) > start));
  const byte = (row, column) => {
    const hours = (START_MS - start_ms - column * step_ms) / HOUR_MS;
    if (row === HOT_ROW && hours > 0.5 && hours < 3) return 254;
    const usual = [0, 20, 60, 35, 110, 80, 50, 0][TABLES.indexOf(tableOf(row)) + 1];
    return usual && Math.round(usual * (1 + 0.4 * Math.sin(hours / 3.8)) + ((row * 7 + column * 3) % 11));
  };
  const cells = rows.flatMap((row) => Array.from({ length: columns }, (_, column) => byte(row, column)));
  const max = measure === "queries" ? 52_000 : 30 * 2 ** 20;
  const hot = (row, at) => ({
    region: 77 + at,
    store: 1 + (at % 3),
    start_hex: rowKey(row),
    keys_text: name(`${keyText(15 * row)} to row ${15_000 * (row + 1)}`),
    table: name(tableOf(row)),
    rate: max / (1 + 40 * at),
    at_ms: START_MS - (1 + at) * HOUR_MS,
  });
  return {
    as_of_ms: Date.now(),
    measure,
    start_ms,
    step_ms,
    columns,
    keys: [...rows.map((row, at) => (at ? rowKey(row) : start)), end],
    key_texts: [...rows, rows.at(-1) + 1].map((row) => name(keyText(15 * row))),
    tables: rows.map((row) => tableOf(row) && name(tableOf(row))),
    cells: { unit: measure === "queries" ? "queries/s" : "bytes/s", min: max / 20_000, max, v: Buffer.from(cells).toString("base64") },
    hottest: [HOT_ROW, 57, 50, 61, 44, 62, 10, 70, 12, 30].filter((row) => rows.includes(row)).map(hot),
  };
}

/** @param {URLSearchParams} asked @param {(text: string) => string} name */
export function rules(asked, name) {
  const rows = [
    {
      ...ORDERS,
      name: name("pd/orders"),
      covers: name("shop.orders"),
      requires: name("3 voters with zone in (z1, z2), each in its own zone"),
      problem: `70 regions not placed as required, because placement rule ${name("pd/orders")} needs 3 zones and allows 2`,
      region: 77,
    },
    { name: "pd/default", covers: "all keys", requires: "3 voters", start_hex: "", end_hex: "", problem: null, region: null },
  ];
  return { as_of_ms: Date.now(), total: 2, unmet: 1, rows: rows.filter((it) => it.name.includes(asked.get("name") ?? "")) };
}

const totals = (regions, written_bytes) => ({ regions, bytes: regions * 2 ** 26, keys: regions * 500_000, load: { written_bytes, read_bytes: 0, queries: 40 } });

/** The largest table is not the hottest. @param {(text: string) => string} name */
export function tables(_, name) {
  const row = (id, text, partitions, totals) => ({ id, keyspace: null, name: name(text), partitions, shared: false, totals });
  const rows = [row(120, "shop.payments", 12, totals(900, 2 ** 20)), row(118, "shop.orders", 0, totals(70, 30 * 2 ** 20))];
  return { as_of_ms: Date.now(), rows, omitted: 1_200 };
}

/** @param {URLSearchParams} asked @param {(text: string) => string} name */
export function whyTable(asked, name) {
  const table = tables(asked, name).rows[1];
  const store = (_, at) => ({ id: at + 1, replicas: 14, leaders: at ? 4 : 14, bytes: 14 * 2 ** 26, load: totals(0, 2 ** 21).load });
  return {
    as_of_ms: Date.now(),
    table,
    summary: `${table.name} has 4.4 GiB in 70 regions`,
    lines: ["it is on 15 stores, with 14 replicas and 4 to 14 leaders on each"],
    parts: [{ name: "rows", totals: totals(60, 29 * 2 ** 20) }, { name: `index ${name("by_date")}`, totals: totals(10, 2 ** 20) }],
    stores: Array.from({ length: 15 }, store),
    rules: rules(new URLSearchParams(), name),
    next: ["pd-ctl why region 77"],
  };
}

/** The account of balancing under a leader that took over three hours ago. @param {(text: string) => string} name */
export function balance(name) {
  const cost = (cause, replicas, transfers) => ({ cause, replicas, bytes: replicas * 96 * 2 ** 20, transfers });
  const text = name("the busiest store has 106 % of its share of the load, and would have 163 % without the changes for load");
  const period = (hours, counted, title, load) => ({
    period_ms: hours * HOUR_MS,
    since_ms: START_MS - counted * HOUR_MS,
    title,
    causes: [load ? cost("load", 4, 31) : cost("load", 0, 0), cost("sizes", 32, 9), cost("leaders", 0, 1_204), cost("tables", 0, 0)],
    load,
  });
  return {
    as_of_ms: START_MS,
    periods: [period(1, 1, "in the last hour", null), period(24, 3, "since this PD leader took over 3 h ago", { percent: 106, percent_without: 163, text })],
    sizes: "store 4 is furthest from its target size, with 97 % of it",
  };
}
