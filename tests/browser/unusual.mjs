// Tests of states that a healthy group never has, with the server of canned answers.

import assert from "node:assert/strict";
import { MARKUP } from "./scenes.mjs";
import { accessible, fits, go, open, hasNoErrors, shoot, stretch, strip, until, waitForText } from "./watch.mjs";

const PLACES = ["overview", "stores", "store/1", "operators", "region/77", "keys", "members"];
/** The views that give unknown values a style of their own. */
const WITH_ODD_WORDS = ["overview", "stores", "members"];

const WIDE = { viewport: { width: 1440, height: 900 } };
const NARROW = { viewport: { width: 360, height: 800 } };

/** Each test with its browser options and its scene. The longest tests come first. */
export const UNUSUAL = [
  [odd, WIDE, "markup"],
  [overviews, NARROW, "empty"],
  [details, NARROW],
  [unavailable, WIDE, "unavailable"],
  [map, WIDE],
  [many, WIDE, "many"],
  [shedding, {}, "shedding"],
  [wrongClock],
];

/** The page shows markup as text, and unknown values unchanged. Only web addresses become links. */
async function odd(context, server) {
  const watched = await open(context, server.url);
  const { page } = watched;
  await waitForText(page, "#verdict", /frozen-over/);
  for (const place of PLACES) {
    await go(page, place);
    await fits(page, `markup ${place} at 1440`);
    assert.equal(
      await page.locator("main img, main b img, main i, main u").count(),
      0,
      `${place}: markup became elements`,
    );
  }
  await page.setViewportSize(NARROW.viewport);
  await page.emulateMedia({ colorScheme: "dark" });
  for (const place of PLACES) {
    await go(page, place);
    await fits(page, `markup ${place} at 360`);
    if (WITH_ODD_WORDS.includes(place)) await accessible(page, `markup ${place} at 360`);
  }
  await go(page, "stores");
  assert.ok((await page.locator("main").textContent()).includes(MARKUP), "the address is shown as it is");
  await waitForText(page, "main", /Sublimated/);
  await shoot(page, "markup-stores-360");
  await go(page, "members");
  assert.equal(await page.locator('a[href^="javascript"]').count(), 0);
  assert.ok(!(await page.title()).includes("broken out"));
  await hasNoErrors(watched, "markup");
}

/** With 300 stores, the table shows the first 50 rows, and the others on request. The address sorts and filters it. */
async function many(context, server) {
  const watched = await open(context, `${server.url}#/stores?sort=used&order=down`);
  const { page } = watched;
  const rows = page.locator(".stores tbody tr");
  await until(page, () => document.querySelectorAll(".stores tbody tr").length === 50);
  // A lookup by role or label would compute the accessible name of every cell.
  await page.locator("main button", { hasText: "more of 300" }).dispatchEvent("click");
  await until(page, () => document.querySelectorAll(".stores tbody tr").length === 100);
  const used = (await page.locator('td[data-column="used"]').allTextContents()).map((text) => parseFloat(text));
  assert.deepEqual(
    used,
    [...used].sort((a, b) => b - a),
    "sorted by what is used, the fullest first",
  );
  await page.locator("main input").fill("10.0.0.77:");
  await until(page, () => document.querySelectorAll(".stores tbody tr").length === 1);
  assert.match(page.url(), /filter=10.0.0.77%3A/, "the address follows");
  await rows.first().click({ trial: true });
  await hasNoErrors(watched, "many");
}

/** One page follows its server through three scenes. */
async function overviews(context, server) {
  const watched = await open(context, server.url);
  for (const [scene, check] of Object.entries({ empty, alike, muted: muting })) {
    server.state.scene = scene;
    await go(watched.page, "overview");
    await check(watched.page);
    await hasNoErrors(watched, scene);
  }
}

