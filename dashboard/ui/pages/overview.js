// The page "Overview": first the health status with its causes, then the work in progress, the last 24 hours, figures, and
// the stores in brief.

import { each, effect, h, signal } from "../lib/dom.js";
import { bytes, clock, count, share, span } from "../lib/format.js";
import { current, health, now, stats } from "../live.js";
import {
  bar,
  command,
  empty,
  kind,
  mark,
  naming,
  onlyStore,
  panel,
  since,
  skeleton,
  subjectPlace,
  subjectFlag,
  subjectText,
  subjects,
  trouble,
  until,
} from "../parts.js";

/** @typedef {import("../types.d.ts").Check} Check */
/** @typedef {import("../types.d.ts").Figure} Figure */
/** @typedef {import("../types.d.ts").Mute} Mute */
/** @typedef {Check & {row: string}} Line */
/** @typedef {import("../lib/dom.js").Signal<Line>} CheckSignal */

/** Most subjects that a check shows directly, and the same if they share their line with tables. */
const SUBJECTS_SHOWN = /** @type {const} */ ([6, 1]);
/** Two ages that differ by less than this count as equal, because they are measured at slightly different times. */
const SAME_AGE_MS = 5_000;

export const topics = ["stats", "stores"];
export const title = () => "Overview";

export function page() {
  return [causes(), work(), later(import("./overview-events.js")), figures(), later(import("./overview-stores.js"))];
}

/**
 * A section with a module of its own, so that the checks do not wait for it.
 * @param {Promise<{section: () => HTMLElement}>} module
 */
function later(module) {
  const build = signal(/** @type {() => HTMLElement} */ (skeleton));
  module.then(
    (it) => (build.value = it.section),
    (error) => (build.value = () => trouble(error, () => location.reload())),
  );
  return h("div", null, () => build.value());
}

function causes() {
  const list = h("ul", { class: "causes" });
  each(
    list,
    () => lines(health.value?.checks ?? []),
    (it) => it.row,
    cause,
  );
  const quiet = () => {
    if (!health.value) return skeleton();
    if (health.value.checks.length) return "";
    if (health.value.verdict !== "ok") return empty("No check explains the health status.");
    // The last checks passed, but that does not say anything about now.
    if (!current.value) return empty("All checks passed at that time, but the current state is unknown.");
    return h("p", { class: "well" }, mark("ok"), "All checks pass.");
  };
  const survives = () =>
    current.value && health.value?.survives ? h("p", { class: "survives" }, h("b", null, "Survives:"), ` ${health.value.survives}`) : "";
  return panel("Checks", list, quiet, survives, mutes());
}

/** Drains, joins, repairs and holds. */
function work() {
  const jobs = h("ul", { class: "plain work" });
  each(
    jobs,
    () => health.value?.work ?? [],
    (it) => it.kind,
    (item) =>
      h(
        "li",
        { "data-work": item.peek().kind },
        bar(() => item.value.done_permille, () => 1_000, `progress of the ${item.peek().kind}`),
        // The summary has the time left and the limit.
        h("span", null, () => naming(item.value.summary, onlyStore(item.value.stores))),
      ),
  );
  const holds = h("ul", { class: "plain" });
  each(
    holds,
    () => health.value?.holds ?? [],
    (it) => `${it.selector} ${it.since_ms}`,
    (item) => {
      const { selector } = item.peek();
      return h(
        "li",
        { "data-hold": selector },
        () => `${item.value.by} put `,
        h("a", { href: subjectPlace({ stores: selector }) }, `${/^\d+$/.test(selector) ? "store" : "stores"} ${selector}`),
        " on hold until ",
        () => until(item.value.until_ms),
      );
    },
  );
  const box = panel("In progress", jobs, holds);
  effect(() => (box.hidden = !health.value?.work?.length && !health.value?.holds?.length));
  return box;
}

/** All mutes, whether or not a check matches them now. So the user always sees what is muted. */
function mutes() {
  const list = h("ul", { class: "plain" });
  const words = (/** @type {Mute} */ it) => `${it.code} ${subjectText(it.subject)}`.trim();
  each(
    list,
    () => health.value?.muted ?? [],
    words,
    (item) =>
      h(
        "li",
        { "data-mute": item.peek().code },
        h("code", null, words(item.peek())),
        " is muted until ",
        () => until(item.value.until_ms),
        () => ` by ${item.value.by} `,
        command(`pd-ctl unmute ${item.peek().code}${subjectFlag(item.peek().subject)}`),
      ),
  );
  return h(
    "div",
    { class: "mutes", hidden: () => !health.value?.muted?.length },
    h("h3", null, "Muted: not part of the health status"),
    list,
  );
}

/**
 * Adds a unique row name to each check. Several checks can have the same code and cause. Then the first subject
 * distinguishes them, or else their order.
 * @param {Check[]} checks @returns {Line[]}
 */
export function lines(checks) {
  const plain = (/** @type {Check} */ it) => `${it.code} ${it.location ?? subjectText(it.cause?.subject)}`.trim();
  const alike = (/** @type {Check} */ it) => checks.filter((other) => plain(other) === plain(it)).length;
  /** @type {Map<string, number>} */
  const taken = new Map();
  return checks.map((check) => {
    const name = alike(check) > 1 ? `${plain(check)} ${subjectText(check.subjects[0])}` : plain(check);
    const times = (taken.get(name) ?? 0) + 1;
    taken.set(name, times);
    return { ...check, row: times > 1 ? `${name} ${times}` : name };
  });
}

