// Garbage collection on the page "Members": its safe point, and the services that hold it back.

import { each, h } from "../lib/dom.js";
import { span } from "../lib/format.js";
import { health, members } from "../live.js";
import { empty, helpLink, mark, panel, rowsTable, severityOf, state, suggestions } from "../parts.js";

/** @typedef {import("../types.d.ts").SafePoint} SafePoint */

/** The name under which the server lists the GC safe point itself. */
const GC = "gc";
/** A safe point is marked from this age, as in the health checks. */
const OLD_MS = 24 * 3_600_000;

export function garbage() {
  const own = () => members.value?.safe_points.find((it) => it.service === GC);
  const services = () => members.value?.safe_points.filter((it) => it !== own()) ?? [];
  const body = h("tbody", null);
  each(
    body,
    services,
    (it) => `${it.service} ${it.value}`,
    (item) =>
      h(
        "tr",
        null,
        h("th", { scope: "row" }, item.peek().service),
        h("td", { class: "number", "data-head": "Timestamp" }, item.peek().value),
        h("td", { class: "number" }, () => age(item.value)),
      ),
  );
  const safePoint = () => {
    const it = own();
    if (!members.value) return "";
    return it ? h("p", { id: "gc-safe-point" }, "Safe point: ", age(it), h("span", { class: "quiet" }, ` · ${it.value}`)) : empty("No safe point is known.");
  };
  // The checks also cover keyspaces that collect their own garbage, which the list leaves out.
  const problems = () =>
    (health.value?.checks ?? [])
      .filter((it) => it.code === "GC_STALLED" || it.code === "GC_HELD_BACK")
      .flatMap((it) => [h("p", null, mark(severityOf(it)), h("b", null, it.summary), " ", helpLink(it.code, "What to do")), h("div", { class: "next" }, suggestions(it))]);
  const title = "Services that hold back garbage collection";
  return panel(
    "Garbage collection",
    safePoint,
    problems,
    h("h3", null, title),
    () => (members.value && !services().length ? empty("None.") : ""),
    h("div", { hidden: () => !services().length }, rowsTable("safe-points", title, ["Service", "Timestamp", "Age"], body, [1, 2])),
  );
}

/** @param {SafePoint} point */
function age({ age_ms, service }) {
  const isOld = age_ms >= OLD_MS;
  return state(() => `${span(age_ms)} old${isOld ? ", overdue" : ""}`, () => (!isOld ? "ok" : service === GC ? "blocked" : "attention"));
}
