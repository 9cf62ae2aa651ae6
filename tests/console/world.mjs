// A real daemon with its console, the shop that it watches, and an identity provider. All on loopback.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import { createRequire } from "node:module";
import os from "node:os";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** Loads what tests/fleet/install.sh has installed. */
export const require = createRequire(`${process.env.XDG_CACHE_HOME ?? `${os.homedir()}/.cache`}/failoverd/node/`);
export const dir = fs.mkdtempSync(`${os.tmpdir()}/console-`);
export const port = process.env.PORT ?? 19798;
const SECRET = "a secret+with:odd/characters";
const GROUPS = { alice: ["everybody", "sre"], bob: ["sre"], olga: ["support"], root: ["everybody"] };
const env = { PATH: process.env.PATH, AWS_EC2_METADATA_DISABLED: "true", AWS_ENDPOINT_URL: "http://127.0.0.1:9",
  FAILOVERD_CONFIG: `${dir}/failoverd.toml`, KEY: "0123456789abcdef0123456789abcdef", SECRET };

export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 120000);

export async function until(what, check) {
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(100)) {
    const found = await check();
    if (found) return found;
  }
  throw new Error(`waited in vain for ${what}`);
}

async function serve(handler) {
  const server = http.createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  return [server, `http://127.0.0.1:${server.address().port}`];
}

export const REFUSAL = process.env.SCREENSHOTS ? "quota exceeded" : "<b id=theirs>quota exceeded</b>";
/** The paths that fail, and what was posted. */
export const broken = new Set();
export const posted = [];
/** For a path, a function whose promise its response waits for. */
export const delays = new Map();
export const [, shop] = await serve(async (request, response) => {
  if (request.method === "POST") posted.push({ path: request.url, headers: request.headers, body: await text(request) });
  await delays.get(request.url)?.();
  if (!broken.has(request.url)) return response.end("ok");
  response.writeHead(request.url.startsWith("/api") ? 503 : 403).end(REFUSAL);
});

export const linkOf = (route, about = "approval_asked") => until(`a link for ${route}`, () =>
  posted.findLast(({ path, body }) => path === `/${route}` && body.includes(about))?.body.match(/http[^"\\]+/)[0]);

export async function provider() {
  const { default: Provider } = await import(require.resolve("oidc-provider"));
  const [server, url] = await serve();
  // Another site than the console, as a real one is: cookies behave differently then.
  const issuer = url.replace("127.0.0.1", "localhost");
  server.on("request", new Provider(issuer, {
    clients: [{ client_id: "failoverd", client_secret: SECRET, redirect_uris: [`http://127.0.0.1:${port}/login/callback`] }],
    claims: { email: ["email"], profile: ["groups"] },
    pkce: { required: () => true },
    findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, email: `${id}@shop.example`, groups: GROUPS[id] }) }),
  }).callback());
  return {
    setting: `oidc = { issuer = "${issuer}", client_id = "failoverd", client_secret = { env = "SECRET" } }`,
    stop: () => server.close().closeAllConnections(),
  };
}

export const cli = (args, more = {}) => new Promise((done) => execFile(process.env.FAILOVERD, args.split(" "),
  { env: { ...env, ...more }, maxBuffer: 1 << 26 }, (error, out, err) => done({ code: error?.code ?? 0, out: out.trim(), err })));

/** The manual's pictures show the default probes and `confirm_for`, and not the quick ones of the tests. */
const forPictures = (text) => process.env.SCREENSHOTS
  ? text.replace(/^defaults\.probe = .*\n/m, "").replace(/^confirm_for = .*/gm, 'confirm_for = "30s"') : text;

export function configure(settings, edit = (same) => same) {
  const step = (name, after, effect, estimate) => `[plans.failover.steps.${name}]
after = ${JSON.stringify(after)}
estimate = "${estimate}"
retry = { attempts = 1 }
http.request = { url = "${shop}/${name}", effect = "${effect}", idempotent = true }`;
  fs.writeFileSync(env.FAILOVERD_CONFIG, forPictures(edit(`
daemon = { name = "failoverd-west", mode = "approve", failure_domain = "us-west-2", state = "sqlite:${dir}/state.db", socket = "${dir}/s" }
policy = { startup_grace = "0s", tilt_for = "100ms" }
metrics.listen = ""
defaults.probe = { interval = "300ms", timeout = "3s" }
regions = { us-east-1.role = "primary", us-west-2.role = "backup" }
probes.api = { region = "us-east-1", http.url = "${shop}/api" }
probes.backup-api = { region = "us-west-2", http.url = "${shop}/backup" }
notify.alice = { approver = "alice", webhook.url = "${shop}/alice" }
notify.chat = { from = "info", webhook = { url = "${shop}/chat", cloudevents = true } }
control = { approvers = ["oidc:sre"], operators = ["oidc:support", "certificate:robot"] }
[scenarios.regional-outage]
service = "shop"
severity = "P1"
when = "api is down"
requires = ["backup-api"]
confirm_for = "300ms"
rto = "15m"
plan = "failover"
[plans.failover]
point_of_no_return = "move-traffic"
steps.verify = { after = ["move-traffic"], verify.probe = { probe = "backup-api" }, estimate = "10s" }
${step("start-workers", [], "call", "20s")}
${step("scale-api", ["start-workers"], "call", "40s")}
${step("move-traffic", ["scale-api"], "route", "30s")}
[console]
url = "http${settings.includes("tls") ? "s" : ""}://127.0.0.1:${port}"
listen = "127.0.0.1:${port}"
key = { env = "KEY" }
${settings}`)));
}

export let daemon;
export let log = "";

export async function start() {
  if (daemon?.kill("SIGKILL")) await once(daemon, "exit");
  daemon = spawn(process.env.FAILOVERD, ["run"], { env });
  for (const output of [daemon.stdout, daemon.stderr]) output.on("data", (more) => (log += more));
  await until("the daemon", async () => {
    if (daemon.exitCode !== null) throw new Error("the daemon has ended");
    const { code, out } = await cli("status --json");
    return code === 0 && JSON.parse(out).probes.every(({ health }) => health === "up");
  });
}

export async function reload(...how) {
  const before = log.length;
  configure(...how);
  daemon.kill("SIGHUP");
  await until("the reload", () => log.includes("configuration reloaded", before));
}

process.on("exit", (code) => {
  daemon?.kill("SIGKILL");
  if (code) console.error(log.slice(-3000));
  fs.rmSync(dir, { recursive: true, maxRetries: 3 });
});
