// The page of one store: the planner's reasons, its data, its events and its operators. For a selector such as `zone=z1`,
// it explains these stores together.

import { each, effect, h } from "../lib/dom.js";
import { bytes, count, some, span } from "../lib/format.js";
import { operators, stores } from "../live.js";
import { ago, bar, command, empty, fact, panel, regionLink, since, skeleton, subjects, taken } from "../parts.js";
import { eventList } from "../event-list.js";
import { pending, polled } from "../polled.js";
import { storeState } from "../store-state.js";
import { steps } from "./operators.js";
import { asked, loadText, whyPanel } from "./why.js";

/** @typedef {import("../types.d.ts").StoreRow} StoreRow */
/** @typedef {import("../types.d.ts").StoreLoss} StoreLoss */
/** @typedef {import("../lib/router.js").Place} Place */

/**
 * How often an open page updates the effects of losing the store. The server checks every Region of the store for this.
 */
const LOSS_AGAIN_MS = 30_000;

export const topics = ["stores", "operators"];
/** @param {Place} place */
export const title = (place) => `${isSelector(place.argument) ? "Stores" : "Store"} ${place.argument || "?"}`;

/** @param {string} text */
const isSelector = (text) => /[=,]/.test(text);

/** @param {Place} place */
export function page(place) {
  if (isSelector(place.argument)) return several(place);
  if (!/^\d{1,19}$/.test(place.argument)) return [empty(`“${place.argument}” is neither a store ID nor a selector such as zone=z1.`)];
  const id = Number(place.argument);
  const row = () => stores.value?.rows.get(id) ?? null;
  const question = asked("store", place.argument);
  return [
    whyPanel(question, place.parameters.has("why")),
    facts(id, row, question),
    events(question, `#/events?span=7d&store=${id}`),
    loss("If this store fails now", place.argument),
    limits(row),
    moves(id),
    commands(id, row),
  ];
}

/** @param {Place} place */
function several({ argument: selector, parameters }) {
  const question = asked("store", selector);
  return [
    h("p", { class: "quiet" }, h("a", { href: `#/stores?${new URLSearchParams({ filter: selector })}` }, "list these stores")),
    whyPanel(question, parameters.has("why")),
    events(question, "#/events?span=7d"),
    loss("If these stores fail now", selector),
  ];
}

/** @param {ReturnType<typeof asked>} question @param {string} all the address with more events */
function events({ answer }, all) {
  const read = () => answer.value?.events ?? [];
  const box = panel("Recent events", eventList(read), h("p", null, h("a", { href: all }, "all events of the last 7 days")));
  effect(() => (box.hidden = read().length === 0));
  return box;
}

/** @param {number} id @param {() => StoreRow | null} row @param {ReturnType<typeof asked>} question */
function facts(id, row, { answer }) {
  const of =
    (/** @type {(it: StoreRow) => import("../lib/dom.js").Content | import("../lib/dom.js").Content[]} */ read) =>
    () => {
      const it = row();
      return it ? read(it) : "?";
    };
  const list = h(
    "dl",
    { class: "terms", hidden: () => row() === null },
    fact("State", storeState(row)),
    fact("Load", () => loadText(answer.value?.store?.load)),
    fact(
      "Address",
      of((it) => it.address),
    ),
    fact(
      "Status address",
      of((it) => it.status_address || "none"),
    ),
    fact(
      "Labels",
      of(
        (it) =>
          Object.entries(it.labels)
            .map(([name, value]) => `${name}=${value}`)
            .join(" ") || "none",
      ),
    ),
    fact(
      "Last seen",
      ago(() => row()?.last_heartbeat_ms),
    ),
    fact(
      "Disk",
      bar(
        () => taken(row()),
        () => row()?.capacity_bytes,
        `disk of store ${id} used`,
      ),
      of(
        (it) =>
          taken(it) === null
            ? ` not known, of ${bytes(it.capacity_bytes)}`
            : ` ${bytes(taken(it))} of ${bytes(it.capacity_bytes)}, ${bytes(it.used_bytes)} of them its own`,
      ),
    ),
    fact(
      "Full in",
      of((it) => (it.full_in_s === null ? "not expected" : span(it.full_in_s * 1_000))),
    ),
    fact(
      "Regions",
      of(
        (it) =>
          `${count(it.regions)} · ${count(it.leaders)} led${it.learners ? ` · ${some(it.learners, "learner")}` : ""}${it.pending ? ` · ${count(it.pending)} pending` : ""}`,
      ),
    ),
    fact(
      "Score",
      of(
        (it) =>
          `${bytes(it.region_score)} of regions · ${count(it.leader_score)} leaders · slow ${count(it.slow_score)} of 100`,
      ),
    ),
    fact(
      "Snapshots",
      of((it) => `${count(it.receiving_snaps)} in · ${count(it.sending_snaps)} out`),
    ),
    fact(
      "Version",
      of((it) => it.version || "?"),
    ),
    fact(
      "Started",
      of((it) => since(it.started_ms)),
    ),
  );
  return panel(
    "Details",
    () =>
      !stores.value ? skeleton() : row() ? "" : empty(`No store ${id} is known. The Stores page lists all stores.`),
    list,
  );
}

