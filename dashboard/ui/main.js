// The start of the page. It takes over the HTML from the server, shows the page that the address names, and updates the
// bar and the notices.

import { each, effect, h, scope, signal } from "./lib/dom.js";
import { clock, share, some } from "./lib/format.js";
import { parse, webAddress } from "./lib/router.js";
import * as live from "./live.js";
import { ago, headline, mark, panel, since, trouble } from "./parts.js";

/** @typedef {import("./lib/router.js").Place} Place */
/** @typedef {{title: (place: Place) => string, topics: string[], page: (place: Place, wrong: (text: string) => void) => Node[]}} Page */

/** @type {Record<string, () => Promise<Page>>} */
const PAGES = {
  overview: () => import("./pages/overview.js"),
  events: () => import("./pages/events.js"),
  stores: () => import("./pages/stores.js"),
  store: () => import("./pages/store.js"),
  keys: () => import("./pages/keys.js"),
  tables: () => import("./pages/tables.js"),
  table: () => import("./pages/table.js"),
  rules: () => import("./pages/rules.js"),
  operators: () => import("./pages/operators.js"),
  region: () => import("./pages/region.js"),
  members: () => import("./pages/members.js"),
  settings: () => import("./pages/settings.js"),
  help: () => import("./pages/help.js"),
};
/** The pages of TiDB Dashboard, which tikv/pd serves at the same path. Its "overview" has the name of ours. */
const OF_TIDB_DASHBOARD =
  /^(cluster_info|configuration|(continuous|instance)_profiling|deadlock|debug_api|diagnose|keyviz|monitoring|optimizer_trace|query_editor|resource_manager|search_logs|signin|slow_query|statement|system_report|topsql|user_profile)$/;
/** The menu entry to highlight for pages that have none of their own. */
const PARENT = /** @type {Record<string, string>} */ ({ store: "stores", table: "tables", region: "keys" });
/** Icons of the browser tab by health status: an SVG path of 16 by 16, and a colour. @type {Record<string, [string, string]>} */
const ICONS = {
  ok: ["M1 3h6v4H1zM9 3h6v4H9zM1 9h6v4H1zM9 9h6v4H9z", "#22a374"],
  attention: ["M8 1l7 14H1z", "#e3ac00"],
  blocked: ["M8 1a7 7 0 1 0 0 14A7 7 0 1 0 8 1zM4 7h8v2H4z", "#f28c0f"],
  degraded: ["M8 0l8 8-8 8-8-8z", "#ea5a14"],
  down: ["M5 1h6l4 4v6l-4 4H5l-4-4V5z", "#dc2640"],
  "at-risk": ["M5 1h6l4 4v6l-4 4H5l-4-4V5z", "#dc2640"],
  unknown: ["M8 1a7 7 0 1 0 0 14A7 7 0 1 0 8 1zM8 4a4 4 0 1 1 0 8A4 4 0 1 1 8 4z", "#6b7280"],
};

const $ = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {import("./lib/dom.js").Signal<string>} An invalid parameter in the address. */
const wrong = signal("");
/**
 * The module that finds other members. Null until it is loaded.
 * @type {import("./lib/dom.js").Signal<typeof import("./endpoints.js") | null>}
 */
const endpoints = signal(/** @type {any} */ (null));
/** The row that had the focus at each address, to restore it when the user comes back. @type {Map<string, string>} */
const focused = new Map();
let endPage = () => {};
let shown = "";
let visits = 0;

