// The last 24 hours on the Overview.

import { effect, h } from "../lib/dom.js";
import { stamp } from "../lib/format.js";
import { health } from "../live.js";
import { empty, panel } from "../parts.js";
import { DAY_MS, eventList, recentEvents } from "../event-list.js";
import { pending } from "../polled.js";
import { timeline, timelineLegend } from "../draw/timeline.js";

/** Number of the newest events that are shown as text. */
const EVENTS_SHOWN = 4;

export function section() {
  const data = recentEvents(DAY_MS);
  const chart = () => {
    const list = data.answer.value;
    if (!list) return "";
    return [
      timeline(list.events, { from: list.as_of_ms - DAY_MS, to: list.as_of_ms }, health.peek()?.checks ?? []),
      h("p", { class: "explained" }, timelineLegend()),
      list.more && empty(`There are too many events, so those before ${stamp(list.events[0]?.at_ms)} are left out.`),
      list.events.length === 0 && empty("No events in this time."),
    ];
  };
  const box = panel(
    "Last 24 hours",
    pending(data),
    chart,
    eventList(() => data.answer.value?.events.slice(-EVENTS_SHOWN) ?? []),
    h("p", null, h("a", { href: "#/events" }, "all events")),
  );
  effect(() => (box.hidden = data.absent()));
  return box;
}
