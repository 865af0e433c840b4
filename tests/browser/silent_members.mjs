// The page must never show old data as current. Servers with canned answers simulate members that hang as if their
// machine had vanished, a member that is cut off from the others, and a computer that slept.

import assert from "node:assert/strict";
import { accessible, fits, hide, open, shoot, showsIcon, showsStatus, until, waitForText } from "./watch.mjs";

const NIGHT_MS = 8 * 3_600_000;
/** Much less than the time for which a hidden page trusts its last data. That clock stops while the machine sleeps. */
const SOON_MS = 30_000;

const NARROW = { viewport: { width: 360, height: 800 } };

/** Each test with its browser options and the scenes of its servers. */
export const SILENT_MEMBERS = [
  [hangs, NARROW],
  [goesOn, NARROW, "degraded", "alike"],
  [cutOff, NARROW, "degraded", "alike"],
];

/**
 * Makes the servers one group. The first one serves the page. The others hang until the test needs them, because the page
 * would move to them if a busy machine delayed the first one's data.
 */
function group(servers) {
  for (const { state } of servers) state.members = servers.map(({ origin }) => origin);
  for (const { state } of servers.slice(1)) state.hangs = true;
}

/** Opens the page, and waits until it knows the other members. */
async function opened(context, server) {
  const watched = await open(context, server.url, { network: true });
  // A busy machine can delay the data so much that the status is unknown for a moment.
  await waitForText(watched.page, "#verdict", /degraded/);
  await showsIcon(watched.page, "#ea5a14");
  await until(watched.page, () =>
    performance.getEntriesByType("resource").some((it) => it.name.endsWith("/v2/members")),
  );
  return watched.page;
}

/** The only member hangs. The page shows the time of its last data, and continues when the member answers again. */
async function hangs(context, server) {
  const page = await opened(context, server);
  const since = Date.now();
  server.state.hangs = true;
  await showsStatus(page, since, /^unknown$/, "the only member hangs");
  await staysUnknownAfterBeingBusy(page);
  assert.match(await page.title(), /^unknown since \d\d:\d\d:\d\d UTC · Overview/);
  await showsIcon(page, "#6b7280");
  await waitForText(page, "h1", /^Overview as of \d\d:\d\d:\d\d UTC$/);
  await waitForText(page, "#notices", /Unknown: no member is responding. Data as of \d\d:\d\d:\d\d UTC/);
  await waitForText(page, "#facts", /PD leaderunknown/);
  await waitForText(page, "#pause", /no data/);
  await waitForText(page, "#announce", /Health status: unknown/);
  await fits(page, "unknown at 360");
  await accessible(page, "unknown at 360");
  await shoot(page, "unknown-360");
  server.state.hangs = false;
  await waitForText(page, "#verdict", /degraded/);
  await waitForText(page, "h1", /^Overview$/);
  await slept(page, server);
}

/** A page that was too busy to receive data waits for it, but that must not bring back a status that it has given up. */
async function staysUnknownAfterBeingBusy(page) {
  const title = await page.evaluate(async () => {
    for (const end = performance.now() + 1_500; performance.now() < end; );
    await new Promise((resolve) => setTimeout(resolve, 500));
    return document.title;
  });
  assert.match(title, /^unknown since/);
}

/** The member that serves the page hangs. The page and its panels continue with another one. */
async function goesOn(context, ...servers) {
  group(servers);
  const page = await opened(context, servers[0]);
  await page.evaluate(() => (location.hash = "#/store/4"));
  await waitForText(page, "#why-summary", /store 4 lacks a replica/);
  const since = Date.now();
  servers[0].state.hangs = true;
  servers[1].state.hangs = false;
  await showsStatus(page, since, /^blocked$/, "one of two members hangs");
  await waitForText(page, "#notices", /now supplies the data, because pd-2 is not responding/);
  assert.equal(
    await page.locator('[data-notice="moved"] a').getAttribute("href"),
    `${servers[1].origin}/dashboard/#/store/4`,
  );
  await page.waitForResponse((it) => it.url().startsWith(servers[1].origin) && /why\/store\/4/.test(it.url()));
  assert.equal(await page.locator("main .trouble").count(), 0);
  await shoot(page, "moved-360");
}

/** The member that serves the page knows no leader. The page shows that until another member knows one. */
async function cutOff(context, ...servers) {
  group(servers);
  const page = await opened(context, servers[0]);
  Object.assign(servers[1].state, { scene: "alone", hangs: false });
  const since = Date.now();
  servers[0].state.scene = "alone";
  await showsStatus(page, since, /^down$/, "no member knows a leader");
  await waitForText(page, "#notices", /no leader since .* nobody gets timestamps, and nothing can be changed/);
  servers[1].state.scene = "alike";
  await waitForText(page, "#verdict", /blocked/);
  await waitForText(page, "#notices", /now supplies the data/);
}

/** A machine sleeps for a night with the page in a hidden tab. After that, its title says "unknown" at once. */
async function slept(page, server) {
  await hide(page, true);
  server.state.hangs = true;
  await page.evaluate((ms) => {
    const right = Date.now;
    Date.now = () => right() + ms;
  }, NIGHT_MS);
  await until(page, () => document.title.startsWith("unknown since"), null, SOON_MS);
  await hide(page, false);
  await waitForText(page, "#verdict", /unknown/);
  server.state.hangs = false;
  await waitForText(page, "#verdict", /degraded/);
}
