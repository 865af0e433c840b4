// Keyboard shortcuts, the search for IDs, addresses, labels, tables and keys, and the help that lists the shortcuts.

import { h } from "./lib/dom.js";
import { keyHex } from "./keytext.js";
import * as live from "./live.js";

/** The second key after `g`, with its page. */
const PAGES = /** @type {Record<string, [string, string]>} */ ({
  o: ["overview", "Overview"],
  e: ["events", "Events"],
  s: ["stores", "Stores"],
  t: ["tables", "Tables"],
  k: ["keys", "Key space"],
  r: ["rules", "Rules"],
  p: ["operators", "Operators"],
  m: ["members", "Members"],
});
const HELP = [
  ["/", "search: store, region, address, label, table, key in hex or text"],
  [`g then ${Object.keys(PAGES).join(" ")}`, Object.values(PAGES).map(([, name]) => name).join(", ")],
  ["j k", "next and previous row"],
  ["← ↑ → ↓", "select a store in the picture, or a cell in a map"],
  ["Enter", "open the row"],
  ["w", "why: the planner's reasons for the row or this page"],
  ["y", "copy a link to this view"],
  ["Space", "pause or resume"],
  ["?", "this help"],
  ["Esc", "close, or leave the search"],
];
/** Labels or several store IDs, such as `zone=z1` or `4,7`. */
const SELECTOR = /^(?=.*[=,])(\d+|[\w./-]+=[\w./-]+)(,(\d+|[\w./-]+=[\w./-]+))*$/;
/** A table of TiDB, such as `shop.orders`, `t_118`, `table 118` or `keyspace 1, table 118`. */
const TABLE = /^(keyspace \d+, *)?((t_|table )\d+|(?!\d+\.)[^.:]+\.[^.:]+)$/;
/** A text that may be a table without its database, such as `orders`. */
const NAME = /^[\p{L}_$][\p{L}\p{N}_$-]*$/u;
/** Key in the browser's storage. It exists if the user has turned off single-key shortcuts. */
const OFF = "shortcuts-off";

/** Whether the last key was `g`. The next key then selects the page, however long it takes. */
let going = false;

export function start() {
  document.addEventListener("keydown", onKey);
  // Set when the shortcuts work.
  document.body.dataset.shortcuts = "on";
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const target = /** @type {HTMLElement} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
  if (/^(INPUT|SELECT|TEXTAREA)$/.test(target.tagName)) {
    if (event.key === "Escape") target.blur();
    return;
  }
  if (off()) return;
  // Enter and Space must keep working on controls, and the arrow keys on the map.
  const control = target.closest("button, summary, a");
  if ((event.key === "Enter" || event.key === " ") && control) return;
  if (act(event.key)) event.preventDefault();
}

/** @param {string} key @returns {boolean} whether the key has a function */
function act(key) {
  if (going) {
    going = false;
    const page = PAGES[key]?.[0];
    if (page) location.hash = `#/${page}`;
    return page !== undefined;
  }
  const row = /** @type {HTMLElement | null} */ (document.activeElement?.closest("[data-row]") ?? null);
  switch (key) {
    case "/":
      find();
      return true;
    case "?":
      help();
      return true;
    case "g":
      going = true;
      return true;
    case "j":
      step(row, 1);
      return true;
    case "k":
      step(row, -1);
      return true;
    case "Enter":
      return follow(row?.dataset.open ?? row?.querySelector("a")?.getAttribute("href"));
    case "w":
      // A small tile is not a row, because j and k would have to pass a thousand of them.
      return follow(document.activeElement?.closest("[data-why]")?.getAttribute("data-why") ?? whyHere());
    case "y":
      copyLink();
      return true;
    case " ":
      live.pause(!live.paused.peek());
      return true;
    default:
      return false;
  }
}

/** The target of "why" if no row has the focus: the question of this page, or that of its first cause. */
function whyHere() {
  const here = /** @type {HTMLElement | null} */ (document.querySelector("main [data-why-here]"));
  const cause = /** @type {HTMLElement | null} */ (document.querySelector("main .cause[data-why]"));
  return here?.dataset.whyHere ?? cause?.dataset.why;
}

/** @param {string | null | undefined} place */
function follow(place) {
  if (!place) return false;
  if (place.startsWith("#why-")) document.getElementById(place.slice(1))?.focus();
  else location.hash = place;
  return true;
}

/** @param {HTMLElement | null} row @param {number} by */
function step(row, by) {
  const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("main [data-row]")]).filter(
    (it) => it.offsetParent !== null,
  );
  const at = row ? rows.indexOf(row) : by > 0 ? -1 : rows.length;
  rows[Math.max(0, Math.min(rows.length - 1, at + by))]?.focus();
}

