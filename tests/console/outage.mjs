// An outage from the notice to the end: outage.mjs phone|desktop provider|link. SCREENSHOTS=FOLDER keeps pictures.
import assert from "node:assert/strict";
import { SCREENS, browser, button, home, inspect, isInSight, keep, open, press, sees, signIn } from "./browser.mjs";
import { REFUSAL, broken, cli, configure, daemon, linkOf, posted, provider, start } from "./world.mjs";

const [screen, way] = process.argv.slice(2);
const identity = await provider();
configure(identity.setting);
await start();
await cli("readiness --now");
const page = await open({ viewport: SCREENS[screen] });
async function look(name) {
  await inspect(page);
  await keep(page, `${name}-${screen}`);
}

broken.add("/api").add("/scale-api");
const incident = await linkOf("chat");
await page.goto(incident);
await look("login");
if (way === "provider") {
  await signIn(page, "alice");
  assert.equal(page.url(), incident);
  identity.stop();
} else {
  identity.stop();
  await page.getByRole("link", { name: "identity provider" }).click();
  await sees(page, "The signed link in your notice works without it");
  await page.goto(await linkOf("alice"));
}
await sees(page, /shop is DOWN since .* in us-east-1/);
await sees(page, "Fail over shop to us-west-2?");
await sees(page, /Answer by \d\d:\d\d UTC .* No answer: nothing is done/);
assert(await isInSight(page, page.getByText("Deny…")), "both answers are in sight without scrolling");
await look("question");

await press(page, "Approve as alice");
await sees(page, "stopped, needs you");
await sees(page, REFUSAL);
assert.deepEqual(await page.locator(".step b").allInnerTexts(), ["start-workers", "scale-api", "move-traffic", "verify"]);
await look("run");
broken.delete("/scale-api");
await press(page, "Retry");
await sees(page, "RTO met");
await sees(page, "shop is up, and runs in us-west-2 since the failover");
assert.equal(posted.filter(({ path }) => path === "/move-traffic").length, 1);
const [run] = JSON.parse((await cli("runs --json")).out);
assert.equal(run.trigger, `approved by ${way === "link" ? "alice (signed link)" : "alice@shop.example (oidc:sre)"}`);
// Nothing is pressed: only the live updates can bring this.
broken.delete("/api");
await sees(page, /INC-\S+ ended at/);

if (way === "link") {
  assert.equal((await page.goto(home)).status(), 401, "a link opens its own page only");
  await page.fill("[name=token]", (await cli("token create wall")).out);
  await press(page, "Sign in with the token");
  await sees(page, "root, viewer");
}
for (const name of ["services", "services/shop", "incidents", "readiness", "matrix", "drills", "backtest", "report", "wall"]) {
  const answer = await page.goto(name === "report" ? `${incident}/report` : `${home}/${name}`);
  assert.equal(answer.status(), 200, await page.innerText("body"));
  await look(name.replace("/", "-"));
}
assert.equal(await page.locator("button").count(), 0, "the wall has no buttons");
daemon.kill("SIGSTOP");
await sees(page, /No news for 1\d s/);
await page.locator("main.stale").waitFor();
daemon.kill("SIGCONT");
await page.locator("main:not(.stale)").waitFor();
await browser.close();
process.exit(0);
