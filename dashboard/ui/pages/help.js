// The page "Help": what each health check means and what to do about it. The server supplies the texts of docs/health.md.

import { h, signal } from "../lib/dom.js";
import { opening } from "../lib/format.js";
import { health } from "../live.js";
import { empty, groupBy, helpLink, panel, severityOf, skeleton, state, suggestions, trouble, withTools } from "../parts.js";

/** @typedef {import("../lib/router.js").Place} Place */
/** @typedef {{code: string, severity: string, meaning: string, threshold: string, remedy: string}} Entry */
/** @typedef {{text: string, isCode?: boolean}} Piece */

const entries = signal(/** @type {Entry[] | null} */ (null));
const failure = signal(/** @type {unknown} */ (null));

/** @type {string[]} */
export const topics = [];
/** @param {Place} place */
export const title = ({ argument }) => argument.toUpperCase() || "Help";

/** @param {Place} place */
export function page(place) {
  if (!entries.peek()) load();
  const content = () => {
    if (!entries.value) return failure.value ? trouble(failure.value, load) : skeleton();
    return place.argument ? explanation(entries.value, title(place)) : [manual(), index(entries.value)];
  };
  return [h("div", { class: "manual" }, content)];
}

async function load() {
  failure.value = null;
  try {
    const response = await fetch(new URL("../codes.json", import.meta.url));
    if (!response.ok) throw new Error(`The server responded with status ${response.status}. Reload the page.`);
    entries.value = await response.json();
  } catch (error) {
    failure.value = error;
  }
}

/** @param {Entry[]} all @param {string} code */
function explanation(all, code) {
  const back = h("p", null, h("a", { href: "#/help" }, "All health checks"));
  const entry = all.find((it) => it.code === code);
  if (!entry) return [empty(`This version has no health check “${code}”.`), back];

  /** @param {Piece} piece */
  const node = ({ text, isCode }) => {
    if (!isCode) return text;
    return all.some((it) => it.code === text) ? helpLink(text, h("code", null, text)) : h("code", null, text);
  };
  /** @param {string} heading @param {string} markdown */
  const section = (heading, markdown) => (markdown ? [h("h3", null, heading), h("p", null, pieces(markdown).map(node))] : []);
  const checks = () => health.value?.checks.filter((it) => it.code === code) ?? [];
  const lines = () => checks().flatMap((it) => [h("p", { class: opening(it.summary) }, it.summary), h("div", { class: "next" }, suggestions(it))]);

  const box = panel("Health check", section("What it means", entry.meaning), section("When PD reports it", entry.threshold), section("What to do", entry.remedy));
  return [withTools(box, state(() => severityOf(entry), () => severityOf(entry))), h("div", { hidden: () => !checks().length }, panel("In this cluster", lines)), back];
}

/** @param {Entry[]} all the worst first */
function index(all) {
  /** @param {Entry} entry */
  const link = ({ code, meaning }) => {
    const [first] = pieces(meaning).map(({ text }) => text).join("").split(/(?<=\.) /);
    return h("li", null, helpLink(code, h("code", null, code)), h("div", { class: "quiet" }, first));
  };
  const groups = [...groupBy(all, severityOf)].flatMap(([severity, same]) => [
    h("h3", null, state(() => severity, () => severity)),
    h("ul", { class: "plain" }, same.map(link)),
  ]);
  return panel("Health checks", groups);
}

const manual = () =>
  panel(
    "Manual",
    h("p", null, "The manual is in the directory ", h("code", null, "docs"), " of the source. During an incident, start with ", h("code", null, "docs/on-call.md"), "."),
    h("p", null, h("a", { href: `${document.documentElement.dataset.api ?? ""}docs/` }, "API documents")),
  );

/**
 * Splits the Markdown of an entry into text and code. The manual has no address, so a link names its file instead.
 * @param {string} markdown @returns {Piece[]}
 */
export const pieces = (markdown) =>
  markdown
    .replace(/\[([^\]]+)\]\(([^)#]*)[^)]*\)/g, (_, text, file) => (file ? `${text} (see \`docs/${file}\`)` : text))
    .split("`")
    .map((text, at) => (at % 2 ? { text, isCode: true } : { text }));
