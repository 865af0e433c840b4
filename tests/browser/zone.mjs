// The check that a lost zone is obvious on the Overview. Canned responses and a real member share it.

import assert from "node:assert/strict";
import { until, waitForText } from "./watch.mjs";

/**
 * Waits until the Overview reports a lost zone of 100 stores in one entry, and checks that the headline and all tiles are on
 * the first screen.
 * @param {import("playwright-core").Page} page @param {string} zone
 */
export async function showsLostZone(page, zone) {
  await waitForText(page, ".cause:first-child .headline", new RegExp(`^Zone ${zone} is down`));
  await waitForText(page, `[data-zone="zone=${zone}"][data-severity="down"] .flag`, /^All 100 stores: disconnected$/);
  await until(page, () => [...document.querySelectorAll(".cause .headline")].filter((it) => /down/.test(it.textContent)).length === 1);
  assert.equal(await page.locator('.tile[data-severity="down"]').count(), 100);
  assert.ok(await page.locator(".picture").evaluate((it) => it.getBoundingClientRect().bottom < innerHeight), "the picture is on the first screen");
}
