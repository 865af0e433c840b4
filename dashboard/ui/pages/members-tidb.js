// The TiDB servers on the page "Members". A cluster without TiDB has no such panel.

import { each, h } from "../lib/dom.js";
import { members } from "../live.js";
import { ago, counted, panel, rowsTable, state } from "../parts.js";

export function tidbServers() {
  // A member of an older version sends no list.
  const all = () => members.value?.tidb_servers ?? [];
  const body = h("tbody", null);
  each(body, all, (it) => it.address, row);
  const table = rowsTable("tidb", "TiDB servers", ["Address", "State", "Version", "Started"], body);
  return h("div", { hidden: () => !all().length }, panel(["TiDB servers", counted(() => all().length)], table));
}

/** @param {import("../lib/dom.js").Signal<import("../types.d.ts").TidbServer>} item */
const row = (item) =>
  h(
    "tr",
    null,
    h("th", { scope: "row", class: "address" }, item.peek().address),
    h("td", null, state(() => (item.value.running ? "running" : "stopped"))),
    h("td", { "data-head": "Version" }, () => item.value.version),
    h("td", { "data-head": "Started" }, ago(() => item.value.started_ms)),
  );