/** Without headlines, each check has an entry of its own, even if the codes are equal. Neighboring cells with the same problem share a row. Numbers keep their column names on narrow screens. */
async function alike(page) {
  await waitForText(page, "#verdict", /blocked/);
  await page.locator(".status button", { hasText: "Show 1 more problem" }).click();
  await until(page, () => document.querySelectorAll(".cause").length === 4);
  assert.deepEqual(await page.locator(".cause .headline").allTextContents(), [
    "the disk of store 1 is nearly full",
    "the disk of store 2 is nearly full",
    "no store can take a replica",
    "scheduling is halted",
  ]);
  assert.deepEqual(await page.locator(".cause").evaluateAll((all) => all.map((it) => it.dataset.open)), [
    "#/store/1",
    "#/store/2",
    undefined,
    undefined,
  ]);
  await accessible(page, "alike");
  await go(page, "keys");
  await waitForText(page, ".problems tbody", /^the start to shop\.customers, row 300000.*50 missing/);
  await go(page, "members");
  await waitForText(page, "main", /pd-1 leads term 7 since \d\d:\d\d:\d\d UTC \(10 m/);
  await waitForText(page, "#gc-safe-point", /3 d old, overdue/);
  await waitForText(page, ".safe-points tbody", /^ticdc\d+3 d old, overduebr\d+12 m old$/);
  for (const [place, head] of [
    ["members", "Without a leader"],
    ["stores", "Leaders"],
  ]) {
    await go(page, place);
    // The cell is found and read in one step, because an update of the page can replace it.
    await until(page, (head) => {
      const cell = document.querySelector(`td[data-head="${head}"]`);
      return cell !== null && getComputedStyle(cell, "::before").content.includes(head);
    }, head);
  }
}

/** Regions without a majority are unavailable, and make the health status at-risk. On the map, they differ from all others. */
async function unavailable(context, server) {
  const watched = await open(context, server.url);
  const { page } = watched;
  for (const theme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme: theme });
    await unavailableIn(page, theme);
  }
  await hasNoErrors(watched, "unavailable");
}

/** @param {import("playwright-core").Page} page @param {"light" | "dark"} theme */
async function unavailableIn(page, theme) {
  await go(page, "overview");
  const word = (code) => page.locator(`[data-code="${code}"] .word`);
  await waitForText(page, '[data-code="REGION_NO_QUORUM"] .word', /^at-risk$/);
  await waitForText(page, "#verdict", /^at-risk$/);
  assert.equal(await word("REGION_LAST_REPLICA").textContent(), "at-risk");
  await accessible(page, "unavailable");
  await shoot(page, `unavailable-overview-${theme}`);
  await go(page, "region/79");
  await waitForText(page, ".terms .state", /^unavailable$/);
  await go(page, "keys?key=7480000000249F00");
  const canvas = await strip(page);
  await waitForText(page, ".problems td", /^2 unavailable, 2 down/);
  assert.match(await page.locator(".problems tbody tr").first().textContent(), /2 unavailable/, "the worst comes first");
  await waitForText(page, ".legend", /unavailable: no majority of replicas/);
  await waitForText(page, "#cell-text", /trouble: 2 unavailable, 2 down/);
  const [, cell, cells] = /Cell ([\d,]+) of ([\d,]+):/.exec(await page.locator("#cell-text").textContent()) ?? [];
  const place = (Number(cell.replace(",", "")) - 0.5) / Number(cells.replace(",", ""));
  // Otherwise the cursor would cover the cell.
  await canvas.press("Home");
  await waitForText(page, "#cell-text", /^Cell 1 of/);
  const colours = await canvas.evaluate((it, part) => {
    const ratio = it.width / it.clientWidth;
    const column = it.getContext("2d").getImageData(Math.round(part * it.width), 0, 1, it.height).data;
    // Pixels above the gap of the broken bar, in the gap, and below it.
    return [26, 35, 44].map((y) => [...column].slice(4 * Math.round(y * ratio)).slice(0, 3).join());
  }, place);
  const [bar, ground] = theme === "dark" ? ["214,31,59", "32,39,52"] : ["168,15,40", "240,243,247"];
  assert.deepEqual(colours, [bar, ground, bar], "a broken bar in a colour of its own");
  await accessible(page, "unavailable on the strip");
  await shoot(page, `unavailable-keys-${theme}`);
}

