// Building blocks of all pages: status marks, links, commands to copy, ages and panels.

import { each, h, signal } from "./lib/dom.js";
import { clock, count, known, moment, span, stamp } from "./lib/format.js";
import { now, paused } from "./live.js";

/** @typedef {import("./types.d.ts").Subject} Subject */

/** How long "copied" is shown. */
const COPIED_MS = 1_500;
/** Severity of the words for states of operators and replicas. */
const SEVERITY = /** @type {Record<string, string>} */ ({
  finished: "ok",
  success: "ok",
  healthy: "ok",
  timeout: "attention",
  disconnected: "down",
  draining: "planned",
  waiting: "learning",
  pending: "attention",
  down: "down",
  failed: "attention",
  unavailable: "unavailable",
  running: "ok",
});
/** The severities of the server, and `planned`, which the page uses for drains, joins and holds. */
const ORDER = ["at-risk", "down", "degraded", "blocked", "attention", "planned", "learning", "ok"];

/** The position of a severity word, the worst first. Unknown words rank like "learning". @param {string} word */
export function rank(word) {
  const found = ORDER.indexOf(word);
  return found < 0 ? ORDER.indexOf("learning") : found;
}

/**
 * A shape in the color of `severity`. The caller shows the word next to it.
 * @param {string | (() => string)} severity @param {string | (() => string | undefined)} [icon] replaces the usual shape
 */
export function mark(severity, icon) {
  return h("span", { class: "mark", "aria-hidden": "true", "data-severity": severity, "data-icon": icon });
}

/** @param {{severity?: string | null}} check or the event of one */
export const severityOf = ({ severity }) => severity ?? "learning";

/**
 * A state as shape and word. An unknown word is shown as it is.
 * @param {() => string} word @param {() => string} [severity] @param {() => string | undefined} [icon]
 */
export function state(word, severity = () => SEVERITY[word()] ?? "learning", icon) {
  return h("span", { class: "state", "data-severity": severity }, mark(severity, icon), word);
}

/** An older server sends no headline. @param {import("./types.d.ts").Check} check */
export const headline = (check) => check.headline || check.summary;

/** Groups items in the order in which their keys first occur. @template T, K @param {T[]} items @param {(item: T) => K} key */
export function groupBy(items, key) {
  /** @type {Map<K, T[]>} */
  const groups = new Map();
  for (const item of items) groups.get(key(item))?.push(item) ?? groups.set(key(item), [item]);
  return groups;
}

/** Such as "store 4", "stores 4 and 5" or "12 stores". @param {number[]} ids */
export function storeNames(ids) {
  if (ids.length === 1) return `store ${ids[0]}`;
  return ids.length === 2 || ids.length === 3 ? `stores ${ids.slice(0, -1).join(", ")} and ${ids.at(-1)}` : `${count(ids.length)} stores`;
}

/** @param {number} id */
export const storeLink = (id) => h("a", { href: `#/store/${id}`, class: "id" }, `store ${id}`);
/** @param {number} id */
export const regionLink = (id) => h("a", { href: `#/region/${id}`, class: "id" }, `region ${id}`);

/** A link to the explanation and the remedy of a health check. @param {string} code @param {import("./lib/dom.js").Child} text */
export const helpLink = (code, text) => h("a", { href: `#/help/${encodeURIComponent(code)}`, class: "explain" }, text);

/** The address of the page about a subject. @param {Subject | null | undefined} subject */
export function subjectPlace(subject) {
  if (subject?.region !== undefined && subject.region !== null) return `#/region/${subject.region}`;
  if (subject?.store !== undefined && subject.store !== null) return `#/store/${subject.store}`;
  if (subject?.stores) return `#/store/${encodeURIComponent(subject.stores)}`;
  if (subject?.rule) return `#/rules?${new URLSearchParams({ name: subject.rule })}`;
  if (subject?.member) return "#/members";
  if (subject?.range) return `#/keys?start=${subject.range.split("..")[0]}&end=${subject.range.split("..")[1] ?? ""}`;
  return null;
}

/** @param {Subject | null | undefined} subject */
export function subjectText(subject) {
  return named(subject).join(" ");
}

/**
 * The subject as a flag of `pd-ctl`. It is quoted if necessary, because users can choose any name.
 * @param {Subject | null | undefined} subject
 */
