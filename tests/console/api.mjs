// The API over TLS: tokens, client certificates, --remote, events, and each answer against the OpenAPI document.
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import fs from "node:fs";
import https from "node:https";
import { json, text } from "node:stream/consumers";
import { broken, cli, configure, dir, linkOf, log, port, posted, require, start, until } from "./world.mjs";

function certificate(name, more = "") {
  execSync(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name.split("-")[0]} \
    -keyout ${name}.key -out ${name}.crt ${more} && cat ${name}.crt ${name}.key > ${name}.pem`, { cwd: dir, stdio: "pipe" });
  return fs.readFileSync(`${dir}/${name}.pem`);
}
const ca = certificate("ca");
const leaf = "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
const [, robot, root] = ["server", "robot", "root"].map((name) => certificate(name, `-CA ca.crt -CAkey ca.key ${leaf}`));
const forged = certificate("robot-forged", leaf);
configure(`tls = { certificate_file = "${dir}/server.crt", key_file = "${dir}/server.key", client_ca_file = "${dir}/ca.crt" }`);
await start();

const url = `https://127.0.0.1:${port}`;
// A kept connection may be closed by the daemon just as it is used again.
const get = (path, options) =>
  new Promise((done, failed) => https.get(url + path, { ca, agent: false, ...options }, done).on("error", failed));
const status = async (options, path = "/v1/status") => (await get(path, options)).resume().statusCode;
const bearer = (token) => ({ headers: { authorization: `Bearer ${token}` } });
const remote = (args, FAILOVERD_TOKEN, more) =>
  cli(`--remote ${url} ${args}`, { FAILOVERD_CONFIG: "/none", FAILOVERD_CA_FILE: `${dir}/ca.crt`, FAILOVERD_TOKEN, ...more });

const operator = (await cli("token create ci --role operator --expires 90d")).out;
const approver = (await cli("token create laptop --role approver")).out;
const brief = (await cli("token create brief --expires 1s")).out;
await start();
assert.equal(await status(bearer(operator)), 200, "a token outlives kill -9");
assert.equal(await status({}), 401);
assert.equal(await status(bearer(JSON.parse((await cli("token list --json")).out).at(-1).hash)), 401, "a hash is no token");
await until("a token to expire", async () => (await status(bearer(brief))) === 401);
assert.equal(await status({ cert: robot, key: robot }, "/"), 200);
assert.equal(await status({ cert: robot, key: robot, headers: { origin: "https://other.example" } }), 401);
assert.equal(await status({ cert: root, key: root }), 401, "the authority's root is not ours");
await assert.rejects(status({ cert: forged, key: forged }));
assert.match((await remote("token create more", approver)).err, /on the daemon's host/);
assert.equal((await cli("--remote http://shop.example status", { FAILOVERD_TOKEN: operator })).code, 2);

let events = "";
const stream = (await get("/v1/events", bearer(operator))).on("data", (more) => (events += more));
broken.add("/api").add("/scale-api");
await linkOf("alice");
// A daemon that gets no CPU for a moment drops its votes. It withdraws the question, aborts a run that has changed
// nothing yet, and then asks again.
await until("the question", async () => (await remote("status", operator)).out.includes("Fail over to us-west-2?"));
assert.equal((await remote("ack", "", { FAILOVERD_CERTIFICATE_FILE: `${dir}/robot.pem` })).code, 0);
await until("the refusal of an operator", async () => (await remote("approve --yes", operator)).code === 3);
let approvals = 0;
await until("the stopped run", async () => {
  if ((await remote("approve --yes", approver)).code === 0) approvals += 1;
  return /event: run\n.*"parked"/.test(events);
});
broken.delete("/scale-api");
assert.equal((await remote("step retry scale-api", operator)).code, 0);
assert(approvals > 0);
await until("the end of the run", () => /event: run\n.*"result":"done"/.test(events));
assert.match(events, /^event: status\n.*event: probe\n.*event: scenario\n/s);
await cli("readiness --now");

const document = await json(await get("/v1/openapi.json", bearer(operator)));
const { Validator } = await import(require.resolve("@seriousme/openapi-schema-validator"));
assert.deepEqual(await new Validator().validate(structuredClone(document)), { valid: true });
const ajv = new (require("ajv/dist/2020"))({ strict: false, validateFormats: false });
const [run] = await json(await get("/v1/runs?limit=1", bearer(operator)));
assert.equal(run.steps.find(({ name }) => name === "scale-api").estimate_seconds, 40);
const earlier = await json(await get(`/v1/runs?before=${run.id}`, bearer(operator)));
assert.deepEqual(earlier.filter(({ result }) => result !== "aborted"), []);
let validated = 0;
for (const [path, methods] of Object.entries(document.paths)) {
  const schema = methods.get?.responses[200].content["application/json"]?.schema;
  if (!schema) continue;
  const answer = await json(await get(path.replace("{id}", path.includes("runs") ? run.id : run.incident), bearer(operator)));
  assert(ajv.validate({ allOf: [schema], components: document.components }, answer), `${path}: ${ajv.errorsText()}`);
  validated += 1;
}
assert(validated >= 13);

const sent = posted.filter(({ path }) => path === "/chat").map((post) => require("cloudevents").HTTP.toEvent(post));
assert(sent.every((event) => event.validate()) && new Set(sent.map(({ id }) => id)).size === sent.length);
assert.equal(sent.find(({ type }) => type === "failoverd.approval_asked").subject, run.incident);

assert.equal((await cli("token revoke ci")).code, 0);
assert.equal(await status(bearer(operator)), 401);
await until("the events of a revoked token to end", () => stream.readableEnded);
await until("the limit for strangers", async () =>
  (await Promise.all(Array.from({ length: 20 }, () => status({})))).includes(429));
assert.equal(await status(bearer(approver)), 200, "strangers lock nobody out");
const audit = (await cli("audit list --json")).out;
for (const line of ["token ci created", "token ci revoked", "(token laptop, uid", "robot (certificate:robot)"]) assert(audit.includes(line), line);
assert(!(audit + log + (await text(await get("/v1/tokens", bearer(approver))))).includes(approver));
process.exit(0);
