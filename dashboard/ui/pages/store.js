// The page of one store: its state, the planner's reasons, its last hour, its events and its operators. For a selector such
// as `zone=z1`, it explains these stores together.

import { each, effect, h } from "../lib/dom.js";
import { bytes, count, some } from "../lib/format.js";
import { operators, stores } from "../live.js";
import { ago, bar, command, empty, fact, panel, regionLink, skeleton, subjects, withTools } from "../parts.js";
import { eventList } from "../event-list.js";
import { pending, polled } from "../polled.js";
import { allStores, diskSeverity, fullness, isSilent, presentStores, selects, storeState, taken } from "../store-state.js";
import { clusterPicture } from "../draw/cluster.js";
import { storeCharts } from "./charts.js";
import { steps } from "./operators.js";
import { fullIn } from "./stores.js";
import { asked, loadText, whyPanel } from "./why.js";

/** @typedef {import("../store-state.js").Store} Store */
/** @typedef {import("../types.d.ts").StoreRow} StoreRow */
/** @typedef {import("../types.d.ts").StoreLoss} StoreLoss */
/** @typedef {import("../lib/router.js").Place} Place */

/**
 * How often an open page updates the effects of losing the store. The server checks every Region of the store for this.
 */
const LOSS_AGAIN_MS = 30_000;
/** Most operators in the list. The page "Operators" has all. */
const OPERATORS_SHOWN = 10;

export const topics = ["stores", "operators"];
/** @param {Place} place */
export const title = (place) => `${isSelector(place.argument) ? "Stores" : "Store"} ${place.argument || "?"}`;

/** @param {string} text */
const isSelector = (text) => /[=,.:]/.test(text);

/** @param {Place} place */
export function page(place) {
  if (isSelector(place.argument)) return several(place);
  if (!/^\d{1,19}$/.test(place.argument)) return [empty(`“${place.argument}” is neither a store ID nor a selector such as zone=z1.`)];
  const id = Number(place.argument);
  const store = () => allStores().get(id);
  const question = asked("store", place.argument);
  const labels = () => Object.entries(store()?.row.labels ?? {}).map((label) => label.join("="));
  return [
    h(
      "p",
      { class: "subtitle", hidden: () => !store() },
      h("span", null, storeState(store)),
      h("span", { class: "address" }, () => store()?.row.address),
      () => labels().map((filter) => h("a", { class: "chip", href: `#/stores?${new URLSearchParams({ filter })}` }, filter)),
    ),
    h(
      "div",
      { class: "columns" },
      h(
        "div",
        null,
        whyPanel(question, place.parameters.has("why")),
        storeCharts(place.argument),
        loss("If this store fails now", place.argument),
        events(question, `#/events?span=7d&store=${id}`),
        moves(id),
      ),
      h("div", null, facts(id, store), commands(id, store)),
    ),
  ];
}

/** @param {Place} place */
function several({ argument: selector, parameters }) {
  const question = asked("store", selector);
  const picture = panel("These stores", clusterPicture(() => presentStores().filter(({ row }) => selects(selector, row)), "state"));
  return [
    whyPanel(question, parameters.has("why")),
    withTools(picture, h("a", { href: `#/stores?${new URLSearchParams({ filter: selector })}` }, "As a list")),
    loss("If these stores fail now", selector),
    events(question, "#/events?span=7d"),
  ];
}

/** @param {ReturnType<typeof asked>} question @param {string} all the address with more events */
function events({ response }, all) {
  const read = () => response.value?.events ?? [];
  const box = panel("Recent events", eventList(read));
  effect(() => (box.hidden = read().length === 0));
  return withTools(box, h("a", { href: all }, "Last 7 days"));
}

