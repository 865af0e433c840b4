// Formats numbers and durations for people. An unknown value is "?", never 0.

export const UNKNOWN = "?";
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
const NUMBERS = new Intl.NumberFormat("en-US", { maximumFractionDigits: 2 });
/** @type {[string, number][]} */
const SPANS = [["d", 86_400_000], ["h", 3_600_000], ["m", 60_000], ["s", 1_000]];

/** @param {number | null | undefined} value @returns {value is number} */
export const known = (value) => typeof value === "number" && Number.isFinite(value);

/** 4000 -> "4,000". Fractions keep at most two digits. @param {number | null | undefined} value */
export function count(value) {
  if (!known(value)) return UNKNOWN;
  return NUMBERS.format(Math.abs(value) >= 100 ? Math.round(value) : value);
}

/**
 * A number with its noun, such as "1 operator" or "4,000 operators".
 * @param {number | null | undefined} value @param {string} noun
 */
export const some = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/**
 * The class that capitalises a sentence of the server, unless it begins with a name such as `max-replicas` or `zone=z1`.
 * @param {string} [text]
 */
export const opening = (text = "") => (/^[a-z']+[,:]? /.test(text) ? "sentence" : null);

/** 1536 -> "1.5 KiB". @param {number | null | undefined} value */
export function bytes(value) {
  if (!known(value)) return UNKNOWN;
  const unit = Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, Math.abs(value))) / 10));
  const left = Math.abs(value) / 1024 ** unit;
  const text = left.toFixed(unit === 0 || left >= 100 ? 0 : 1).replace(/\.0$/, "");
  return `${value < 0 ? "-" : ""}${text} ${BYTE_UNITS[unit]}`;
}

/** A value with its unit. @param {number | null | undefined} value @param {string} unit such as `bytes/s`, `queries/s`, `/s` or none */
export function amount(value, unit) {
  if (!known(value)) return UNKNOWN;
  return unit.startsWith("bytes") ? bytes(value) + unit.slice(5) : count(value) + unit.replace(/^\w/, " $&");
}

/** A duration in its two largest units: 3,720,000 -> "1 h 2 m". @param {number | null | undefined} ms */
export function span(ms) {
  if (!known(ms)) return UNKNOWN;
  if (ms < 1_000) return `${Math.max(0, Math.round(ms))} ms`;
  const first = SPANS.findIndex(([, unit]) => ms >= unit);
  const [name, unit] = SPANS[first];
  const whole = Math.floor(ms / unit);
  const [nextName, nextUnit] = SPANS[first + 1] ?? ["", 0];
  const rest = nextUnit ? Math.floor((ms - whole * unit) / nextUnit) : 0;
  return rest && whole < 10 ? `${whole} ${name} ${rest} ${nextName}` : `${whole} ${name}`;
}

/** 834 -> "83.4 %". @param {number | null | undefined} permille */
export function share(permille) {
  if (!known(permille)) return UNKNOWN;
  // Round down, because 99.96 % is not 100 %.
  return `${(Math.floor(permille) / 10).toFixed(1).replace(/\.0$/, "")} %`;
}

/** Time of day in UTC. @param {number | null | undefined} ms since 1970 */
export function clock(ms) {
  if (!known(ms) || Math.abs(ms) > 8.64e15) return UNKNOWN;
  return `${new Date(ms).toISOString().slice(11, 19)} UTC`;
}

/** Day and time in UTC, such as "04 May 02:30:07 UTC". @param {number | null | undefined} ms */
export function stamp(ms) {
  return clock(ms) === UNKNOWN ? UNKNOWN : `${new Date(Number(ms)).toUTCString().slice(5, 11)} ${clock(ms)}`;
}

/** Date and time, in UTC and in the local time zone, for tooltips. @param {number | null | undefined} ms */
export function moment(ms) {
  if (!known(ms) || Math.abs(ms) > 8.64e15) return UNKNOWN;
  const date = new Date(ms);
  return `${date.toISOString().slice(0, 19).replace("T", " ")} UTC · ${date.toLocaleString()} here`;
}
