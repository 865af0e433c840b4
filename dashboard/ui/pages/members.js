// The page "Members": the state of each member, leader changes, timestamps, and garbage collection.

import { each, h } from "../lib/dom.js";
import { bytes, count, known, span } from "../lib/format.js";
import { members } from "../live.js";
import { memberState } from "../member-state.js";
import { ago, command, empty, fact, panel, rowsTable, since, skeleton, state, withTools } from "../parts.js";
import { garbage } from "./members-garbage.js";

/** @typedef {import("../types.d.ts").MemberRow} MemberRow */

export const topics = ["members"];
export const title = () => "Members";

export function page() {
  // Only a leader responds to these.
  const ofLeader = () => (members.value?.leader ? [command("pd-ctl member"), command("pd-ctl member leader show")] : []);
  const commands = panel("Commands", h("div", { class: "next" }, command("pd-ctl health"), ofLeader));
  return [group(), h("div", { class: "columns" }, h("div", null, garbage(), changes()), h("div", null, timestamps(), commands))];
}

function group() {
  const list = h("ul", { class: "members" });
  each(list, () => (members.value?.rows ?? []).toSorted((a, b) => a.name.localeCompare(b.name)), (it) => it.id, member);
  const lead = () => {
    const it = members.value;
    if (!it) return skeleton();
    if (!it.leader) return h("p", null, h("strong", null, "Nobody leads"), " since ", since(it.no_leader_since_ms), ".");
    return h("p", null, h("strong", null, it.leader), ` leads term ${count(it.term)}`, it.leads_since_ms ? [" since ", since(it.leads_since_ms)] : "", ".");
  };
  return withTools(panel("The group", list), h("div", null, lead));
}

/** @param {import("../lib/dom.js").Signal<MemberRow>} item */
function member(item) {
  const now = () => memberState(item.value);
  const link = (/** @type {string} */ url) =>
    h("div", { class: "address" }, /^https?:\/\//.test(url) ? h("a", { href: `${url.replace(/\/$/, "")}/dashboard/#/members` }, url) : url);
  return h(
    "li",
    { tabindex: "-1", "data-row": `member ${item.peek().id}`, "data-open": "#/members", "data-severity": () => now().severity },
    h("p", { class: "name" }, h("b", null, () => item.value.name), state(() => now().word, () => now().severity, () => now().icon)),
    () => item.value.client_urls.map(link),
    h(
      "dl",
      { class: "terms" },
      fact("Last seen", ago(() => item.value.last_heard_ms)),
      fact("Applied", () => `${count(item.value.applied)}${item.value.lag ? `, ${count(item.value.lag)} behind` : ""}`),
      fact("Term", () => count(item.value.term)),
      fact("Log sync", () => sync(item.value)),
      fact("Clock", () => (item.value.name === members.value?.from ? "the reference" : offset(item.value.clock_offset_ms))),
      fact("Data", () => bytes(item.value.data_bytes)),
      fact("Version", () => item.value.version || "?"),
    ),
  );
}

/** @param {MemberRow} row */
function sync(row) {
  if (known(row.fsync_p99_ms)) return `p99 ${count(row.fsync_p99_ms)} ms`;
  return known(row.fsync_mean_ms) ? `mean ${count(row.fsync_mean_ms)} ms` : "?";
}

/** @param {number | null} ms */
const offset = (ms) => (known(ms) ? `${ms > 0 ? "+" : ""}${count(ms)} ms` : "?");

function timestamps() {
  return panel("Timestamps", () => {
    const it = members.value?.timestamps;
    if (!members.value) return "";
    if (!it) return empty("Unknown, because only the leader allocates timestamps.");
    return h(
      "dl",
      { class: "terms" },
      fact("Allocated", `${count(it.per_s === null ? null : Math.round(it.per_s))}/s`),
      fact("Durable bound", `${count(it.bound_ahead_ms)} ms ahead`),
      fact("Against clock", offset(it.offset_ms)),
    );
  });
}

function changes() {
  const body = h("tbody", null);
  each(
    body,
    () => members.value?.changes ?? [],
    (it) => `${it.term} ${it.at_ms}`,
    (item) => {
      const it = item.peek();
      return h(
        "tr",
        null,
        h("th", { scope: "row" }, since(it.at_ms)),
        h("td", null, `${it.from ?? "nobody"} → ${it.to ?? "nobody"}`),
        h("td", { class: "number", "data-head": "Term" }, count(it.term)),
        h("td", { class: "number", "data-head": "Without a leader" }, it.gap_ms === null ? "?" : span(it.gap_ms)),
      );
    },
  );
  const table = rowsTable("changes", "Leader changes that this member saw, newest first", ["When", "Leader", "Term", "Without a leader"], body, [2, 3]);
  return panel(
    "Leader changes",
    () => (members.value?.changes.length === 0 ? empty("None since this member started.") : ""),
    h("div", { hidden: () => !members.value?.changes.length }, table),
  );
}
