// Runs the browser tests: node tests/browser/run.mjs [part...], or PARTS=part,part if cargo starts them. PAGES has the
// page's URL on each member of a running group. Without it, only the tests with canned responses run, which need no
// group.

import { launch } from "./chromium.mjs";
import { leaderDies, markupInAddress, membersDie, storeDies } from "./faults.mjs";
import { belowPrefix, budget, documents, manyTabs, pages, withoutScript } from "./live.mjs";
import { INTERACTION } from "./interaction.mjs";
import { ON_CALL } from "./on_call.mjs";
import { canned, runAll } from "./parts.mjs";
import { PICTURE } from "./picture.mjs";
import { SILENT_MEMBERS } from "./silent_members.mjs";
import { unpublished } from "./unpublished.mjs";
import { UNUSUAL } from "./unusual.mjs";

const urls = (process.env.PAGES ?? "").split(",").filter(Boolean);
const wanted = [...process.argv.slice(2), ...(process.env.PARTS ?? "").split(",").filter(Boolean)];
const CANNED = Object.fromEntries([...INTERACTION, ...SILENT_MEMBERS, ...PICTURE, ...UNUSUAL, ...ON_CALL].map(canned));
/** These only read from the group, so two run at a time. The longest come first. */
const READING = {
  pages: (browser) => pages(browser, urls[0]),
  manyTabs: (browser) => manyTabs(browser, urls[1]),
  documents: (browser) => documents(browser, [urls[1], `${new URL(urls[1]).origin}/`]),
  belowPrefix: (browser) => belowPrefix(browser, urls[1], process.env.PREFIX),
  budget: (browser) => budget(browser, urls[0]),
  withoutScript: (browser) => withoutScript(browser, urls[0]),
};
/** These change the group, and check how soon the page shows it. */
const CHANGING = {
  unpublished: (browser) => unpublished(browser, urls[0]),
  storeDies: (browser) => storeDies(browser, urls[2]),
  leaderDies,
  membersDie,
  markupInAddress: (browser) => markupInAddress(browser, urls[1]),
};

const browser = await launch();
const run = (parts, concurrency) =>
  runAll(browser, Object.entries(parts).filter(([name]) => !wanted.length || wanted.includes(name)), concurrency);
const results = urls.length ? [await run(READING, 2), await run(CHANGING, 1)] : [await run(CANNED, 5)];
await browser.close();
process.exit(results.every(Boolean) ? 0 : 1);
