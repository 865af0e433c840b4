// The page of one store: the planner's reasons, its data, and its operators.

import { each, h } from "../lib/dom.js";
import { bytes, count, some, span } from "../lib/format.js";
import { operators, stores } from "../live.js";
import { ago, bar, command, empty, fact, panel, regionLink, since, skeleton, state, subjects, taken, trouble } from "../parts.js";
import { steps } from "./operators.js";
import { asked, kept, whyPanel } from "./why.js";

/** @typedef {import("../types.d.ts").StoreRow} StoreRow */
/** @typedef {import("../types.d.ts").StoreLoss} StoreLoss */
/** @typedef {import("../lib/router.js").Place} Place */

/**
 * How often an open page updates the effects of losing the store. The server checks every Region of the store for this.
 */
const LOSS_AGAIN_MS = 30_000;

export const topics = ["stores", "operators"];
/** @param {Place} place */
export const title = (place) => `Store ${place.argument || "?"}`;

/** @param {Place} place */
export function page(place) {
  if (!/^\d{1,19}$/.test(place.argument)) return [empty(`“${place.argument}” is not a store ID, because IDs are numbers.`)];
  const id = Number(place.argument);
  const row = () => stores.value?.rows.get(id) ?? null;
  return [
    whyPanel(asked("store", place.argument), place.parameters.has("why")),
    facts(id, row),
    loss(id),
    limits(row),
    moves(id),
    commands(id, row),
  ];
}

/** @param {number} id @param {() => StoreRow | null} row */
function facts(id, row) {
  const of =
    (/** @type {(it: StoreRow) => import("../lib/dom.js").Content | import("../lib/dom.js").Content[]} */ read) =>
    () => {
      const it = row();
      return it ? read(it) : "?";
    };
  const list = h(
    "dl",
    { class: "terms", hidden: () => row() === null },
    fact(
      "Liveness",
      state(() => row()?.liveness ?? "?"),
    ),
    fact(
      "State",
      of((it) => `${it.state} · ${it.node_state}`),
    ),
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

/** The effects of losing this store. @param {number} id */
function loss(id) {
  const { answer, error, again } = /** @type {import("./why.js").Asked<StoreLoss>} */ (
    kept(`loss/store/${id}`, LOSS_AGAIN_MS)
  );
  const number = (/** @type {"regions" | "lost" | "on_one_replica" | "without_majority"} */ name) => () =>
    count(answer.value?.[name]);
  return panel(
    "If this store fails now",
    () => (error.value ? trouble(error.value, again) : answer.value ? "" : skeleton()),
    h("p", { class: "summary" }, () => answer.value?.summary ?? ""),
    h(
      "dl",
      { class: "terms", hidden: () => answer.value === null, "data-loss": id },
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
