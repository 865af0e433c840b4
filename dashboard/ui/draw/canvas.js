// Keeps a canvas up to date.

import { effect, onEnd } from "../lib/dom.js";

/**
 * Calls `paint` now, and whenever the size of the canvas, the theme or a signal that it has read changes.
 * @param {HTMLCanvasElement} canvas @param {(dark: boolean) => void} paint
 */
export function keepPainted(canvas, paint) {
  const theme = matchMedia("(prefers-color-scheme: dark)");
  const again = () => paint(theme.matches);
  effect(again);
  const size = new ResizeObserver(again);
  size.observe(canvas);
  theme.addEventListener("change", again);
  onEnd(() => {
    size.disconnect();
    theme.removeEventListener("change", again);
  });
}
