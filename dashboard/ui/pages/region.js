// The page of one Region: its key range, its replicas, its load, its operator, and the planner's reasons.

import { each, effect, h } from "../lib/dom.js";
import { bytes, count, some, span } from "../lib/format.js";
import { format, withParameters } from "../lib/router.js";
import { key } from "../keytext.js";
import { ago, command, empty, fact, mark, panel, state, storeLink, withTools } from "../parts.js";
import { pending } from "../polled.js";
import { allStores, labelText } from "../store-state.js";
import { regionCharts } from "./charts.js";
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

export const topics = ["stores"];
/** @param {Place} place */
export const title = (place) => `Region ${place.argument || "?"}`;

/** @param {Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  if (!/^\d{1,19}$/.test(place.argument)) return [empty(`“${place.argument}” is not a Region ID, because IDs are numbers.`)];
  const question = asked("region", place.argument);
  return [
    h("p", { class: "subtitle" }, () => question.response.value?.region?.keys_text),
    h(
      "div",
      { class: "columns" },
      h("div", null, whyPanel(question, place.parameters.has("why")), replicas(question), regionCharts(() => question.response.value?.region), operator(question), whyNot(place, wrong)),
      h("div", null, facts(question), commands(place.argument)),
    ),
  ];
}

/**
 * A panel that is hidden until there is a response, because a heading without content says nothing.
 * @param {ReturnType<typeof asked>["response"]} response @param {string} name
 * @param {...import("../lib/dom.js").Child} content
 */
function loadedPanel(response, name, ...content) {
  const box = panel(name, ...content);
  effect(() => (box.hidden = response.value === null));
  return box;
}

/** @param {ReturnType<typeof asked>} question */
function facts({ response }) {
  // Each fact is updated separately. A heartbeat changes only some of them, and links keep the focus.
  const of = (/** @type {(it: WhyRegion) => import("../lib/dom.js").Content | Node[]} */ read) => () => {
    const region = response.value?.region;
    return region ? read(region) : "";
  };
  const map = of((it) => `#/keys?${new URLSearchParams({ start: it.start_hex, end: it.end_hex })}`);
  const list = h(
    "dl",
    { class: "terms", hidden: () => !response.value?.region },
    fact("Load", of((it) => loadText(it.load))),
    fact("Epoch", of((it) => `version ${it.version} · conf_ver ${it.conf_ver}`)),
    fact(
      "Majority",
      state(
        () => (response.value?.region?.available === false ? "unavailable" : "alive"),
        () => (response.value?.region?.available === false ? "unavailable" : "ok"),
      ),
    ),
    fact("Leader", of((it) => (it.leader === null ? "not known" : storeLink(it.leader)))),
    fact("Size", of((it) => `${bytes(it.bytes)} · ${count(it.keys)} keys`)),
    fact("Last seen", ago(() => response.value?.region?.heard_ms)),
    fact("Key space", h("a", { href: map }, "show its range")),
    fact("Start key", h("code", null, of((it) => it.start_hex || key("")))),
    fact("End key", h("code", null, of((it) => it.end_hex || key("", "end")))),
  );
  const none = () =>
    response.value?.region
      ? ""
      : empty("This Region is unknown, because it has not reported since the current PD leader was elected.");
  return loadedPanel(response, "Details", none, list);
}

/** @param {ReturnType<typeof asked>} question */
function replicas({ response }) {
  const region = () => response.value?.region ?? null;
  const list = h("ul", { class: "replicas" });
  each(
    list,
    () => region()?.peers ?? [],
    // An incomplete response may lack the ID.
    (peer) => `${peer.id} ${peer.store}`,
    (item) => replica(item, () => region()?.leader),
  );
  const wanted = () => {
    const it = region();
    return it ? `${some(it.wanted, "voter")} wanted${open(it.open)}` : "";
  };
  return withTools(loadedPanel(response, "Replicas", list), h("span", { class: "quiet" }, wanted));
}

/** @param {import("../lib/dom.js").Signal<import("../types.d.ts").WhyPeer>} item @param {() => number | null | undefined} leader */
function replica(item, leader) {
  const { id, store } = item.peek();
  const labels = () => {
    const row = allStores().get(store)?.row;
    return row ? labelText(row) : "";
  };
  return h(
    "li",
    { tabindex: "-1", "data-row": `peer ${id}`, "data-open": `#/store/${store}`, "data-why": `#/store/${store}?why=1` },
    h("p", { class: "name" }, h("b", null, storeLink(store)), h("span", null, () => (store === leader() ? [mark("ok", "star"), "Leader"] : item.value.role))),
    h(
      "p",
      null,
      state(() => (item.value.state === "offline" ? "draining" : item.value.state)),
      () => (item.value.down_s ? ` for ${span(item.value.down_s * 1_000)}` : ""),
    ),
    h("p", { class: "detail" }, `peer ${id ?? "?"} `, labels),
    h("p", { class: "detail" }, () => (item.value.place === "voter" ? "" : [mark(FIT[item.value.place] ?? "learning"), item.value.fit])),
  );
}

/** @param {number} places */
const open = (places) => (places ? `, ${some(places, "replica")} missing` : "");

/**
 * Explains why a certain store gets no replica of the Region. The planner's own filters give the response.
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
  const { response } = question;
  return [
    h("div", null, pending(question)),
    h("p", { class: "summary sentence", id: "why-not-summary", role: "status" }, () => response.value?.summary ?? ""),
    reasons(() => response.value?.lines ?? []),
    h("div", { class: "next" }, command(`pd-ctl why region ${place.argument} --store ${store}`)),
  ];
}

/** @param {ReturnType<typeof asked>} question */
function operator({ response }) {
  return loadedPanel(response, "Operator", () => {
    const it = response.value?.operator;
    if (!response.value) return "";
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
