// Draws the key space as a strip with two lanes over one axis: placement rule, and problems with operators.

/** @typedef {import("../types.d.ts").KeyMap} KeyMap */
/** @typedef {{from: number, to: number}} View in cells, with fractions */
/** @typedef {{map: KeyMap, view: View, cursor: number, band: View | null}} Scene */

/** The lanes from top to bottom, with their heights in CSS pixels. Their names are next to the canvas. */
export const LANES = /** @type {const} */ ([
  ["rule", 18],
  ["trouble", 26],
]);
const GAP = 4;
/** Height of all lanes, in CSS pixels. */
export const HEIGHT = LANES.reduce((sum, [, height]) => sum + height + GAP, -GAP);
/** Smallest width of a problem, however many cells share a pixel. */
const TROUBLE_MIN_PX = 3;
/**
 * Height of the gap in the bar of an unavailable Region, relative to the lane. Color-blind users recognize the broken
 * bar.
 */
const BROKEN = 0.3;

/** The colours of the current theme. @param {HTMLElement} canvas */
function palette(canvas) {
  const style = getComputedStyle(canvas);
  const of = (/** @type {string} */ name) => style.getPropertyValue(`--${name}`);
  return {
    paper: of("raised"),
    ground: of("soft"),
    ink: of("ink"),
    rule: [of("rule"), of("line")],
    warn: of("attention"),
    risk: of("degraded"),
    unavailable: of("unavailable"),
    operator: of("planned"),
  };
}
/** @typedef {ReturnType<typeof palette>} Colours */

/** @param {HTMLCanvasElement} canvas @param {Scene} scene */
export function draw(canvas, scene) {
  const ratio = devicePixelRatio || 1;
  const width = canvas.clientWidth;
  if (canvas.width !== Math.round(width * ratio)) canvas.width = Math.round(width * ratio);
  if (canvas.height !== Math.round(HEIGHT * ratio)) canvas.height = Math.round(HEIGHT * ratio);
  const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d", { alpha: false }));
  context.setTransform(ratio, 0, 0, ratio, 0, 0);
  const colours = palette(canvas);
  context.fillStyle = colours.paper;
  context.fillRect(0, 0, width, HEIGHT);
  let top = 0;
  for (const [lane, height] of LANES) {
    context.fillStyle = colours.ground;
    context.fillRect(0, top, width, height);
    cells(scene, width, ratio, (cell, x, w) => PAINT[lane](context, scene, colours, cell, x, w, top, height));
    top += height + GAP;
  }
  band(context, scene, colours, width);
  cursor(context, scene, colours, width);
}

/**
 * Calls `paint` for each visible cell.
 * @param {Scene} scene @param {number} width @param {number} ratio
 * @param {(cell: number, x: number, w: number) => void} paint
 */
function cells({ map, view }, width, ratio, paint) {
  const scale = width / (view.to - view.from);
  const last = Math.min(map.regions.length, Math.ceil(view.to));
  for (let cell = Math.max(0, Math.floor(view.from)); cell < last; cell += 1) {
    // Round to whole device pixels, so that there are no gaps between cells. If cells are wide enough, leave one pixel
    // between them.
    const x = Math.round((cell - view.from) * scale * ratio) / ratio;
    const end = Math.round((cell + 1 - view.from) * scale * ratio) / ratio;
    paint(cell, x, scale > 6 ? end - x - 1 : Math.max(end - x, 1 / ratio));
  }
}

/** @typedef {(context: CanvasRenderingContext2D, scene: Scene, colours: Colours, cell: number, x: number, w: number, top: number, height: number) => void} Paint */

/** @type {Record<typeof LANES[number][0], Paint>} */
const PAINT = {
  rule(context, { map }, colours, cell, x, w, top, height) {
    context.fillStyle = colours.rule[map.rule[cell] % colours.rule.length];
    context.fillRect(x, top, w, height);
  },
  trouble(context, { map }, colours, cell, x, w, top, height) {
    const wide = Math.max(w, TROUBLE_MIN_PX);
    const trouble = map.trouble[cell];
    if (trouble) {
      const isUnavailable = trouble.unavailable > 0;
      const bad = isUnavailable || (trouble.missing ?? 0) + (trouble.down ?? 0) + (trouble.holes ?? 0) > 0;
      context.fillStyle = isUnavailable ? colours.unavailable : bad ? colours.risk : colours.warn;
      // Severe problems fill the lane, and others half of it. So the shape shows the severity too, not only the color.
      context.fillRect(x, top, wide, bad ? height : height / 2);
      if (isUnavailable) {
        context.fillStyle = colours.ground;
        context.fillRect(x, top + (height * (1 - BROKEN)) / 2, wide, height * BROKEN);
      }
    }
    if (map.ops[cell]) {
      context.fillStyle = colours.operator;
      context.fillRect(x, top + height - 7, wide, 7);
    }
  },
};

/**
 * The range that the user is selecting.
 * @param {CanvasRenderingContext2D} context @param {Scene} scene @param {Colours} colours @param {number} width
 */
function band(context, { view, band }, colours, width) {
  if (!band) return;
  const scale = width / (view.to - view.from);
  context.fillStyle = colours.ink;
  context.globalAlpha = 0.25;
  context.fillRect((band.from - view.from) * scale, 0, (band.to - band.from) * scale, HEIGHT);
  context.globalAlpha = 1;
}

/** @param {CanvasRenderingContext2D} context @param {Scene} scene @param {Colours} colours @param {number} width */
function cursor(context, { view, cursor }, colours, width) {
  if (cursor < 0) return;
  const scale = width / (view.to - view.from);
  const x = (cursor - view.from) * scale;
  context.strokeStyle = colours.ink;
  context.lineWidth = 2;
  context.strokeRect(x, 1, Math.max(scale, 3), HEIGHT - 2);
}
