// Arrows between the tiles of stores, for the replicas that move.

import { effect, onEnd, signal } from "../lib/dom.js";
import { shape } from "./svg.js";

/** More arrows would hide the tiles. */
const ARROWS_MAX = 10;
/** Length of an arrow's head, in pixels. */
const HEAD_PX = 7;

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
    const centre = (/** @type {number | null} */ id) => {
      const box = picture.querySelector(`[data-store="${id}"]`)?.getBoundingClientRect();
      return box && { x: box.x + box.width / 2 - frame.x, y: box.y + box.height / 2 - frame.y };
    };
    const paths = shown.flatMap((it) => {
      const [from, to] = [centre(it.from), centre(it.to)];
      return from && to ? arrow(from, to) : [];
    });
    layer.replaceChildren(...paths.map((d) => shape("path", { d })));
  });
  return layer;
}

/** A path that bends to its left, so that opposite moves do not cover each other. @param {{x: number, y: number}} from @param {{x: number, y: number}} to */
function arrow(from, to) {
  const bend = { x: (from.x + to.x) / 2 + (to.y - from.y) / 5, y: (from.y + to.y) / 2 - (to.x - from.x) / 5 };
  const angle = Math.atan2(to.y - bend.y, to.x - bend.x);
  const barb = (/** @type {number} */ turn) => `${to.x - HEAD_PX * Math.cos(angle + turn)} ${to.y - HEAD_PX * Math.sin(angle + turn)}`;
  return `M${from.x} ${from.y}Q${bend.x} ${bend.y} ${to.x} ${to.y}M${barb(0.5)}L${to.x} ${to.y}L${barb(-0.5)}`;
}
