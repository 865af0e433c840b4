// While /dashboard is not published, a visitor at a proxy gets a notice, and a visitor at a member gets the page.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { TIMEOUT_MS, accessible, fits, hasNoErrors, open, shoot, waitForText } from "./watch.mjs";

/**
 * The set-ups of TiDB's manual: the address that people open, and the path that the member gets for a request.
 * @type {[string, (path: string) => string | null][]}
 */
const PROXIES = [
  ["/dashboard/", (path) => (path.startsWith("/dashboard/") ? path : null)],
  ["/", (path) => `/dashboard${path}`],
];

/** @param {import("playwright-core").Browser} browser @param {string} url the page on a member */
export async function unpublished(browser, url) {
  const context = await browser.newContext({ viewport: { width: 360, height: 800 } });
  const { origin } = new URL(url);
  await publish(origin, "off", 403);
  try {
    for (const [start, rewrite] of PROXIES) await atProxy(context, origin, start, rewrite);
    const watched = await open(context, `${url}#/members`);
    assert.equal(watched.page.url(), `${origin}/pd/ui/#/members`);
    await waitForText(watched.page, "main", /pd-3/);
    await hasNoErrors(watched, "at a member");

    // The page continues with another member if its own does not respond.
    await context.route(new RegExp(`^${origin}/.*/v2/(stream|health)`), (route) => route.abort());
    await watched.page.reload();
    await waitForText(watched.page, "#notices", /now supplies the data/);
  } finally {
    await context.close();
    await publish(origin, "auto", 200);
  }
}

/**
 * @param {import("playwright-core").BrowserContext} context @param {string} member @param {string} start
 * @param {(path: string) => string | null} rewrite
 */
async function atProxy(context, member, start, rewrite) {
  const proxy = createServer((request, response) => {
    const path = rewrite(request.url ?? "");
    if (path === null) return void response.writeHead(404).end();
    get(member + path, (it) => it.pipe(response.writeHead(it.statusCode ?? 502, it.headers)));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  try {
    const url = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (proxy.address()).port}${start}`;
    const page = await context.newPage();
    await page.goto(url);
    await waitForText(page, "main", /not published[^]*pd-ctl config set publish-web-page on/);
    assert.equal(page.url(), url);
    await fits(page, "the notice");
    await accessible(page, "the notice");
    await shoot(page, "not-published-360");
    await page.close();
  } finally {
    proxy.closeAllConnections();
    proxy.close();
  }
}

/**
 * Changes the setting, and waits until every member responds with `status` below the prefix.
 * @param {string} origin @param {string} value @param {number} status
 */
async function publish(origin, value, status) {
  const body = JSON.stringify({ "publish-web-page": value });
  const deadline = Date.now() + TIMEOUT_MS;
  for (const page of (process.env.PAGES ?? "").split(",")) {
    while ((await fetch(`${page}pd/api/v1/ping`)).status !== status) {
      assert.ok(Date.now() < deadline, `${page} ignores publish-web-page = ${value}`);
      await fetch(`${origin}/pd/api/v1/config`, { method: "POST", body });
      await sleep(50);
    }
  }
}
