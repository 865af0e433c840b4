// Events as a list, and the request for them.

import { each, h } from "./lib/dom.js";
import { moment, span, stamp } from "./lib/format.js";
import { now } from "./live.js";
import { naming, onlyStore, severityOf, state } from "./parts.js";
import { recorded } from "./polled.js";

/** @typedef {import("./types.d.ts").Event} Event */

/** How often an open page updates the events of at most a day, and those of a longer time. */
const AGAIN_MS = /** @type {const} */ ([10_000, 60_000]);
export const DAY_MS = 86_400_000;

/**
 * The events of the last `spanMs`.
 * @param {number} spanMs @param {Record<string, string>} [filter]
 * @returns {import("./polled.js").Optional<import("./types.d.ts").EventList>}
 */
export function recentEvents(spanMs, filter = { operators: "0" }) {
  const path = () => `events?${new URLSearchParams({ ...filter, since_ms: String(Math.round(now.peek() - spanMs)) })}`;
  return recorded(path, AGAIN_MS[spanMs > DAY_MS ? 1 : 0]);
}

/** Lists events with the newest first. @param {() => Event[]} read the oldest first */
export function eventList(read) {
  const list = h("ol", { class: "events", hidden: () => read().length === 0 });
  each(
    list,
    () => read().toReversed(),
    (it) => `${it.at_ms} ${it.kind} ${it.text}`,
    (item) => line(item.peek()),
  );
  return list;
}

/** @param {Event} event */
function line(event) {
  const severity = event.kind === "began" ? severityOf(event) : event.kind === "ended" ? "ok" : null;
  // The label already says "ended".
  const text = event.kind === "ended" ? event.text.replace(/^ended /, "") : event.text;
  const full = naming(text, onlyStore(event.stores));
  const lasted = event.kind === "ended" && event.since_ms && h("span", { class: "quiet" }, ` · lasted ${span(event.at_ms - event.since_ms)}${event.partial ? " for some stores" : ""}`);
  return h(
    "li",
    { "data-kind": event.kind },
    h("time", { title: moment(event.at_ms) }, stamp(event.at_ms)),
    severity
      ? state(
          () => (event.kind === "began" ? severity : event.kind),
          () => severity,
        )
      : h("span", { class: "quiet" }, event.kind),
    event.headline
      ? h("details", { class: "text" }, h("summary", null, event.headline, lasted), h("p", null, ...full))
      : h("span", { class: "text" }, ...full),
  );
}
