// Drives the course's viewer of Raft runs in Chromium, without a network. The argument is the path of `lesson`.
import assert from "node:assert/strict";
import { failingRun, LOCAL_READS, MISSING_RESTRICTION, SESSIONS_ONLY_ON_THE_LEADER, WRONG_SNAPSHOT_TERM } from "./raft-runs.mjs";
import { checkLook, launch } from "./support.mjs";

const lesson = process.argv[2];
const browser = await launch();
const page = await browser.newPage({ offline: true, viewport: { width: 1280, height: 700 } });
page.on("pageerror", (error) => assert.fail(error));
const current = () => page.locator("#current").textContent();

/** Presses `key` until the current event matches `pattern`. */
async function pressUntil(key, pattern) {
  for (let presses = 0; !pattern.test(await current()); presses++) {
    assert.ok(presses < 100, `${key} does not lead to ${pattern}`);
    await page.keyboard.press(key);
  }
}

await page.goto(failingRun(lesson, MISSING_RESTRICTION));
const violation = await current();
assert.match(violation, /applies/);
assert.equal(await page.locator("thead .disputed").count(), 1);
await checkLook(page, "the violation of lab 2C");

// The keyboard leads back to the election of the leader with the outdated log, and to the violation again.
await pressUntil("p", /leader in term/);
await pressUntil("ArrowLeft", /RequestVote from .* votes for it/);
await page.keyboard.press("v");
assert.equal(await current(), violation);

await page.locator("td.disputed .entry").first().press("Enter");
assert.ok(await page.locator("td.disputed .changed").count());

await page.goto(failingRun(lesson, LOCAL_READS));
assert.match(await page.locator("#network").textContent(), /partition/);
const conflicts = await page.locator(".bar.marked").allTextContents();
assert.ok(conflicts.length >= 2 && conflicts.some((label) => label.startsWith("get")), `${conflicts}`);
await checkLook(page, "the violation of lab 3A");

/** Returns whether the last element that matches `selector` ends inside the visible part of its scrolling `area`. */
async function isInView(selector, area) {
  const [inner, outer] = await Promise.all([page.locator(selector).last(), page.locator(area)].map((found) => found.boundingBox()));
  return outer.x < inner.x + inner.width && inner.x + inner.width <= outer.x + outer.width;
}

await page.goto(failingRun(lesson, SESSIONS_ONLY_ON_THE_LEADER));
assert.ok(await isInView(".active .committed", "#logs"));
for (let index = 0; index < (await page.locator(".bar.marked").count()); index++) {
  assert.ok(await isInView(`.bar.marked >> nth=${index}`, "#bars"), `red bar ${index}`);
}
assert.match(await page.innerText("#servers"), /assumes S\d:\d+/);
assert.match(await page.innerText("#events"), /then assumes that server \d has the entries up to/);

await page.goto(failingRun(lesson, WRONG_SNAPSHOT_TERM));
assert.match(await page.innerText("tr.correct"), /snapshot, term \d+/);
assert.ok((await page.evaluate(() => steps.length)) < 100, "the failing run is not shortened");
await checkLook(page, "the violation of a model");

await browser.close();