/** The effects of losing stores. @param {string} title @param {string} selector */
function loss(title, selector) {
  /** @type {import("../polled.js").Polled<StoreLoss>} */
  const data = polled(() => `loss/store/${encodeURIComponent(selector)}`, LOSS_AGAIN_MS);
  const { answer } = data;
  const number = (/** @type {"regions" | "lost" | "on_one_replica" | "without_majority"} */ name) => () =>
    count(answer.value?.[name]);
  return panel(
    title,
    pending(data),
    h("p", { class: "summary" }, () => answer.value?.summary ?? ""),
    h(
      "dl",
      { class: "terms", hidden: () => answer.value === null, "data-loss": selector },
      fact("Lost", number("lost")),
      fact("On one replica", number("on_one_replica")),
      fact("Without a majority", number("without_majority")),
      fact("With a replica here", number("regions")),
    ),
    h(
      "p",
      { class: "subjects" },
      subjects(() => (answer.value?.named ?? []).map((region) => ({ region }))),
    ),
    h("p", { class: "quiet" }, () => (answer.value ? ["counted ", ago(() => answer.value?.as_of_ms)] : "")),
  );
}

/** @param {() => StoreRow | null} row */
function limits(row) {
  const body = h("tbody", null);
  each(
    body,
    () => row()?.limits ?? [],
    (it) => it.kind,
    (item) =>
      h(
        "tr",
        null,
        h("th", { scope: "row" }, item.peek().kind),
        h("td", { class: "number", "data-head": "Rate" }, () =>
          item.value.rate === null ? "no limit" : `${count(item.value.rate)} per minute`,
        ),
        h("td", { class: "number", "data-head": "Refused in 1 h" }, () => count(item.value.refused_1h)),
      ),
  );
  const heads = [
    ["Limit", null],
    ["Rate", "number"],
    ["Refused in 1 h", "number"],
  ].map(([text, kind]) => h("th", { scope: "col", class: kind }, text));
  return panel(
    "Limits",
    h(
      "table",
      { class: "rows narrow", hidden: () => !row()?.limits.length },
      h("caption", { class: "spoken" }, "Limits of this store"),
      h("thead", null, h("tr", null, ...heads)),
      body,
    ),
    () => (row()?.limits.length ? "" : empty("This store has no limits of its own.")),
  );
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
    read,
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
  return panel(
    "Operators",
    list,
    () => (read().length ? "" : empty("No running operator involves this store.")),
    h("p", null, h("a", { href: `#/operators?store=${id}` }, "all operators of this store")),
  );
}

/** @param {number} id @param {() => StoreRow | null} row */
function commands(id, row) {
  const drain = () =>
    row()?.state === "Offline" ? command(`pd-ctl store cancel-delete ${id}`) : command(`pd-ctl store delete ${id}`);
  return panel(
    "Commands",
    h(
      "div",
      { class: "next" },
      command(`pd-ctl why store ${id}`),
      command(`pd-ctl store ${id}`),
      command(`pd-ctl region store ${id}`),
      drain,
    ),
  );
}