/** Shows the page at `location.hash`. */
async function visit() {
  // An anchor within the page, such as the skip link before this script ran, is not the address of a page. Restore the
  // address.
  if (location.hash !== "" && !location.hash.startsWith("#/")) {
    history.replaceState(null, "", shown || "#/overview");
    if (shown) return;
  }
  const place = parse(location.hash);
  const visit = (visits += 1);
  const main = $("main");
  let page;
  try {
    page = await (PAGES[place.page] ?? missing(place.page))();
  } catch (error) {
    page = broken(error);
  }
  // The user may have opened another page while this module was loading.
  if (visit !== visits) return;
  remember();
  endPage();
  wrong.value = "";
  live.want(page.topics);
  const current = page;
  endPage = scope(() => {
    let content;
    try {
      content = current.page(place, (text) => (wrong.value = text));
    } catch (error) {
      content = broken(error).page();
    }
    main.replaceChildren(h("h1", { tabindex: "-1" }, current.title(place), asOf), ...content);
  });
  const name = current.title(place);
  document.body.dataset.page = place.page;
  for (const link of document.querySelectorAll("#pages a, #extras a")) {
    const here = link.getAttribute("href") === `#/${PARENT[place.page] ?? place.page}`;
    if (here) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  title.value = name;
  if (shown !== "" && shown !== location.hash) arrive(main);
  shown = location.hash || "#/overview";
}

const title = signal("Overview");

/** Moves the focus back to the row that had it, or else to the heading. @param {HTMLElement} main */
function arrive(main) {
  const key = focused.get(location.hash);
  const row = key && main.querySelector(`[data-row="${CSS.escape(key)}"]`);
  const target = /** @type {HTMLElement | null} */ (row || main.querySelector("h1"));
  target?.focus({ preventScroll: !row });
  if (!row) scrollTo(0, 0);
}

function remember() {
  const row = document.activeElement?.closest("[data-row]");
  if (row && shown) focused.set(shown, /** @type {HTMLElement} */ (row).dataset.row ?? "");
}

/** @param {string} name @returns {() => Promise<Page>} */
function missing(name) {
  if (OF_TIDB_DASHBOARD.test(name)) return () => import("./pages/tidb-dashboard.js");
  return async () => ({
    title: () => "No such page",
    topics: [],
    page: () => [h("p", null, `There is no page “${name}”. The pages are ${Object.keys(PAGES).join(", ")}.`)],
  });
}

/** @param {unknown} error */
function broken(error) {
  return {
    title: () => "This page failed",
    topics: [],
    page: () => [
      panel(
        "What happened",
        trouble(error, () => visit()),
      ),
    ],
  };
}

/** The health status in the server's HTML. */
const WRITTEN = $("verdict").dataset.severity ?? "unknown";
/** The current health status in one word, or the reason why it is unknown. */
const status = () => {
  if (live.paused.value) return "paused";
  if (!live.current.value) return "unknown";
  return live.health.value?.verdict ?? WRITTEN;
};
/** The headline of the worst problem. */
const worst = () => live.health.value?.checks.filter((it) => !it.muted_until_ms).map(headline)[0] ?? "";
/** Time of the last data, which at first is that of the server's HTML. */
const dataMs = () => live.health.value?.as_of_ms ?? Number(document.documentElement.dataset.asOf);
const dataOf = () => clock(dataMs());
/** Adds the time of the data to the heading if the data is not current. */
const asOf = () => (live.current.value && !live.paused.value ? "" : ` as of ${dataOf()}`);

function bar() {
  const verdict = $("verdict");
  effect(() => (verdict.dataset.severity = status()));
  verdict.replaceChildren(mark(status), h("strong", null, status));
  $("worst").replaceChildren(h("span", null, () => (live.current.value ? worst() : "")));
  // Show the server's text until the first data arrives.
  const written = [...$("facts").querySelectorAll("dd")].map((it) => it.textContent);
  const facts = /** @type {[string, (health: import("./types.d.ts").Health) => string][]} */ ([
    ["PD leader", (health) => (health.shadow ? `shadow of ${health.shadow.of}` : (health.leader ?? "none"))],
    ["Connected to", (health) => live.endpoint.value.name || health.member],
    ["Updated", (health) => clock(health.shadow?.read_ms ?? health.as_of_ms)],
    ["Cluster ID", (health) => health.cluster_id ?? "not assigned yet"],
  ]);
  $("facts").replaceChildren(
    ...facts.map(([term, read], at) =>
      h(
        "div",
        null,
        h("dt", null, term),
        h("dd", null, () => {
          // The last known leader may no longer be the leader.
          if (term === "PD leader" && !live.current.value) return "unknown";
          return live.health.value ? read(live.health.value) : written[at];
        }),
      ),
    ),
  );
  effect(() => {
    const since = status() === "unknown" ? ` since ${dataOf()}` : "";
    document.title = `${status()}${since} · ${title.value} · pd-rs`;
  });
  effect(() => {
    const [path, colour] = ICONS[status()] ?? ICONS.unknown;
    const picture = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16"><path fill="${colour}" fill-rule="evenodd" d="${path}"/></svg>`;
    $("icon").setAttribute("href", `data:image/svg+xml,${encodeURIComponent(picture)}`);
  });
  announce();
  const paused = () => live.paused.value;
  $("tools").replaceChildren(
    h(
      "button",
      { type: "button", id: "pause", "aria-pressed": () => String(paused()), onclick: () => live.pause(!paused()) },
      mark(() => (paused() || !live.current.value ? "unknown" : "ok")),
      () => (paused() ? "paused" : live.current.value ? "live" : "no data"),
    ),
    h(
      "button",
      { type: "button", id: "find", onclick: () => keyboard().then((it) => it.find()) },
      mark("learning", "search"),
      h("span", { class: "label" }, "Search"),
      h("span", { class: "hint" }, " stores, Regions, tables"),
      h("kbd", null, "/"),
    ),
    h(
      "button",
      {
        type: "button",
        id: "help",
        "aria-label": "Keyboard and help",
        onclick: () => keyboard().then((it) => it.help()),
      },
      "?",
    ),
  );
}

/** Announces each change of the health status once to screen readers. */
function announce() {
  let announced = "";
  effect(() => {
    const word = status();
    if (word === announced) return;
    const more = word === "unknown" ? `The latest data is from ${dataOf()}.` : worst();
    if (announced) $("announce").textContent = `Health status: ${word}. ${more}`;
    announced = word;
  });
}

/** Notices above every page. They appear while the data is not current or not complete. */
function notices() {
  /** @returns {{key: string, severity: string, content: () => import("./lib/dom.js").Child[]}[]} */
  const read = () => {
    const health = live.health.value;
    /** @type {{key: string, severity: string, content: () => import("./lib/dom.js").Child[]}[]} */
    const list = [];
    const add = (
      /** @type {string} */ key,
      /** @type {string} */ severity,
      /** @type {() => import("./lib/dom.js").Child[]} */ content,
    ) => list.push({ key, severity, content });
    // Show an age that keeps counting, because polling updates the data while the notice is visible.
    const age = () => () => since(dataMs());
    if (health?.shadow)
      add("shadow", "learning", () => [
        h("strong", null, "Shadow"),
        ` of ${health.shadow?.of}. This server only watches the cluster. The oldest data was read `,
        ago(() => live.health.value?.shadow?.read_ms ?? null),
        ".",
      ]);
    if (live.paused.value)
      add("paused", "learning", () => [
        h("strong", null, "Paused"),
        " with data from ",
        age(),
        ". ",
        h("button", { type: "button", onclick: () => live.pause(false) }, "resume"),
      ]);
    else if (!live.current.value)
      add("unknown", "unknown", () => [
        h("strong", null, "Unknown"),
        ": no member is responding. Data as of ",
        age(),
        ". ",
        elsewhere,
      ]);
    else if (live.polls.value === "full")
      add("full", "attention", () => [
        "The server has too many open streams, so lists and figures refresh only every 10 s. Data as of ",
        age(),
        ".",
      ]);
    else if (live.polls.value === "crowded")
      add("crowded", "learning", () => [
        "Other tabs are using all live connections, so lists and figures refresh only every 10 s here. Data as of ",
        age(),
        ".",
      ]);
    else if (live.polls.value === "broken")
      add("broken", "attention", () => [
        "The live connection keeps dropping, so lists and figures refresh only every 10 s. Data as of ",
        age(),
        ".",
      ]);
    if (live.current.value && live.endpoint.value !== live.OWN)
      add("moved", "attention", () => [
        () => `${live.endpoint.value.name} now supplies the data, because ${live.OWN.name} is not responding or knows no leader. `,
        () => viewOn(live.endpoint.value),
        ".",
      ]);
    if (health && health.leader === null) {
      add("leader", "down", () => [
        h("strong", null, `This member's view (${health.member}): no leader since `),
        since(live.health.peek()?.no_leader_since_ms),
        ". Until one is elected, nobody gets timestamps, and nothing can be changed. Stores, operators and figures are shown as the last leader saw them",
        () => (live.rowsOf() === null ? "" : [", ", ago(live.rowsOf)]),
        ".",
      ]);
    } else if (health?.checks.some((it) => it.code === "LEARNING")) {
      add("learning", "learning", () => [
        h("strong", null, () => `Learning ${share(live.health.value?.heard?.regions_permille)}`),
        () =>
          ` of regions and ${live.health.value?.heard?.stores ?? "?"} of ${live.health.value?.heard?.stores_expected ?? "?"} stores have reported. Some health checks are waiting for the rest.`,
      ]);
    } else if (health?.heard && health.heard.stores < health.heard.stores_expected) {
      // No alarm waits for reports any more, but some stores are still silent.
      add("missingStores", "attention", () => [
        () => missingStores(live.health.value?.heard),
        ". ",
        h("a", { href: "#/stores" }, "Which ones"),
      ]);
    }
    if (live.otherVersion.value)
      add("version", "attention", () => [
        "The server runs a different version than this page. ",
        h("button", { type: "button", onclick: () => location.reload() }, "reload"),
      ]);
    if (wrong.value) add(`wrong ${wrong.value}`, "attention", () => [`Part of the URL is ignored: ${wrong.value}.`]);
    for (const [topic, text] of Object.entries(live.failures.value)) if (text) add(topic, "attention", () => [text]);
    return list;
  };
  each(
    $("notices"),
    read,
    (it) => it.key,
    (it) =>
      h(
        "p",
        { class: "notice", "data-severity": it.peek().severity, "data-notice": it.peek().key.split(" ")[0] },
        mark(it.peek().severity),
        h("span", null, ...it.peek().content()),
      ),
  );
}

/** @param {import("./types.d.ts").ReportProgress | null | undefined} heard */
const missingStores = (heard) =>
  heard ? `${heard.stores_expected - heard.stores} of ${some(heard.stores_expected, "store")} without a heartbeat in this leader term` : "";

/** Links to the same view on other members. Their addresses may arrive later than the notice. */
function elsewhere() {
  const others = endpoints.value?.others.value ?? [];
  if (!others.length) return "";
  return h("span", null, "The same view on ", ...others.flatMap((it, at) => [at ? ", " : "", viewOn(it)]), ".");
}

/** A link to the same view on another member. @param {import("./live.js").Endpoint} member */
function viewOn({ url }) {
  // Filters and map ranges change the address without a new visit, so update the link every second.
  live.now.value;
  return h("a", { href: `${url}/dashboard/${location.hash}` }, url);
}

/** Search, shortcuts and help. They are loaded later, because nobody needs them at once. */
const keyboard = () => import("./keyboard.js");

const tidbDashboard = webAddress(document.documentElement.dataset.tidbDashboard);
if (tidbDashboard) $("extras").append(h("a", { href: tidbDashboard.href }, "TiDB Dashboard ↗"));
bar();
notices();
effect(() => {
  // Gray colors show that the data is old. The heading and a notice say how old.
  document.body.classList.toggle("old", !live.current.value || live.paused.value);
  // Without a leader, all data that only a leader knows is old.
  document.body.classList.toggle("leaderless", live.health.value?.leader === null);
});
window.addEventListener("hashchange", () => visit());
document.querySelector(".skip")?.addEventListener("click", (event) => {
  // Keep the address of the view, so that links and reloads still work.
  event.preventDefault();
  $("main").focus();
});
live.start();
const first = visit();
first
  .then(() => keyboard())
  .then(
    (it) => it.start(),
    (error) => console.warn("no shortcuts:", error),
  );
// Load this module early. If the member fails later, it can no longer serve the module that finds the others.
first
  .then(() => import("./endpoints.js"))
  .then(
    (it) => (it.start(), (endpoints.value = it)),
    (error) => console.warn("cannot fail over to other members:", error),
  );
