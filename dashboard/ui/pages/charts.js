// The charts on the pages of a store and of a Region.

import { computed, effect, h } from "../lib/dom.js";
import { now } from "../live.js";
import { panel } from "../parts.js";
import { pending, polled, recorded } from "../polled.js";
import { chart } from "../draw/chart.js";
import { grid, overTime } from "../draw/heat.js";

/** How often the server adds a value for a store, and for a Region. */
const AGAIN_MS = { store: 30_000, region: 60_000 };
/** The server still has one value per minute for this time. */
const REGION_SPAN_MS = 4 * 3_600_000;
/** The title and the figures of each chart of a store. @type {[string, string[]][]} */
const OF_A_STORE = [["Load", ["written", "read"]], ["Queries", ["queries"]], ["Disk used", ["used"]], ["Replicas", ["regions", "leaders"]]];
/** The title and the measure of each chart of a Region. */
const OF_A_REGION = [["Writes", "write"], ["Reads", "read"], ["Queries", "queries"]];

/** @param {string} id */
export function storeCharts(id) {
  /** @type {import("../polled.js").Polled<import("../types.d.ts").Stats>} */
  const data = polled(() => `stats?store=${id}`, AGAIN_MS.store);
  // A member of an older version rejects the parameter.
  const absent = () => data.error.value?.details?.status === 400;
  const charts = OF_A_STORE.map(([title, names]) => () => {
    const figures = data.response.value?.figures.filter((it) => names.includes(it.name)) ?? [];
    if (!data.response.value || !figures.length) return "";
    const lines = figures.map((it) => ({ label: it.label, values: it.series ?? [] }));
    return chart({ title, unit: figures[0].unit, lines, lastMs: data.response.value.as_of_ms, stepMs: figures[0].step_ms });
  });
  const box = panel("History", pending({ ...data, absent }), h("div", { class: "charts" }, ...charts));
  effect(() => (box.hidden = absent()));
  return box;
}

/** @param {() => import("../types.d.ts").WhyRegion | null | undefined} region */
export function regionCharts(region) {
  // A text, so that only a split or a merge causes new requests.
  const range = computed(() => {
    const it = region();
    return it ? String(new URLSearchParams({ start: it.start_hex, end: it.end_hex })) : null;
  });
  const all = OF_A_REGION.map(([title, measure]) => {
    const path = () => range.value && `heat?measure=${measure}&since_ms=${Math.round(now.peek() - REGION_SPAN_MS)}&${range.value}`;
    /** @type {import("../polled.js").Optional<import("../types.d.ts").HeatMap>} */
    const data = recorded(path, AGAIN_MS.region);
    return { data, draw: () => (data.response.value ? heatChart(title, data.response.value) : "") };
  });
  const box = panel(
    "History",
    () => (range.value ? pending(all[0].data)() : ""),
    h("div", { class: "charts" }, ...all.map((it) => it.draw)),
    h("p", { class: "explained" }, "PD records only the hottest Regions separately. For the others, the charts show the mean of their key range."),
  );
  effect(() => (box.hidden = !range.value || all[0].data.absent()));
  return box;
}

/** @param {string} title @param {import("../types.d.ts").HeatMap} map */
function heatChart(title, map) {
  const values = overTime(grid(map));
  // The current minute may not be recorded yet.
  if (values.at(-1) === null) values.pop();
  const lastMs = map.start_ms + (values.length - 1) * map.step_ms;
  return chart({ title, unit: map.cells.unit.replace("queries", ""), lines: [{ label: title, values }], lastMs, stepMs: map.step_ms });
}
