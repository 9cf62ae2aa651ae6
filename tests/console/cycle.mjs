// Twelve declared services go through two outages and back, by buttons: cycle.mjs SCREEN and seven ports.
import assert from "node:assert/strict";
import { SCREENS, browser, button, confirm, home, inspect, isInSight, keep, open, press, sees, signIn } from "./browser.mjs";
import { EAST, WEST, allProtectedIn, loseEast, notices, returnEast, startDeclared } from "./declared.mjs";
import { broken, cli, delays, provider, until } from "./world.mjs";

const screen = process.argv[2];
await startDeclared((await provider()).setting);
const page = await open({ viewport: SCREENS[screen] });
await page.goto(home);
await signIn(page, "alice");
const text = () => page.innerText("main");
async function picture(name) {
  await page.evaluate("scrollTo(0, 0)");
  await keep(page, `cycle-${screen}-${name}`);
}

async function wayBack(round) {
  returnEast();
  await sees(page, "is not a standby of");
  // The default probes notice each server at another time, and the page ignores a press while it changes.
  const summaries = () => notices("chat").filter((notice) => JSON.stringify(notice).includes("To make them standbys"));
  if (process.env.SCREENSHOTS) await until("all three fences", () => summaries().length >= round);
  await sees(page, "Reprotect all 3");
  assert(await isInSight(page, page.getByText("Reprotect all 3…")));
  await picture(`${round}-returned`);
  await confirm(page, "Reprotect all 3");
  await allProtectedIn(WEST);
  let release;
  const held = new Promise((done) => (release = done));
  delays.set("/warm/auth", () => held);
  await page.getByText(`Switch over 12 to ${EAST}…`).click();
  await sees(page, /Writes pause for about \d/);
  await press(page, "Switch over 12");
  await sees(page, `The switchover to ${EAST} began`);
  await sees(page, `12 services are switching over to ${EAST}`);
  await sees(page, "0 of 12 done");
  await picture(`${round}-switchover`);
  release();
  await allProtectedIn(EAST);
  await sees(page, `12 services: Switched over to ${EAST}`);
}

// In the first outage, a step of the service that all others wait for fails.
broken.add("/warm/auth");
loseEast();
await sees(page, `Fail over 12 services to ${WEST}?`);
await sees(page, "Cannot be undone");
assert(await isInSight(page, button(page, "Approve")));
assert.match(await page.locator("time").first().innerText(), /^[\w ]*\d\d:\d\d:\d\d UTC$/, "a time is shown once");
await picture("1-asked");
await press(page, "Approve");
await sees(page, /auth is stopped at warm.*quota exceeded.*It holds up 11 services/);
assert(await isInSight(page, button(page, "Retry")));
assert.doesNotMatch(await page.locator(".card:not(.timeline)").allInnerTexts().then(String), /cannot recover without/);
await picture("1-stopped");
await inspect(page);
broken.delete("/warm/auth");
await press(page, "Retry");
await sees(page, "12 of 12 done");
assert.doesNotMatch(await text(), /\*/);
await picture("1-back");
await wayBack(1);

// In the second, that service is denied at first.
loseEast();
await sees(page, `Fail over 12 services to ${WEST}?`);
assert.doesNotMatch(await text(), /[1-9]\d* of \d+ done/);
assert.equal(await page.locator("#said").count(), 0, "the reply to the switchover is still shown");
await picture("2-asked");
assert.equal((await cli("approve --except auth --yes")).code, 0);
assert.equal((await cli("deny auth")).code, 0);
await sees(page, `Fail over auth to ${WEST} after all?`);
await sees(page, "It holds up 11 services");
assert.doesNotMatch(await text(), /[1-9]\d* of \d+ done/);
await picture("2-denied");
await inspect(page);
await press(page, "Approve");
await sees(page, "12 of 12 done");
await wayBack(2);
await picture("2-home");
await browser.close();
process.exit(0);
