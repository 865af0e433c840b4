// Requests to the server: single responses, and the stream of changes. The stream uses `fetch`, because an EventSource
// cannot send a token.

/**
 * The API to use. Its URL is relative, so that it works behind a path prefix or a tunnel, or it is that of another
 * member.
 */
export const target = { api: globalThis.document?.documentElement.dataset.api || "pd/api/v2/" };
/**
 * Timeout for a response, and for the next byte of a stream. The server sends a comment every 10 s, so a longer silence
 * means that the connection is dead.
 */
const SILENCE_MS = 25_000;
/** The text for requests that only a leader can serve, while there is none. */
const NO_LEADER = "Only a leader has this data, and there is none at the moment. The page keeps trying.";
/** Longest line of a stream, in characters. A longer one cannot come from our server. */
const LINE_MAX = 8 * 1024 * 1024;

/** The error of a failed request. Status 0 means that there was no response. */
export class Failure extends Error {
  /** @param {string} path @param {string} text @param {{status?: number, code?: string, request?: string | null}} details */
  constructor(path, text, { status = 0, code = "", request = null } = {}) {
    super(text);
    this.details = { path, status, code, request };
  }
}

/** @typedef {{event: string, id: string, data: string}} Message */

/** Splits a text stream into server-sent events. */
export class Decoder {
  #rest = "";
  #id = "";
  #event = "";
  #data = /** @type {string[]} */ ([]);

  /** @param {string} text @returns {Message[]} */
  push(text) {
    const lines = (this.#rest + text).split(/\r?\n/);
    this.#rest = lines.pop() ?? "";
    if (this.#rest.length > LINE_MAX) throw new Error("a line of the stream is too long");
    return lines.flatMap((line) => this.#line(line));
  }

  /** @param {string} line @returns {Message[]} */
  #line(line) {
    const [, name, value] = /^([^:]*):? ?(.*)$/.exec(line) ?? ["", "", ""];
    if (name === "event") this.#event = value;
    else if (name === "id") this.#id = value;
    else if (name === "data") this.#data.push(value);
    if (line !== "") return [];
    const message = { event: this.#event || "message", id: this.#id, data: this.#data.join("\n") };
    const whole = this.#data.length > 0;
    [this.#event, this.#data] = ["", []];
    return whole ? [message] : [];
  }
}

/**
 * Sends `GET path` and returns the response.
 * @param {string} path below the v2 API @param {AbortSignal} [stop] @param {string} [api] @returns {Promise<any>}
 */
export const ask = (path, stop, api) => withTimeout(path, stop, async (signal) => (await reach(path, signal, api)).json());

/**
 * Runs `body` until `stop` is aborted, or until there was no sign of life for too long. The caller may then retry.
 * @template T @param {string} path @param {AbortSignal | undefined} stop
 * @param {(signal: AbortSignal, alive: () => void) => Promise<T>} body
 */
async function withTimeout(path, stop, body) {
  const silence = new AbortController();
  let timer = 0;
  const alive = () => {
    clearTimeout(timer);
    timer = setTimeout(() => silence.abort(new Failure(path, "nobody answers")), SILENCE_MS);
  };
  alive();
  return body(AbortSignal.any([silence.signal, ...(stop ? [stop] : [])]), alive).finally(() => clearTimeout(timer));
}

/** @param {string} path @param {AbortSignal} signal */
async function reach(path, signal, api = target.api) {
  const response = await fetch(api + path, { cache: "no-store", signal }).catch((error) => {
    throw signal.aborted ? error : new Failure(path, "nobody answers");
  });
  if (response.ok) return response;
  const text = await response.text();
  let code = "";
  let message = text.trim() || response.statusText;
  try {
    ({ code = "", message = message } = JSON.parse(text) ?? {});
  } catch {
    // The response is plain text. Show it without the error code that tools of tikv/pd look for.
    code = /\[PD:[^\]]*:(\w+)\]/.exec(message)?.[1] ?? "";
    if (code === "ErrRedirectNoLeader") message = NO_LEADER;
  }
  throw new Failure(path, message, { status: response.status, code, request: response.headers.get("x-request-id") });
}

/**
 * Reads one stream to its end, starting after message `last`.
 * @param {string[]} topics @param {string} last
 * @param {{open: (hash: string) => void, message: (message: Message) => void}} on @param {AbortSignal} stop
 */
export function read(topics, last, on, stop) {
  // Not sent as a header, because that would cost a preflight request for other members.
  const path = `stream?topics=${topics.join(",")}${last && `&last_event_id=${last}`}`;
  return withTimeout(path, stop, async (signal, alive) => {
    const response = await reach(path, signal);
    on.open(response.headers.get("pd-dashboard-hash") ?? "");
    const decoder = new Decoder();
    const reader = /** @type {ReadableStream<any>} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      alive();
      decoder.push(value).forEach(on.message);
    }
  });
}
