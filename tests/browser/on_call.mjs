// What somebody on call looks for: what happened, which zone, which table, and how far the work is.

import assert from "node:assert/strict";
import { ORDERS, heat } from "./past.mjs";
import { MARKUP } from "./scenes.mjs";
import { accessible, fits, go, hasNoErrors, open, still, stretch, until, waitForText } from "./watch.mjs";
import { showsLostZone } from "./zone.mjs";

const WIDE = { viewport: { width: 1440, height: 900 } };
const NARROW = { viewport: { width: 360, height: 800 } };

/** Each test with its browser options and its scene. The longest tests come first. */
export const ON_CALL = [
  [hotTable, WIDE, "small"],
  [lostZone, WIDE, "zone"],
  [happened, NARROW, "small"],
  [namesStayText, NARROW, "markup"],
  [youngHeat, WIDE, "small"],
  [withoutPast, WIDE, "older"],
  [rarely, WIDE, "small"],
  [retries, WIDE, "small"],
];

async function search(page, text) {
  await page.locator("#find").click();
  await page.locator("dialog input").fill(text);
  await page.keyboard.press("Enter");
}

/** A lost zone is one entry and one part of the picture, and both lead to its stores. */
async function lostZone(context, server) {
  const watched = await open(context, server.url);
  const { page } = watched;
  await showsLostZone(page, "z1");
  await waitForText(page, ".cause", /began between \d\d:\d\d:\d\d and \d\d:\d\d:\d\d UTC \(at least \d.*Affects at least shop\.orders, shop\.items/);
  await waitForText(page, ".cause .outlook", /replace their replicas in 26 m/);
  await waitForText(page, '[data-zone="zone=z2"] .flag', /^Store 200: draining$/);
  await waitForText(page, '[data-work="drain"]', /drain of store 200: 42 % done.*about 12 m; waiting because/);
  await page.locator('[aria-label="progress of the drain: 42 %"]').waitFor();
  await waitForText(page, "[data-hold]", /^Hold on host=h5 by alice, until /);
  await accessible(page, "lost zone");
  await page.locator('[data-zone="zone=z1"] .flag').click();
  await waitForText(page, "main h2", /^Stores 100$/);
  await waitForText(page, ".totals tbody tr:first-child", /^zone=z1All 100 stores: disconnected.* of 9\.8 TiB100/);
  await waitForText(page, "#worst", /^Zone z1 is down$/);
  await go(page, "stores?filter=draining");
  await waitForText(page, 'td[data-column="liveness"]', /^Draining$/);
  await go(page, "store/200");
  await waitForText(page, ".subtitle", /^Draining/);
  await waitForText(page, ".terms", /Loadwrites 30 MiB\/sreads 2 KiB\/s1,200 queries\/s/);
  await go(page, "overview");
  await waitForText(page, ".cause .conditional", /^pd-ctl hold zone=z1 .*only if the stop is planned$/);
  await page.locator(".cause .command a", { hasText: "pd-ctl why store zone=z1" }).click();
  await waitForText(page, "#why-summary", /^stores zone=z1 /);
  await waitForText(page, ".events", /store 1 is disconnected/);
  await search(page, "zone = z2");
  await waitForText(page, "h1", /^Stores zone=z2$/);
  await hasNoErrors(watched, "lost zone");
}

/** The Overview names the hot table, and the heat map shows it although its load has ended. */
async function hotTable(context, server) {
  const watched = await open(context, server.url);
  const { page } = watched;
  await waitForText(page, ".ranking li:first-child", /^shop\.orders30 MiB\/s$/);
  await go(page, "tables?by=writes");
  await waitForText(page, ".table-list tbody tr:first-child", /^shop\.orders704\.4 GiB30 MiB\/s/);
  await page.locator(".table-list a").first().click();
  await waitForText(page, ".table-parts", /index by_date10640 MiB1 MiB\/s/);
  await accessible(page, "table");
  await page.locator('#pages a[href="#/keys"]').click();
  await waitForText(page, ".lead", /^Hottest: shop\.orders with 30 MiB\/s in region 77/);
  await waitForText(page, ".hottest tbody tr:first-child", /^region 77shop\.orders30 MiB\/s.*store 1/);
  await waitForText(page, ".heat .tables span", /^shop\.orders$/);
  await until(page, () => document.querySelectorAll(".heat .track .problem").length === 3);
  const canvas = page.locator(".heat canvas");
  await until(page, () => !document.querySelector("main .skeleton"));
  const box = await canvas.boundingBox();
  await page.mouse.move(box.x + box.width * (22 / 24), box.y + box.height * (57.5 / 99));
  await waitForText(page, "#heat-text", /^30 MiB\/s per Region · .* UTC · shop\.orders, row 870000 to/);
  await page.mouse.move(0, 0);
  await waitForText(page, "#heat-text", /^Point at a cell/);
  await canvas.focus();
  await waitForText(page, "#heat-text", /^30 MiB\/s/);
  await accessible(page, "heat map");
  await canvas.press("ArrowUp");
  await waitForText(page, "#heat-text", /row 855000 to/);
  await canvas.press("Enter");
  await until(page, () => document.querySelectorAll(".hottest tbody tr").length === 1);
  await until(page, () => document.activeElement.matches(".heat canvas"));
  await search(page, "shop.orders");
  await waitForText(page, "#table-summary", /^shop\.orders has /);
  await page.getByRole("link", { name: "Heat map" }).click();
  await until(page, (it) => location.hash.includes(it), ORDERS.start_hex);
  assert.deepEqual(await stretch(page), [ORDERS.start_hex, ORDERS.end_hex]);
  await waitForText(page, ".heat .tables", /^shop\.orders$/);
  await page.locator(".chip", { hasText: "queries" }).click();
  await waitForText(page, ".hottest tbody", /52,000 queries\/s/);
  const [asked] = await Promise.all([page.waitForRequest(/v2\/heat/), page.locator(".chip", { hasText: "1h" }).click()]);
  const query = new URL(asked.url()).searchParams;
  assert.deepEqual([query.get("measure"), query.get("start")], ["queries", ORDERS.start_hex]);
  assert.ok(Math.abs(Date.now() - query.get("since_ms") - 3_600_000) < 600_000);
  await go(page, "region/77");
  await waitForText(page, ".subtitle", /^shop\.orders, row 870000 to the end$/);
  for (const [text, sent] of [
    ["orders", "?name=orders"],
    ["t_118", "?name=t_118"],
    ["keyspace 1, table 118", "?keyspace=1&name=118"],
    ["shop.orders (partition p1)", "?name=shop.orders"],
  ]) {
    const [lookup] = await Promise.all([page.waitForRequest(/v2\/why\/table/), search(page, text)]);
    assert.equal(new URL(lookup.url()).search, sent);
    await waitForText(page, "#table-summary", /^shop\.orders has /);
  }
  await go(page, "keys?metric=queries");
  await waitForText(page, ".hottest tbody", /52,000 queries\/s/);
  await hasNoErrors(watched, "hot table");
  await search(page, "shop.nothing");
  await waitForText(page, "main .empty", /^TiDB has no table "shop\.nothing"/);
  await search(page, "items");
  await waitForText(page, "main .empty", /^several databases/);
  assert.deepEqual(await page.locator("main .chip").allTextContents(), ["shop.items", "archive.items"]);
  await search(page, "user01");
  await until(page, () => location.hash === "#/keys?key=757365723031");
  await waitForText(page, "#cell-text", /Cell \d/);
}

/** Ten minutes of load fill the heat map, at the finest resolution, although it opens on 24 hours. */
async function youngHeat(context, server) {
  const firstMs = Date.now() - 600_000;
  await context.route(/v2\/heat/, (route) => {
    const map = heat(new URL(route.request().url()).searchParams, (it) => it);
    const cells = Buffer.from(map.cells.v, "base64").map((byte, at) => (map.start_ms + ((at % map.columns) + 1) * map.step_ms > firstMs ? byte : 0));
    return route.fulfill({ json: { ...map, cells: { ...map.cells, v: cells.toString("base64") } } });
  });
  const { page } = await open(context, `${server.url}#/keys`);
  // The canvas has one pixel per column.
  await until(page, () => document.querySelector(".heat canvas")?.width >= 10 && document.querySelector(".heat canvas").width < 30);
  await waitForText(page, ".heat .tables span", /^shop\.orders$/);
}

/** A healthy cluster still shows its last day. The pages for events and rules filter their lists. */
async function happened(context, server) {
  const watched = await open(context, server.url);
  const { page } = watched;
  await waitForText(page, ".survives", /the loss of any one zone/);
  await page.locator('.timeline[aria-label^="3 problems and 3 other events"]').waitFor();
  const share = await page.locator('.track [data-severity="attention"]').evaluate((it) => it.offsetWidth / it.parentElement.offsetWidth);
  assert.ok(Math.abs(share - 3 / 21) < 0.01, `3 hours take ${share} of the time since the first event`);
  await waitForText(page, ".events li:first-child", /store 3 has restarted/);
  await page.locator("main a", { hasText: "All events" }).click();
  await waitForText(page, "h1", /^Events/);
  await page.locator(".events li").first().waitFor();
  assert.equal(await page.locator('.events [data-kind="operators"]').count(), 0);
  await page.locator(".chip", { hasText: "shown" }).click();
  await page.locator('.events [data-kind="operators"]').waitFor();
  await fits(page, "events at 360");
  await accessible(page, "events at 360");
  for (const [span, events] of [["1h", 1], ["7d", 12]]) {
    await page.locator(".chip", { hasText: span }).click();
    await until(page, (it) => document.querySelectorAll(".events li").length === it, events);
  }
  await go(page, "events?store=1");
  await waitForText(page, ".events", /unavailable · lasted 1 m 12 s for some storesfor store 1 after 1 m: 276/);
  assert.match(await page.locator('.track [data-severity="at-risk"]').getAttribute("title"), /, for 1 m 12 s: Stores 1 and 2 are down/);
  await go(page, "rules");
  await waitForText(page, "#rules-summary", /^1 of 2 rules is not met/);
  await waitForText(page, '[data-row="rule pd/orders"]', /shop\.orders.*not met: 70 regions.*region 77/);
  await accessible(page, "rules at 360");
  await page.locator("main input").fill("default");
  await page.keyboard.press("Enter");
  await waitForText(page, ".rules tbody", /^pd\/defaultall keys3 votersmet$/);
  await hasNoErrors(watched, "happened");
}

/** Names of tables and rules, and the texts of events, are shown as they are. */
async function namesStayText(context, server) {
  const watched = await open(context, server.url);
  const { page } = watched;
  for (const [place, ...selectors] of [
    ["overview", ".headline", ".outlook", ".zone h3", ".host-name", ".member", ".ranking", ".affects", ".survives", ".work", "[data-hold]", ".events"],
    ["events", ".events"],
    ["keys", ".heat .tables", ".hottest .table-name", ".problems"],
    ["tables", ".table-list"],
    ["table/118", "#table-summary", ".table-parts", ".rules th"],
    ["rules", ".rules th", ".rules td"],
    ["store/1", ".events"],
    ["region/77", ".subtitle"],
  ]) {
    await go(page, place);
    for (const selector of selectors) await page.locator(`main ${selector}`, { hasText: MARKUP }).first().waitFor({ state: "attached" });
    assert.equal(await page.locator("main img").count(), 0, `${place}: markup became elements`);
    await fits(page, `markup ${place} at 360`);
  }
  await hasNoErrors(watched, "names");
}

/** A member of an older version and a shadow have no events or heat, which is not an error. */
async function withoutPast(context, server) {
  const watched = await open(context, server.url, { network: true });
  const { page } = watched;
  for (const scene of ["older", "shadow"]) {
    server.state.scene = scene;
    if (scene === "shadow") await waitForText(page, "#notices", /Shadow/);
    server.state.asked.length = 0;
    for (const place of ["store/4", "overview", "rules", "region/77", "keys", "events"]) {
      await go(page, place);
      assert.equal(await page.locator("main :is(.trouble, .timeline, .heat):visible").count(), 0, `${scene} ${place}`);
      assert.doesNotMatch(await page.locator("main").textContent(), /undefined|NaN/, `${scene} ${place}`);
      if (place === "keys") await waitForText(page, "main", /no history of load/);
    }
    await waitForText(page, "main .empty", /records no events/);
  }
  assert.deepEqual(server.state.asked.filter((it) => /events|heat/.test(it)), [], "requests to a shadow");
  await hasNoErrors(watched, "without a past");
}

/** A request that fails during a failover is repeated long before the next poll. */
async function retries(context, server) {
  await still(context);
  const { page } = await open(context, server.url, { network: true });
  await page.route(/v2\/rules/, (route) => route.fulfill({ status: 503, json: { message: "no leader" } }), { times: 1 });
  await go(page, "rules");
  await waitForText(page, "main .trouble", /no leader/);
  await page.clock.runFor(2_000);
  await waitForText(page, "#rules-summary", /not met/);
}

/** Costly routes are polled rarely, and only while their page is shown. */
async function rarely(context, server) {
  await still(context);
  const { page } = await open(context, `${server.url}#/rules`);
  await waitForText(page, "#rules-summary", /not met/);
  await go(page, "keys");
  await page.locator(".heat .track .problem").first().waitFor();
  const times = (path) => server.state.asked.filter((it) => it === path).length;
  await Promise.all([page.waitForResponse(/v2\/events/), page.clock.fastForward(31_000)]);
  // If a timer had sent a request, it would have been sent before this one is answered.
  await page.evaluate(() => fetch("pd/api/v2/health").then((it) => it.json()));
  assert.deepEqual(["rules", "heat", "events"].map(times), [1, 1, 2]);
}