export function subjectFlag(subject) {
  const [kind, id] = named(subject);
  if (!kind) return "";
  const text = String(id);
  return ` --${kind} ${/^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`}`;
}

/** @param {Subject | null | undefined} subject */
function named(subject) {
  return Object.entries(subject ?? {}).find(([, value]) => value !== null && value !== undefined) ?? [];
}

/**
 * Links to the subjects that `read` returns. A link is kept as long as its subject is in the list.
 * @param {() => Subject[]} read
 */
export function subjects(read) {
  const list = h("span", null);
  each(list, read, subjectText, (item) => h("span", null, subjectLink(item.peek()), " "));
  return list;
}

/** @param {Subject} subject */
export function subjectLink(subject) {
  const place = subjectPlace(subject);
  return place
    ? h("a", { href: place, class: "id" }, subjectText(subject))
    : h("span", { class: "id" }, subjectText(subject));
}

/**
 * Returns `text` with a link at the name of its subject, or after the text if it does not contain the name.
 * @param {string} text @param {Subject | null | undefined} subject
 */
export function naming(text, subject) {
  if (!subject) return [text];
  const name = subjectText(subject);
  // Users choose the names of members and rules, so these must not be used as patterns.
  const at = /^\w+ \d+$/.test(name) ? text.search(new RegExp(`\\b${name}\\b`)) : -1;
  if (at < 0) return [text, " ", subjectLink(subject)];
  return [text.slice(0, at), subjectLink(subject), text.slice(at + name.length)];
}

/** The store as a subject if there is exactly one. @param {number[] | undefined} ids */
export const onlyStore = (ids) => (ids?.length === 1 ? { store: ids[0] } : null);

/**
 * The text that was copied last, and the result. A line that is rendered again therefore still shows it.
 * @type {import("./lib/dom.js").Signal<{text: string, word: string} | null>}
 */
const copied = signal(/** @type {{text: string, word: string} | null} */ (null));

/** A command line with a button that copies it. A `why` command also links to the page with its output. @param {string} text */
export function command(text) {
  const button = h(
    "button",
    { type: "button", class: "copy", "aria-label": `Copy: ${text}`, onclick: () => copy(text, button) },
    () => (copied.value?.text === text ? copied.value.word : "copy"),
  );
  const [, page, argument] = /^pd-ctl why (store|region) ([\w=,.:/-]+)$/.exec(text) ?? [];
  const place = page && `#/${page}/${encodeURIComponent(argument)}`;
  const code = h("code", null, text);
  const isElsewhere = place && place !== location.hash.split("?")[0];
  return h("span", { class: "command" }, isElsewhere ? h("a", { href: `${place}?why=1` }, code) : code, button);
}

/** @typedef {import("./types.d.ts").Step} Step */

/** The steps that the server suggests. An older one sends only `next`. @param {{next: string[], steps?: Step[]} | null | undefined} advice */
export function suggestions(advice) {
  return (advice?.steps ?? advice?.next.map((action) => ({ action })) ?? []).map(suggestion);
}

/** @param {Partial<Step> & {action: string}} step */
function suggestion({ action, only_if, irreversible }) {
  const caution = `only if ${only_if}${irreversible ? ", as this cannot be undone" : ""}`;
  return only_if ? h("span", { class: "conditional" }, command(action), h("span", { class: "quiet" }, caution)) : command(action);
}

/**
 * Copies `text` to the clipboard. If that is not allowed, selects the text.
 * @param {string} text @param {HTMLElement} button
 */
async function copy(text, button) {
  let word = "copied";
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Without a secure origin there is no clipboard. The user can copy the selected text with one key.
    const code = button.parentElement?.querySelector("code");
    if (code) getSelection()?.selectAllChildren(code);
    word = code ? "selected" : "no clipboard";
  }
  const mine = { text, word };
  copied.value = mine;
  setTimeout(() => copied.peek() === mine && (copied.value = null), COPIED_MS);
}

/** The age of a time. The tooltip shows the exact time. @param {() => number | null | undefined} at */
export function ago(at, word = "ago") {
  return h("time", { class: "age", title: () => moment(at()) }, () => {
    const then = at();
    if (then === null || then === undefined) return "never";
    const passed = Math.max(0, now.value - then);
    // Milliseconds would change every second without telling anything.
    return passed < 1_000 ? "just now" : `${span(passed)} ${word}`.trim();
  });
}

/** The time of day, with the date if it could be mistaken for another day. @param {number} at */
const timeText = (at) => (Math.abs(now.value - at) > 12 * 3_600_000 ? stamp(at) : clock(at));

/** A time and its age, such as "12:03:07 UTC (4 m)". @param {number | null | undefined} at */
export function since(at, beforeAge = "") {
  return h("time", { class: "age", title: moment(at) }, () =>
    at === null || at === undefined ? "unknown" : `${timeText(at)} (${beforeAge}${span(Math.max(0, now.value - at))})`,
  );
}

