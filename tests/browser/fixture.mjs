// A server with canned answers for states that a healthy group never has: markup in addresses, unknown words, three
// hundred stores, a map of a million Regions, an empty cluster, or an overloaded server. It sends the same headers as
// the real server.

import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join, normalize } from "node:path";
import { fileURLToPath } from "node:url";
import { incident } from "./incidents.mjs";
import { ORDERS, balance, events, heat, rules, tables, whyTable } from "./past.mjs";
import { SCENES, cut, loss, storeStats, why } from "./scenes.mjs";

const UI = fileURLToPath(new URL("../../dashboard/ui/", import.meta.url));
const TYPES = { ".js": "text/javascript", ".css": "text/css", ".html": "text/html; charset=utf-8" };
const policy = (members) =>
  `default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self' ${members.join(" ")}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'`;
/** Client URLs of members in the scenes. They are replaced by those of the fixtures, so that no test uses the network. */
const CLIENT_URL = /http:\/\/10\.0\.1\.(\d):2379/g;

/**
 * Starts a server with the answers of a scene. A test can change its state:
 * - `scene`: the name of the scene.
 * - `members`: the origins of the members. At first, each is this server.
 * - `repeats`: streams send all their topics every second. Otherwise they repeat only the health status.
 * - `tidbDashboard`: the setting `tidb-dashboard-url`.
 * - `asked`: the paths of all API requests so far.
 * - `hangs`: the server answers nothing, and keeps its connections open, as if its machine had vanished.
 * @param {string} scene one of `SCENES`, or an incident
 */
