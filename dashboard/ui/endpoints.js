// Chooses the member that the page talks to: the one that served it, or another one if that fails. The browser contacts
// the others at their client URLs. If it cannot reach them, for example behind a proxy, the page waits until its own
// member responds again.

import { signal } from "./lib/dom.js";
import { webAddress } from "./lib/router.js";
import { ask } from "./lib/stream.js";
import { OWN, chooseBy, endpoint, health } from "./live.js";

/** @typedef {import("./live.js").Endpoint} Endpoint */

/** Most addresses that are tried. A group usually has up to five members with one or two addresses each. */
const OTHERS_MAX = 16;
/** How often the page updates its list of members. */
const LEARN_MS = 60_000;
/** Timeout of a response. */
const RESPONSE_MS = 1_000;
/** Head start of the current member over the others, so that the page does not switch without need. */
const HEAD_START_MS = 200;
/** The page's path on other members. A page under /pd/ui/ stays there, because /dashboard/ may show no data. */
const PATH = globalThis.location?.pathname.endsWith("/pd/ui/") ? "/pd/ui/" : "/dashboard/";

/** The other members, by their client URLs. */
export const others = signal(/** @type {Endpoint[]} */ ([]));

export function start() {
  chooseBy(choose);
  learn();
  setInterval(() => document.hidden || learn(), LEARN_MS);
}

async function learn() {
  try {
    const { rows } = /** @type {import("./types.d.ts").MemberList} */ (await ask("members"));
    // A member can announce any text as its address. Only web addresses become links.
    const known = rows.flatMap(({ name, client_urls }) =>
      client_urls.flatMap((url) => webAddress(url) ?? []).map(({ origin }) => ({ name, url: origin })),
    );
    others.value = known
      .filter(({ url }) => url !== location.origin)
      .slice(0, OTHERS_MAX)
      .map((it) => ({ ...it, api: `${it.url}${PATH}pd/api/v2/` }));
  } catch {
    // The list from before stays.
  }
}

/**
 * Returns the first member that responds and knows a leader. If none knows a leader, the first that responds.
 * @type {import("./live.js").Choose}
 */
async function choose(over) {
  const done = new AbortController();
  const until = AbortSignal.any([over, done.signal, AbortSignal.timeout(RESPONSE_MS)]);
  const present = endpoint.peek();
  const rest = [OWN, ...others.peek()].filter((it) => it.api !== present.api);
  const responses = [present, ...rest].map((it, at) => response(it, at ? HEAD_START_MS : 0, until));
  const led = responses.map(async (it) => {
    const found = await it;
    if (found.health.leader === null) throw new Error(`${found.endpoint.name} knows no leader`);
    return found;
  });
  try {
    return await Promise.any(led).catch(() => Promise.any(responses));
  } catch {
    return null;
  } finally {
    done.abort();
  }
}

/** @param {Endpoint} endpoint @param {number} pause @param {AbortSignal} until */
async function response(endpoint, pause, until) {
  if (pause) await new Promise((resolve) => setTimeout(resolve, pause));
  until.throwIfAborted();
  /** @type {import("./types.d.ts").Health} */
  const found = await ask("health", until, endpoint.api);
  const cluster = health.peek()?.cluster_id;
  if (cluster && found.cluster_id && found.cluster_id !== cluster) throw new Error(`${endpoint.url} belongs to another cluster`);
  return { endpoint, health: found };
}