/** Muted checks are listed with the end of the mute and the command to end it now. The health status ignores them. */
async function muting(page) {
  await waitForText(page, "#verdict", /ok/);
  await waitForText(page, ".note .headline", /^All problems are muted$/);
  await page.locator(".mutes > summary", { hasText: "2 mutes" }).click();
  await waitForText(page, ".cause .meta", /muted until \d\d:\d\d:\d\d UTC \(in 58 m/);
  await waitForText(page, '[data-mute="REGION_SHORT"]', /REGION_SHORT store 4 is muted until .* by alice/);
  await waitForText(page, '[data-mute="REGION_SHORT"] .command code', /^pd-ctl unmute REGION_SHORT --store 4$/);
  await waitForText(page, '[data-mute="FROM_THE_FUTURE"]', /rule <img/);
  // The text can be pasted into a shell unchanged.
  await waitForText(page, '[data-mute="FROM_THE_FUTURE"] .command code', /--rule '<img.*'$/);
  await fits(page, "muted at 360");
  await accessible(page, "muted at 360");
}

/** These checks share a page, because loading it is the expensive part. */
async function details(context, server) {
  const watched = await open(context, server.url);
  for (const check of [losses, worth, whyNot, twice, addresses, help, searching]) await check(watched.page);
  await hasNoErrors(watched, "details");
  await errors(watched.page);
  await version(watched.page, server);
  await bookmark(watched.page, server);
}

/** A problem links to its remedy, and the TiDB servers are listed. */
async function help(page) {
  await go(page, "overview");
  await page.getByRole("link", { name: "What to do" }).first().click();
  await waitForText(page, ".manual", /What it means<b>Text<\/b>What to doRun pd-ctl why\.In this cluster/);
  await go(page, "members");
  await waitForText(page, ".tidb tbody", /^10\.0\.2\.1:4000runningv8\.5\.3.*10\.0\.2\.2:4000stopped/);
}

/** A bookmark of TiDB Dashboard says what has happened, and leads to the standalone program once PD knows it. */
async function bookmark(page, server) {
  await go(page, "slow_query?db=shop");
  await waitForText(page, "main", /belongs to TiDB Dashboard.*config set tidb-dashboard-url/);
  const standalone = (server.state.tidbDashboard = "http://tidb.invalid:12333/dashboard/");
  await page.route(standalone, (route) => route.fulfill({ contentType: "text/html", body: "standalone" }));
  await page.evaluate(() => void setTimeout(() => location.reload()));
  await page.waitForURL(`${standalone}#/slow_query?db=shop`);
}

/** The page of a store shows the effect of losing it, with the affected Regions. */
async function losses(page) {
  await go(page, "store/2");
  await waitForText(page, "main", /if store 2 fails now, 1,204 regions lose a replica/);
  await waitForText(page, '[data-loss="2"]', /Lost0.*On one replica1,203.*Without a majority1,204/s);
  assert.equal(await page.locator('main .subjects a[href="#/region/77"]').count(), 1);
  await accessible(page, "loss");
}

/** Without stores, each page says why it is empty, and shows a command. */
async function empty(page) {
  await waitForText(page, ".cause code", /^store --pd 127\.0\.0\.1:2379 --addr/);
  assert.equal(await page.locator("main .command").count(), 1, "one command, from the server that knows its address");
  assert.doesNotMatch(await page.locator(".cause").textContent(), /unknown|oldest/);
  await shoot(page, "empty-overview-360");
  for (const place of ["stores", "operators", "keys", "members"]) {
    await go(page, place);
    await waitForText(page, "main .empty", /./);
    await accessible(page, `empty ${place}`);
  }
}

/** If the server accepts no stream, the page polls, and a notice shows the time of the last response. */
async function shedding(context, server) {
  const { page } = await open(context, server.url, { network: true });
  await waitForText(page, "#notices", /too many open streams.*Data as of \d\d:\d\d:\d\d UTC/);
  await waitForText(page, "main", /4,000 regions are short/);
}

/** The server was replaced by another version. */
async function version(page, server) {
  server.state.hash = "another";
  for (const stream of server.state.streams) stream.destroy();
  await waitForText(page, "#notices", /a different version/);
}

/** If one panel fails, the others still work. */
async function errors(page) {
  await go(page, "region/404");
  await waitForText(page, "main .trouble", /no region 404 is known/);
  await waitForText(page, "main .trouble", /GET \/pd\/api\/v2\/why\/region\/404 · status 404 · NO_SUCH_REGION · request 7/);
  await waitForText(page, "#verdict", /degraded/);
  await go(page, "nowhere");
  await waitForText(page, "main", /There is no page “nowhere”/);
}

/** The page shows what each operator moves and improves, the number of operators in the last hour, and the account of balancing. */
async function worth(page) {
  await go(page, "operators");
  await waitForText(page, "main", /store 1: 12 MiB → 11 MiBstore 5: 1 MiB → 2 MiB/);
  await waitForText(page, "main", /store 1: 9 → 8 leadersstore 5: 3 → 4 leadersnot reached/);
  await waitForText(page, "main", /96 MiB/);
  await waitForText(page, '[data-row="operator 4"]', /finished after .* agostore\s\d/);
  const hour = page.getByRole("table", { name: /Operators of the last hour/ });
  assert.match(await hour.textContent(), /replica1492/);
  await waitForText(page, "#balance", /In the last hour.*sizes323 GiB9.*Since this PD leader took over 3 h ago.*load4384 MiB31/);
  await waitForText(page, "#balance", /The busiest store has 106 %.*would have 163 %.*Store 4 is furthest/);
  await fits(page, "operators at 360");
  await accessible(page, "operators at 360");
}

/** The page shows how each peer fits the rules of its Region. A form asks why a store gets no replica, and the address keeps the answer. */
async function whyNot(page) {
  await go(page, "region/77?store=x");
  await waitForText(page, "#notices", /store=x is not a number/);
  await waitForText(page, "main", /is one of the 3 required voters, but will be replaced because it is down/);
  await waitForText(page, "main", /surplus: a learner, while 3 of 3 voters exist/);
  const box = page.getByLabel("Store ID");
  await box.fill("5");
  await box.press("Enter");
  await waitForText(page, "#why-not-summary", /store 5 gets no replica of region 77: store 4 has 9 % of its disk free/);
  await waitForText(page, "main", /pd-ctl why region 77 --store 5/);
  assert.match(page.url(), /store=5/);
  await fits(page, "why not at 360");
  await accessible(page, "why not at 360");
}

/** If the same thing happened to a Region twice, the page lists it twice. */
async function twice(page) {
  await go(page, "region/77");
  await page.getByText("3 earlier reasons").click();
  await until(page, () => document.querySelectorAll("details .reasons li").length === 3);
}

/** The address keeps unknown parameters. A notice names wrong ones. */
async function addresses(page) {
  await go(page, "keys?measure=cpu&future=1");
  await waitForText(page, "#notices", /measure=cpu is not one of write, read/);
  await page.getByRole("link", { name: "read", exact: true }).click();
  await until(page, () => location.hash.includes("measure=read"));
  assert.match(page.url(), /future=1/);
}

/** The search finds stores, Regions, addresses and keys. Escape returns the focus. Shortcuts can be switched off. */
async function searching(page) {
  await go(page, "stores");
  await until(page, () => document.querySelectorAll(".stores tbody tr").length === 5);
  const places = [
    ["store 4", "#/store/4"],
    ["77", "#/region/77"],
    ["3", "#/store/3"],
    ["10.0.0.2", "#/store/2"],
    ["user:01", "#/keys?key=757365723A3031"],
  ];
  for (const [typed, place] of places) {
    await page.keyboard.press("/");
    await page.getByRole("searchbox", { name: /Store, region/ }).fill(typed);
    await page.keyboard.press("Enter");
    await until(page, (it) => location.hash === it, place);
  }
  await waitForText(page, "#cell-text", /Cell \d/);
  await go(page, "stores?sort=id");
  await page.locator('[data-row="store 1"]').focus();
  await page.keyboard.press("j");
  await page.keyboard.press("/");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Escape");
  await until(page, () => document.activeElement?.getAttribute("data-row") === "store 2");
  await page.keyboard.press("?");
  await page.getByLabel("single-key shortcuts").uncheck();
  await page.keyboard.press("Escape");
  await page.keyboard.press("j");
  assert.equal(
    await page.evaluate(() => document.activeElement?.getAttribute("data-row")),
    "store 2",
    "shortcuts are off",
  );
}

/** A browser whose clock is wrong by a day shows correct ages, because the page uses the server's clock. */
async function wrongClock(context, server) {
  await context.addInitScript(() => {
    const right = Date.now;
    Date.now = () => right() + 86_400_000;
  });
  const { page } = await open(context, `${server.url}#/stores`);
  await waitForText(page, 'td[data-column="heard"]', /^\d+ s ago$/);
}

/** The cells have the expected colours. The cursor shows the data of its cell. The map zooms in. */
async function map(context, server) {
  const watched = await open(context, `${server.url}#/keys`);
  const { page } = watched;
  const canvas = await strip(page);
  const pixel = (x, y) =>
    canvas.evaluate((it, [px, py]) => [...it.getContext("2d").getImageData(px, py, 1, 1).data].slice(0, 3), [x, y]);
  const width = await canvas.evaluate((it) => it.width);
  const ratio = width / (await canvas.evaluate((it) => it.clientWidth));
  // Cell 40 has missing replicas, so its whole lane has the colour of problems, including the lower half.
  const at = Math.round((40.5 / 1_500) * width);
  assert.deepEqual(await pixel(at, Math.round(40 * ratio)), [0xea, 0x5a, 0x14], "trouble is drawn");
  await canvas.focus();
  await canvas.press("ArrowRight");
  await waitForText(page, "#cell-text", /Cell 1 of 1,500/);
  await canvas.press("End");
  await waitForText(page, "#cell-text", /Cell 1,500 of 1,500/);
  // Asks for the cause of the cell's problem.
  await canvas.press("Home");
  await canvas.evaluate((it) => {
    for (let step = 0; step < 40; step += 1) it.dispatchEvent(new KeyboardEvent("keydown", { key: "ArrowRight" }));
  });
  await waitForText(page, "#cell-text", /Cell 41 .* 3 missing/);
  await canvas.press("w");
  await until(
    page,
    () => location.hash === "#/region/77?why=1" && document.activeElement?.id === "why-summary",
  );
  await page.goBack();
  await strip(page);
  // A box that is drawn with Shift zooms in.
  const box = await canvas.boundingBox();
  await page.keyboard.down("Shift");
  await page.mouse.move(box.x + box.width / 4, box.y + 10);
  await page.mouse.down();
  await page.mouse.move(box.x + box.width / 2, box.y + 10, { steps: 4 });
  await page.mouse.up();
  await page.keyboard.up("Shift");
  await until(page, () => /start=7480/.test(location.hash) && /end=7480/.test(location.hash));
  await canvas.focus();
  await canvas.press("Home");
  await canvas.press("+");
  await page.getByRole("button", { name: "whole key space" }).click();
  assert.deepEqual(await stretch(page), ["", ""]);
  await canvas.press("End");
  await waitForText(page, "#cell-text", /Cell 1,500 of 1,500/);
  await canvas.press("Home");
  // A zoom takes effect only after the gesture has ended. If the whole key space is selected before that, the zoom must
  // be dropped. Timers fire in order, so a late zoom would be visible after this wait.
  await canvas.evaluate((strip) => {
    strip.dispatchEvent(new KeyboardEvent("keydown", { key: "+" }));
  });
  await until(page, () => /end=/.test(location.hash));
  await page.evaluate(async () => {
    document.querySelector(".strip canvas").dispatchEvent(new KeyboardEvent("keydown", { key: "+" }));
    [...document.querySelectorAll("button")].find((it) => it.textContent === "whole key space").click();
    await new Promise((done) => setTimeout(done, 500));
  });
  assert.doesNotMatch(await page.evaluate(() => location.hash), /start=|end=/, "whole stays whole");
  assert.match(await page.locator("main").textContent(), /77/, "the region in trouble is in the table");
  await hasNoErrors(watched, "map");
}