export async function fixture(scene) {
  const state = { scene, hash: "fixture", streams: new Set(), members: [], asked: [], repeats: false, hangs: false };
  const server = createServer((request, response) => {
    if (state.hangs) return;
    const { origin } = request.headers;
    if (state.members.includes(origin)) response.setHeader("access-control-allow-origin", origin);
    answer(state, new URL(request.url, "http://fixture"), response).catch((error) => {
      response.writeHead(500).end(String(error));
    });
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const origin = `http://127.0.0.1:${server.address().port}`;
  state.members = [origin, origin, origin];
  return {
    state,
    origin,
    url: `${origin}/dashboard/`,
    close: () => {
      server.closeAllConnections();
      server.close();
    },
  };
}

async function answer(state, url, response) {
  const path = url.pathname.replace(/^\/dashboard\//, "");
  const headers = {
    "content-security-policy": policy(state.members),
    "pd-dashboard-hash": state.hash,
    "x-content-type-options": "nosniff",
    "cache-control": "no-store",
  };
  if (path === "") {
    const shell = await readFile(join(UI, "shell.html"), "utf8");
    const values = {
      base: "ui/",
      hash: "fixture",
      api: "pd/api/v2/",
      version: "0",
      verdict: "learning",
      lines: "",
      figures: "",
      cluster: "1",
      leader: "?",
      member: "pd-2",
      tidb_dashboard: state.tidbDashboard,
      as_of: "?",
      as_of_ms: String(Date.now()),
    };
    response
      .writeHead(200, { ...headers, "content-type": TYPES[".html"] })
      .end(shell.replace(/\{\{(\w+)\}\}/g, (_, name) => values[name] ?? ""));
  } else if (path === "ui/codes.json") {
    const texts = { meaning: "<b>Text</b>", threshold: "", remedy: "Run `pd-ctl why`." };
    const codes = sceneOf(state).health.checks.map(({ code, severity }) => ({ code, severity, ...texts }));
    response.writeHead(200, { ...headers, "content-type": "application/json" }).end(JSON.stringify(codes));
  } else if (path.startsWith("ui/")) {
    const file = join(UI, normalize(path.slice(3)));
    response.writeHead(200, { ...headers, "content-type": TYPES[extname(file)] }).end(await readFile(file));
  } else if (path.startsWith("pd/api/v2/")) {
    api(state, path.slice("pd/api/v2/".length), url, response, headers);
  } else {
    response.writeHead(404, headers).end();
  }
}

const sceneOf = ({ scene }) => SCENES[scene]?.() ?? incident(scene);

/** An answer as JSON, with the client URLs of the fixtures. */
const text = (state, value) => JSON.stringify(value).replaceAll(CLIENT_URL, (_, member) => state.members[(member - 1) % state.members.length]);

/** A response as a member of an older version sends it. */
const withoutNewFields = (value) =>
  JSON.parse(JSON.stringify(value, (field, it) => (["key_texts", "keys_text", "load", "events"].includes(field) ? undefined : it)));

function api(state, path, url, response, headers) {
  state.asked.push(path);
  const answers = sceneOf(state);
  const { name = (it) => it, older = false } = answers;
  const json = (status, body) =>
    response
      .writeHead(status, { ...headers, "content-type": "application/json", "x-request-id": "7" })
      .end(text(state, older ? withoutNewFields(body) : body));
  if (answers.shed && path === "stream")
    return json(503, { code: "TOO_MANY_STREAMS", message: "64 streams are open", retry_after_ms: 10_000 });
  if (path === "stream") return stream(state, url, response, headers);
  if (path === "why/balance") return older ? json(404, { code: "NOT_FOUND", message: `there is no ${path} here` }) : json(200, balance(name));
  if (path.startsWith("why/") && path !== "why/table") {
    const [, kind, id] = path.split("/");
    return id === "404"
      ? json(404, { code: "NO_SUCH_REGION", message: `no ${kind} ${id} is known` })
      : json(200, why(kind, Number(id) || decodeURIComponent(id), url.searchParams.get("store"), name));
  }
  if (path.startsWith("loss/store/")) return json(200, loss(decodeURIComponent(path.split("/")[2])));
  const past = { events, heat, rules, tables }[path];
  if (past && !older) return json(200, past(url.searchParams, name, answers.recent));
  if (["table", "why/table"].includes(path) && !older) {
    const asked = url.searchParams.get("name");
    if (asked === "items") return json(400, { code: "BAD_PARAMETER", message: 'several databases have a table "items": shop.items, archive.items' });
    const isKnown = [ORDERS.name, "orders", "t_118", "118"].includes(asked);
    return isKnown ? json(200, path === "table" ? ORDERS : whyTable(url.searchParams, name)) : json(404, { code: "NOT_FOUND", message: `TiDB has no table "${asked}"` });
  }
  if (path === "stats" && url.searchParams.has("store"))
    return older ? json(400, { code: "BAD_PARAMETER", message: "store is not known here" }) : json(200, storeStats());
  if (answers.refused?.[path]) return json(...answers.refused[path]);
  if (path === "map" && answers.map) return json(200, cut(answers.map, url.searchParams));
  const body = answers[path];
  return body ? json(200, body) : json(404, { code: "NOT_FOUND", message: `there is no ${path} here` });
}

function stream(state, url, response, headers) {
  response.writeHead(200, { ...headers, "content-type": "text/event-stream" });
  const topics = (url.searchParams.get("topics") ?? "").split(",");
  let id = 0;
  const send = (/** @type {string[]} */ sent) => {
    if (state.hangs) return;
    const answers = sceneOf(state);
    for (const topic of sent) {
      if (!answers[topic]) continue;
      const value =
        topic === "stores" || topic === "operators" ? { ...answers[topic], full: true, gone: [] } : answers[topic];
      response.write(`event: ${topic}\nid: ${(id += 1)}\ndata: ${text(state, value)}\n\n`);
    }
  };
  send(topics);
  const timer = setInterval(() => send(state.repeats ? topics : ["health"]), 1_000);
  state.streams.add(response);
  response.on("close", () => {
    clearInterval(timer);
    state.streams.delete(response);
  });
}