/** @param {number} id @param {() => Store | undefined} store */
function facts(id, store) {
  const of = (/** @type {(row: StoreRow, store: Store) => import("../lib/dom.js").Content | Node[]} */ read) => () => {
    const it = store();
    return it ? read(it.row, it) : "?";
  };
  const limit = (/** @type {string} */ kind) =>
    of(({ limits }) => {
      const it = limits.find((limit) => limit.kind === kind);
      if (!it || it.rate === null) return "no limit";
      return [new Text(`up to ${count(it.rate)} per minute`), h("div", { class: "detail" }, `${some(it.refused_1h, "wait")} in the last hour`)];
    });
  const list = h(
    "dl",
    { class: "terms", hidden: () => !store() },
    fact(
      "Disk",
      of((it) => `${bytes(taken(it))} of ${bytes(it.capacity_bytes)}`),
      of((it, store) => bar(() => fullness(it), `disk of store ${id} used`, () => diskSeverity(store))),
    ),
    fact("Store's data", of((it) => bytes(it.used_bytes))),
    fact("Full in", of((_, store) => fullIn(store) ?? "not expected")),
    fact("Load", of((it) => loadText(it.load))),
    fact("Regions", of((it) => `${count(it.regions)} with ${bytes(it.region_score)}${it.learners ? ` · ${some(it.learners, "learner")}` : ""}${it.pending ? ` · ${count(it.pending)} pending` : ""}`)),
    fact("Leaders", of((it) => count(it.leaders))),
    fact("Slow score", of((it) => (it.slow_score === null ? "not reported" : `${count(it.slow_score)} of 100`))),
    fact("Snapshots", of((it) => `${count(it.receiving_snaps)} in · ${count(it.sending_snaps)} out`)),
    fact("Peers added", limit("add-peer")),
    fact("Peers removed", limit("remove-peer")),
    fact("Last seen", ago(() => store()?.row.last_heartbeat_ms)),
    fact("Started", of((it) => (it.started_ms ? ago(() => it.started_ms) : "?"))),
    fact("Version", of((it) => it.version || "?")),
    fact("Status page", of((it) => it.status_address || "none")),
  );
  const none = () => (!stores.value ? skeleton() : store() ? "" : empty(`No store ${id} is known. The Stores page lists all stores.`));
  return panel("Details", none, list);
}

/** The effects of losing stores. @param {string} title @param {string} selector */
function loss(title, selector) {
  /** @type {import("../polled.js").Polled<StoreLoss>} */
  const data = polled(() => `loss/store/${encodeURIComponent(selector)}`, LOSS_AGAIN_MS);
  const { response } = data;
  const number = (/** @type {"regions" | "lost" | "on_one_replica" | "without_majority"} */ name) => () =>
    count(response.value?.[name]);
  const box = panel(
    title,
    pending(data),
    h("p", { class: "summary" }, () => response.value?.summary ?? ""),
    h(
      "dl",
      { class: "tally", hidden: () => response.value === null, "data-loss": selector },
      fact("Lost", number("lost")),
      fact("On one replica", number("on_one_replica")),
      fact("Without a majority", number("without_majority")),
      fact("With a replica here", number("regions")),
    ),
    h(
      "p",
      { class: "subjects" },
      subjects(() => (response.value?.named ?? []).map((region) => ({ region }))),
    ),
  );
  return withTools(box, h("span", { class: "quiet" }, () => (response.value ? ["counted ", ago(() => response.value?.as_of_ms)] : "")));
}

/** @param {number} id */
function moves(id) {
  const read = () =>
    [...(operators.value?.rows.values() ?? [])].filter(
      (it) => (it.state === "running" || it.state === "waiting") && it.stores.includes(id),
    );
  const list = h("ul", { class: "plain" });
  each(
    list,
    () => read().slice(0, OPERATORS_SHOWN),
    (it) => it.id,
    (item) =>
      h(
        "li",
        {
          tabindex: "-1",
          "data-row": `operator ${item.peek().id}`,
          "data-open": `#/region/${item.peek().region}`,
          "data-why": `#/region/${item.peek().region}?why=1`,
        },
        regionLink(item.peek().region),
        ` ${item.peek().desc} `,
        () => steps(item.value.steps, item.value.step ?? 0),
      ),
  );
  const box = panel("Operators", list, () => (read().length ? "" : empty("No running operator involves this store.")));
  return withTools(box, h("a", { href: `#/operators?store=${id}` }, "All of this store"));
}

/**
 * The commands that make sense for a store now, each with its purpose. None removes a store, because these commands are
 * copied in a hurry. A hold of a silent store would only delay its repair.
 * @param {number} id @param {StoreRow | undefined} row @returns {string[][]}
 */
export function tasks(id, row) {
  if (!row) return [];
  const mayStop = !isSilent(row) && row.state !== "Tombstone";
  return [
    ...(mayStop ? [["Check whether it may stop", `pd-ctl ok-to-stop ${id}`], ["Reserve it for maintenance", `pd-ctl hold ${id} --for 1h`]] : []),
    ...(isSilent(row) ? [["Explain its state", `pd-ctl why store ${id}`]] : []),
    ["List its Regions", `pd-ctl -o table region store ${id}`],
    ...(row.state === "Offline" ? [["Stop the drain", `pd-ctl store cancel-delete ${id}`]] : []),
  ];
}

/** @param {number} id @param {() => Store | undefined} store */
function commands(id, store) {
  const list = h("div", { class: "tasks" });
  each(list, () => tasks(id, store()?.row), ([, text]) => text, (item) => h("div", null, h("h3", null, item.peek()[0]), command(item.peek()[1])));
  const box = panel("Commands", list);
  effect(() => (box.hidden = !store()));
  return box;
}
