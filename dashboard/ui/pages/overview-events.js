// The latest events on the Overview.

import { effect, h } from "../lib/dom.js";
import { stamp } from "../lib/format.js";
import { health } from "../live.js";
import { empty, panel, withTools } from "../parts.js";
import { DAY_MS, eventList, recentEvents } from "../event-list.js";
import { pending } from "../polled.js";
import { fitted, timeline, timelineLegend } from "../draw/timeline.js";

/** Number of the newest events that are shown as text. */
const EVENTS_SHOWN = 5;

export function section() {
  const data = recentEvents(DAY_MS);
  const chart = () => {
    const [list, checks] = [data.response.value, health.peek()?.checks ?? []];
    if (!list) return "";
    if (!list.events.length && !checks.length) return empty("No events in the last 24 hours.");
    return [
      timeline(list.events, fitted(list, DAY_MS), checks),
      h("p", { class: "explained" }, timelineLegend()),
      list.more && empty(`There are too many events, so those before ${stamp(list.events[0]?.at_ms)} are left out.`),
    ];
  };
  const box = panel("Recent events", pending(data), chart, eventList(() => data.response.value?.events.slice(-EVENTS_SHOWN) ?? []));
  effect(() => (box.hidden = data.absent()));
  return withTools(box, h("a", { href: "#/events" }, "All events"));
}
