// Runs the parts of the browser tests, several at a time, because most of them wait for messages from a server.

import { fixture } from "./fixture.mjs";

/** @typedef {(browser: import("playwright-core").Browser) => Promise<void>} Part */

/**
 * Runs the parts, prints the result of each one, and returns whether all have passed.
 * @param {import("playwright-core").Browser} browser @param {[string, Part][]} parts @param {number} concurrency
 */
export async function runAll(browser, parts, concurrency) {
  const waiting = [...parts];
  let passed = true;
  const worker = async () => {
    while (waiting.length) {
      const [name, part] = waiting.shift();
      const start = Date.now();
      try {
        await part(browser);
        console.log(`ok ${name} (${((Date.now() - start) / 1_000).toFixed(1)} s)`);
      } catch (error) {
        passed = false;
        console.log(`FAILED ${name}: ${error.stack}`);
      }
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
  return passed;
}

/**
 * Turns a test into a part with its own browser context, and with one server of canned responses for each scene.
 * @param {[Function, import("playwright-core").BrowserContextOptions?, ...string[]]} row @returns {[string, Part]}
 */
export function canned([test, options = {}, ...scenes]) {
  const part = async (browser) => {
    const servers = await Promise.all((scenes.length ? scenes : ["degraded"]).map(fixture));
    const context = await browser.newContext(options);
    try {
      await test(context, ...servers);
    } finally {
      await context.close();
      servers.forEach((server) => server.close());
    }
  };
  return [test.name, part];
}
