// The page "Operators": running ones with their current step, waiting ones with the reason, and finished ones with the
// result. A click on a value filters by it.

import { each, h, signal } from "../lib/dom.js";
import { bytes, count, some, span } from "../lib/format.js";
import { format, parse, withParameters } from "../lib/router.js";
import { now, operators } from "../live.js";
import { ago, counted, empty, panel, regionLink, showMore, skeleton, state, command } from "../parts.js";
import { balancePanel } from "./operators-balance.js";

/** @typedef {import("../types.d.ts").OperatorRow} OperatorRow */
/** @typedef {import("../lib/dom.js").Signal<OperatorRow>} Item */
/** @typedef {import("../lib/router.js").Place} Place */

/** Rows that are shown at first. A button adds the same number again. */
const WINDOW = 20;
/** The fields that can be filtered by. */
const FILTERS = /** @type {const} */ (["kind", "desc", "store", "region", "state"]);

export const topics = ["operators"];
export const title = () => "Operators";

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  for (const name of /** @type {const} */ (["store", "region"])) {
    const value = place.parameters.get(name);
    if (value !== null && !/^\d+$/.test(value)) wrong(`${name}=${value} is not a number`);
  }
  const matching = () =>
    [...(operators.value?.rows.values() ?? [])].filter((row) =>
      FILTERS.every((name) => matches(row, name, place.parameters.get(name))),
    );
  const at = (/** @type {string[]} */ states) => () => matching().filter((row) => states.includes(row.state));
  const others = () =>
    matching()
      .filter((row) => row.state !== "running" && row.state !== "waiting")
      .sort((a, b) => (b.finished_ms ?? 0) - (a.finished_ms ?? 0) || b.id - a.id);
  const isFiltered = FILTERS.some((name) => place.parameters.has(name));
  const none = (/** @type {string} */ text) => (isFiltered ? "No operator matches the filter." : text);
  return [
    filters(place),
    part(
      "Running",
      at(["running"]),
      none("No operator is running. Either nothing needs to move, or something is blocking it."),
      ["Region", "Purpose", "Steps", "Bytes", "Gain", "Age", "Stores"],
      running,
    ),
    part(
      "Waiting",
      at(["waiting"]),
      none("No operator is waiting for a limit."),
      ["Region", "Purpose", "Waiting for", "Bytes", "Gain", "Age", "Stores"],
      waiting,
    ),
    part(
      "Ended",
      others,
      none("No operator has finished since this leader was elected."),
      ["Region", "Purpose", "Result", "Bytes", "Gain", "Ended", "Stores"],
      ended,
    ),
    balancePanel(),
    h(
      "div",
      { class: "columns" },
      rates(),
      panel("Commands", h("div", { class: "next" }, command("pd-ctl -o table operator show"), command("pd-ctl -o table operator history"))),
    ),
  ];
}

/** @param {OperatorRow} row @param {typeof FILTERS[number]} name @param {string | null} value */
function matches(row, name, value) {
  if (value === null || ((name === "store" || name === "region") && !/^\d+$/.test(value))) return true;
  return name === "store" ? row.stores.includes(Number(value)) : String(row[name]) === value;
}

/** @param {Place} place */
function filters(place) {
  const set = FILTERS.filter((name) => place.parameters.has(name));
  if (!set.length) return h("p", { class: "subtitle quiet" }, "Choose a reason, a kind or a store in a row to see only its operators.");
  return h(
    "p",
    { class: "subtitle" },
    "Only ",
    ...set.flatMap((name) => [
      h(
        "a",
        {
          href: format(withParameters(place, { [name]: null })),
          class: "chip",
          "aria-label": `Remove the filter ${name} ${place.parameters.get(name)}`,
        },
        `${name} ${place.parameters.get(name)} ✕`,
      ),
      " ",
    ]),
  );
}

/** @param {string} name @param {string | number} value @param {string} [text] */
function filter(name, value, text = String(value)) {
  return h(
    "a",
    { class: "value", href: format(withParameters(parse(location.hash), { [name]: String(value) })) },
    text,
  );
}

/** @param {string} name @param {() => OperatorRow[]} read @param {string} none @param {string[]} heads @param {(item: Item) => HTMLElement[]} cells */
function part(name, read, none, heads, cells) {
  const body = h("tbody", null);
  const size = signal(WINDOW);
  each(
    body,
    () => read().slice(0, size.value),
    (row) => row.id,
    (item) =>
      h(
        "tr",
        {
          tabindex: "-1",
          "data-row": `operator ${item.peek().id}`,
          "data-open": `#/region/${item.peek().region}`,
          "data-why": `#/region/${item.peek().region}?why=1`,
        },
        ...cells(item),
      ),
  );
  const table = h(
    "table",
    { class: "rows operators", hidden: () => read().length === 0 },
    h("caption", { class: "spoken" }, () => `${name}: ${some(read().length, "operator")}`),
    h("thead", null, h("tr", null, ...heads.map((text) => h("th", { scope: "col", class: text === "Bytes" ? "number" : null }, text)))),
    body,
  );
  return panel([name, counted(() => read().length)], () => (!operators.value ? skeleton() : read().length ? "" : empty(none)), table, showMore(size, () => read().length));
}

