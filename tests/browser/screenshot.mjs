// Writes the README's screenshot of the page at the given URL. The test `screenshot_for_the_readme` starts a cluster for it.

import { fileURLToPath } from "node:url";
import { launch } from "./chromium.mjs";
import { open, waitForText } from "./watch.mjs";

/** The picture looks best once balancing has spread the Regions, and the server has recorded their load. */
const BALANCING_MS = 150_000;

const browser = await launch();
const context = await browser.newContext({ viewport: { width: 1440, height: 800 } });
const { page } = await open(context, process.argv[2]);
await page.waitForTimeout(BALANCING_MS);
await waitForText(page, "#verdict", /^ok$/);
await waitForText(page, ".zone", /z3/);
await page.reload();
await waitForText(page, ".ranking", /B\/s/);
await waitForText(page, ".events", /UTC/);
await page.screenshot({ path: fileURLToPath(new URL("../../docs/web-page.png", import.meta.url)) });
await browser.close();
