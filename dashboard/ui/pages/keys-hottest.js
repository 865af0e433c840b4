// The Regions with the highest load, and their tables.

import { each, effect, h } from "../lib/dom.js";
import { amount } from "../lib/format.js";
import { ago, panel, regionLink, rowsTable, storeLink } from "../parts.js";

/** @typedef {import("../types.d.ts").HeatMap} HeatMap */

/** The hottest Region in one line. @param {import("../lib/dom.js").Signal<HeatMap | null>} map */
export function headline(map) {
  const first = () => map.value?.hottest[0];
  return h(
    "p",
    { class: "lead", hidden: () => !first() },
    "Hottest: ",
    h("b", null, () => first()?.table ?? first()?.keys_text),
    () => ` with ${amount(first()?.rate, map.value?.cells.unit ?? "")} in `,
    () => regionLink(first()?.region ?? 0),
    ", ",
    ago(() => first()?.at_ms),
  );
}

/** @param {import("../lib/dom.js").Signal<HeatMap | null>} map */
export function hottest(map) {
  const body = h("tbody", null);
  each(
    body,
    () => map.value?.hottest ?? [],
    (it) => it.region,
    (item) => {
      const { region } = item.peek();
      return h(
        "tr",
        {
          tabindex: "-1",
          "data-row": `hot ${region}`,
          "data-open": `#/region/${region}`,
          "data-why": `#/region/${region}?why=1`,
        },
        h("th", { scope: "row" }, regionLink(region)),
        h("td", { class: () => (item.value.table ? "table-name" : "none") }, () => item.value.table ?? "–"),
        h("td", { class: "number" }, () => amount(item.value.rate, map.value?.cells.unit ?? "")),
        h("td", { class: "number" }, ago(() => item.value.at_ms)),
        h("td", null, () => storeLink(item.value.store)),
        h("td", { class: "quiet" }, () => item.value.keys_text),
      );
    },
  );
  const heads = ["Region", "Table", "Peak", "When", "Leader", "Keys"];
  const box = panel("Hottest Regions", rowsTable("hottest", "The Regions with the highest load", heads, body, [2, 3]));
  effect(() => (box.hidden = !map.value?.hottest.length));
  return box;
}
