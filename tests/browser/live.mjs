// Tests with a real group under load: all pages, the keyboard, and many tabs.

import assert from "node:assert/strict";
import { TIMEOUT_MS, accessible, fits, go, hide, open, hasNoErrors, shoot, until, waitForText } from "./watch.mjs";

/** Longest wait for one answer before the next attempt. */
const AGAIN_MS = 10_000;

/** The screens on which every page is checked. Together they cover both widths and both themes. */
const SCREENS = [
  { width: 1440, height: 900, colorScheme: "light" },
  { width: 360, height: 780, colorScheme: "dark" },
];

/** Every page fits on the screen and is accessible. */
export async function pages(browser, url) {
  const context = await browser.newContext();
  const watched = await open(context, url);
  const { page } = watched;
  await until(page, () =>
    /^(ok|attention|learning)$/.test(document.querySelector("#verdict")?.dataset.severity ?? ""),
  );
  const [store, region] = await some(page);
  for (const { width, height, colorScheme } of SCREENS) {
    await page.setViewportSize({ width, height });
    await page.emulateMedia({ colorScheme });
    for (const place of ["overview", "events", "stores", `store/${store}`, "keys", "rules", "operators", `region/${region}`, "members", "settings", "help/STORE_DOWN"]) {
      await go(page, place);
      await full(page, place);
      await fits(page, `${place} at ${width}`);
      await accessible(page, `${place} at ${width}`);
      await shoot(page, `${place.split("/")[0]}-${width}`);
    }
    await page.locator("body").press("?");
    await page.getByRole("dialog", { name: "Keyboard" }).waitFor();
    await accessible(page, `help at ${width}`);
    await page.keyboard.press("Escape");
  }
  await hasNoErrors(watched, "pages");
  await context.close();
}

/** The pages, with the ID of an existing store and Region. */
async function some(page) {
  await go(page, "stores");
  await until(page, () => document.querySelector('main [data-row^="store "]'));
  const store = (await page.locator('main [data-row^="store "]').first().getAttribute("data-row")).split(" ")[1];
  const answer = await page.evaluate(async () => (await fetch("../pd/api/v1/regions/key?key=&limit=1")).json());
  return [store, answer.regions[0].id];
}

/** Waits until a page has its data. */
async function full(page, place) {
  const wanted = {
    overview: ".tile",
    stores: "tbody tr",
    store: ".chart",
    keys: ".strip canvas",
    events: ".events li",
    rules: "tbody tr",
    operators: ".panel",
    region: ".replicas li",
    members: ".members li",
    settings: "tbody tr",
    help: ".manual h3",
  };
  await page
    .locator(`main ${wanted[place.split("/")[0]]}`)
    .first()
    .waitFor();
}

/** Without scripts, the page shows the health status and its figures. The HTML of the first answer has the health status. */
export async function withoutScript(browser, url) {
  const context = await browser.newContext({ javaScriptEnabled: false });
  const page = await context.newPage();
  await page.goto(url);
  assert.match(await page.locator("#verdict").textContent(), /ok|attention|learning/);
  const word = await page.locator("#verdict strong").textContent();
  assert.equal(await page.locator("#verdict .mark").getAttribute("data-severity"), word, "word and shape");
  assert.equal(await page.locator("main .figure").count(), 8);
  assert.match(await page.locator("main .figure").first().textContent(), /\d/);
  for (const line of await page.locator("main .cause").all()) {
    const severity = await line.locator(".word").textContent();
    assert.equal(await line.locator(".mark").first().getAttribute("data-severity"), severity);
    assert.match(await line.locator(".meta").first().textContent(), /[A-Z]_?[A-Z]+/);
  }
  await page.getByText(/Without JavaScript, this page does not update/).waitFor();
  await shoot(page, "without-script");
  await context.close();
}

