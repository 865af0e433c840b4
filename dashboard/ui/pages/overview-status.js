// The top of the Overview: one entry for each cause of trouble, the worst first, or else the good news.

import { computed, each, h, signal } from "../lib/dom.js";
import { amount, count, some } from "../lib/format.js";
import { current, health } from "../live.js";
import { command, empty, mark, skeleton, storeNames, subjectFlag, subjectText, until } from "../parts.js";
import { OVERLOADED, PHASES, overloads, presentStores } from "../store-state.js";
import { cause, causes } from "./overview-cause.js";

/** @typedef {import("../types.d.ts").Mute} Mute */
/** @typedef {import("../store-state.js").Condition} Condition */
/** @typedef {{condition: Condition, headline: string, next?: string, text?: string}} Note */

/** Entries that are shown at first, so that the picture of the cluster stays on the first screen. */
const SHOWN = 3;
/** Entries that the button adds. */
const WINDOW = 20;
/** The noun and the unit of each measure of load. */
const MEASURES = { written_bytes: ["writes", "bytes/s"], read_bytes: ["reads", "bytes/s"], queries: ["queries", "/s"] };

export function status() {
  const all = computed(() => causes(health.value?.checks.filter((it) => !it.muted_until_ms) ?? []));
  const size = signal(SHOWN);
  const list = h("ul", { class: "causes" });
  each(list, () => all.value.slice(0, size.value), (it) => it.row, cause);
  const left = () => all.value.length - size.value;
  const more = h(
    "button",
    { type: "button", class: "plain-button", hidden: () => all.value.length <= SHOWN, onclick: () => (size.value = left() > 0 ? size.value + WINDOW : SHOWN) },
    () => (left() > 0 ? `Show ${some(Math.min(WINDOW, left()), "more problem")}${left() > WINDOW ? ` of ${count(left())}` : ""}` : "Show fewer"),
  );
  const survives = () => (current.value && health.value?.survives ? `Survives ${health.value.survives}.` : "");
  const notes = h("div", null);
  each(notes, () => news(all.value.length > 0), (it) => it.condition.word, note);
  const unexplained = () => {
    if (!health.value) return skeleton();
    if (all.value.length) return "";
    if (health.value.verdict !== "ok") return empty("No check explains the health status.");
    // The last checks passed, but that does not say anything about now.
    return current.value ? "" : empty("All checks passed at that time, but the current state is unknown.");
  };
  return h(
    "section",
    { class: "status", "aria-label": "Health status" },
    list,
    unexplained,
    notes,
    h("div", { class: "foot" }, more, h("span", { class: "survives", hidden: () => !survives() }, survives), mutes()),
  );
}

/** What is worth a headline although no check reports it. @param {boolean} hasProblems @returns {Note[]} */
function news(hasProblems) {
  const stores = presentStores();
  const hot = [...overloads(stores.map((it) => it.row))];
  // Without a leader, the rows of the stores are old.
  if (hot.length && health.value?.leader !== null) {
    const ratio = (/** @type {typeof hot[number]} */ [, it]) => it.value / (it.usual || 1);
    const [id, { measure, value, usual }] = hot.reduce((worst, it) => (ratio(it) > ratio(worst) ? it : worst));
    const [noun, unit] = MEASURES[measure];
    const text = `Store ${id} handles ${amount(value, unit)} of ${noun}, while most stores stay within ${amount(usual, unit)}.`;
    return [{ condition: OVERLOADED, headline: are(hot.map(([id]) => id), OVERLOADED), next: `pd-ctl why store ${id}`, text }];
  }
  if (hasProblems || health.value?.verdict !== "ok" || !current.value) return [];
  if (health.value.checks.length) return [{ condition: { word: "Muted", severity: "learning" }, headline: "All problems are muted" }];
  // A drain or a join explains the moves in a healthy cluster.
  for (const condition of [PHASES.Removing, PHASES.Preparing]) {
    const ids = stores.filter((it) => it.conditions.includes(condition)).map((it) => it.row.id);
    if (ids.length) return [{ condition, headline: are(ids, condition) }];
  }
  return [{ condition: { word: "Healthy", severity: "ok" }, headline: "The cluster is healthy" }];
}

/** Such as "Stores 4 and 5 are draining". @param {number[]} ids @param {Condition} condition */
const are = (ids, { word }) => `${storeNames(ids).replace(/^s/, "S")} ${ids.length === 1 ? "is" : "are"} ${word.toLowerCase()}`;

/** @param {import("../lib/dom.js").Signal<Note>} item */
function note(item) {
  const { condition, next, text } = item.peek();
  const passes = () => health.value?.verdict === "ok" && !health.value.checks.length;
  return h(
    "div",
    { class: "cause note", "data-severity": condition.severity },
    mark(condition.severity, condition.icon),
    h(
      "div",
      { class: "head" },
      h("strong", { class: "headline" }, () => item.value.headline),
      " ",
      h("span", { class: "word", "data-severity": "ok", hidden: () => !passes() }, "all checks pass"),
    ),
    next && h("div", { class: "next" }, () => command(item.value.next ?? "")),
    text && h("p", { class: "outlook" }, () => item.value.text),
  );
}

/** All mutes, whether or not a check matches them now, and the checks that they hide. */
function mutes() {
  const hidden = h("ul", { class: "causes" });
  each(hidden, () => causes(health.value?.checks.filter((it) => it.muted_until_ms) ?? []).slice(0, WINDOW), (it) => it.row, cause);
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
  const title = () => `${some(health.value?.muted?.length, "mute")}, not part of the health status`;
  return h("details", { class: "mutes", hidden: () => !health.value?.muted?.length }, h("summary", null, title), hidden, list);
}
