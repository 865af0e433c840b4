// The check that a lost zone stays short on the Overview. Canned responses and a real member share it.

import assert from "node:assert/strict";
import { waitForText } from "./watch.mjs";

const LINES_MAX = 5;

/**
 * Waits until the Overview reports a lost zone of 100 stores. All checks and all rows of silent stores together may take
 * at most five lines of text, as the browser has wrapped them.
 * @param {import("playwright-core").Page} page @param {string} selector
 */
export async function takesFiveLines(page, selector) {
  await waitForText(page, ".cause .summary", /all 100 stores in zone/);
  await waitForText(page, `.glance [data-row="stores ${selector}"]`, /100 stores/);
  const lines = await page.evaluate(() => {
    const linesOf = (it) => Math.round(it.getBoundingClientRect().height / parseFloat(getComputedStyle(it).lineHeight));
    const sum = (all) => [...all].reduce((total, it) => total + linesOf(it), 0);
    // The commands stand beside the text.
    const cards = [...document.querySelectorAll(".cause")].map((it) =>
      Math.max(sum(it.querySelectorAll(":scope > :not(.next)")), sum(it.querySelectorAll(".command"))),
    );
    const rows = [...document.querySelectorAll(".glance tbody tr")].filter((it) => /Disconnected|Down/.test(it.textContent));
    return cards.reduce((total, it) => total + it, rows.length);
  });
  console.log(`the lost zone takes ${lines} lines`);
  assert.ok(lines <= LINES_MAX, `${lines} lines: ${await page.locator(".causes").innerText()}`);
}
