// Twelve declared services in three waves. The first three have a real Redis server in each region.
import { execSync, spawn } from "node:child_process";
import { broken, cli, configure, dir, posted, shop, start, until } from "./world.mjs";

export const [EAST, WEST] = ["us-east-1", "us-west-2"];
const AFTER = { auth: [], cart: ["auth"], pay: ["auth"], search: ["auth"], mail: ["auth"], web: ["cart", "search"],
  checkout: ["cart", "pay"], invoices: ["pay", "mail"], refunds: ["pay"], admin: ["search"], feed: ["search"], help: ["mail"] };
export const NAMES = Object.keys(AFTER);
export const STORES = NAMES.slice(0, 3);
const ports = process.argv.slice(-7);
const portOf = (name, region) => ports[2 * STORES.indexOf(name) + Number(region === WEST)];
const servers = new Map();
process.on("exit", () => servers.forEach((server) => server.kill("SIGKILL")));

export const redis = (name, region, command) => String(execSync(`redis-cli -p ${portOf(name, region)} ${command} 2>&1 || true`));
export function boot(name, region, ...more) {
  const port = portOf(name, region);
  servers.set(port, spawn("redis-server",
    ["--bind", "127.0.0.1", "--port", port, "--dbfilename", `${port}.rdb`, "--repl-diskless-sync-delay", "0", ...more], { cwd: dir, stdio: "ignore" }));
}

export function loseEast() {
  STORES.forEach((name) => redis(name, EAST, "save"));
  STORES.forEach((name) => servers.get(portOf(name, EAST)).kill("SIGKILL"));
  broken.add(`/api/${EAST}`);
}

/** `options` has further arguments of redis-server, by service. */
export function returnEast(options = {}) {
  broken.delete(`/api/${EAST}`);
  STORES.forEach((name) => boot(name, EAST, ...(options[name] ?? [])));
}

export const notices = (route) => posted.filter(({ path }) => path === `/${route}`).map(({ body }) => JSON.parse(body));
export const allProtectedIn = (region) => until(`all services to be protected in ${region}`, async () => {
  const { placements } = JSON.parse((await cli("status --json")).out);
  return placements.every(({ active, standbys }) => active === region && standbys[0].state === "ready");
});

const declare = (name) => `[services.${name}]
regions = ["${EAST}", "${WEST}"]
rto = "15m"
confirm_for = "2s"
after = ${JSON.stringify(AFTER[name])}
health = "${shop}/api/{region}"
traffic.health_switch.name = "${name}-{region}"
steps.warm = { stage = "before_traffic", retry.attempts = 1, http.request = { url = "${shop}/warm/${name}", idempotent = true } }
` + (STORES.includes(name) ? `rpo = "1m"
database.redis.url = { ${EAST} = "redis://127.0.0.1:${portOf(name, EAST)}", ${WEST} = "redis://127.0.0.1:${portOf(name, WEST)}" }
` : "");

/** Declares the services in `names`, each with the lines of `more`. */
export async function startDeclared(settings = "", names = NAMES, more = "") {
  for (const name of STORES) {
    boot(name, EAST);
    boot(name, WEST, "--replicaof", "127.0.0.1", portOf(name, EAST));
    await until("the replica", () => redis(name, WEST, "info").includes("master_link_status:up"));
    redis(name, EAST, "set order 1");
    // The stream starts up to a second after the link is up. The lag of a replica that never caught up is unknown.
    await until("the write on the replica", () => redis(name, WEST, "get order").trim() === "1");
  }
  configure(settings, (text) => text.replace(/probes\.(backup-)?api = .*\n/g, "")
    .replace(`failure_domain = "${WEST}"`, 'failure_domain = "us-east-2"')
    .replace("policy = {", "policy = { flap_damping.enabled = false,")
    .replace(/\[scenarios[^]*(?=\[console\])/, `health_switch.listen = "127.0.0.1:${ports[6]}"\n${names.map((name) => declare(name) + more).join("")}`));
  await start();
  await allProtectedIn(EAST);
}
