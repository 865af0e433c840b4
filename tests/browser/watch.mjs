// Requirements for every page: no console error, no violation of the content security policy, no finding of axe, and no
// horizontal scrolling.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
/** Longest wait for an expected event. It is long, because the machine may be busy. */
export const TIMEOUT_MS = 120_000;
const POLL_MS = 50;

/** Directory of the screenshots. */
export const SHOTS = fileURLToPath(new URL("../../target/browser", import.meta.url));
mkdirSync(SHOTS, { recursive: true });

/**
 * Opens a page, and collects its errors and warnings.
 * @param {import("playwright-core").BrowserContext} context
 * @param {{network?: boolean}} [allowed] `network`: refused connections are expected, because the test stops a server
 */
export async function open(context, url, allowed = {}) {
  const page = await context.newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  const problems = [];
  page.on("console", (message) => {
    if (message.type() !== "error" && message.type() !== "warning") return;
    // The browser itself logs every answer with an error status.
    const network = /Failed to load resource|net::ERR/.test(message.text());
    if (!(network && allowed.network)) problems.push(`console: ${message.text()} (${message.location().url})`);
  });
  page.on("pageerror", (error) => problems.push(`error: ${error.stack}`));
  await page.addInitScript(() => {
    globalThis.violations = [];
    document.addEventListener("securitypolicyviolation", (event) =>
      globalThis.violations.push(`${event.violatedDirective}: ${event.blockedURI} ${event.sample}`),
    );
  });
  await page.goto(url, { waitUntil: "domcontentloaded" });
  await until(page, () => document.body.dataset.shortcuts === "on");
  return { page, problems };
}

/**
 * Waits until `test` returns a true value in the page, and returns a handle to that value. By default, Playwright would
 * check on every animation frame, which makes the browser render 60 frames per second for the whole wait.
 * @param {import("playwright-core").Page} page @param {(argument: any) => unknown} test @param {unknown} [argument]
 */
export const until = (page, test, argument, timeout = TIMEOUT_MS) =>
  page.waitForFunction(test, argument, { timeout, polling: POLL_MS });

/** Checks that the page had no error or warning so far. */
export async function hasNoErrors({ page, problems }, where) {
  const violations = await page.evaluate(() => globalThis.violations);
  assert.deepEqual([...problems, ...violations], [], `${where}: problems`);
}

/** Checks the accessibility of the page with axe. Its code is evaluated, because the page's policy forbids other scripts. */
export async function accessible(page, where) {
  if (!(await page.evaluate(() => "axe" in globalThis))) await page.evaluate(`${AXE}; null`);
  // The rest of the report is large, so it stays in the page.
  const found = await page.evaluate(async () => {
    const { violations } = await globalThis.axe.run(document, { resultTypes: ["violations"] });
    return violations;
  });
  const violations = found.map(
    (it) =>
      `${it.id}: ${it.help}: ${it.nodes
        .slice(0, 3)
        .map((node) => `${node.target.join(" ")} ${node.failureSummary ?? ""}`)
        .join(" | ")}`,
  );
  assert.deepEqual(violations, [], `${where}: axe`);
}

/** Checks that the page does not scroll sideways. */
export async function fits(page, where) {
  const [scroll, width] = await page.evaluate(() => [
    document.documentElement.scrollWidth,
    document.documentElement.clientWidth,
  ]);
  assert.ok(scroll <= width, `${where}: ${scroll} px wide on a screen of ${width} px`);
}

/** Takes a screenshot for developers. With `CI=true`, nobody looks at it. */
export async function shoot(page, name) {
  if (process.env.CI !== "true") await page.screenshot({ path: join(SHOTS, `${name}.png`), fullPage: true });
}

/** Goes to another view of the page, and waits until it is complete. */
export async function go(page, place) {
  await page.evaluate((hash) => {
    if (location.hash === hash) return;
    // Another page of the same kind sets this attribute again.
    delete document.body.dataset.page;
    location.hash = hash;
  }, `#/${place}`);
  await until(
    page,
    (it) => document.body.dataset.page === it && !document.querySelector("main .skeleton"),
    place.split(/[/?]/)[0],
  );
}

/**
 * Stops the clock of all pages in this context, so that tests can see what is shown only for a moment. `clock.runFor`
 * advances it. Messages of the server still arrive.
 */
export async function still(context) {
  await context.clock.install({ time: 0 });
  await context.clock.pauseAt(1_000);
}

/** Holds back the first request that matches. `question` resolves to it, and the test decides about its answer. */
export async function caught(target, pattern) {
  let take;
  const question = new Promise((resolve) => (take = resolve));
  let held = null;
  await target.route(pattern, (route) => (held ? route.continue() : take((held = route))));
  return { question };
}

/** Waits until the map of the key space is drawn and does not move any more. */
export async function strip(page) {
  await until(page, () => document.querySelector(".strip canvas")?.width > 300 && !document.querySelector("main .skeleton"));
  const canvas = page.locator(".strip canvas");
  await canvas.evaluate((it) => it.scrollIntoView({ block: "center" }));
  return canvas;
}

/** Waits until the map shows the part that the address names, and returns this part. */
export async function stretch(page) {
  const shown = await until(page, () => {
    const query = new URLSearchParams(location.hash.split("?")[1]);
    const range = [query.get("start") ?? "", query.get("end") ?? ""];
    const edges = [...document.querySelectorAll(".axis span")].map((edge) => edge.title);
    return edges.join() === range.join() ? range : null;
  });
  return shown.jsonValue();
}

/** Hides a page, or shows it again. A headless browser never hides pages, so this sends the events of a normal one. */
export async function hide(page, hidden) {
  await page.evaluate((it) => {
    Object.defineProperty(document, "hidden", { configurable: true, get: () => it });
    Object.defineProperty(document, "visibilityState", { configurable: true, get: () => (it ? "hidden" : "visible") });
    document.dispatchEvent(new Event("visibilitychange"));
  }, hidden);
}

/** Waits for text in the page. An error shows the text that was there instead. */
export async function waitForText(page, selector, pattern, limit = TIMEOUT_MS) {
  const [source, flags] = [pattern.source, pattern.flags];
  try {
    await until(
      page,
      ([it, text, how]) =>
        [...document.querySelectorAll(it)].some((node) => new RegExp(text, how).test(node.textContent)),
      [selector, source, flags],
      limit,
    );
  } catch {
    const seen = await page.locator(selector).allTextContents();
    assert.fail(`${selector} does not show ${pattern}, but ${JSON.stringify(seen)}`);
  }
}

/**
 * Waits until the page shows the health status `status` in its text and in the title of its tab, and prints how long that
 * took. It should take at most 6 s. A busy machine takes longer, so `dashboard/ui/test/live.test.js` checks this limit.
 * @param {number} since in ms since 1970 @param {RegExp} status
 */
export async function showsStatus(page, since, status, what) {
  const seen = await until(
    page,
    (text) => {
      const word = document.querySelector("#verdict strong")?.textContent ?? "";
      return new RegExp(text).test(word) && document.title.startsWith(word) && Date.now();
    },
    status.source,
  );
  const took = (await seen.jsonValue()) - since;
  console.log(`${what}: the page says ${await page.locator("#verdict strong").textContent()} after ${took} ms`);
}

/** Waits for the tab's icon to have this colour. */
export const showsIcon = (page, colour) =>
  until(page, (it) => decodeURIComponent(document.querySelector("#icon").href).includes(`fill="${it}"`), colour);
