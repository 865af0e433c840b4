// Takes screenshots of the page with canned responses, for developers: node tests/browser/look.mjs [directory] [scene] [view...]
// A scene is one of scenes.mjs, or an incident of incidents.mjs such as `drain-1000`.
import { mkdirSync } from "node:fs";
import { fixture } from "./fixture.mjs";
import { launch } from "./chromium.mjs";
import { go } from "./watch.mjs";

const VIEWS = ["overview", "events", "stores", "store/4", "operators", "region/77", "tables", "table/118", "keys", "rules", "members"];

const directory = process.argv[2] ?? "target/look";
mkdirSync(directory, { recursive: true });
const server = await fixture(process.argv[3] ?? "degraded");
const browser = await launch();
for (const [width, scheme] of [
  [1440, "light"],
  [1440, "dark"],
  [360, "light"],
  [360, "dark"],
]) {
  const context = await browser.newContext({ viewport: { width, height: 900 }, colorScheme: scheme });
  const page = await context.newPage();
  page.on("console", (message) => console.log(message.type(), message.text()));
  page.on("pageerror", (error) => console.log("error", error.stack));
  await page.goto(server.url);
  for (const place of process.argv.length > 4 ? process.argv.slice(4) : VIEWS) {
    await go(page, place);
    await page.waitForTimeout(300);
    await page.screenshot({ path: `${directory}/${place.replace(/\W+/g, "-")}-${width}-${scheme}.png`, fullPage: true });
  }
  await context.close();
}
await browser.close();
server.close();