/** @param {Item} item */
function lead(item) {
  const row = item.peek();
  return [
    h("th", { scope: "row" }, regionLink(row.region)),
    h("td", { class: "wide" }, filter("desc", row.desc), " ", h("span", { class: "labels" }, filter("kind", row.kind))),
  ];
}

/** @param {Item} item */
const onStores = (item) =>
  h("td", null, () => item.value.stores.flatMap((id, at) => [at ? " " : "", filter("store", id, `store\u00a0${id}`)]));

/** The bytes that it copies, and the effect that the balance expects. @param {Item} item */
const worth = (item) => [
  h("td", { class: "number", "data-head": "Bytes" }, () => (item.value.bytes ? bytes(item.value.bytes) : "none")),
  h("td", { "data-head": "Gain", class: () => (item.value.gain ? null : "none") }, () => gain(item.value.gain)),
];

/**
 * The scores of both stores before and after the operator, and whether it reached the expected effect.
 * @param {OperatorRow["gain"]} it
 */
function gain(it) {
  if (!it) return "–";
  const score = (/** @type {number} */ value) => (it.unit === "bytes" ? bytes(value) : count(value));
  const unit = { bytes: "", percent: " % load" }[it.unit] ?? ` ${it.unit}`;
  const side = (/** @type {number} */ store, /** @type {number} */ before, /** @type {number} */ after) =>
    h("span", { class: "whole" }, `store ${store}: ${score(before)} → ${score(after)}${unit}`);
  return h(
    "span",
    { class: "gain", title: it.unit === "percent" && "100 % is the store's fair share of the load" },
    side(it.from, it.from_before, it.from_after),
    side(it.to, it.to_before, it.to_after),
    it.reached === false && state(() => "not reached", () => "attention"),
  );
}

/** Numbers of operators that started and ended in the last hour, by kind. */
function rates() {
  const row = (/** @type {import("../types.d.ts").OperatorRate} */ it) =>
    h(
      "tr",
      null,
      h("th", { scope: "row" }, it.kind),
      ...[it.begun, it.finished, it.broken_off].map((value, at) =>
        h("td", { class: "number", "data-head": names[at + 1] }, count(value)),
      ),
    );
  const names = ["Kind", "Started", "Finished", "Aborted"];
  const heads = names.map((text, at) => h("th", { scope: "col", class: at ? "number" : "" }, text));
  return panel("In the last hour", () => {
    const all = operators.value?.rates ?? [];
    if (!operators.value) return skeleton();
    if (!all.length) return empty("This leader has not started or finished any operator in the last hour.");
    return h(
      "table",
      { class: "rows" },
      h("caption", { class: "spoken" }, "Operators of the last hour under this leader"),
      h("thead", null, h("tr", null, ...heads)),
      h("tbody", null, ...all.map(row)),
    );
  });
}

/** @param {Item} item */
function running(item) {
  const limit = () => {
    const row = item.value;
    if (row.started_ms === null || row.limit_ms === null) return "";
    // The server reports when the current step times out.
    return ` ${span(Math.max(0, now.value - row.started_ms))} of ${span(row.limit_ms - row.started_ms)}`;
  };
  const line = h(
    "td",
    { class: "wide" },
    () => steps(item.value.steps, item.value.step ?? 0),
    h("span", { class: "quiet whole" }, limit),
  );
  return [
    ...lead(item),
    line,
    ...worth(item),
    h("td", { "data-head": "Age" }, ago(() => item.value.created_ms, "")),
    onStores(item),
  ];
}

/** @param {Item} item */
const waiting = (item) => [
  ...lead(item),
  h("td", { class: "wide" }, () => item.value.waiting_for ?? "not reported"),
  ...worth(item),
  h("td", { "data-head": "Age" }, ago(() => item.value.created_ms, "")),
  onStores(item),
];

/** @param {Item} item */
function ended(item) {
  const took = () => {
    const { created_ms, finished_ms } = item.value;
    return finished_ms === null ? "" : ` after ${span(finished_ms - created_ms)}`;
  };
  return [
    ...lead(item),
    h(
      "td",
      { class: "wide" },
      state(() => item.value.state),
      h("span", { class: "quiet" }, took, () => (item.value.reason ? `: ${item.value.reason}` : "")),
    ),
    ...worth(item),
    h("td", { "data-head": "Ended" }, ago(() => item.value.finished_ms)),
    onStores(item),
  ];
}

/** The steps as a row of dots, with the current step in words. @param {string[]} texts @param {number} at */
export function steps(texts, at) {
  const dots = texts.map((text, index) =>
    h("span", { class: index < at ? "dot done" : index === at ? "dot present" : "dot", title: text }),
  );
  const words =
    at < texts.length ? `step ${at + 1} of ${texts.length}: ${texts[at]}` : `all ${texts.length} steps are done`;
  return h(
    "span",
    { class: "steps" },
    h("span", { class: "dots", "aria-hidden": "true" }, ...dots),
    h("span", null, words),
  );
}
