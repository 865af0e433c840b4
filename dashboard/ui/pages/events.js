// The page "Events": what has happened in the cluster, as a timeline and as a list.

import { h, signal } from "../lib/dom.js";
import { stamp } from "../lib/format.js";
import { choice, format, withParameters } from "../lib/router.js";
import { health } from "../live.js";
import { chips, command, counted, empty, panel, showMore } from "../parts.js";
import { DAY_MS, eventList, recentEvents } from "../event-list.js";
import { pending } from "../polled.js";
import { fitted, timeline, timelineLegend } from "../draw/timeline.js";

/** @typedef {import("../lib/router.js").Place} Place */

const SPANS_MS = { "1h": DAY_MS / 24, "24h": DAY_MS, "7d": 7 * DAY_MS, "30d": 30 * DAY_MS };
/** Events that are shown at first. A button adds the same number again. */
const WINDOW = 100;

/** @type {string[]} */
export const topics = [];
export const title = () => "Events";

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  const span = choice(place, "span", ["24h", "1h", "7d", "30d"], wrong);
  const operators = choice(place, "operators", ["hidden", "shown"], wrong);
  const given = place.parameters.get("store");
  const store = given !== null && /^\d{1,19}$/.test(given) ? given : null;
  if (given !== null && !store) wrong(`store=${given} is not a number`);
  const data = recentEvents(SPANS_MS[span], { ...(operators === "hidden" && { operators: "0" }), ...(store && { store }) });
  const all = () => data.response.value?.events ?? [];
  const size = signal(WINDOW);
  const here = (/** @type {Record<string, string | null>} */ changes) => format(withParameters(place, changes));
  const controls = h(
    "div",
    { class: "controls", hidden: data.absent },
    chips("Last", Object.keys(SPANS_MS), span, (span) => here({ span })),
    chips("Operator totals", ["hidden", "shown"], operators, (operators) => here({ operators })),
    store && h("span", null, `Only store ${store}. `, h("a", { href: here({ store: null }) }, "Show all events")),
  );
  const chart = () => {
    const list = data.response.value;
    if (!list) return "";
    const checks = store ? [] : (health.peek()?.checks ?? []);
    return [timeline(list.events, fitted(list, SPANS_MS[span]), checks, store !== null), h("p", { class: "explained" }, timelineLegend())];
  };
  const note = () => {
    const list = data.response.value;
    if (data.absent()) return empty("This server records no events, because it is a shadow or runs an older version.");
    // At its limit, the server drops the sums of operators first.
    const sum = list?.events.find((it) => it.kind === "operators");
    if (list?.more && sum) return empty(`There are too many events, so the operator sums before ${stamp(sum.at_ms)} are left out.`);
    if (list?.more)
      return empty(`There are too many events, so those before ${stamp(list.events[0]?.at_ms)} are left out. To see older ones, use pd-ctl events --around.`);
    return list?.events.length === 0 ? empty("No events in this time.") : "";
  };
  return [
    controls,
    panel(
      ["What happened", counted(() => all().length)],
      pending(data),
      chart,
      note,
      eventList(() => all().slice(-size.value)),
      h("div", { class: "next", hidden: data.absent }, showMore(size, () => all().length), command(`pd-ctl events --since ${span}${store ? ` --store ${store}` : ""}`)),
    ),
  ];
}
