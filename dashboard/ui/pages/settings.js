// The page "Settings": the configuration in force, and where each value comes from. The page cannot change it.

import { each, h } from "../lib/dom.js";
import { opening } from "../lib/format.js";
import { choice, format, withParameters } from "../lib/router.js";
import { ago, chips, command, counted, panel, rowsTable, until, withTools } from "../parts.js";
import { pending, polled } from "../polled.js";

/**
 * @typedef {{item: string, value: unknown, default: unknown, origin: string, meaning: string, changed_at_ms: number | null,
 *   changed_by: string | null, until_ms: number | null}} Setting
 */

/** How often an open page updates the settings. */
const AGAIN_MS = 10_000;
/** A value with more characters, such as the list of schedulers, is folded. */
const LONG_VALUE = 120;
const ORIGINS = /** @type {Record<string, string>} */ ({
  default: "Default",
  file: "Configuration file",
  flag: "Command line",
  online: "Changed online",
  temporary: "Temporary",
  cluster: "Set by the cluster",
});

/** @type {string[]} */
export const topics = [];
export const title = () => "Settings";

/** @param {import("../lib/router.js").Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  const choices = ["changed", "all"];
  const show = choice(place, "show", choices, wrong);
  /** @type {import("../polled.js").Polled<{member: string, items: Setting[]}>} */
  const data = polled(() => "config?origin=1", AGAIN_MS);
  const shown = () => data.response.value?.items.filter((it) => show === "all" || it.origin !== "default") ?? [];

  const body = h("tbody", null);
  each(body, shown, (it) => it.item, row);
  const box = panel(
    [h("span", null, "In force", () => data.response.value && ` on ${data.response.value.member}`), counted(() => shown().length)],
    pending(data),
    h("div", { hidden: () => !shown().length }, rowsTable("settings", "Settings", ["Setting", "Value", "Origin"], body)),
    h("div", { class: "next" }, command("pd-ctl config set NAME VALUE")),
  );
  return [withTools(box, chips("Show", choices, show, (show) => format(withParameters(place, { show }))))];
}

/** @param {import("../lib/dom.js").Signal<Setting>} setting */
function row(setting) {
  const { item, meaning, value } = setting.peek();
  const usual = () => {
    const it = setting.value;
    return it.default === null || text(it.default) === text(it.value) ? "" : `Default: ${text(it.default)}`;
  };
  const change = () => {
    const { changed_at_ms, changed_by, until_ms } = setting.value;
    return [until_ms ? ["until ", until(until_ms)] : changed_at_ms && ago(() => changed_at_ms), changed_by && ` by ${changed_by}`].flat();
  };
  const values = [h("code", null, () => text(setting.value.value)), h("span", { class: "labels" }, usual)];
  const isLong = text(value).length > LONG_VALUE;
  return h(
    "tr",
    null,
    h("th", { scope: "row", class: "wide" }, h("code", null, item), h("span", { class: `labels ${opening(meaning) ?? ""}` }, meaning)),
    h("td", null, ...(isLong ? [h("details", null, h("summary", null, "Show the value"), ...values)] : values)),
    h("td", null, () => ORIGINS[setting.value.origin] ?? setting.value.origin, h("span", { class: "labels" }, change)),
  );
}

/** @param {unknown} value */
const text = (value) => (typeof value === "string" && value ? value : JSON.stringify(value));