async function copyLink() {
  const announce = /** @type {HTMLElement} */ (document.getElementById("announce"));
  try {
    await navigator.clipboard.writeText(location.href);
    announce.textContent = "Link copied.";
  } catch {
    announce.textContent = `The link: ${location.href}`;
  }
}

/** Used if the browser allows no storage. It then lasts as long as the page is open. */
let isOff = false;

function off() {
  try {
    return localStorage.getItem(OFF) !== null;
  } catch {
    return isOff;
  }
}

/** @param {boolean} on */
function turn(on) {
  isOff = !on;
  try {
    if (on) localStorage.removeItem(OFF);
    else localStorage.setItem(OFF, "1");
  } catch {
    // The setting lasts until the page is closed.
  }
}

/**
 * @typedef {HTMLDialogElement & {leave: () => void}} Box `leave` closes it at once, so that the next key goes to the page
 */

/** @param {string} title @param {HTMLElement[]} content @returns {Box} */
function dialog(title, content) {
  const back = /** @type {HTMLElement | null} */ (document.activeElement);
  const leave = () => {
    box.remove();
    back?.focus();
  };
  const close = h("button", { type: "button", class: "close", onclick: leave }, "close");
  const element = h("dialog", { "aria-label": title, onclose: leave }, h("h2", null, title), ...content, close);
  const box = Object.assign(/** @type {HTMLDialogElement} */ (element), { leave });
  document.body.append(box);
  box.showModal();
  return box;
}

export function help() {
  const box = h("input", {
    type: "checkbox",
    onchange: (/** @type {Event} */ event) => turn(/** @type {HTMLInputElement} */ (event.target).checked),
  });
  /** @type {HTMLInputElement} */ (box).checked = !off();
  const rows = HELP.map(([keys, text]) =>
    h("tr", null, h("th", { scope: "row" }, h("kbd", null, keys)), h("td", null, text)),
  );
  dialog("Keyboard", [
    h("table", { class: "help" }, h("caption", null, "These keys work on every page"), h("tbody", null, ...rows)),
    h("label", { class: "option" }, box, " single-key shortcuts"),
    h("p", null, h("a", { href: `${document.documentElement.dataset.api ?? ""}docs/` }, "API documents")),
  ]);
}

export function find() {
  const results = h("ul", { class: "found" });
  const input = /** @type {HTMLInputElement} */ (
    h("input", {
      type: "search",
      autocomplete: "off",
      spellcheck: "false",
      "aria-label": "Store, region, address, label, table or key",
      placeholder: "7 · 10.0.0.1:20160 · zone=z1 · orders · user01",
      oninput: () => show(),
    })
  );
  const show = () => {
    const places = candidates(input.value.trim());
    const links = places.map(([href, text]) => h("a", { href, onclick: () => box.leave() }, text));
    results.replaceChildren(...links.map((link) => h("li", null, link)));
  };
  const form = h(
    "form",
    {
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        const first = candidates(input.value.trim())[0];
        if (!first) return;
        box.leave();
        location.hash = first[0];
      },
    },
    input,
  );
  const box = dialog("Search", [form, results]);
  input.focus();
}

/** Places that `text` may refer to, the most likely first. @param {string} text @returns {[string, string][]} */
export function candidates(text) {
  if (text === "") return [];
  /** @type {[string, string][]} */
  const found = [];
  const stores = live.stores.peek()?.rows;
  const named = /^(store|region|s|r)[\s/:]*(\d{1,19})$/i.exec(text);
  const number = /^\d{1,19}$/.test(text) ? text : null;
  if (named) found.push([`#/${named[1][0].toLowerCase() === "s" ? "store" : "region"}/${named[2]}`, text]);
  if (number && stores?.has(Number(number))) found.push([`#/store/${number}`, `store ${number}`]);
  if (number) found.push([`#/region/${number}`, `region ${number}`]);
  if (number && !stores?.has(Number(number))) found.push([`#/store/${number}`, `store ${number}`]);
  for (const store of stores?.values() ?? []) {
    if (found.length < 8 && store.address.includes(text) && !number)
      found.push([`#/store/${store.id}`, `store ${store.id} at ${store.address}`]);
  }
  const selector = text.replaceAll(" ", "");
  if (SELECTOR.test(selector)) found.push([`#/store/${encodeURIComponent(selector)}`, `stores ${selector}`]);
  else if (TABLE.test(text)) found.push([`#/table/${encodeURIComponent(text)}`, `the table ${text.replace(/^table /, "")}`]);
  else if (NAME.test(text) && !named) found.push([`#/table/${encodeURIComponent(text)}?else=key`, `the table ${text}`]);
  found.push([`#/keys?key=${keyHex(text)}`, `the key ${text}`]);
  return found;
}
