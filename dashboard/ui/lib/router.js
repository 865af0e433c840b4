// Parses and formats addresses of the form `#/page/argument?name=value`. Unknown parameters are kept.

/** @typedef {{page: string, argument: string, parameters: URLSearchParams}} Place */

/** @param {string} hash with or without `#` @returns {Place} */
export function parse(hash) {
  const text = hash.replace(/^#?\/?/, "");
  const question = text.indexOf("?");
  const path = question < 0 ? text : text.slice(0, question);
  const [page = "", ...rest] = path.split("/");
  const parameters = new URLSearchParams(question < 0 ? "" : text.slice(question + 1));
  return { page: page || "overview", argument: decode(rest.join("/")), parameters };
}

/** @param {Place} place @returns {string} */
export function format({ page, argument, parameters }) {
  const query = parameters.toString();
  return `#/${page}${argument ? `/${encodeURIComponent(argument)}` : ""}${query ? `?${query}` : ""}`;
}

/**
 * Returns the place with changed parameters. `null` and empty values remove a parameter.
 * @param {Place} place @param {Record<string, string | null>} changes
 */
export function withParameters(place, changes) {
  const parameters = new URLSearchParams(place.parameters);
  for (const [name, value] of Object.entries(changes)) {
    if (value === null || value === "") parameters.delete(name);
    else parameters.set(name, value);
  }
  return { ...place, parameters };
}

/**
 * Returns a parameter that must be one of `allowed`. Otherwise returns the first of them, and reports the invalid value
 * to `wrong`.
 * @template {string} T @param {Place} place @param {string} name @param {readonly T[]} allowed
 * @param {(text: string) => void} [wrong] @returns {T}
 */
export function choice(place, name, allowed, wrong) {
  const asked = place.parameters.get(name);
  const found = allowed.find((it) => it === asked);
  if (asked !== null && found === undefined) wrong?.(`${name}=${asked} is not one of ${allowed.join(", ")}`);
  return found ?? allowed[0];
}

/** Returns null unless `text` is an http or https URL, because no other text may become a link. @param {string} [text] */
export function webAddress(text = "") {
  const url = URL.canParse(text) ? new URL(text) : null;
  return url && /^https?:$/.test(url.protocol) ? url : null;
}

/** Invalid percent encoding is treated as plain text. @param {string} text */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
