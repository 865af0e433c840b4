// One cause of trouble on the Overview: its headline, the remedy, what PD will do next, and its checks behind a fold.

import { each, h } from "../lib/dom.js";
import { bytes, clock, count, span } from "../lib/format.js";
import { now } from "../live.js";
import { command, groupBy, headline, helpLink, mark, severityOf, since, subjectPlace, subjects, subjectText, suggestions, until } from "../parts.js";

/** @typedef {import("../types.d.ts").Check} Check */
/** @typedef {{row: string, checks: Check[]}} Cause has the worst check first */

/** Most subjects that a check names, and most checks of one cause. */
const SHOWN = 6;
/** Most tables that the server names in a check. */
const TABLES_MAX = 5;
/** Two ages that differ by less than this count as equal, because they are measured at slightly different times. */
const SAME_AGE_MS = 5_000;

/**
 * Groups checks by their headline. A headline can contain a number that changes, so an entry is identified by the code and
 * the cause of its worst check, and then by its order.
 * @param {Check[]} checks the worst first @returns {Cause[]}
 */
export function causes(checks) {
  /** @type {Map<string, number>} */
  const taken = new Map();
  return [...groupBy(checks, headline).values()].map((same) => {
    const [{ code, location, cause, stores }] = same;
    const name = `${code} ${location ?? subjectText(cause?.subject ?? (stores?.length === 1 ? { store: stores[0] } : null))}`.trim();
    const times = (taken.get(name) ?? 0) + 1;
    taken.set(name, times);
    return { row: times > 1 ? `${name} ${times}` : name, checks: same };
  });
}

/** The page that explains a check. @param {Check} check */
const placeOf = ({ location, cause, subjects }) => subjectPlace(location ? { stores: location } : cause?.subject) ?? subjectPlace(subjects[0]);

/** @param {import("../lib/dom.js").Signal<Cause>} item */
export function cause(item) {
  const worst = () => item.value.checks[0];
  const [severity, place] = [() => severityOf(worst()), () => placeOf(worst())];
  const age = () => {
    const { since_ms, since_latest_ms } = worst();
    return since_ms ? `for ${since_latest_ms ? "at least " : ""}${span(Math.max(1_000, now.value - (since_latest_ms ?? since_ms)))}` : "";
  };
  const outlook = () => item.value.checks.find((it) => it.outlook)?.outlook;
  const details = h("div", null);
  each(details, () => [...item.value.checks.slice(0, SHOWN).entries()], ([at]) => at, (it) => check(() => it.value[1]));
  return h(
    "li",
    { class: "cause", tabindex: "-1", "data-row": item.peek().row, "data-severity": severity, "data-open": place, "data-why": place, "data-code": item.peek().checks[0].code },
    mark(severity),
    h(
      "div",
      { class: "head" },
      // Without an address, the link is plain text.
      h("a", { class: "headline", href: place }, () => headline(worst())),
      " ",
      h("span", { class: "word" }, severity),
      " ",
      h("span", { class: "quiet whole" }, age),
      " ",
      () => helpLink(worst().code, "What to do"),
    ),
    h("div", { class: "next" }, () => suggestions(item.value.checks.find((it) => it.next.length))),
    h("p", { class: "outlook", hidden: () => !outlook() }, outlook),
    h(
      "details",
      null,
      h("summary", null, "Details", h("span", { class: "preview", "aria-hidden": "true" }, () => (worst().headline ? `: ${worst().summary}` : ""))),
      details,
      () => (item.value.checks.length > SHOWN ? command("pd-ctl status --all") : ""),
    ),
  );
}

/** @param {() => Check} read */
function check(read) {
  const meta = () => {
    const it = read();
    // Leave out the age of the oldest case if it is the same as that of the problem.
    const isOlder = it.oldest_ms && (!it.since_ms || Math.abs(now.peek() - it.since_ms - it.oldest_ms) > SAME_AGE_MS);
    const parts = [
      [helpLink(it.code, h("code", null, it.code))],
      began(it),
      isOlder ? [`oldest ${span(it.oldest_ms)}`] : [],
      it.bytes ? [`${bytes(it.bytes)} of data`] : [],
      it.location ? [h("a", { href: `#/stores?${new URLSearchParams({ filter: it.location })}` }, `stores ${it.location}`)] : [],
      it.muted_until_ms ? ["muted until ", until(it.muted_until_ms)] : [],
    ];
    return parts.filter((part) => part.length).flatMap((part, at) => (at ? [" · ", ...part] : part));
  };
  const more = () => {
    const left = read().more + Math.max(0, read().subjects.length - SHOWN);
    return left > 0 ? `and ${count(left)} more` : "";
  };
  return h(
    "div",
    { class: "check" },
    h("p", { class: "summary" }, () => read().summary),
    h("p", { class: "meta" }, meta),
    h("p", { class: "affects" }, () => affected(read())),
    h("p", { class: "subjects" }, subjects(() => read().subjects.slice(0, SHOWN)), more),
  );
}

/** The affected tables, in the same words as `pd-ctl status`. They come from only the Regions in `subjects`. @param {Check} check */
export function affected({ tables, subjects, more, all_regions }) {
  if (!tables?.length) return "";
  if (all_regions) return "Affects all tables";
  if (more > 0) return `Affects at least ${tables.join(", ")}, judging by only ${subjects.length} of these regions`;
  return `Affects ${tables.length >= TABLES_MAX ? "at least " : ""}${tables.join(", ")}`;
}

/** When a problem began. After a change of PD's leader, only a period may be known. @param {Check} check */
function began({ since_ms, since_latest_ms }) {
  if (!since_ms) return [];
  if (!since_latest_ms) return ["since ", since(since_ms)];
  return [`began between ${clock(since_ms).replace(" UTC", "")} and `, since(since_latest_ms, "at least ")];
}
