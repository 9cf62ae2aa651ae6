// The pages and the commands of two outages of twelve declared services: pages.mjs and seven ports.
import assert from "node:assert/strict";
import { EAST, WEST, allProtectedIn, loseEast, notices, redis, returnEast, startDeclared } from "./declared.mjs";
import { broken, cli, posted, until } from "./world.mjs";

await startDeclared();
const paged = (pattern) => until(`a page about ${pattern}`, () => notices("alice").find(({ subject }) => pattern.test(subject)));
async function run(command) {
  const { code, out, err } = await cli(command);
  assert.equal(code, 0, `${command}: ${out}${err}`);
  return out + err;
}

loseEast();
const request = await paged(/Fail over 12 services to us-west-2\? This loses (no write|up to \d)/);
assert.match(request.body, /^auth: fence .*redis:.*; promote .*redis:.*move traffic/m);
assert.match(request.body, /^Cannot be undone: /m);
assert.match(await run("status"), /^DOWN: admin, auth/);
for (const verb of ["status", "explain", "incidents", "ack"]) assert.match(await run(`${verb} pay`), /pay|INC-/);
assert.match((await cli("plan pay")).out, /pay-failover-us-east-1-to-us-west-2/);
// The first readiness round may not have ended yet.
await until("readiness of pay", async () => (await cli("readiness pay")).out.includes("failover from us-east-1 to us-west-2"));
assert.match(await run("approve --yes"), /auth .* \d+(\.\d+)? m?s *\n/);
await paged(/^us-east-1: all 12 services are back/);
for (const verb of ["runs", "report"]) assert.match(await run(`${verb} pay`), /promote-redis/);
assert.match((await cli("failback pay --yes")).err, /us-east-1 is still down for pay/);
redis("pay", WEST, "set order 2");

returnEast();
const returned = await paged(/us-east-1 has returned, and the databases of .* are fenced/);
await until("all fences", async () => (await run("services")).match(/is not a standby/g)?.length >= 3);
await run(`${returned.subject.match(/`failoverd (.*)`/)[1]} --watch`);
await until("the standbys", () => notices("chat").some(({ data }) => /^us-east-1 is a standby again/.test(data.subject)));
await run(`failback --to ${EAST} --yes --watch`);
await allProtectedIn(EAST);
assert.equal(redis("pay", EAST, "get order").trim(), "2");
const subjects = notices("alice").map(({ subject }) => subject);
assert.equal(subjects.length, 4, subjects.join("\n"));
assert.doesNotMatch(subjects.join("\n"), /-to-|scenario/);
assert(notices("chat").length < 25, JSON.stringify(notices("chat").map(({ data }) => data.subject), null, 1));

// A step fails, and later a database cannot be fenced. No summary hides that.
posted.length = 0;
broken.add("/warm/pay");
loseEast();
await paged(/Fail over 12 services/);
await run("approve --yes");
await paged(/is stopped at step warm/);
await paged(/^us-east-1: 8 of 12 services are back.*Still down: checkout, invoices, pay, refunds/);
broken.delete("/warm/pay");
await run("failover pay --yes");
await paged(/^us-east-1: all 12 services are back/);
returnEast({ cart: ["--rename-command", "CONFIG", ""] });
await paged(/cart: two primaries/);
assert.doesNotMatch((await paged(/has returned, and the databases/)).subject, /cart/);

// One command makes the standby, and moves back.
await run("failback auth --yes --watch");
assert.match(redis("auth", EAST, "role"), /^master/);
process.exit(0);
