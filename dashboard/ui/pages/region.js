// The page of one Region: its key range, its replicas, its operator, and the planner's reasons.

import { each, effect, h } from "../lib/dom.js";
import { bytes, count, some, span } from "../lib/format.js";
import { format, withParameters } from "../lib/router.js";
import { key } from "../keytext.js";
import { ago, command, empty, fact, mark, panel, state, storeLink } from "../parts.js";
import { pending } from "../polled.js";
import { steps } from "./operators.js";
import { asked, loadText, reasons, whyPanel } from "./why.js";

/** @typedef {import("../lib/router.js").Place} Place */
/** @typedef {NonNullable<import("../types.d.ts").Why["region"]>} WhyRegion */

/** Severity of a replica's position in the placement rule. A normal voter is not in the list. */
const FIT = /** @type {Record<string, string>} */ ({
  "to-replace": "degraded",
  joining: "learning",
  "catching-up": "learning",
  demoting: "learning",
  undecided: "learning",
  surplus: "attention",
});

/** @type {string[]} */
export const topics = [];
/** @param {Place} place */
export const title = (place) => `Region ${place.argument || "?"}`;

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  if (!/^\d{1,19}$/.test(place.argument)) return [empty(`“${place.argument}” is not a Region ID, because IDs are numbers.`)];
  const question = asked("region", place.argument);
  return [
    whyPanel(question, place.parameters.has("why")),
    facts(question),
    replicas(question),
    whyNot(place, wrong),
    operator(question),
    commands(place.argument),
  ];
}

/**
 * A panel that is hidden until there is an answer, because a heading without content says nothing.
 * @param {ReturnType<typeof asked>["answer"]} answer @param {string} name
 * @param {...import("../lib/dom.js").Child} content
 */
function answeredPanel(answer, name, ...content) {
  const box = panel(name, ...content);
  effect(() => (box.hidden = answer.value === null));
  return box;
}

/** @param {ReturnType<typeof asked>} question */
function facts({ answer }) {
  // Each fact is updated separately. A heartbeat changes only some of them, and links keep the focus.
  const of = (/** @type {(it: WhyRegion) => import("../lib/dom.js").Content} */ read) => () => {
    const region = answer.value?.region;
    return region ? read(region) : "";
  };
  const map = of((it) => `#/keys?${new URLSearchParams({ start: it.start_hex, end: it.end_hex })}`);
  const list = h(
    "dl",
    { class: "terms", hidden: () => !answer.value?.region },
    fact("Keys", of((it) => it.keys_text || `${key(it.start_hex)} to ${key(it.end_hex, "end")}`)),
    fact("Load", of((it) => loadText(it.load))),
    fact("Epoch", of((it) => `version ${it.version} · conf_ver ${it.conf_ver}`)),
    fact(
      "Majority",
      state(
        () => (answer.value?.region?.available === false ? "unavailable" : "alive"),
        () => (answer.value?.region?.available === false ? "unavailable" : "ok"),
      ),
    ),
    fact("Leader", of((it) => (it.leader === null ? "not known" : storeLink(it.leader)))),
    fact("Size", of((it) => `${bytes(it.bytes)} · ${count(it.keys)} keys`)),
    fact("Last seen", ago(() => answer.value?.region?.heard_ms)),
    fact("On the map", h("a", { href: map }, "show its key range")),
    fact("Start key", h("code", null, of((it) => it.start_hex || key("")))),
    fact("End key", h("code", null, of((it) => it.end_hex || key("", "end")))),
  );
  const none = () =>
    answer.value?.region
      ? ""
      : empty("This Region is unknown, because it has not reported since the current PD leader was elected.");
  return answeredPanel(answer, "Details", none, list);
}

