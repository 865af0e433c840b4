// The page while a store or members die. It is never reloaded.

import assert from "node:assert/strict";
import { ask } from "./control.mjs";
import { TIMEOUT_MS, accessible, fits, go, hasNoErrors, open, shoot, showsStatus, until, waitForText } from "./watch.mjs";

/** A store is killed. The page shows one entry for it, and a keyboard is enough to get from there to the command. */
export async function storeDies(browser, url) {
  const context = await browser.newContext({
    permissions: ["clipboard-read", "clipboard-write"],
    viewport: { width: 1440, height: 900 },
  });
  const watched = await open(context, url);
  const { page } = watched;
  await mark(page);
  await waitForText(page, "#verdict", /^(ok|attention)$/);
  const store = await ask("kill-store");
  const killed = Date.now();
  const counted = await until(
    page,
    (it) => {
      const causes = [...document.querySelectorAll(".cause")].filter((cause) => new RegExp(`\\bstore ${it}\\b`, "i").test(cause.querySelector(".headline").textContent));
      const isShown = causes.some((cause) => /REGION_/.test(cause.textContent)) && document.querySelector(`.tile[data-store="${it}"][data-severity="down"]`);
      return isShown && causes.map((cause) => cause.querySelector(".headline").textContent);
    },
    store,
  );
  const headlines = await counted.jsonValue();
  console.log(`store killed: the page says "${headlines}" after ${((Date.now() - killed) / 1_000).toFixed(1)} s`);
  assert.equal(headlines.length, 1, `one entry per cause: ${headlines.join(" | ")}`);
  assert.match(await page.locator("#verdict").textContent(), /degraded|at-risk/);
  await shoot(page, "store-killed");
  await accessible(page, "store killed");
  await keyboard(page, store);
  await unreloaded(page);
  await hasNoErrors(watched, "store killed");
  await ask("start-store");
  await page.evaluate(() => (location.hash = "#/overview"));
  await waitForText(page, "#verdict", /^(ok|attention)$/, 2 * TIMEOUT_MS);
  await context.close();
}

/** Goes from the health status to the check, and on to the command, without a mouse. */
async function keyboard(page, store) {
  await page.keyboard.press("g");
  await page.keyboard.press("m");
  await waitForText(page, "h1", /Members/);
  await page.keyboard.press("g");
  await page.keyboard.press("o");
  await waitForText(page, "h1", /Overview/);
  await until(page, (it) => document.querySelector(`.cause[data-row$=" store ${it}"]`), store);
  // Moves down the rows until the cause that blames the store has the focus.
  for (let step = 0; ; step += 1) {
    await page.keyboard.press("j");
    const row = await page.evaluate(
      () => document.activeElement?.closest("[data-row]")?.getAttribute("data-row") ?? "",
    );
    if (row.endsWith(` store ${store}`)) break;
    assert.ok(step < 50, "no row of the killed store");
  }
  assert.notEqual(
    await page.evaluate(() => getComputedStyle(document.activeElement).outlineStyle),
    "none",
    "focus can be seen",
  );
  await page.keyboard.press("Enter");
  await waitForText(page, "h1", new RegExp(`Store ${store}`));
  await until(page, () => document.querySelector("#why-summary")?.textContent);
  await page.keyboard.press("w");
  await until(page, () => document.activeElement?.id === "why-summary");
  for (let step = 0; ; step += 1) {
    await page.keyboard.press("Tab");
    if (await page.evaluate(() => document.activeElement?.classList.contains("copy"))) break;
    assert.ok(step < 50, "no command to copy behind the reasons");
  }
  // The test reads the clipboard, because the button shows the result only for a moment.
  await page.evaluate(() => navigator.clipboard.writeText(""));
  await page.keyboard.press("Enter");
  const filled = await until(page, () => navigator.clipboard.readText());
  const copied = await filled.jsonValue();
  assert.match(copied, /^pd-ctl /);
  assert.ok(await page.evaluate(() => document.activeElement?.classList.contains("copy")), "the button keeps the focus");
  console.log(`keyboard only: copied "${copied}"`);
  await page.goBack();
  await waitForText(page, "h1", /Overview/);
  await until(page, (it) => document.activeElement?.getAttribute("data-row")?.endsWith(` store ${it}`), store);
}

