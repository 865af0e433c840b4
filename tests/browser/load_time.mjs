// Prints how long a browser with an empty cache takes to draw the stores of a running member: node load_time.mjs URL

import { launch } from "./chromium.mjs";
import { TIMEOUT_MS } from "./watch.mjs";

const RUNS = 7;
/** Each view with an element that it has once its data is shown. */
const VIEWS = { overview: ".tile", stores: ".stores tbody tr" };

const browser = await launch();
for (const [view, selector] of Object.entries(VIEWS)) {
  const times = [];
  let elements = 0;
  for (let run = 0; run < RUNS; run += 1) {
    const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
    await page.addInitScript((selector) => {
      globalThis.drawn = new Promise((resolve) => {
        // A task that starts in an animation frame runs after that frame is painted.
        const painted = () => requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
        new MutationObserver(() => document.querySelector(selector) && painted()).observe(document, { childList: true, subtree: true });
      });
    }, selector);
    await page.goto(`${process.argv[2]}#/${view}`, { waitUntil: "commit", timeout: TIMEOUT_MS });
    times.push(Math.round(await page.evaluate(() => globalThis.drawn)));
    elements = await page.locator(selector).count();
    await page.close();
  }
  console.log(`${view}: ${elements} stores drawn after ${times.toSorted((a, b) => a - b)[RUNS >> 1]} ms, the median of ${times.join(", ")}`);
}
await browser.close();
