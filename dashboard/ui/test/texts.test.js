import assert from "node:assert/strict";
import { test } from "node:test";
import { opening } from "../lib/format.js";
import { webAddress } from "../lib/router.js";
import { pieces } from "../pages/help.js";
import { verdict } from "../pages/why.js";

test("only http and https URLs become links", () => {
  for (const text of [undefined, "", "javascript:alert(1)", " data:text/html,a", "//host", "host:12333"]) assert.equal(webAddress(text), null, text);
  assert.equal(webAddress("HTTPS://host/tidb/").href, "https://host/tidb/");
});

test("a sentence is capitalised unless it begins with a name", () => {
  assert.deepEqual(["store 4 is down", "max-replicas is 5", "zone=z1 is down", "shop.orders is hot"].map(opening), ["sentence", null, null, null]);
});

test("a verdict does not repeat a reason", () => {
  const lines = [{ text: "it is full" }];
  for (const summary of ["store 4 gets none: it is full", "store 4 gets none; it is full"]) assert.equal(verdict({ summary, lines }), "store 4 gets none");
  assert.equal(verdict({ summary: "the drain is stuck: 1 replica left", lines }), "the drain is stuck: 1 replica left");
});

test("the help shows code as code, and names the file of a link", () => {
  const shown = pieces("Run `a`, [restore](recovery.md#snapshots) or [wait](#b).").map(({ text, isCode }) => (isCode ? `<${text}>` : text));
  assert.equal(shown.join(""), "Run <a>, restore (see <docs/recovery.md>) or wait.");
});
