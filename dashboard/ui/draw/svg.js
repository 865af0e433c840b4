// Creates the elements and paths of SVG drawings.

/** @param {string} tag @param {Record<string, string>} attributes @param {...SVGElement} children */
export function shape(tag, attributes, ...children) {
  const element = /** @type {SVGElement} */ (document.createElementNS("http://www.w3.org/2000/svg", tag));
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/**
 * A line in a box of 100 by 100, from 0 at the bottom to `top`. Unknown values leave a gap instead of being drawn as 0.
 * @param {(number | null)[]} series @param {number} top
 */
export function path(series, top) {
  const step = 100 / Math.max(1, series.length - 1);
  const point = (/** @type {number} */ value, /** @type {number} */ at) => `${(at * step).toFixed(2)} ${(100 - (100 * value) / (top || 1)).toFixed(2)}`;
  // The empty first segment makes a value between two gaps visible as a dot.
  return series.map((value, at) => (value === null ? "" : (series[at - 1] ?? null) === null ? `M${point(value, at)}h0` : `L${point(value, at)}`)).join("");
}

/**
 * Lines that stretch to fill their element. The area below the first one is filled.
 * @param {(number | null)[][]} lines @param {number} top @param {string} name for screen readers
 */
export function plot(lines, top, name) {
  const paths = lines.map((series) => path(series, top));
  const area = paths[0].replace(/M([\d.]+)[^M]*/g, (stretch, x) => `${stretch}V100H${x}Z`);
  return shape(
    "svg",
    { class: "plot", viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": name },
    shape("path", { d: area, class: "area" }),
    ...paths.map((d, at) => shape("path", { d, class: `line-${at}` })),
  );
}
