// Draws the heat map, which has a row for each key range and a column for each span of time.

/** @typedef {import("../types.d.ts").HeatMap} HeatMap */
/** @typedef {{map: HeatMap, rows: number, cells: Uint8Array}} Grid `cells` has one heat byte per cell, row after row */
/** @typedef {{from: number, to: number, text: string}} Label of the rows `from..to` */

/** Both scales run from blue through purple to red, and their contrast with the background rises with the load. */
const SCALES = {
  light: [[214, 226, 241], [165, 178, 224], [176, 116, 186], [204, 56, 88], [143, 13, 13]],
  dark: [[33, 50, 78], [62, 66, 134], [142, 68, 148], [226, 78, 88], [255, 138, 102]],
};

/** The tables of TiDB itself. They count as idle below this share of the highest load. */
const SYSTEM_TABLE = /^(mysql|sys|workload_schema)\./;
const IDLE_SHARE = 0.25;

/** Decodes the cells. If their text is too short, the remaining cells have no load. @param {HeatMap} map @returns {Grid} */
export function grid(map) {
  const rows = map.keys.length - 1;
  const cells = new Uint8Array(rows * map.columns);
  const raw = atob(map.cells.v);
  for (let at = 0; at < Math.min(cells.length, raw.length); at += 1) cells[at] = raw.charCodeAt(at);
  return { map, rows, cells };
}

/** Drops the columns before the first load, so that the time axis fits the data. @param {Grid} grid @returns {Grid} */
export function cropped({ map, rows, cells }) {
  const first = cells.reduce((least, byte, at) => (byte ? Math.min(least, at % map.columns) : least), map.columns - 1);
  return {
    map: { ...map, columns: map.columns - first, start_ms: map.start_ms + first * map.step_ms },
    rows,
    cells: cells.filter((_, at) => at % map.columns >= first),
  };
}

/** Folds neighbouring rows of idle system tables into one, which shows their highest load. @param {Grid} grid @returns {Grid} */
export function folded({ map, rows, cells }) {
  const row = (/** @type {number} */ at) => cells.subarray(at * map.columns, (at + 1) * map.columns);
  const isIdle = (/** @type {number} */ at) => SYSTEM_TABLE.test(map.tables[at] ?? "") && heatValue(peak(row(at)), map.cells) < IDLE_SHARE * map.cells.max;
  const starts = [...Array(rows).keys()].filter((at) => !(isIdle(at) && isIdle(at - 1)));
  const borders = [...starts, rows];
  const highest = starts.flatMap((from, at) => {
    const band = Array.from({ length: borders[at + 1] - from }, (_, offset) => row(from + offset));
    return [...band[0].keys()].map((column) => Math.max(...band.map((it) => it[column])));
  });
  const tables = starts.map((from, at) => (borders[at + 1] - from > 1 ? "idle system tables" : map.tables[from]));
  const indexes = starts.map((from, at) => (borders[at + 1] - from > 1 ? null : (map.indexes?.[from] ?? null)));
  return {
    map: { ...map, tables, indexes, keys: borders.map((at) => map.keys[at]), key_texts: borders.map((at) => map.key_texts[at]) },
    rows: starts.length,
    cells: Uint8Array.from(highest),
  };
}

/** The highest load at each time. Null where none was recorded. @param {Grid} grid */
export function overTime({ map, cells }) {
  const highest = new Uint8Array(map.columns);
  cells.forEach((byte, at) => (highest[at % map.columns] = Math.max(byte, highest[at % map.columns])));
  return [...highest].map((byte) => heatValue(byte, map.cells) || null);
}

/**
 * Converts a heat byte to its value. 0 means that no load was recorded.
 * @param {number} byte @param {{min: number, max: number}} lane
 */
export function heatValue(byte, { min, max }) {
  if (byte === 0) return 0;
  if (!(min > 0) || max <= min) return max;
  return min * (max / min) ** ((byte - 1) / 253);
}

/** Red, green and blue of a heat byte. @param {number} byte 1 to 254 @param {boolean} dark */
export function heatColour(byte, dark) {
  const scale = dark ? SCALES.dark : SCALES.light;
  const place = ((byte - 1) / 253) * (scale.length - 1);
  const low = Math.min(scale.length - 2, Math.floor(place));
  return scale[low].map((value, at) => Math.round(value + (scale[low + 1][at] - value) * (place - low)));
}

/** The highest heat byte among some cells. @param {Uint8Array} cells */
const peak = (cells) => cells.reduce((most, byte) => Math.max(most, byte), 0);

/**
 * The labels of the key axis: tables and their indexes, or else keys. If they would overlap, hotter and then larger ranges win.
 * @param {Grid} grid @param {number} room the number of labels that fit on the axis @returns {Label[]}
 */
export function labels({ map, rows, cells }, room) {
  /** @type {Label[]} */
  const all = [];
  for (let row = 0; row < rows; row += 1) {
    // An older server names no indexes.
    const table = map.indexes?.[row] ? `${map.tables[row]}, index ${map.indexes[row]}` : map.tables[row];
    if (table && table === all.at(-1)?.text) all[all.length - 1].to = row + 1;
    else all.push({ from: row, to: row + 1, text: table ?? map.key_texts[row] });
  }
  const ranked = all
    .map((it) => ({ it, heat: peak(cells.subarray(it.from * map.columns, it.to * map.columns)) }))
    .sort((a, b) => b.heat - a.heat || b.it.to - b.it.from - (a.it.to - a.it.from));
  const middle = (/** @type {Label} */ it) => (it.from + it.to) / 2;
  /** @type {Label[]} */
  const chosen = [];
  for (const { it } of ranked)
    if (chosen.every((other) => Math.abs(middle(other) - middle(it)) >= rows / room)) chosen.push(it);
  return chosen.sort((a, b) => a.from - b.from);
}

/**
 * Draws one pixel per cell, which the browser stretches. Cells without load stay transparent.
 * @param {HTMLCanvasElement} canvas @param {Grid} grid @param {boolean} dark
 */
export function draw(canvas, { map, rows, cells }, dark) {
  // On a narrow screen, a pixel shows the hottest of its columns, so that a short peak does not vanish.
  const width = Math.min(map.columns, canvas.clientWidth);
  if (!width || !rows) return;
  const colours = Array.from({ length: 256 }, (_, byte) => (byte ? [...heatColour(byte, dark), 255] : [0, 0, 0, 0]));
  const image = new ImageData(width, rows);
  const border = (/** @type {number} */ pixel) => Math.floor((pixel * map.columns) / width);
  for (let pixel = 0; pixel < width * rows; pixel += 1)
    image.data.set(colours[peak(cells.subarray(border(pixel), border(pixel + 1)))], 4 * pixel);
  Object.assign(canvas, { width, height: rows });
  canvas.getContext("2d")?.putImageData(image, 0, 0);
}
