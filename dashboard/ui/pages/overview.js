// The page "Overview": first the health status with its causes, then figures, the share of known data, and the stores
// in brief.

import { each, effect, h } from "../lib/dom.js";
import { bytes, count, share, span } from "../lib/format.js";
import { current, health, now, stats, stores } from "../live.js";
import {
  bar,
  command,
  empty,
  kind,
  mark,
  panel,
  since,
  skeleton,
  state,
  subjectPlace,
  subjectFlag,
  subjectText,
  subjects,
  taken,
  until,
} from "../parts.js";

/** @typedef {import("../types.d.ts").Check} Check */
/** @typedef {import("../types.d.ts").Figure} Figure */
/** @typedef {import("../types.d.ts").Mute} Mute */
/** @typedef {Check & {row: string}} Line */
/** @typedef {import("../lib/dom.js").Signal<Line>} CheckSignal */

/** Most subjects that a check shows directly. */
const SUBJECTS_SHOWN = 6;
/** Two ages that differ by less than this count as equal, because they are measured at slightly different times. */
const SAME_AGE_MS = 5_000;
/** Most stores on this page. The page "Stores" has all of them. */
const STORES_SHOWN = 24;

export const topics = ["stats", "stores"];
export const title = () => "Overview";

export function page() {
  return [causes(), figures(), glance()];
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
  return panel("Checks", list, quiet, mutes());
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
  const plain = (/** @type {Check} */ it) => `${it.code} ${subjectText(it.cause?.subject)}`.trim();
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
  const place = () => subjectPlace(check.value.cause?.subject) ?? subjectPlace(check.value.subjects[0]);
  const meta = () => {
    const it = check.value;
    // Leave out the age of the oldest case if it is the same as that of the problem.
    const older = it.oldest_ms && (!it.since_ms || Math.abs(now.peek() - it.since_ms - it.oldest_ms) > SAME_AGE_MS);
    const parts = [
      it.since_ms ? ["since ", since(it.since_ms)] : [],
      older ? [`oldest ${span(it.oldest_ms)}`] : [],
      // The summary already covers a single case.
      (it.count ?? 0) > 1 ? [h("b", { class: "count" }, count(it.count))] : [],
      it.bytes ? [h("span", { class: "whole" }, bytes(it.bytes))] : [],
      [h("code", null, it.code)],
      it.muted_until_ms ? [h("b", { class: "muted" }, "muted until ", until(it.muted_until_ms))] : [],
    ];
    return parts.filter((part) => part.length).flatMap((part, at) => (at ? [" · ", ...part] : part));
  };
  const more = () => {
    const left = check.value.more + Math.max(0, check.value.subjects.length - SUBJECTS_SHOWN);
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
      { class: "subjects", hidden: alone },
      subjects(() => check.value.subjects.slice(0, SUBJECTS_SHOWN)),
      more,
    ),
    h("div", { class: "next" }, () => check.value.next.map(command)),
  );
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

function glance() {
  const rows = h("tbody", null);
  each(
    rows,
    () => [...(stores.value?.rows.values() ?? [])].filter((it) => it.state !== "Tombstone").slice(0, STORES_SHOWN),
    (it) => it.id,
    (item) => {
      const store = item.peek();
      return h(
        "tr",
        {
          tabindex: "-1",
          "data-row": `store ${store.id}`,
          "data-open": `#/store/${store.id}`,
          "data-why": `#/store/${store.id}?why=1`,
        },
        h("th", { scope: "row" }, h("a", { href: `#/store/${store.id}`, class: "id" }, `store ${store.id}`)),
        h(
          "td",
          null,
          state(() => item.value.liveness),
        ),
        h(
          "td",
          { class: "wide" },
          bar(
            () => taken(item.value),
            () => item.value.capacity_bytes,
            `disk of store ${store.id} used`,
          ),
        ),
        h("td", { class: "number" }, () => `${bytes(taken(item.value))} of ${bytes(item.value.capacity_bytes)}`),
        h("td", { class: "number", "data-head": "Regions" }, () => count(item.value.regions)),
        h("td", { class: "number", "data-head": "Leaders" }, () => count(item.value.leaders)),
      );
    },
  );
  const heads = ["Store", "Liveness", "Disk", "Used", "Regions", "Leaders"].map((text, at) =>
    h("th", { scope: "col", class: at > 2 ? "number" : null }, text),
  );
  const table = h(
    "table",
    {
      class: "rows glance",
      hidden: () => !stores.value || ![...stores.value.rows.values()].some((it) => it.state !== "Tombstone"),
    },
    h("caption", { class: "spoken" }, "Stores at a glance"),
    h("thead", null, h("tr", null, ...heads)),
    rows,
  );
  const rest = () => {
    const all = [...(stores.value?.rows.values() ?? [])].filter((it) => it.state !== "Tombstone").length;
    if (!stores.value) return skeleton();
    if (all === 0) return empty("No store yet.");
    return all > STORES_SHOWN
      ? h("p", null, h("a", { href: "#/stores" }, `and ${count(all - STORES_SHOWN)} more stores`))
      : "";
  };
  return panel("Stores", table, rest);
}