/** @param {ReturnType<typeof asked>} question */
function replicas({ answer }) {
  const region = () => answer.value?.region ?? null;
  const body = h("tbody", null);
  each(
    body,
    () => region()?.peers ?? [],
    // An incomplete answer may lack the ID.
    (peer) => `${peer.id} ${peer.store}`,
    (item) => {
      const { id, store } = item.peek();
      return h(
        "tr",
        {
          tabindex: "-1",
          "data-row": `peer ${id}`,
          "data-open": `#/store/${store}`,
          "data-why": `#/store/${store}?why=1`,
        },
        h("th", { scope: "row" }, storeLink(store)),
        h("td", null, id === undefined ? "?" : `peer ${id}`),
        h("td", null, () => `${item.value.role}${store === region()?.leader ? " · leader" : ""}`),
        h(
          "td",
          null,
          state(() => (item.value.state === "offline" ? "draining" : item.value.state)),
          () => (item.value.down_s ? ` for ${span(item.value.down_s * 1_000)}` : ""),
        ),
        h(
          "td",
          { class: "wide" },
          () => (item.value.place === "voter" ? "" : [mark(FIT[item.value.place] ?? "learning"), " "]),
          () => item.value.fit,
        ),
      );
    },
  );
  const heads = ["Store", "Peer", "Role", "State", "Fits the rule"].map((text) => h("th", { scope: "col" }, text));
  const caption = () => {
    const it = region();
    return it ? `${some(it.wanted, "voter")} wanted${open(it.open)}` : "";
  };
  const table = h(
    "table",
    { class: "rows", hidden: () => region() === null },
    h("caption", null, caption),
    h("thead", null, h("tr", null, ...heads)),
    body,
  );
  return answeredPanel(answer, "Replicas", table);
}

/** @param {number} places */
const open = (places) => (places ? `, ${some(places, "replica")} missing` : "");

/**
 * Explains why a certain store gets no replica of the Region. The planner's own filters give the answer.
 * @param {Place} place @param {(text: string) => void} wrong
 */
function whyNot(place, wrong) {
  const given = place.parameters.get("store");
  const store = given !== null && /^\d{1,19}$/.test(given) ? given : null;
  if (given !== null && !store) wrong(`store=${given} is not a number`);
  const input = /** @type {HTMLInputElement} */ (
    h("input", { type: "search", inputmode: "numeric", autocomplete: "off", "aria-label": "Store ID", placeholder: "4" })
  );
  input.value = store ?? "";
  const form = h(
    "form",
    {
      class: "why-not",
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        location.hash = format(withParameters(place, { store: input.value.trim() }));
      },
    },
    "Why not store ",
    input,
    " ",
    h("button", { type: "submit" }, "ask"),
  );
  return panel("Why not on another store?", form, ...(store ? notThere(asked("region", place.argument, store), place, store) : []));
}

/** @param {ReturnType<typeof asked>} question @param {Place} place @param {string} store */
function notThere(question, place, store) {
  const { answer } = question;
  return [
    h("div", null, pending(question)),
    h("p", { class: "summary", id: "why-not-summary", role: "status" }, () => answer.value?.summary ?? ""),
    reasons(() => answer.value?.lines ?? []),
    h("div", { class: "next" }, command(`pd-ctl why region ${place.argument} --store ${store}`)),
  ];
}

/** @param {ReturnType<typeof asked>} question */
function operator({ answer }) {
  return answeredPanel(answer, "Operator", () => {
    const it = answer.value?.operator;
    if (!answer.value) return "";
    if (!it) return empty("No operator is running on this Region.");
    return h(
      "div",
      null,
      h(
        "p",
        null,
        h("strong", null, it.cause),
        ` (${it.kind}), made `,
        ago(() => it.created_ms),
      ),
      steps(it.steps, it.step),
      it.waits_for ? h("p", { class: "quiet" }, `waiting for ${it.waits_for}`) : "",
    );
  });
}

/** @param {string} id */
function commands(id) {
  return panel(
    "Commands",
    h(
      "div",
      { class: "next" },
      command(`pd-ctl region ${id}`),
      command(`pd-ctl why region ${id}`),
      command(`pd-ctl operator check ${id}`),
    ),
  );
}
