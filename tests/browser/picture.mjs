// The picture of the cluster, the list of problems above it, and the charts.

import assert from "node:assert/strict";
import { accessible, fits, go, hasNoErrors, open, until, waitForText } from "./watch.mjs";

const WIDE = { viewport: { width: 1440, height: 900 } };
const NARROW = { viewport: { width: 360, height: 800 } };

/** Each test with its browser options and its scene. The longest tests come first. */
export const PICTURE = [
  [incidentsOf1000, WIDE, "healthy-1000"],
  [incidentsOf4, WIDE, "healthy-4"],
  [tiles, WIDE, "drain-60"],
  [withoutLabels, NARROW, "drain-4-plain"],
  [flood, WIDE, "flood-60"],
  [charts, WIDE, "healthy-4"],
];

/** Each incident with its headline, and the part of the picture that shows it. */
const INCIDENTS = [
  ["zone", /^Zone z2 is down$/, '.zone[data-severity="down"] .tile[data-severity="down"]'],
  ["overload", /^Store \d+ is overloaded$/, '.tile[data-icon="bolt"]'],
  ["drain", /^Store \d+ is draining$/, '.tile[data-icon="drain"]'],
  ["full", /out of disk space$/, '.tile[data-icon="disk"][data-severity="degraded"]'],
  ["maintenance", /for maintenance$/, '.zone[data-severity="planned"] .tile[data-icon="pause"]'],
  ["member", /pd-3 is unreachable$/, '.member[data-severity="down"]'],
  ["quorum", /regions are unavailable$/, '.tile[data-severity="down"]'],
  ["healthy", /^The cluster is healthy$/, '.tile[data-severity="ok"]'],
];

/** One entry names each incident, and the picture shows it on the first screen. The page is never reloaded. */
async function incidents(context, server, size) {
  server.state.repeats = true;
  const watched = await open(context, server.url);
  const { page } = watched;
  for (const [name, headline, selector] of INCIDENTS) {
    server.state.scene = `${name}-${size}`;
    await waitForText(page, ".cause .headline", headline);
    await page.locator(selector).first().waitFor();
    await until(page, () => document.querySelectorAll(".cause").length === 1);
    assert.equal(await page.locator(".tile").count(), size);
    assert.ok(await page.locator(".picture").evaluate((it) => it.getBoundingClientRect().bottom < innerHeight), `${name}: on the first screen`);
    if (size === 4) await page.emulateMedia({ colorScheme: name.length % 2 ? "dark" : "light" }).then(() => accessible(page, name));
  }
  await until(page, () => !document.querySelector('.tile:not([data-severity="ok"])'));
  await hasNoErrors(watched, `incidents of ${size} stores`);
}

function incidentsOf1000(context, server) {
  return incidents(context, server, 1_000);
}

function incidentsOf4(context, server) {
  return incidents(context, server, 4);
}

/** Arrows show moves, the address selects the colours, and the keyboard reaches every tile. */
async function tiles(context, server) {
  const watched = await open(context, server.url);
  const { page } = watched;
  await waitForText(page, ".flag", /^Store 25: draining$/);
  await waitForText(page, ".moves li", /^store 25 → store \d+1 replica$/);
  await page.locator(".arrows path").first().waitFor();
  await accessible(page, "numbered tiles");
  await page.locator(".chip", { hasText: "disk" }).click();
  await page.reload();
  await page.locator('.tile.level[aria-label="store 25: 26 %"]').waitFor();
  await page.locator('[data-zone="zone=z1"] .hosts').focus();
  for (const key of ["ArrowRight", "ArrowRight", "ArrowDown"]) await page.keyboard.press(key);
  await waitForText(page, ".readout", /^Store 16 on h4 · Up · disk \d+ %/);
  await page.keyboard.press("Enter");
  await waitForText(page, "h1", /^Store 16$/);
  await go(page, "overview?colour=heat");
  await waitForText(page, "#notices", /colour=heat is not one of state, disk, load/);
  await hasNoErrors(watched, "tiles");
}

/** Stores without labels form one group, which fits on a phone at any size. */
async function withoutLabels(context, server) {
  server.state.repeats = true;
  const watched = await open(context, server.url);
  const { page } = watched;
  await waitForText(page, '.tile[data-store="4"]', /^Store 410\.0\.0\.4:20160Draining6 out/);
  for (const size of [4, 60, 300, 1_000]) {
    server.state.scene = `drain-${size}-plain`;
    await until(page, (it) => document.querySelectorAll(".tile").length === it, size);
    assert.deepEqual(await page.locator(".zone h3").allTextContents(), ["All stores"]);
    await fits(page, `${size} stores at 360`);
  }
  await hasNoErrors(watched, "without labels");
}

/** Thirty problems take three entries until the user asks for more. Unfolded details stay open when new data arrives. */
async function flood(context, server) {
  const { page } = await open(context, server.url);
  const shows = (entries) => until(page, (it) => document.querySelectorAll(".cause").length === it, entries);
  await shows(3);
  assert.ok(!(await page.locator(".cause .summary").first().isVisible()));
  await page.locator(".cause summary").first().click();
  for (const [button, entries] of [["Show 20 more problems of 27", 23], ["Show 7 more problems", 30], ["Show fewer", 3]]) {
    await page.locator(".status button", { hasText: button }).click();
    await shows(entries);
  }
  const before = await page.locator("#facts").textContent();
  await until(page, (text) => document.querySelector("#facts").textContent !== text, before);
  assert.ok(await page.locator(".cause .summary").first().isVisible());
}

/** The charts of a store cover the 20 min for which it has data, and those of a Region show the heat of its keys. */
async function charts(context, server) {
  const watched = await open(context, `${server.url}#/store/2`);
  const { page } = watched;
  await waitForText(page, ".chart figcaption", /^Disk used62 GiB$/);
  assert.equal(await page.locator(".chart svg").count(), 4);
  await page.locator(".chart .canvas").first().hover({ position: { x: 0, y: 20 } });
  const [first, last] = await Promise.all([".pointer time", "#facts div:nth-child(3) dd"].map((it) => page.locator(it).first().textContent()));
  const minutes = (text) => 60 * text.slice(0, 2) + Number(text.slice(3, 5));
  assert.ok((minutes(last) - minutes(first) + 1_440) % 1_440 < 40, `${first} to ${last}`);
  assert.doesNotMatch(await page.locator("main").textContent(), /store delete/);
  await waitForText(page, ".command", /^pd-ctl ok-to-stop 2/);
  await accessible(page, "store");
  const [asked] = await Promise.all([page.waitForRequest(/v2\/heat/), go(page, "region/77")]);
  assert.equal(new URL(asked.url()).searchParams.get("start"), "7480000000000000FF5F");
  await page.locator('.chart svg[aria-label^="Writes"][aria-label$="at most 30 MiB/s"]').waitFor();
  await hasNoErrors(watched, "charts");
}
