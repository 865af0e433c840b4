// The picture of the cluster: zones, their hosts, and a tile for each store. The more stores there are, the smaller the tiles.

import { computed, each, h, signal } from "../lib/dom.js";
import { amount, some } from "../lib/format.js";
import { moves } from "../moves.js";
import { groupBy, mark, subjectPlace } from "../parts.js";
import { allStores, isSilent, traffic } from "../store-state.js";
import { flags, hostOf, troubleFirst, unusual, zoneLabel, zones } from "../zones.js";
import { arrows } from "./arrows.js";
import { card, describe, square } from "./tile.js";

/** @typedef {import("../store-state.js").Store} Store */
/** @typedef {import("../zones.js").Zone} Zone */
/** @typedef {(item: import("../lib/dom.js").Signal<Store>) => HTMLElement} Tile */

/** The sizes of tiles, each with the most stores that it is used for. @type {[string, number][]} */
const SIZES = [["cards", 12], ["numbered", 72], ["small", 330], ["tiny", Infinity]];
/** Up to this many zones stand side by side and keep their places. Of more, those in trouble come first. */
const ZONES_IN_A_ROW = 4;
/** If at most this many stores of a zone are unusual, their tiles are enlarged. */
const FEW = 6;

/** @param {() => Store[]} read sorted by ID @param {import("./tile.js").Colour} colour */
export function clusterPicture(read, colour) {
  const all = computed(read);
  const size = computed(() => all.value.length && SIZES.find(([, most]) => all.value.length <= most)?.[0]);
  const moving = computed(moves);
  // An even load fills half of each tile, so that it does not look like a limit.
  const fullLoad = computed(() => {
    const loads = all.value.flatMap(({ row }) => traffic(row) ?? []);
    return Math.max(0, ...loads, (2 * loads.reduce((sum, it) => sum + it, 0)) / (loads.length || 1));
  });
  const scale = { colour, fullLoad: () => fullLoad.value };
  // The usual number of stores on a host. It is 0 if hosts would say nothing, because all stores share one or each has its own.
  const perHost = computed(() => {
    const sizes = [...groupBy(all.value, hostOf).values()].map((it) => it.length).sort((a, b) => a - b);
    return sizes.length === 1 || sizes.length === all.value.length ? 0 : sizes[sizes.length >> 1];
  });
  const digits = computed(() => String(all.value.at(-1)?.row.id).length);
  const grouped = () => {
    const found = zones(all.value, zoneLabel(all.value));
    return found.length > ZONES_IN_A_ROW ? troubleFirst(found) : found;
  };
  const pointed = signal(0);
  const point = (/** @type {Event} */ event) => (pointed.value = Number(tileOf(event)?.dataset.store) || pointed.peek());
  const picture = () => {
    const name = size.value;
    // An empty picture would build a card for each store when the stores arrive, before it gets its new size.
    if (!name) return "";
    /** @type {Tile} */
    const tile = (item) => (name === "cards" ? card(item, scale, () => moving.value) : square(item, scale, name === "numbered"));
    const byHost = perHost.value > 0;
    const style = { "--per-host": perHost.value || 1, "--digits": digits.value };
    const list = h("div", { class: "zones" });
    each(list, grouped, (it) => it.selector ?? it.name, (item) => zone(item, tile, byHost, name !== "cards"));
    const box = h("div", { class: `picture ${name}`, style, onpointerover: point, onfocusin: point, onkeydown: step }, list);
    if (name !== "cards") box.append(arrows(box, () => moving.value));
    return box;
  };
  const readout = () => {
    const store = allStores().get(pointed.value);
    return store ? describe(store) : legend(all.value, scale, moving.value.some((it) => it.what === "replica"));
  };
  const leave = () => (pointed.value = 0);
  return h(
    "div",
    { hidden: () => all.value.length === 0, onpointerleave: leave, onfocusout: leave },
    picture,
    h("p", { class: "explained readout", hidden: () => size.value === "cards" }, readout),
  );
}

