// The page "Rules": the placement rules, what they cover, and whether they are met.

import { each, h } from "../lib/dom.js";
import { count, some } from "../lib/format.js";
import { format, withParameters } from "../lib/router.js";
import { health } from "../live.js";
import { ago, command, empty, panel, regionLink, rowsTable, state } from "../parts.js";
import { optional, pending } from "../polled.js";

/** @typedef {import("../types.d.ts").RuleList} RuleList */
/** @typedef {import("../lib/router.js").Place} Place */

/** How often an open page updates the rules. The server checks every Region for this. */
const AGAIN_MS = 30_000;

/** @type {string[]} */
export const topics = [];
export const title = () => "Rules";

/** @param {Place} place */
export function page(place) {
  const name = place.parameters.get("name") ?? "";
  /** @type {import("../polled.js").Optional<RuleList>} */
  const data = optional(() => `rules?${new URLSearchParams({ name })}`, AGAIN_MS);
  const rows = () => data.response.value?.rows ?? [];
  const body = h("tbody", null);
  each(body, rows, (it) => it.name, (item) => row(item, () => data.response.value?.learning ?? false));
  const status = () => {
    if (data.absent()) return empty("This member runs an older version, which cannot list the rules here.");
    if (health.value?.bootstrapped === false) return empty("Rules apply once the first store has started.");
    return pending(data)();
  };
  const total = () => (data.response.value ? [summary(data.response.value, name), " Checked ", ago(() => data.response.value?.as_of_ms), "."] : "");
  return [
    filter(place, name),
    panel(
      "Placement rules",
      status,
      h("p", { id: "rules-summary" }, total),
      h("div", { hidden: () => rows().length === 0 }, rowsTable("rules", "Placement rules", ["Rule", "Covers", "Requires", "State"], body)),
      h("div", { class: "next" }, command("pd-ctl rules")),
    ),
  ];
}

/** The filter applies on Enter and not while the user types, because each request is costly. @param {Place} place @param {string} name */
function filter(place, name) {
  const input = /** @type {HTMLInputElement} */ (h("input", { type: "search", value: name, placeholder: "part of group/id" }));
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    location.hash = format(withParameters(place, { name: input.value.trim() }));
  };
  return h("form", { class: "controls filter", onsubmit }, h("label", null, "Name ", input), h("button", { type: "submit" }, "filter"));
}

/** @param {RuleList} list @param {string} name */
function summary({ total, unmet, rows, learning }, name) {
  const rest = learning ? "The new leader does not know yet whether the rules are met." : "Every rule is met.";
  const met = unmet ? `${count(unmet)} of ${some(total, "rule")} ${unmet === 1 ? "is" : "are"} not met.` : rest;
  if (rows.length === 0) return name ? `No rule's name contains “${name}”.` : "There are no placement rules.";
  return rows.length < total ? `${met} The list shows ${count(rows.length)} of ${some(total, "rule")}.` : met;
}

/** @param {import("../lib/dom.js").Signal<import("../types.d.ts").RuleRow>} item @param {() => boolean} isLearning */
function row(item, isLearning) {
  const keys = () => `#/keys?${new URLSearchParams({ start: item.value.start_hex, end: item.value.end_hex })}`;
  const why = () => (item.value.region ? `#/region/${item.value.region}?why=1` : null);
  const problem = () => {
    const { problem, region } = item.value;
    return problem ? [`: ${problem}`, ...(region ? ["; see ", regionLink(region)] : [])] : "";
  };
  return h(
    "tr",
    { tabindex: "-1", "data-row": `rule ${item.peek().name}`, "data-open": keys, "data-why": why },
    h("th", { scope: "row" }, h("code", null, item.peek().name)),
    h("td", null, h("a", { href: keys }, () => item.value.covers)),
    h("td", { class: "wide" }, () => item.value.requires),
    h(
      "td",
      { class: "wide" },
      state(
        () => (item.value.problem ? "not met" : isLearning() ? "unknown" : "met"),
        () => (item.value.problem ? "blocked" : isLearning() ? "learning" : "ok"),
      ),
      problem,
    ),
  );
}
