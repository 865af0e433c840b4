// What is under way on the Overview: drains, joins, repairs, holds, and the moves between stores.

import { computed, each, h } from "../lib/dom.js";
import { some, span } from "../lib/format.js";
import { health, operators } from "../live.js";
import { moves } from "../moves.js";
import { bar, empty, mark, naming, onlyStore, panel, storeLink, storeNames, subjectPlace, until, withTools } from "../parts.js";

/** @typedef {import("../types.d.ts").Work} Work */
/** @typedef {import("../types.d.ts").Hold} Hold */
/** @typedef {import("../moves.js").Move} Move */

/** Most holds and most moves in the list. */
const SHOWN = 5;
/** The verb and the icon of each kind of work. @type {Record<string, [string, string]>} */
const KINDS = { drain: ["Draining", "drain"], join: ["Filling", "join"], repair: ["Repairing Regions", "join"] };

export function section() {
  const all = computed(moves);
  const [jobs, holds, flows] = ["work", "work", "moves"].map((name) => h("ul", { class: `plain ${name}` }));
  each(jobs, () => health.value?.work ?? [], (it) => it.kind, job);
  each(holds, () => health.value?.holds?.slice(0, SHOWN) ?? [], (it) => `${it.selector} ${it.by} ${it.since_ms}`, hold);
  each(flows, () => all.value.slice(0, SHOWN), (it) => `${it.from} ${it.to} ${it.what}`, flow);
  const rest = (/** @type {number | undefined} */ length = 0, /** @type {string} */ noun) => (length > SHOWN ? empty(`and ${some(length - SHOWN, noun)}`) : "");
  const isCalm = () => !health.value?.work?.length && !health.value?.holds?.length && !all.value.length;
  const box = panel(
    "Under way",
    jobs,
    holds,
    () => rest(health.value?.holds?.length, "more hold"),
    h("h3", { hidden: () => !all.value.length }, "Moves in the last minute"),
    flows,
    () => rest(all.value.length, "more route"),
    () => (isCalm() ? empty(operators.value && health.value?.leader !== null ? "Nothing is moving." : "Not known yet.") : ""),
  );
  return withTools(box, h("a", { href: "#/operators" }, "Operators"));
}

/** @param {import("../lib/dom.js").Signal<Work>} item */
function job(item) {
  const { kind } = item.peek();
  const [verb, icon] = KINDS[kind] ?? [kind, "join"];
  const name = () => (kind === "repair" ? verb : `${verb} ${storeNames(item.value.stores)}`);
  const left = () => `${Math.floor(item.value.done_permille / 10)} % done${item.value.left_ms ? `, about ${span(item.value.left_ms)} left` : ""}`;
  return h(
    "li",
    { "data-work": kind },
    h("b", null, mark("planned", icon), name),
    bar(() => item.value.done_permille / 1_000, `progress of the ${kind}`, () => "planned"),
    h("details", null, h("summary", null, left), h("p", null, () => naming(item.value.summary, onlyStore(item.value.stores)))),
  );
}

/** @param {import("../lib/dom.js").Signal<Hold>} item */
function hold(item) {
  const { selector, by } = item.peek();
  const link = h("a", { href: subjectPlace({ stores: selector }) }, /^\d+$/.test(selector) ? `store ${selector}` : selector);
  return h(
    "li",
    { "data-hold": selector },
    h("b", null, mark("planned", "pause"), "Hold on ", link),
    h("p", { class: "quiet" }, ` by ${by}, until `, () => until(item.value.until_ms)),
  );
}

/** @param {import("../lib/dom.js").Signal<Move>} item */
function flow(item) {
  const { from, to, what } = item.peek();
  return h("li", null, h("span", null, from ? storeLink(from) : "new", " → ", storeLink(to)), h("span", { class: "quiet whole" }, () => some(item.value.count, what)));
}
