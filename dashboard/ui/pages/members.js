// The page "Members": the state of each member, the TiDB servers, leader changes, timestamps, and garbage collection.

import { each, h } from "../lib/dom.js";
import { bytes, count, known, span } from "../lib/format.js";
import { webAddress } from "../lib/router.js";
import { members } from "../live.js";
import { memberState } from "../member-state.js";
import { ago, command, empty, fact, panel, rowsTable, since, skeleton, state, withTools } from "../parts.js";
import { garbage } from "./members-garbage.js";
import { tidbServers } from "./members-tidb.js";

/** @typedef {import("../types.d.ts").MemberRow} MemberRow */

const UNKNOWN = "unknown";

export const topics = ["members"];
export const title = () => "Members";

export function page() {
  // Only a leader responds to these.
  const ofLeader = () => (members.value?.leader ? [command("pd-ctl -o table member"), command("pd-ctl member leader show")] : []);
  const commands = panel("Commands", h("div", { class: "next" }, command("pd-ctl -o table health"), ofLeader));
  return [group(), h("div", { class: "columns" }, h("div", null, tidbServers(), garbage(), changes()), h("div", null, timestamps(), commands))];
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
    h("div", { class: "address" }, webAddress(url) ? h("a", { href: `${url.replace(/\/$/, "")}/dashboard/#/members` }, url) : url);
  return h(
    "li",
    { tabindex: "-1", "data-row": `member ${item.peek().id}`, "data-open": "#/members", "data-severity": () => now().severity },
    h("p", { class: "name" }, h("b", null, () => item.value.name), state(() => now().word, () => now().severity, () => now().icon)),
    () => item.value.client_urls.map(link),
    h(
      "dl",
      { class: "terms" },
      fact("Last seen", ago(() => item.value.last_heard_ms)),
      fact("Applied", () => `${orUnknown(item.value.applied, count)}${item.value.lag ? `, ${count(item.value.lag)} behind` : ""}`),
      fact("Term", () => orUnknown(item.value.term, count)),
      fact("Log sync", () => sync(item.value)),
      fact("Clock", () => (item.value.name === members.value?.from ? "the reference" : orUnknown(item.value.clock_offset_ms, offset))),
      fact("Data", () => orUnknown(item.value.data_bytes, bytes, item.value.healthy ? "not measured yet" : UNKNOWN)),
      fact("Disk free", () => orUnknown(item.value.free_bytes, bytes)),
      fact("Version", () => item.value.version || UNKNOWN),
    ),
  );
}

/** @param {MemberRow} row */
function sync(row) {
  if (known(row.fsync_p99_ms)) return `p99 ${count(row.fsync_p99_ms)} ms`;
  return orUnknown(row.fsync_mean_ms, (ms) => `mean ${count(ms)} ms`, row.healthy ? "none in the last 30 s" : UNKNOWN);
}

/** @param {number | null} value @param {(value: number) => string} text @param {string} [why] says why there is no value */
const orUnknown = (value, text, why = UNKNOWN) => (known(value) ? text(value) : why);

/** @param {number} ms */
const offset = (ms) => `${ms > 0 ? "+" : ""}${count(ms)} ms`;

function timestamps() {
  return panel("Timestamps", () => {
    const it = members.value?.timestamps;
    if (!members.value) return "";
    if (!it) return empty("Unknown, because only the leader allocates timestamps.");
    return h(
      "dl",
      { class: "terms" },
      fact("Allocated", orUnknown(it.per_s, (rate) => `${count(Math.round(rate))}/s`, "not measured yet")),
      fact("Durable bound", orUnknown(it.bound_ahead_ms, (ms) => `${count(ms)} ms ahead`)),
      fact("Against clock", orUnknown(it.offset_ms, offset, "no recent timestamp")),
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
        h("td", null, it.from ? `${it.from} → ${it.to}` : `${it.to}, elected after its start`),
        h("td", { class: "number", "data-head": "Term" }, count(it.term)),
        h("td", { class: "number", "data-head": "Without a leader" }, orUnknown(it.gap_ms, span)),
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
