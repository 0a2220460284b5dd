// Drives the course's viewer of Raft runs in Chromium, without a network. The argument is the path of `lesson`.
import assert from "node:assert/strict";
import { failingRun, LOCAL_READS, MISSING_RESTRICTION, onEntries, SESSIONS_NOT_INSTALLED, SESSIONS_ONLY_ON_THE_LEADER, WRONG_SNAPSHOT_TERM } from "./raft-runs.mjs";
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

/** Runs in the page. */
function isFocusedAndUncovered(entry) {
  const { x, y, width, height } = entry.getBoundingClientRect();
  return entry === document.activeElement && entry.contains(document.elementFromPoint(x + width / 2, y + height / 2));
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

// The arrow keys also step while the filter has the focus.
await page.keyboard.press("v");
await page.selectOption("#only", "server 2");
await page.locator("#only").press("ArrowLeft");
assert.notEqual(await current(), violation);
assert.equal(await page.inputValue("#only"), "server 2");

// The keyboard reaches each entry of a log that is wider than the screen, and scrolls it into view.
await page.keyboard.press("v");
await page.setViewportSize({ width: 375, height: 700 });
await page.locator("#logs").press("Tab");
await page.keyboard.press("Home");
assert.ok(await page.locator("#logs").evaluate((logs) => logs.scrollWidth > logs.clientWidth));
for (const entry of await page.locator("tbody tr:first-child .entry").all()) {
  assert.ok(await entry.evaluate(isFocusedAndUncovered), await entry.getAttribute("title"));
  await page.keyboard.press("ArrowRight");
}
await page.keyboard.press("Home");
await page.keyboard.press("Tab");
assert.equal(await page.locator("tbody tr:nth-child(2) .entry:focus").count(), 1);
await page.keyboard.press("Home");
await page.keyboard.press("Enter");
const origin = await current();
assert.equal(await page.locator("tbody tr:nth-child(2) .changed").first().getAttribute("title").then((title) => title.split(",")[0]), "entry 1");
await page.keyboard.press("ArrowRight");
assert.notEqual(await current(), origin);
await page.setViewportSize({ width: 1280, height: 700 });

await page.goto(failingRun(lesson, LOCAL_READS));
assert.doesNotMatch(await page.innerText("body"), /twice/);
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
assert.doesNotMatch(await page.innerText("body"), /\d{10}/);
await checkLook(page, "the violation of a model");

// The stage sends the only request of client 5 again, to a leader that has forgotten it.
await page.goto(failingRun(lesson, SESSIONS_NOT_INSTALLED));
assert.match(await page.innerText("#got"), /executed request 1 of client 5 twice/);
assert.equal(await page.locator(".bar.marked").count(), 2);
const twice = page.locator("#bars > div", { hasText: "client 5" }).locator(".bar.marked");
assert.match(await twice.textContent(), /executed twice/);
await twice.press("Enter");
assert.match(await current(), /replies .*\d+ to client 5/);

// The viewer opens on the event that a server fails to answer, in a cluster and with one server.
for (const stage of ["agreement", "entries", "model"]) {
  for (const [statement, got] of [[`raise KeyError("fatal")`, /KeyError: 'fatal'/], [`print("debug text")`, /debug text/]]) {
    await page.goto(failingRun(lesson, onEntries(stage, statement)));
    const [, server] = /^server (\d) receives AppendEntries .*entries=.* no valid answer$/.exec(await current()) ?? assert.fail(await current());
    assert.equal(await page.innerText("tr.active th > b"), `S${server} `);
    assert.equal(await page.locator(".row.marked").count(), 1);
    assert.match(await page.innerText("#got"), got);
  }
}
await checkLook(page, "a crash");

await browser.close();