/** The first view is small and loads few files. */
export async function budget(browser, url) {
  const context = await browser.newContext();
  const page = await context.newPage();
  const session = await context.newCDPSession(page);
  await session.send("Network.enable");
  const [paths, sizes] = [new Map(), new Map()];
  session.on("Network.requestWillBeSent", (event) => paths.set(event.requestId, new URL(event.request.url).pathname));
  session.on("Network.loadingFinished", (event) => sizes.set(event.requestId, event.encodedDataLength));
  await page.goto(url, { waitUntil: "load" });
  await page.locator('body[data-page="overview"] main .figure').first().waitFor();
  // The health status and the picture wait neither for the modules of shortcuts, other members and the other panels, nor for
  // their requests. These may or may not have arrived by now, so they never count. Icons are part of the style sheet.
  const later = /\/(keyboard|keytext|endpoints|overview-(events|figures|tables|work)|table-totals|event-list|timeline|time-axis|polled)\.js$|\/pd\/api\/|<svg/;
  const first = [...paths].filter(([, path]) => !later.test(path));
  for (const deadline = Date.now() + TIMEOUT_MS; first.some(([id]) => !sizes.has(id)); await page.waitForTimeout(50))
    assert.ok(Date.now() < deadline, "a file of the first view has not arrived");
  const names = first.map(([, path]) => path.split("/").slice(-2).join("/"));
  const bytes = first.reduce((sum, [id]) => sum + sizes.get(id), 0);
  console.log(`first view: ${names.length} requests, ${bytes} bytes with headers: ${names.join(" ")}`);
  assert.ok(bytes > 0 && bytes <= 72 * 1_024, `${bytes} bytes`);
  const modules = names.filter((name) => name.endsWith(".js"));
  assert.ok(modules.length <= 20, `${modules.length} modules: ${modules.join(" ")}`);
  await context.close();
}

/** A browser has six connections per server. Seven tabs can still load and get data, because only a few have a stream. */
export async function manyTabs(browser, url) {
  const context = await browser.newContext();
  const pages = [];
  for (let tab = 1; tab <= 7; tab += 1) {
    const page = await context.newPage();
    page.setDefaultTimeout(TIMEOUT_MS);
    await page.goto(`${url}#/stores`, { waitUntil: "domcontentloaded" });
    await waitForText(page, "main", /127\.0\.0\.1/);
    pages.push(page);
  }
  // If the stream of a tab breaks, another tab takes its place. So any tab can be the one without a stream.
  const without = await Promise.any(
    pages.map((page) => waitForText(page, "#notices", /Other tabs are using all live connections/).then(() => page)),
  );
  const others = pages.filter((page) => page !== without);
  // Hidden tabs close their connections, so this tab gets a stream.
  for (const page of others) await hide(page, true);
  await until(without, () => !document.querySelector("[data-notice=crowded]"));
  await live(without);
  // Another tab becomes visible and gets a stream again.
  await hide(others[0], false);
  await live(others[0]);
  await context.close();
}

/** Waits until the data of the page changes. */
async function live(page) {
  const before = await page.locator("#facts").textContent();
  await until(page, (text) => document.querySelector("#facts")?.textContent !== text, before);
}

/** A page under another path sends all requests to this path, also those for Regions. So a proxy needs only one rule. */
export async function belowPrefix(browser, url, prefix) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 } });
  const watched = await open(context, `${new URL(url).origin}${prefix}/#/keys`);
  const { page } = watched;
  const outside = [];
  page.on("request", (request) => {
    // When its member is slow to answer, the page also asks the others, at their own addresses.
    const { origin, pathname } = new URL(request.url());
    if (origin === new URL(url).origin && !pathname.startsWith(`${prefix}/`)) outside.push(request.url());
  });
  await until(page, () => document.querySelector(".strip canvas")?.width > 300);
  await page.locator(".strip canvas").focus();
  const region = page.locator('main tbody [data-row^="region "]').first();
  for (const deadline = Date.now() + TIMEOUT_MS; ;) {
    await page.keyboard.press("End");
    await waitForText(page, "#cell-text", /Cell [\d,]+ of/);
    await page.keyboard.press("Enter");
    // Under load, the last cell may have split meanwhile, which closes its list. Then the test opens it again.
    const opened = await region.waitFor({ timeout: AGAIN_MS }).then(() => true, () => false);
    if (opened) break;
    assert.ok(Date.now() < deadline, "no Region of the last cell");
  }
  for (const place of ["overview", "stores", "members"]) await go(page, place);
  assert.deepEqual(outside, [], "asked for outside of the place of the page");
  await hasNoErrors(watched, "below a prefix");
  await context.close();
}

/** The documentation of the API shows its routes under each path. */
export async function documents(browser, places) {
  const page = await browser.newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  const problems = [];
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  for (const place of places) {
    await page.goto(`${place}pd/api/v2/docs`);
    await waitForText(page, ".opblock-summary-path", /\/pd\/api\/v2\/health/);
    assert.deepEqual(problems, [], `documents at ${place}`);
  }
  await shoot(page, "documents");
  await page.close();
}