/**
 * The leader is killed. "No leader" and "learning" often last less than a second. So that the test can see them, one of
 * the other members and one store are paused meanwhile.
 */
export async function leaderDies(browser) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 } });
  // The member that serves the page survives. It is a follower and will become leader.
  const url = await ask("survivor");
  const watched = await open(context, url, { network: true });
  const { page } = watched;
  await mark(page);
  await waitForText(page, "#verdict", /^(ok|attention)$/);
  await ask("pause-third-and-store");
  const leader = await ask("kill-leader");
  const killed = Date.now();
  const after = () => `${((Date.now() - killed) / 1_000).toFixed(1)} s`;
  await waitForText(page, "#notices", /no leader since \d\d:\d\d:\d\d UTC/);
  await waitForText(page, "#verdict", /^down$/);
  console.log(`${leader} killed: "no leader since" after ${after()}`);
  await waitForText(page, "#notices", /as the last leader saw them, (\d+ m )?\d+ m?s ago/);
  await shoot(page, "no-leader");
  await accessible(page, "no leader");
  await ask("resume-third");
  await waitForText(page, "#notices", /Learning [\d.]+ %/);
  console.log(`"learning" after ${after()}`);
  await shoot(page, "learning");
  await ask("resume-store");
  await ask("start-leader");
  await waitForText(page, "#verdict", /^ok$/, 3 * TIMEOUT_MS);
  console.log(`ok after ${after()}`);
  await unreloaded(page);
  await hasNoErrors(watched, "leader killed");
  await context.close();
}

/** First the member that serves the page is killed, then the leader. The page continues with a member that is left. */
export async function membersDie(browser) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 } });
  const url = await ask("survivor");
  const { page } = await open(context, url, { network: true });
  await mark(page);
  await waitForText(page, "#verdict", /^(ok|attention)$/);
  // The page must know the other members before its own one is killed. Otherwise it could not ask them.
  await until(page, () =>
    performance.getEntriesByType("resource").some((it) => it.name.endsWith("/v2/members")),
  );
  let killed = Date.now();
  await ask("kill-survivor");
  await showsStatus(page, killed, /^attention$/, "the member that serves the page is killed");
  await waitForText(page, "#notices", /now supplies the data/);
  await waitForText(page, ".cause", /MEMBER_UNREACHABLE/);
  await shoot(page, "member-gone");
  await accessible(page, "member gone");
  killed = Date.now();
  await ask("kill-leader");
  await showsStatus(page, killed, /^down$/, "two of three members are killed");
  await waitForText(page, "#notices", /no leader since .* nobody gets timestamps, and nothing can be changed/);
  await shoot(page, "two-members-gone");
  await accessible(page, "two members gone");
  await ask("start-survivor");
  await ask("start-leader");
  await waitForText(page, "#verdict", /^ok$/, 3 * TIMEOUT_MS);
  await unreloaded(page);
  await context.close();
}

/** A store joins whose address is markup. The page shows it as text, also in the HTML from the server. */
export async function markupInAddress(browser, url) {
  const context = await browser.newContext({ viewport: { width: 360, height: 780 } });
  const watched = await open(context, `${url}#/stores`);
  const { page } = watched;
  await mark(page);
  const store = await ask("register-markup");
  await waitForText(page, `[data-row="store ${store}"] .address`, /<img src=x onerror="document\.title='broken out'">:20160/);
  for (const place of ["stores", `store/${store}`, "overview"]) {
    await go(page, place);
    assert.equal(await page.locator("main img").count(), 0, `${place}: markup became an element`);
    await fits(page, `markup on ${place}`);
  }
  await shoot(page, "markup-overview-360");
  assert.ok(!(await page.title()).includes("broken out"));
  await unreloaded(page);
  await hasNoErrors(watched, "markup in an address");
  await context.close();
}

/** Sets a variable that a reload would remove. */
const mark = (page) => page.evaluate(() => (globalThis.neverReloaded = true));

async function unreloaded(page) {
  assert.equal(await page.evaluate(() => globalThis.neverReloaded), true, "the page was loaded anew");
}
