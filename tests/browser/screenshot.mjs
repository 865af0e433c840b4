// Writes the README's screenshot of the page at the given URL. The test `screenshot_for_the_readme` starts a cluster for it.

import { fileURLToPath } from "node:url";
import { launch } from "./chromium.mjs";
import { open, waitForText } from "./watch.mjs";

/** The picture looks best once balancing has spread the Regions. */
const BALANCING_MS = 60_000;

const browser = await launch();
const context = await browser.newContext({ viewport: { width: 1440, height: 720 } });
const { page } = await open(context, `${process.argv[2]}#/stores?group=zone`);
await page.waitForTimeout(BALANCING_MS);
await waitForText(page, "#verdict", /^ok$/);
await waitForText(page, "main", /z3/);
await page.screenshot({ path: fileURLToPath(new URL("../../docs/web-page.png", import.meta.url)), fullPage: true });
await browser.close();