/** A time in the future, such as "12:03:07 UTC (in 4 m)". @param {number | null | undefined} at */
export function until(at) {
  return h("time", { class: "age", title: moment(at) }, () =>
    at === null || at === undefined ? "unknown" : `${timeText(at)} (in ${span(Math.max(0, at - now.value))})`,
  );
}

/** One entry of a definition list. @param {string} term @param {...import("./lib/dom.js").Child} value */
export function fact(term, ...value) {
  return h("div", null, h("dt", null, term), h("dd", null, ...value));
}

/** The number of items, for a heading. @param {() => number} read */
export const counted = (read) => h("span", { class: "counted" }, () => (read() ? ` ${count(read())}` : ""));

/**
 * Links that choose one of `values`.
 * @param {string} name @param {readonly string[]} values @param {string} present @param {(value: string) => string} place
 */
export function chips(name, values, present, place) {
  const chip = (/** @type {string} */ value) =>
    h("a", { class: "chip", href: () => place(value), "aria-current": value === present ? "true" : null }, value);
  return h("span", { class: "choices" }, `${name} `, h("span", { class: "switch" }, ...values.map(chip)));
}

/**
 * A table whose caption is only for screen readers.
 * @param {string} name its class @param {string} caption @param {string[]} heads @param {HTMLElement} body
 * @param {number[]} [numbers] the columns that hold numbers
 */
export function rowsTable(name, caption, heads, body, numbers = []) {
  const cells = heads.map((text, at) => h("th", { scope: "col", class: numbers.includes(at) ? "number" : null }, text));
  const head = h("thead", null, h("tr", null, ...cells));
  return h("table", { class: `rows ${name}` }, h("caption", { class: "spoken" }, caption), head, body);
}

let titles = 0;

/**
 * A section with a heading.
 * @param {import("./lib/dom.js").Child} title @param {...import("./lib/dom.js").Child} children
 */
export function panel(title, ...children) {
  const id = `title-${(titles += 1)}`;
  return h("section", { class: "panel", "aria-labelledby": id }, h("h2", { id }, title), ...children);
}

/** Puts links or controls beside the heading of a panel. @param {HTMLElement} box @param {...Node} tools */
export function withTools(box, ...tools) {
  const title = /** @type {Element} */ (box.firstElementChild);
  box.prepend(h("div", { class: "panel-head" }, title, ...tools));
  return box;
}

/**
 * A button that shows `step` more rows of a list. It is hidden if all are shown.
 * @param {import("./lib/dom.js").Signal<number>} size the number of shown rows @param {() => number} total
 */
export function showMore(size, total, step = size.peek()) {
  return h(
    "button",
    { type: "button", class: "more", hidden: () => total() <= size.value, onclick: () => (size.value += step) },
    () => (total() > size.value ? `show ${count(Math.min(step, total() - size.value))} more of ${count(total())}` : ""),
  );
}

/** A text that explains why a section is empty, and what will fill it. @param {import("./lib/dom.js").Child} text */
export function empty(text) {
  return h("p", { class: "empty" }, text);
}

/**
 * The error of one panel, with request, code, request ID and a button to retry.
 * @param {any} error @param {() => void} retry
 */
export function trouble(error, retry) {
  const { path = "", status = 0, code = "", request = "" } = error.details ?? {};
  const place =
    path && `GET ${new URL(path, "http://member/dashboard/pd/api/v2/").pathname.replace("/dashboard/", "/")}`;
  const facts = [place, status && `status ${status}`, code, request && `request ${request}`];
  return h(
    "div",
    { class: "trouble", role: "alert" },
    h("p", null, mark("attention"), h("strong", null, String(error.message ?? error))),
    h("p", { class: "quiet" }, facts.filter(Boolean).join(" · ")),
    h("button", { type: "button", onclick: retry }, "try again"),
  );
}

/** Shown until the first data arrives. It becomes visible only after a short delay. */
export const skeleton = () =>
  h("div", { class: "skeleton", role: "status" }, () => (paused.value ? "Paused before the data arrived. Press Space to resume." : "loading"));

/**
 * A bar that is filled to a share from 0 to 1.
 * @param {() => number | null} share @param {string | null} name null hides the bar from screen readers
 * @param {() => string | undefined} [severity]
 */
export function bar(share, name, severity) {
  const percent = () => Math.floor(Math.round(1_000 * Math.max(0, Math.min(1, share() ?? 0))) / 10);
  const label = () => `${name}: ${known(share()) ? `${percent()} %` : "not known"}`;
  return h(
    "span",
    { class: () => (known(share()) ? "bar" : "bar unknown"), "data-severity": severity, ...(name && { role: "img", "aria-label": label }) },
    h("span", { class: "fill", style: () => ({ width: `${percent()}%` }) }),
  );
}
