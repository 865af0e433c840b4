// News arrives every second while a person uses the page. The focus, typed text and the current view must stay. Late
// answers, and news during a pause, must change nothing.

import assert from "node:assert/strict";
import { TIMEOUT_MS, caught, go, hide, open, hasNoErrors, still, stretch, strip, until, waitForText } from "./watch.mjs";

/** Interval at which an open page polls. */
const NEXT_LOOK_MS = 5_000;
/** Longest interval at which any page polls. */
const SLOWEST_LOOK_MS = 60_000;
/** Longer than a button shows the result of a click, and than the page waits after a gesture before it requests the map. */
const MOMENT_MS = 2_000;

/** The page cancels a request without an answer after this time. */
const SILENCE_MS = 30_000;

const WIDE = { viewport: { width: 1440, height: 900 } };

/** Each test with its browser options and its scene. The longest tests come first. */
export const INTERACTION = [
  [held, WIDE],
  [cells, WIDE],
  [late, WIDE],
  [selected],
  [others],
  [outward, WIDE],
  [overtaken, WIDE],
  [impatient],
  [paused],
  [brokenOff, { ...WIDE, hasTouch: true }],
  [storesTable, WIDE],
  [hanging],
  [steady, WIDE],
  [ownTopics],
  [silent, {}, "silent"],
];

/** Waits for two messages of the server. */
async function news(page) {
  for (let message = 0; message < 2; message += 1) {
    const before = await page.locator("#facts").textContent();
    await until(page, (text) => document.querySelector("#facts").textContent !== text, before);
  }
}

/** The focus stays where it is when new data arrives. */
async function held(context, server) {
  server.state.repeats = true;
  const watched = await open(context, server.url);
  const { page } = watched;
  for (const [place, selector, again] of [
    ["overview", ".cause .copy"],
    ["overview", ".cause summary"],
    ["overview", ".tile"],
    ["members", ".address a"],
    ["keys", ".hottest a"],
    ["store/4", ".reasons a", /why\/store/],
    ["region/77", ".replicas [data-row]", /why\/region/],
    ["region/77", ".terms a", /why\/region/],
  ]) {
    await go(page, place);
    const target = page.locator(`main ${selector}`).first();
    await target.waitFor();
    await target.focus();
    // Panels that poll must receive another answer, too.
    if (again) await page.waitForResponse((it) => again.test(it.url()));
    await news(page);
    const still = await page.evaluate((it) => document.activeElement.matches(`main ${it}`), selector);
    assert.ok(still, `${place}: ${selector} lost the focus`);
  }
  await hasNoErrors(watched, "held");
}

/** Without a secure origin, the button selects the command instead of copying it. New data keeps the selection. */
async function selected(context, server) {
  server.state.repeats = true;
  await context.addInitScript(() => Object.defineProperty(navigator, "clipboard", { value: undefined }));
  await still(context);
  const { page } = await open(context, server.url);
  await page.locator(".cause .copy").first().click();
  await waitForText(page, ".cause .copy", /^selected$/);
  await news(page);
  assert.equal(await page.evaluate(() => String(getSelection())), "pd-ctl why store 4");
  await page.clock.runFor(MOMENT_MS);
  await until(page, () => [...document.querySelectorAll(".copy")].every((it) => it.textContent === "copy"));
  assert.equal(await page.evaluate(() => String(getSelection())), "pd-ctl why store 4", "still selected");
}

/** The address sorts the table of stores. The following checks share the page, because loading it is the expensive part. */
async function storesTable(context, server) {
  const { page } = await open(context, `${server.url}#/stores?sort=used&order=down`);
  for (const check of [pastTheMenu, disks, typed]) await check(page);
}

