// Arrows between the tiles of stores, for the replicas that move.

import { effect, onEnd, signal } from "../lib/dom.js";
import { shape } from "./svg.js";

/** More arrows would hide the tiles. */
const ARROWS_MAX = 10;
/** Length of an arrow's head, in pixels. */
const HEAD_PX = 7;
/** An arrow ends at this part of the way from a tile's centre to its edge, so that the number stays readable. */
const REACH = 0.85;

/** @typedef {{x: number, y: number}} Point */
/** @typedef {Point & {width: number, height: number}} Tile its centre and its size */

/** A layer that covers `picture`. @param {HTMLElement} picture @param {() => import("../moves.js").Move[]} moves */
export function arrows(picture, moves) {
  const layer = shape("svg", { class: "arrows", "aria-hidden": "true" });
  const resized = signal(0);
  const size = new ResizeObserver(() => (resized.value = resized.peek() + 1));
  size.observe(picture);
  onEnd(() => size.disconnect());
  effect(() => {
    const shown = moves().filter((it) => it.what === "replica" && it.from).slice(0, ARROWS_MAX);
    if (!resized.value || !shown.length) return layer.replaceChildren();
    const frame = picture.getBoundingClientRect();
    const tile = (/** @type {number | null} */ id) => {
      const box = picture.querySelector(`[data-store="${id}"]`)?.getBoundingClientRect();
      return box && { x: box.x + box.width / 2 - frame.x, y: box.y + box.height / 2 - frame.y, width: box.width, height: box.height };
    };
    const paths = shown.flatMap((it) => {
      const [from, to] = [tile(it.from), tile(it.to)];
      return from && to ? arrow(from, to) : [];
    });
    layer.replaceChildren(...paths.map((d) => shape("path", { d })));
  });
  return layer;
}

/** A path that bends to its left, so that opposite moves do not cover each other. @param {Tile} from @param {Tile} to */
export function arrow(from, to) {
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  // Between neighbours, only a wide bend leaves room for the head.
  const bulge = Math.max(0.2, from.height / (Math.hypot(dx, dy) || 1));
  const bend = { x: from.x + dx / 2 + dy * bulge, y: from.y + dy / 2 - dx * bulge };
  const [start, end] = [rim(from, bend), rim(to, bend)];
  const angle = Math.atan2(end.y - bend.y, end.x - bend.x);
  const barb = (/** @type {number} */ turn) => `${end.x - HEAD_PX * Math.cos(angle + turn)} ${end.y - HEAD_PX * Math.sin(angle + turn)}`;
  return `M${start.x} ${start.y}Q${bend.x} ${bend.y} ${end.x} ${end.y}M${barb(0.5)}L${end.x} ${end.y}L${barb(-0.5)}`;
}

/** The point just inside the tile's edge that faces `towards`. @param {Tile} tile @param {Point} towards @returns {Point} */
function rim({ x, y, width, height }, towards) {
  const [dx, dy] = [towards.x - x, towards.y - y];
  const part = REACH * Math.min(1, width / 2 / Math.abs(dx), height / 2 / Math.abs(dy)) || 0;
  return { x: x + dx * part, y: y + dy * part };
}
