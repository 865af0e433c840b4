// The hottest tables on the Overview, or the hottest Regions if the cluster has no tables.

import { computed, effect, h } from "../lib/dom.js";
import { amount } from "../lib/format.js";
import { health, now } from "../live.js";
import { bar, empty, panel, withTools } from "../parts.js";
import { optional, pending, recorded } from "../polled.js";
import { MEASURES, ranked, tableName, tablePlace } from "./table-totals.js";

/** @typedef {{name: string, place: string, rate: number}} Entry */

/** Regions report their load, and the server records it, once a minute. */
const AGAIN_MS = 60_000;
const SPAN_MS = 15 * 60_000;
/** Most entries for each measure. */
const SHOWN = 3;

/** The tables with any load, the hottest first. @param {import("../types.d.ts").TableRow[]} rows @param {"writes" | "reads"} measure @returns {Entry[]} */
export const hottestTables = (rows, measure) =>
  ranked(rows, measure)
    .map((row) => ({ name: tableName(row), place: tablePlace(row), rate: MEASURES[measure](row.totals) }))
    .filter((it) => it.rate > 0);

/** @param {import("../types.d.ts").HeatMap | null} map @returns {Entry[]} */
const hottestRegions = (map) =>
  (map?.hottest ?? []).map(({ region, rate }) => ({ name: `Region ${region}`, place: `#/region/${region}`, rate }));

export function section() {
  const isEmpty = computed(() => health.value?.bootstrapped === false);
  /** @type {import("../polled.js").Optional<import("../types.d.ts").TableList>} */
  const tables = optional(() => (isEmpty.value ? null : "tables"), AGAIN_MS);
  // A leader of an older version cannot sum up tables.
  const byRegion = computed(() => isEmpty.value || tables.absent() || tables.response.value?.rows.length === 0);
  const since = () => String(Math.round(now.peek() - SPAN_MS));
  const [writes, reads] = ["write", "read"].map((measure) =>
    recorded(() => (byRegion.value ? `heat?${new URLSearchParams({ measure, since_ms: since() })}` : null), AGAIN_MS),
  );

  const entries = (/** @type {"writes" | "reads"} */ measure) =>
    byRegion.value ? hottestRegions({ writes, reads }[measure].response.value) : hottestTables(tables.response.value?.rows ?? [], measure);
  const waiting = () => (byRegion.value ? pending(writes)() || pending(reads)() : pending(tables)());
  const note = () => {
    if (entries("writes").length || entries("reads").length)
      return h("p", { class: "explained" }, byRegion.value ? "Peak load per Region in the last 15 min" : "Current load of all Regions of a table");
    if (!byRegion.value) return tables.response.value ? empty("No table has any load.") : "";
    return writes.response.value && reads.response.value ? empty("No load in the last 15 min.") : "";
  };
  const title = () => (byRegion.value ? "Hottest Regions" : "Hottest tables");
  const box = panel(title, waiting, () => ranking("Writes", entries("writes")), () => ranking("Reads", entries("reads")), note);
  effect(() => (box.hidden = byRegion.value && writes.absent()));
  return withTools(box, h("a", { href: () => (byRegion.value ? "#/keys" : "#/tables") }, () => (byRegion.value ? "Heat map" : "All tables")));
}

/** @param {string} title @param {Entry[]} entries the hottest first */
function ranking(title, entries) {
  if (!entries.length) return "";
  const row = (/** @type {Entry} */ it) =>
    h(
      "li",
      null,
      h("a", { href: it.place }, it.name),
      h("span", { class: "number whole" }, amount(it.rate, "bytes/s")),
      bar(() => it.rate / entries[0].rate, null),
    );
  return [h("h3", null, title), h("ol", { class: "plain ranking" }, ...entries.slice(0, SHOWN).map(row))];
}