/** The used space of a disk includes the files of other programs. */
async function disks(page) {
  await until(page, () => document.querySelectorAll(".stores tbody tr").length === 5);
  const first = page.locator(".stores tbody tr").first();
  assert.equal(await first.getAttribute("data-row"), "store 3", "the fullest disk comes first");
  assert.match(await first.textContent(), /95 GiB of 100 GiB/);
  assert.equal(await first.getByRole("img").getAttribute("aria-label"), "disk of store 3 used: 95 %");
  for (const place of ["overview", "store/3"]) {
    await go(page, place);
    await page.getByRole("img", { name: "disk of store 3 used: 95 %" }).waitFor();
  }
  await waitForText(page, ".terms", /95 GiB of 100 GiBStore's data119 MiB/);
}

/** The address keeps the filter when the table is sorted, and it restores both after a reload. */
async function typed(page) {
  await go(page, "stores");
  await page.getByLabel("Filter").fill("10.0.0.2:");
  await until(page, () => document.querySelectorAll(".stores tbody tr").length === 1);
  await page.getByRole("link", { name: "Regions" }).click();
  await until(page, () => /sort=regions/.test(location.hash));
  assert.match(page.url(), /filter=10\.0\.0\.2%3A/);
  await waitForText(page, "main thead", /Regions ▲/);
  assert.equal(await page.locator(".stores tbody tr").count(), 1);
  await page.reload();
  await waitForText(page, "main thead", /Regions ▲/);
  assert.equal(await page.getByLabel("Filter").inputValue(), "10.0.0.2:");
}

/** A map of small cells, without decoded keys. @param {string[]} keys @param {object} trouble */
function plain(keys, trouble) {
  const column = (value) => keys.slice(1).map(() => value);
  return {
    as_of_ms: Date.now(),
    heard_permille: 1_000,
    keys,
    regions: column(1),
    bytes: column(1 << 20),
    leader: column(1),
    rule: column(0),
    rules: ["pd/default"],
    trouble,
    ops: {},
  };
}

/** The Regions of a cell, in the format of tikv/pd. */
const REGIONS = { count: 1, regions: [{ id: 55, start_key: "A0", end_key: "B0", leader: { store_id: 1 } }] };

/** Cells split, and a store dies. The page still shows the same keys, and now shows their problems. */
async function cells(context, server) {
  const { page } = await open(context, server.url);
  let map = plain(["", "90", "A0", "B0", ""], {});
  await page.route(/v2\/map/, (route) => route.fulfill({ json: map }));
  await page.route(/v1\/regions\/key/, (route) => route.fulfill({ json: REGIONS }));
  await go(page, "keys?key=A0");
  await waitForText(page, "#cell-text", /^Cell 3 of 4: A0 to B0/);
  await waitForText(page, "main .empty", /No Region in this range has a problem/);
  await page.locator("#cell-open").click();
  await page.locator('main [data-row="region 55"]').waitFor();
  const down = { missing: 1, down: 1, pending: 0, offline: 0, unplaced: 0, holes: 0, regions: 1, example: 77 };
  map = plain(["", "88", "90", "A0", "B0", ""], Object.fromEntries([0, 1, 2, 3].map((at) => [at, down])));
  await waitForText(page, "#cell-text", /^Cell 4 of 5: A0 to B0/);
  assert.equal(await page.locator('main [data-row="region 55"]').count(), 1, "the list of the cell is still there");
  await waitForText(page, "main tbody td", /4 missing, 4 down/);
  await page.locator('main .problems [data-why="#/region/77?why=1"]').waitFor();
  // The cell itself splits, so its list would be that of another cell.
  map = plain(["", "88", "90", "A0", "A8", "B0", ""], {});
  await waitForText(page, "#cell-text", /^Cell 4 of 6: A0 to A8/);
  assert.equal(await page.locator('main [data-row="region 55"]').count(), 0, "the list of a cell that no longer exists");
  map = { ...map, key_texts: map.keys.map((it) => `row ${it}`) };
  await page.locator("#cell-open").click();
  await waitForText(page, 'main [data-row="region 55"]', /row A0row B0/);
}

/** Late answers to requests that the page no longer needs change nothing. */
async function late(context, server) {
  const { page } = await open(context, `${server.url}#/keys`, { network: true });
  const canvas = await strip(page);
  const { question } = await caught(page, /v1\/regions\/key/);
  await canvas.focus();
  await canvas.press("Home");
  await page.locator("#cell-open").click();
  const asked = await question;
  await canvas.press("End");
  await waitForText(page, "#cell-text", /^Cell 1,500 of/);
  await asked.fulfill({ json: REGIONS });
  await (await asked.request().response()).finished();
  // Once this later request is answered, the page has processed the earlier answer.
  await page.evaluate(() => fetch("pd/api/v2/health").then((it) => it.json()));
  assert.equal(await page.locator('main [data-row="region 55"]').count(), 0, "Regions of a cell that is no longer selected");
  // A request for the whole map is open when a part is selected. The page must cancel it.
  await page.route(/v2\/map\?(?!.*end=)/, () => {});
  const whole = await page.waitForRequest(/v2\/map\?(?!.*end=)/);
  const givenUp = page.waitForEvent("requestfailed", (it) => it === whole);
  await canvas.press("Home");
  await canvas.press("+");
  await givenUp;
  await until(page, () => /end=/.test(location.hash));
  assert.equal(await page.locator("main .trouble").count(), 0, "an error of the former part of the map");
}

/** The user zooms again before the map of the first zoom arrives. That map must not undo the second zoom. */
async function overtaken(context, server) {
  await still(context);
  const { page } = await open(context, `${server.url}#/keys`, { network: true });
  const canvas = await strip(page);
  const { question } = await caught(page, /v2\/map\?.*end=/);
  await canvas.press("+");
  await page.clock.runFor(MOMENT_MS);
  const first = await question;
  const [wide, hash] = [await stretch(page), await page.evaluate(() => location.hash)];
  const givenUp = page.waitForEvent("requestfailed", (it) => it === first.request());
  await canvas.press("+");
  await givenUp;
  await page.clock.runFor(MOMENT_MS);
  await until(page, (it) => location.hash !== it, hash);
  const narrow = await stretch(page);
  assert.ok(wide[0] < narrow[0] && narrow[1] < wide[1], `${wide} holds ${narrow}`);
}

/** The minus key, dragging and buttons zoom out of a part of the map. */
async function outward(context, server) {
  // With a running clock, a slow machine could pause between two mouse moves for so long that the gesture would seem
  // finished.
  await still(context);
  const watched = await open(context, `${server.url}#/keys`);
  const { page } = watched;
  const canvas = await strip(page);
  /** Ends the gesture, and waits until the address has the new part and its map is shown. */
  const moved = async (before) => {
    await page.clock.runFor(MOMENT_MS);
    await until(page, (it) => location.hash !== it, before);
    return stretch(page);
  };
  const box = await canvas.boundingBox();
  const x = (part) => box.x + box.width * part;
  let hash = await page.evaluate(() => location.hash);
  await page.keyboard.down("Shift");
  await page.mouse.move(x(0.4), box.y + 10);
  await page.mouse.down();
  await page.mouse.move(x(0.6), box.y + 10, { steps: 4 });
  await page.mouse.up();
  await page.keyboard.up("Shift");
  const inner = await moved(hash);
  assert.ok(inner[0] > "7480" && inner[1] > inner[0], `${inner}`);
  // Dragging to the right shows the keys on the left.
  hash = await page.evaluate(() => location.hash);
  await page.mouse.move(x(0.4), box.y + 10);
  await page.mouse.down();
  await page.mouse.move(x(0.6), box.y + 10, { steps: 4 });
  await page.mouse.up();
  const beside = await moved(hash);
  assert.ok(beside[0] < inner[0] && beside[1] < inner[1] && beside[0] !== "", `${beside} beside ${inner}`);
  hash = await page.evaluate(() => location.hash);
  await canvas.focus();
  await canvas.press("-");
  const wider = await moved(hash);
  assert.ok(wider[0] < beside[0] && wider[1] > beside[1], `${wider} holds ${beside}`);
  // Zooms out step by step.
  const out = page.getByRole("button", { name: "zoom out" });
  for (let step = 0; await out.isEnabled(); step += 1) {
    assert.ok(step < 10, "zooming out never shows the whole map");
    hash = await page.evaluate(() => location.hash);
    await out.click();
    await moved(hash);
  }
  assert.deepEqual(await stretch(page), ["", ""]);
  await hasNoErrors(watched, "outward");
}

/** The panels below the map are empty until the load of a new part arrives. The map must stay under the pointer. */
async function steady(context, server) {
  const { page } = await open(context, `${server.url}#/keys`, { network: true });
  await page.locator(".hottest a").first().waitFor();
  const canvas = await strip(page);
  const box = await canvas.boundingBox();
  await page.route(/v2\/heat/, () => {});
  await canvas.press("+");
  await page.locator(".hottest").waitFor({ state: "hidden" });
  assert.deepEqual(await canvas.boundingBox(), box);
}

/** The browser uses a touch gesture to scroll. The page removes the box that it was drawing. */
async function brokenOff(context, server) {
  const { page } = await open(context, `${server.url}#/keys`);
  const canvas = await strip(page);
  const picture = () => canvas.evaluate((it) => it.toDataURL());
  const box = await canvas.boundingBox();
  const session = await context.newCDPSession(page);
  const touch = (type, at) =>
    session.send("Input.dispatchTouchEvent", {
      type,
      touchPoints: at === null ? [] : [{ x: box.x + at, y: box.y + 20 }],
      modifiers: 8,
    });
  const before = await picture();
  await touch("touchStart", 100);
  for (const at of [150, 200, 250, 300]) await touch("touchMove", at);
  const drawn = await until(page, (it) => document.querySelector(".strip canvas").toDataURL() !== it, before);
  await drawn.dispose();
  await touch("touchCancel", null);
  await until(page, (it) => document.querySelector(".strip canvas").toDataURL() === it, before);
}

/**
 * The space bar pauses the page, which closes its stream, greys its data and sends no requests. A view without data shows
 * that it is paused. The pause lasts while another tab is open.
 */
async function paused(context, server) {
  const { page } = await open(context, server.url);
  await waitForText(page, "#verdict", /degraded/);
  await page.locator("main .timeline").waitFor();
  await page.clock.install();
  const asked = [];
  page.on("request", (it) => /v2\/(why|loss|map|heat|rules|events)/.test(it.url()) && asked.push(it.url()));
  await page.keyboard.press(" ");
  await waitForText(page, "#notices", /Paused/);
  await until(page, () => document.body.classList.contains("old"));
  const deadline = Date.now() + TIMEOUT_MS;
  while (server.state.streams.size > 0 && Date.now() < deadline) await page.waitForTimeout(50);
  assert.equal(server.state.streams.size, 0, "the stream is closed");
  for (const place of ["region/77", "events", "rules", "keys"]) {
    await page.evaluate((it) => (location.hash = `#/${it}`), place);
    await until(page, (it) => document.body.dataset.page === it, place.split("/")[0]);
    await waitForText(page, "main .skeleton", /Paused before the data arrived/);
    await page.clock.fastForward(SLOWEST_LOOK_MS);
  }
  await page.evaluate(() => {
    dispatchEvent(new PageTransitionEvent("pagehide", { persisted: true }));
    dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true }));
  });
  await page.clock.fastForward(2 * NEXT_LOOK_MS);
  await waitForText(page, "#notices", /Paused/);
  assert.deepEqual(asked, [], "a request while paused");
  await page.keyboard.press(" ");
  await until(page, () => !document.body.classList.contains("old") && !document.querySelector('[data-notice="paused"]'));
  await waitForText(page, "#cell-text", /Point at the map/);
  await until(page, () => document.querySelector(".strip canvas")?.width > 300);
  // A page that already has its data stops updating, too.
  await page.evaluate(() => (location.hash = "#/store/4"));
  await waitForText(page, "#why-summary", /store 4 lacks a replica/);
  await page.keyboard.press(" ");
  await waitForText(page, "#notices", /Paused/);
  asked.length = 0;
  await page.clock.fastForward(2 * NEXT_LOOK_MS);
  // If a timer had sent a request, it would have been sent before this one is answered.
  await page.evaluate(() => fetch("pd/api/v2/health").then((it) => it.json()));
  assert.deepEqual(asked, [], "a request while paused");
  await Promise.all([page.waitForRequest(/why\/store\/4/), page.keyboard.press(" ")]);
}