/** One problem: summary, number of cases, start, cause and suggested commands. @param {CheckSignal} check */
function cause(check) {
  const first = check.peek();
  const place = () => {
    const { location, cause, subjects } = check.value;
    return subjectPlace(location ? { stores: location } : cause?.subject) ?? subjectPlace(subjects[0]);
  };
  const shown = () => SUBJECTS_SHOWN[check.value.tables?.length ? 1 : 0];
  const meta = () => {
    const it = check.value;
    // Leave out the age of the oldest case if it is the same as that of the problem.
    const older = it.oldest_ms && (!it.since_ms || Math.abs(now.peek() - it.since_ms - it.oldest_ms) > SAME_AGE_MS);
    // Phones hide these, together with their separators.
    const minor = (/** @type {Node | string} */ fact) => h("span", { class: "minor" }, fact, " · ");
    const start = began(it);
    const lead = [
      ...(start.length ? [...start, " · "] : []),
      older ? minor(`oldest ${span(it.oldest_ms)}`) : "",
      // The summary already covers a single case.
      (it.count ?? 0) > 1 ? minor(h("b", { class: "count" }, count(it.count))) : "",
    ];
    const parts = [
      it.bytes ? [h("span", { class: "whole" }, bytes(it.bytes))] : [],
      [h("code", null, it.code)],
      it.location ? [h("a", { href: `#/stores?${new URLSearchParams({ filter: it.location })}` }, `stores ${it.location}`)] : [],
      it.muted_until_ms ? [h("b", { class: "muted" }, "muted until ", until(it.muted_until_ms))] : [],
    ];
    return [...lead, ...parts.filter((part) => part.length).flatMap((part, at) => (at ? [" · ", ...part] : part))];
  };
  const more = () => {
    const left = check.value.more + Math.max(0, check.value.subjects.length - shown());
    return left > 0 ? `and ${count(left)} more` : "";
  };
  /** Hides the subjects if there is only one and the summary already links to it. */
  const alone = () => {
    const { subjects, more } = check.value;
    return subjects.length + more < 2 && (!subjects.length || subjectPlace(subjects[0]) === place());
  };
  return h(
    "li",
    {
      class: "cause",
      tabindex: "-1",
      "data-row": first.row,
      "data-severity": () => kind(check.value),
      "data-open": place,
      "data-why": place,
      "data-code": first.code,
    },
    h(
      "div",
      { class: "head" },
      mark(() => kind(check.value)),
      h("span", { class: "word" }, () => kind(check.value)),
      // Without an address, the link is plain text.
      h("a", { class: "summary", href: place }, () => check.value.summary),
    ),
    h("p", { class: "meta" }, meta),
    h(
      "p",
      { class: "subjects", hidden: () => alone() && !check.value.tables?.length },
      h("span", { class: "affects" }, () => (check.value.tables?.length ? `affects ${check.value.tables.join(", ")}${check.value.more > 0 || check.value.tables.length >= 5 ? " and possibly others" : ""}${alone() ? "" : " · "}` : "")),
      h("span", { hidden: alone }, subjects(() => check.value.subjects.slice(0, shown())), more),
    ),
    h("div", { class: "next" }, () => check.value.next.map(command)),
  );
}

/** When a problem began. After a change of PD's leader, only a period may be known. @param {Check} check */
function began({ since_ms, since_latest_ms }) {
  if (!since_ms) return [];
  if (!since_latest_ms) return ["since ", since(since_ms)];
  return [`began between ${clock(since_ms).replace(" UTC", "")} and `, since(since_latest_ms, "at least ")];
}

function figures() {
  const whole = () => {
    const heard = health.value?.heard;
    return !heard || ((heard.regions_permille ?? 0) >= 1_000 && heard.stores >= heard.stores_expected);
  };
  const known = h(
    "div",
    // Hidden when everything is known.
    { class: "figure", hidden: whole },
    h("dt", null, "Known"),
    h("dd", null, () => share(health.value?.heard?.regions_permille)),
    h(
      "dd",
      { class: "note" },
      () =>
        `of regions known · ${count(health.value?.heard?.stores)} of ${count(health.value?.heard?.stores_expected)} stores reported in this term`,
    ),
  );
  // This element stays last, because the figures are inserted before it.
  const list = h("dl", { class: "figures" }, known);
  each(
    list,
    () => stats.value?.figures ?? [],
    (it) => it.name,
    figure,
  );
  const box = panel("Figures", () => (stats.value ? "" : skeleton()), list);
  effect(() => (box.hidden = health.value?.bootstrapped === false));
  return box;
}

/** @param {import("../lib/dom.js").Signal<Figure>} item */
function figure(item) {
  const value = () =>
    item.value.unit === "bytes"
      ? bytes(item.value.value)
      : `${count(item.value.value)}${item.value.value === null ? "" : item.value.unit}`;
  const line = h("dd", { class: "spark" });
  effect(() => {
    const { series, step_ms, label } = item.value;
    if (!series?.some((it) => it !== null)) return;
    import("../draw/spark.js").then(({ spark }) =>
      line.replaceChildren(spark(series, `${label}, the last ${span(series.length * step_ms)}`)),
    );
  });
  return h(
    "div",
    { class: "figure" },
    h("dt", null, () => item.value.label),
    h("dd", null, value),
    h("dd", { class: "note" }, () => item.value.note ?? ""),
    line,
  );
}
