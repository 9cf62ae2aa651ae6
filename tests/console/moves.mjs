// A declared service on real Redis servers is switched over, lost and reprotected by buttons: moves.mjs PORT PORT.
import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { SCREENS, browser, button, confirm, home, inspect, keep, open, press, sees, signIn } from "./browser.mjs";
import { cli, configure, dir, provider, shop, start, until } from "./world.mjs";

const [east, west] = process.argv.slice(2);
const redis = (port, ...more) => spawn("redis-server",
  ["--bind", "127.0.0.1", "--port", port, "--dbfilename", `${port}.rdb`, "--repl-diskless-sync-delay", "0", ...more], { cwd: dir, stdio: "ignore" });
const servers = [redis(east), redis(west, "--replicaof", "127.0.0.1", east)];
process.on("exit", () => servers.forEach((server) => server.kill("SIGKILL")));
const say = (port, command) => String(execSync(`redis-cli -p ${port} ${command} 2>&1 || true`));
await until("the replica", () => say(west, "info").includes("master_link_status:up"));
say(east, "set order 1");
const identity = await provider();
configure(identity.setting, (text) => text.replace(/probes\.(backup-)?api = .*\n/g, "")
  .replace('failure_domain = "us-west-2"', 'failure_domain = "us-east-2"').replace(/\[scenarios[^]*(?=\[console\])/, `
[services.shop]
regions = ["us-east-1", "us-west-2"]
rto = "15m"
rpo = "10s"
confirm_for = "300ms"
health = "${shop}/health/{region}"
database.redis.url = { us-east-1 = "redis://127.0.0.1:${east}", us-west-2 = "redis://127.0.0.1:${west}" }
[readiness.places]
"127.0.0.1" = "anywhere"
`));
await start();
async function as(person) {
  const page = await open({ viewport: SCREENS.desktop });
  await page.goto(`${home}/services/shop`);
  await signIn(page, person);
  return page;
}
const [olga, alice] = [await as("olga"), await as("alice")];
await sees(olga, "shop runs in us-east-1, and us-west-2 is ready");
assert.equal(await olga.getByText("Switch over to").count(), 0, "an operator may not move a service");
await olga.close();
await sees(alice, /At most \d/);
await sees(alice, "1 of 1 protected");
await cli("notify test --resolve-after 0s");
await until("all five claims to be proved", async () => (await cli("services shop")).out.match(/: proved: /g)?.length === 5);
await alice.reload();
await inspect(alice);
await keep(alice, "service");

await confirm(alice, "Switch over to us-west-2");
await sees(alice, "shop runs in us-west-2, and us-east-1 is ready");
assert.match(say(west, "role"), /^master/);

say(west, "save");
servers[1].kill("SIGKILL");
await sees(alice, "Fail over shop to us-east-1?");
await alice.getByText("Deny…").click();
await press(alice, "Deny");
await sees(alice, "Fail over shop to us-east-1 after all?");
assert.equal(await button(alice, "Deny").count(), 0);
await press(alice, "Approve");
await sees(alice, "shop is up, and runs in us-east-1 since the failover");
servers.push(redis(west));
await sees(alice, "us-west-2 is not a standby of shop");
await inspect(alice);
await confirm(alice, "Reprotect");
await sees(alice, "shop runs in us-east-1, and us-west-2 is ready");
assert.match(say(west, "role"), /^slave/);
await browser.close();
process.exit(0);