/**
 * The page is opened with the address of the link that skips the menu. It shows the first view, whose stream has only
 * the topics of that view. If the server is slow, the page opens the stream again.
 */
async function ownTopics(context, server) {
  const page = await context.newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  const streams = [];
  page.on("request", (it) => /v2\/stream/.test(it.url()) && streams.push(new URL(it.url()).searchParams.get("topics")));
  await page.goto(`${server.url}#main`);
  await waitForText(page, "#verdict", /degraded/);
  await waitForText(page, "main", /Store 4/);
  assert.match(page.url(), /#\/overview$/);
  assert.deepEqual([...new Set(streams)], ["health,members,operators,stats,stores"]);
}

/** The tab is hidden and shown, or the page is paused and resumed, before the module of the first view is loaded. The view still gets live data. */
async function impatient(context, server) {
  const press = (page) => page.locator("#pause").click();
  for (const [away, back] of [
    [(page) => hide(page, true), (page) => hide(page, false)],
    [press, press],
  ]) {
    const page = await context.newPage();
    page.setDefaultTimeout(TIMEOUT_MS);
    const { question } = await caught(page, /overview\.js/);
    await page.goto(server.url, { waitUntil: "commit" });
    const module = await question;
    await page.locator("#pause").waitFor();
    await away(page);
    await back(page);
    await module.continue();
    await waitForText(page, "#verdict", /degraded/);
    await page.close();
  }
}

/** The page cancels a request without an answer, and sends it again. */
async function hanging(context, server) {
  await still(context);
  const { page } = await open(context, server.url, { network: true });
  const { question } = await caught(page, /why\/store/);
  await page.evaluate(() => (location.hash = "#/store/4"));
  await question;
  await page.clock.runFor(SILENCE_MS);
  await page.clock.resume();
  await waitForText(page, "#why-summary", /store 4 lacks a replica/);
}

/** The link that skips the menu leads to the content, and keeps the address of the view. */
async function pastTheMenu(page) {
  await page.locator(".skip").focus();
  await page.keyboard.press("Enter");
  await until(page, () => document.activeElement?.id === "main");
  assert.match(page.url(), /#\/stores\?sort=used&order=down$/);
}

/** Rows of stores without new heartbeats are marked as old. */
async function silent(context, server) {
  const { page } = await open(context, `${server.url}#/stores`);
  await page.locator('main [data-row="store 2"].aged').waitFor();
}

/** The page links to the other members once it knows them, even if its own member was lost before. */
async function others(context, server) {
  server.state.members[0] = "http://pd-1.invalid:2379";
  await context.route(/v2\/(stream|health)/, (route) => route.abort());
  const { question } = await caught(context, /v2\/members/);
  const { page } = await open(context, server.url, { network: true });
  await waitForText(page, "#notices", /Unknown/);
  await (await question).continue();
  const link = page.locator("#notices a").first();
  await link.waitFor();
  await go(page, "nowhere");
  await until(page, () => /#\/nowhere$/.test(document.querySelector("#notices a")?.getAttribute("href")));
}
