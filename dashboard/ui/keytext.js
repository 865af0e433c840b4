// Converts keys between hex and text. Only the server decodes the keys of TiDB.

import { UNKNOWN } from "./lib/format.js";

/** Longest key that is shown in full, in characters. The key of a row of TiDB fits. */
const KEY_SHOWN = 64;

/**
 * Formats a key that the server has not decoded: as text if it is printable, otherwise as hex. Leaves out the middle of a long key.
 * @param {string | null | undefined} hex @param {"start" | "end"} [side] what an empty key means
 */
export function key(hex, side = "start") {
  if (hex === null || hex === undefined) return UNKNOWN;
  if (hex === "") return side === "start" ? "−∞" : "+∞";
  const text = printable(hex);
  if (text !== null) return `“${shorten(text)}”`;
  return shorten(hex.toUpperCase());
}

/** A border of the key map for people. @param {import("./types.d.ts").KeyMap} map @param {number} at */
export const border = (map, at) => map.key_texts?.[at] ?? key(map.keys[at], at ? "end" : "start");

/** @param {string} text */
export function shorten(text, shown = KEY_SHOWN) {
  return text.length <= shown ? text : `${text.slice(0, shown - 9)}…${text.slice(-8)}`;
}

/** Converts a typed key to hex. Hex stays as it is, and other text is encoded as UTF-8. @param {string} typed */
export function keyHex(typed) {
  if (/^([0-9a-f]{2})+$/i.test(typed)) return typed.toUpperCase();
  return [...new TextEncoder().encode(typed)]
    .map((byte) => byte.toString(16).padStart(2, "0"))
    .join("")
    .toUpperCase();
}

/** @param {string} hex @returns {string | null} */
function printable(hex) {
  if (!/^([0-9a-f]{2})+$/i.test(hex)) return null;
  let text = "";
  for (let at = 0; at < hex.length; at += 2) {
    const code = parseInt(hex.slice(at, at + 2), 16);
    if (code < 0x20 || code > 0x7e) return null;
    text += String.fromCharCode(code);
  }
  return text;
}
