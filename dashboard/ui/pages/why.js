// The planner's reasons for a Region or a store. They are updated while the page is open.

import { each, h } from "../lib/dom.js";
import { amount, count, opening, some } from "../lib/format.js";
import { ago, empty, mark, naming, panel, since, subjectText, suggestions, withTools } from "../parts.js";
import { pending, polled } from "../polled.js";

/** @typedef {import("../types.d.ts").Why} Why */
/** @typedef {import("../types.d.ts").Reason} Reason */

/** How often an open page updates the response. */
const AGAIN_MS = 5_000;

/**
 * The response to "why", which is updated while the page is open. With `store`, the response says why that store gets no
 * replica of the Region.
 * @param {"region" | "store"} kind @param {string} id or a selector of stores
 * @returns {import("../polled.js").Polled<Why>}
 */
export const asked = (kind, id, store = "") =>
  polled(() => `why/${kind}/${encodeURIComponent(id)}${store && `?store=${store}`}`, AGAIN_MS);

/** The load of a Region or a store. @param {import("../types.d.ts").WhyLoad | null | undefined} load */
export const loadText = (load) =>
  load
    ? [`writes ${amount(load.written_bytes, "bytes/s")}`, `reads ${amount(load.read_bytes, "bytes/s")}`, amount(load.queries, "queries/s")].map((it) => h("div", null, it))
    : "not known";

/** The summary without the reason that it quotes at its end, because the list below shows that. @param {Why | null} why */
export function verdict(why) {
  if (!why) return "";
  const quote = why.lines.flatMap(({ text }) => [`: ${text}`, `; ${text}`]).find((it) => why.summary.endsWith(it));
  return quote ? why.summary.slice(0, -quote.length) : why.summary;
}

/** @param {ReturnType<typeof asked>} question @param {boolean} focus whether the address asks for it */
export function whyPanel(question, focus) {
  const { response } = question;
  const heading = h(
    "p",
    { class: () => `summary ${opening(response.value?.summary) ?? ""}`, id: "why-summary", tabindex: "-1", "data-why-here": "#why-summary" },
    // The part before the first colon is the verdict.
    h("b", null, () => verdict(response.value).split(": ")[0]),
    () => verdict(response.value).match(/: .*/s)?.[0],
  );
  if (focus) queueMicrotask(() => setTimeout(() => heading.focus()));
  const box = panel(
    "What PD sees",
    pending(question),
    heading,
    reasons(() => response.value?.lines.filter((it) => it.text !== response.value?.summary) ?? []),
    () =>
      response.value && !response.value.healthy && !response.value.lines.length ? empty("The planner gives no reason.") : "",
    h(
      "details",
      { hidden: () => !response.value?.kept.length },
      h("summary", null, () => some(response.value?.kept.length, "earlier reason")),
      reasons(() => response.value?.kept ?? []),
    ),
    h("div", { class: "next" }, () => suggestions(response.value)),
  );
  return withTools(box, h("span", { class: "quiet" }, () => (response.value ? ["asked ", ago(() => response.value?.as_of_ms)] : "")));
}

/**
 * A list of reasons. A reason with a counter stays the same entry when it is repeated. Others get one entry each time.
 * @param {() => Reason[]} read
 */
export function reasons(read) {
  const list = h("ol", { class: "reasons", hidden: () => read().length === 0 });
  const name = (/** @type {Reason} */ it) =>
    `${it.text} ${it.kind} ${subjectText(it.subject)} ${it.times === null ? it.at_ms : "counted"}`;
  each(list, read, name, reason);
  return list;
}

/** @param {import("../lib/dom.js").Signal<Reason>} item */
function reason(item) {
  // The text already contains number and limit.
  const { text, kind, subject } = item.peek();
  const last = () => {
    const { at_ms, times } = item.value;
    if (!at_ms) return "";
    return (times ?? 1) > 1 ? [`${count(times)} times, last `, since(at_ms)] : since(at_ms);
  };
  return h(
    "li",
    { "data-severity": () => item.value.severity },
    () => (item.value.severity ? mark(item.value.severity) : ""),
    h("div", null, h("div", { class: opening(text), title: kind }, ...naming(text, subject)), h("div", { class: "detail" }, last)),
  );
}