/** @param {import("../lib/dom.js").Signal<Zone>} item @param {Tile} tile @param {boolean} byHost @param {boolean} isDense */
function zone(item, tile, byHost, isDense) {
  const { name, selector } = item.peek();
  const tiles = (/** @type {() => Store[]} */ read) => {
    const box = h("div", { class: "tiles" });
    each(box, read, (it) => it.row.id, tile);
    return box;
  };
  const hosts = computed(() => [...groupBy(item.value.stores, hostOf)]);
  const body = h("div", { class: "hosts", role: "group", "aria-label": `Stores of ${name}${isDense ? ": arrow keys select one" : ""}`, tabindex: isDense && "0" });
  if (byHost) each(body, () => hosts.value, ([host]) => host, (it) => h("div", { class: "host" }, h("span", { class: "host-name" }, it.peek()[0]), tiles(() => it.value[1])));
  else body.append(tiles(() => item.value.stores));
  const isLost = () => item.value.stores.every(({ row }) => isSilent(row));
  return h(
    "div",
    {
      class: () => (unusual(item.value).flatMap((it) => it.stores).length <= FEW ? "zone few" : "zone"),
      "data-zone": selector,
      "data-severity": () => isLost() && unusual(item.value)[0]?.condition.severity,
    },
    h(
      "div",
      { class: "zone-head" },
      h("h3", null, selector ? h("a", { href: subjectPlace({ stores: selector }) }, h("span", { class: "quiet" }, `${selector.split("=")[0].split("/").at(-1)} `), name) : name),
      h("span", { class: "quiet" }, () => `${some(item.value.stores.length, "store")}${byHost ? `, ${some(hosts.value.length, "host")}` : ""}`),
      isDense && h("div", { class: "flags" }, () => flags(item.value)),
    ),
    body,
  );
}

/** Explains the tiles that the picture has now. @param {Store[]} stores @param {import("./tile.js").Scale} scale @param {boolean} hasArrows */
function legend(stores, { colour, fullLoad }, hasArrows) {
  const conditions = [...new Map(stores.map(({ conditions: [it] }) => [it.word, it])).values()];
  const parts = {
    state: () => conditions.map((it) => h("span", null, it.severity === "ok" ? h("span", { class: "swatch calm" }) : mark(it.severity, it.icon), it.word)),
    disk: () => [h("span", null, "Each tile is as full as the store's disk.")],
    load: () => [h("span", null, `A full tile reads and writes ${amount(fullLoad(), "bytes/s")}.`)],
  };
  return [...parts[colour](), hasArrows && h("span", null, "→ Replicas on the move")];
}

/** @param {Event} event @returns {HTMLElement | null} */
const tileOf = (event) => /** @type {HTMLElement} */ (event.target).closest(".tile");

/** Moves the focus to the nearest tile in the direction of an arrow key. @param {KeyboardEvent} event */
function step(event) {
  const [dx, dy] = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key] ?? [];
  const group = /** @type {HTMLElement} */ (event.target).closest(".hosts");
  if (dx === undefined || !group || event.altKey || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  const from = tileOf(event);
  if (!from) return /** @type {HTMLElement | null} */ (group.querySelector(".tile"))?.focus();
  const all = /** @type {NodeListOf<HTMLElement>} */ (/** @type {HTMLElement} */ (event.currentTarget).querySelectorAll(".tile"));
  const distance = (/** @type {HTMLElement} */ to) => {
    const [x, y] = [to.offsetLeft - from.offsetLeft, to.offsetTop - from.offsetTop];
    return x * dx + y * dy > 0 ? x * dx + y * dy + 4 * Math.abs(x * dy + y * dx) : Infinity;
  };
  [...all].reduce((best, it) => (distance(it) < distance(best) ? it : best), from).focus();
}
