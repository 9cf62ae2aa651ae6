// A service with a database and a worker fails over and comes back, and each move takes two people: Alice at a desktop,
// and Bob on a phone. approvers.mjs and seven ports.
import assert from "node:assert/strict";
import fs from "node:fs";
import { SCREENS, browser, button, confirm, home, inspect, isInSight, keep, open, press, sees, signIn } from "./browser.mjs";
import { EAST, WEST, allProtectedIn, loseEast, notices, redis, returnEast, startDeclared } from "./declared.mjs";
import { dir, provider, until } from "./world.mjs";

// A double of two machines: the worker runs while its file exists, and a lost machine answers as ssh does.
const machine = (region) => `${dir}/${region}`;
const onMachine = (command) => JSON.stringify(["/bin/sh", "-c", `cd ${machine("{region}")} || exit 255; ${command}`]);
const workers = () => [EAST, WEST].filter((region) => fs.existsSync(`${machine(region)}/worker`));
[EAST, WEST].forEach((region) => fs.mkdirSync(machine(region)));
fs.writeFileSync(`${machine(EAST)}/worker`, "");

await startDeclared((await provider()).setting, ["auth"], `approvals = 2
compute.process = { start = ${onMachine("touch worker")}, stop = ${onMachine("rm -f worker")}, status = ${onMachine("test -e worker")}, active_only = true }
`);
const [alice, bob] = [await open({ viewport: SCREENS.desktop }), await open({ viewport: SCREENS.phone })];
for (const [page, person] of [[alice, "alice"], [bob, "bob"]]) {
  await page.goto(home);
  await signIn(page, person);
}

async function stage(name, text) {
  for (const [screen, page] of [["desktop", alice], ["phone", bob]]) {
    await sees(page, text);
    await page.evaluate("scrollTo(0, 0)");
    await keep(page, `approvers-${screen}-${name}`, true);
  }
}

await stage("0-protected", "protected");
loseEast();
fs.renameSync(machine(EAST), `${machine(EAST)}-lost`);
await stage("1-asked", `to ${WEST}?`);
await press(alice, "Approve");
await stage("2-one-approval", /So far: alice/);
assert.match(redis("auth", WEST, "role"), /^slave/, "one approval has moved the service");
assert(await isInSight(bob, button(bob, "Approve")));
await press(bob, "Approve");
await until("the worker", () => workers().includes(WEST));
await stage("3-failed-over", `runs in ${WEST}`);
await inspect(bob);

fs.renameSync(`${machine(EAST)}-lost`, machine(EAST));
returnEast();
await stage("4-returned", "is not a standby of");
await until("the old worker to stop", () => !workers().includes(EAST));
await confirm(alice, "Reprotect");
await stage("5-reprotect-waits", "Waits for another approver");
await press(bob, "Confirm");
await allProtectedIn(WEST);
await stage("6-standby-again", `Switch over to ${EAST}…`);

await confirm(alice, `Switch over to ${EAST}`);
await stage("7-switchover-waits", "Waits for another approver");
await press(bob, "Confirm");
await allProtectedIn(EAST);
await stage("8-home", `Switch over to ${WEST}…`);
assert.deepEqual(workers(), [EAST]);

const pages = notices("alice").map(({ subject, body }) => `${subject}\n${body}`).join("\n\n");
if (process.env.SCREENSHOTS) {
  const chat = notices("chat").map(({ data }) => data.subject).join("\n");
  fs.writeFileSync(`${process.env.SCREENSHOTS}/approvers-pages.txt`, `${pages}\n\n${chat}\n`);
}
assert.match(pages, /Another approval is needed: Fail over auth to/);
assert.match(pages, /fence Redis in us-east-1: waiting for us-east-1$/m);
assert.doesNotMatch(pages, /file:\/\/|stop-process|promote-redis|scenario|attempt 1/);
await browser.close();
process.exit(0);
