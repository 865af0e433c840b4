// Checks the page of a real member whose 100 stores in zone z1 were stopped: node tests/browser/lost_zone.mjs URL

import { launch } from "./chromium.mjs";
import { fits, go, hasNoErrors, open, shoot, waitForText } from "./watch.mjs";
import { showsLostZone } from "./zone.mjs";

const SCREENS = {
  light: { width: 1440, height: 900, colorScheme: "light" },
  dark: { width: 1440, height: 900, colorScheme: "dark" },
  phone: { width: 360, height: 780, colorScheme: "light" },
};
/** Each view with a text that shows that its data has arrived. */
const VIEWS = [
  // The Overview lists only the newest events, which can be about any store.
  ["overview", ".events li", /UTC/],
  ["store/zone%3Dz1", "#why-summary", /zone=z1: 100 disconnected/],
  ["stores", ".totals tbody tr:first-child", /^zone=z1All 100 stores: disconnected/],
  ["events?store=1", ".events", /zone z1/],
  ["keys", ".problems tbody", /down/],
  ["rules", ".rules tbody", /pd\/default/],
];

const browser = await launch();
try {
  const watched = await open(await browser.newContext({ viewport: { width: 1440, height: 900 } }), process.argv[2]);
  const { page } = watched;
  await showsLostZone(page, "z1");
  for (const [screen, { width, height, colorScheme }] of Object.entries(SCREENS)) {
    await page.setViewportSize({ width, height });
    await page.emulateMedia({ colorScheme });
    for (const [place, selector, text] of VIEWS) {
      await go(page, place);
      await waitForText(page, selector, text);
      await fits(page, `${place}, ${screen}`);
      await shoot(page, `lost-zone-${place.split(/[/?]/)[0]}-${screen}`);
    }
  }
  await hasNoErrors(watched, "lost zone");
} finally {
  await browser.close();
}
