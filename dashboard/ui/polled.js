// Data that the stream does not carry. The page requests it repeatedly, but only while it is shown.

import { effect, onEnd, signal } from "./lib/dom.js";
import { ask } from "./lib/stream.js";
import { endpoint, health, looking, paused } from "./live.js";
import { skeleton, trouble } from "./parts.js";

/** How soon a request is repeated if the member is unreachable or unavailable, as during a failover. */
const RETRY_MS = 2_000;

/**
 * @template T
 * @typedef {{response: import("./lib/dom.js").Signal<T | null>, error: import("./lib/dom.js").Signal<any>, again: () => Promise<void>}} Polled
 */
/**
 * `absent` is true if this server does not have such data at all.
 * @template T @typedef {Polled<T> & {absent: () => boolean}} Optional
 */

/**
 * The response to a request that is repeated while the page is open, visible and not paused.
 * @param {() => string | null} path null sends no request. A change of a signal that it reads discards the response
 *   and sends a new request.
 * @param {number} pause @returns {Polled<any>}
 */
export function polled(path, pause) {
  const response = signal(/** @type {any} */ (null));
  const error = signal(/** @type {any} */ (null));
  /**
   * @type {AbortController | null} The running request. A newer one aborts it, so that its response cannot arrive late.
   */
  let flight = null;
  let retry = 0;
  const again = async () => {
    clearTimeout(retry);
    flight?.abort();
    const asked = path();
    if (asked === null) return;
    const mine = (flight = new AbortController());
    try {
      const reply = await ask(asked, mine.signal);
      if (mine.signal.aborted) return;
      response.value = reply;
      error.value = null;
    } catch (failure) {
      if (mine.signal.aborted) return;
      error.value = failure;
      const status = error.peek().details?.status;
      if (status === 0 || status === 503) retry = window.setTimeout(poll, RETRY_MS);
    } finally {
      if (flight === mine) flight = null;
    }
  };
  const poll = () => looking() && !flight && again();
  // Follow the signals of the path instead of comparing its text, because a time in it differs with every request.
  effect(() => {
    path();
    response.value = error.value = null;
  });
  // Ask immediately, also after a pause or a switch to another member.
  effect(() => void (endpoint.value, paused.value || again()));
  const timer = setInterval(poll, pause);
  onEnd(() => {
    clearInterval(timer);
    clearTimeout(retry);
    flight?.abort();
  });
  return { response, error, again };
}

/**
 * Polls a route that members of an older version lack.
 * @param {() => string | null} path @param {number} pause @returns {Optional<any>}
 */
export function optional(path, pause) {
  const data = polled(path, pause);
  return { ...data, absent: () => data.error.value?.details?.status === 404 };
}

/**
 * Polls events or heat, which a shadow does not record.
 * @param {() => string | null} path @param {number} pause @returns {Optional<any>}
 */
export function recorded(path, pause) {
  // A signal of its own, because the health status changes every second and must not cause a request each time.
  const records = signal(/** @type {boolean | null} */ (null));
  effect(() => (records.value = health.value && !health.value.shadow));
  const data = optional(() => (records.value ? path() : null), pause);
  return { ...data, absent: () => records.value === false || data.absent() };
}

/**
 * The error of a request, or a placeholder until its first response.
 * @param {Polled<unknown> & {absent?: () => boolean}} data
 */
export const pending =
  ({ response, error, again, absent }) =>
  () =>
    absent?.() ? "" : error.value ? trouble(error.value, again) : response.value ? "" : skeleton();
