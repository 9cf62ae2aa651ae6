"""The product, as a black box: its configuration, its daemons and agents, and its commands."""

import json
import shutil
import subprocess
import time
from datetime import datetime
from pathlib import Path

import sites
from layout import Layout
from record import Period
from services import hook
from sites import ENVIRONMENT, HUB, ROOT, address, run
from timing import READINESS_EVERY, READINESS_TIMEOUT
from world import World
from worlds.database import data
from worlds.postgres import POSTGRES

# The name of a link is that of its process, by which a fault finds it.
DAEMON, AGENT = ROOT / "daemon", ROOT / "agent"
# The executor logs each call of a step, and faults are aimed at those lines.
LOG_FILTER = "info,failoverd::daemon::executor=debug,failoverd::daemon::readiness=warn"
LIMITS = 'flap_damping = { half_life = "60s", max_suppress = "180s", steady_for = "12s" }'
NO_LIMITS = 'cool_down = "1s"\nfailover_limit = 20\nflap_damping.enabled = false'
# Each `status` is a process, so its answer is kept for this many seconds.
STATUS_AGE = 2


def state(site: str) -> Path:
    return ROOT / f"state-{site}"


def identity(name: str, site: str, domain: str) -> str:
    run(DAEMON, "certs", "issue", name, "--domain", domain, "--host", address(site), "--folder", ROOT)
    files = {"ca_file": "ca.pem", "certificate_file": f"{name}.pem", "key_file": f"{name}.key"}
    return "[vantage_tls]\n" + "".join(f'{key} = "{ROOT / file}"\n' for key, file in files.items())


class Daemons:
    def __init__(self, binary: str, layout: Layout, world: World, hooks: set[str]) -> None:
        self.layout, self.database, self.sites = layout, world.main, world.daemon_sites
        self.services = "".join([service.declaration(world.main) for service in world.services] + [*map(hook, hooks)])
        self.users = [service.name for service in world.services if world.main in service.databases]
        self.running: dict[str, subprocess.Popen] = {}
        self.last_status, self.status_expires = None, 0.0
        # The agent's user may not be able to reach the binary where it is.
        DAEMON.touch()
        run("mount", "--bind", binary, DAEMON)
        AGENT.symlink_to(DAEMON)
        run(DAEMON, "certs", "init", "--folder", ROOT)
        for site in self.sites:
            state(site).mkdir()
            (ROOT / f"{site}.toml").write_text(self.configuration(site))
            run(DAEMON, "check", "-c", ROOT / f"{site}.toml")
        for region in world.regions if world.main.has_agent else []:
            (ROOT / f"agent-{region}.toml").write_text(self.agent_configuration(region))
            shutil.chown(ROOT / f"db-{region}.key", "postgres")

    def configuration(self, site: str) -> str:
        database = self.database
        store, cluster = f"sqlite:{state(site)}/state.db", ""
        if len(self.sites) > 1:
            store = "etcd://" + ",".join(f"{address(member)}:2379" for member in self.sites) + "/shop"
            cluster = f'[quorum]\nvantages = 2\n[etcd]\nttl = "8s"\nlocal = "{state(site)}/state.db"\n'
            for member in self.sites:
                cluster += f'[members.{member}]\ndomain = "{database.region_name(member)}"\n'
                cluster += f'url = "https://{address(member)}:7946"\n'
        return f"""
[daemon]
name = "{site}"
mode = "{self.layout.mode}"
failure_domain = "{database.region_name(site)}"
state = "{store}"
socket = "{ROOT}/{site}.socket"
[defaults.probe]
interval = "1s"
[policy]
startup_grace = "3s"
tilt_for = "5s"
{LIMITS if self.layout.has_limits else NO_LIMITS}
{self.services}
[anchors]
tcp = ["{HUB}:8080"]
[readiness]
every = "{READINESS_EVERY}s"
step_timeout = "{READINESS_TIMEOUT}s"
tell = "page"
ports = [8080, 8081]
places = {{ "{HUB}" = "anywhere", "127.0.0.1" = "anywhere" }}
[notify]
pager.pagerduty = {{ url = "http://{HUB}:8080", routing_key.file = "{ROOT}/tsig.key" }}
chat = {{ from = "info", webhook.url = "http://{HUB}:8080/chat" }}
{cluster}{identity(site, site, database.region_name(site))}"""

    def agent_configuration(self, region: str) -> str:
        others = [other for other in self.database.regions if other != region]
        peers = ", ".join(f'{other} = "postgresql://postgres@{address(other)}/postgres"' for other in others)
        return f"""
service = {json.dumps(self.users)}
region = "{region}"
daemons = {json.dumps(self.sites)}
[postgres]
url = "postgresql://postgres@127.0.0.1/postgres"
data_directory = "{data(region)}"
bin_directory = "{POSTGRES}"
peers = {{ {peers} }}
{identity(f"db-{region}", region, region)}"""

    def start_daemon(self, site: str) -> None:
        # One that has just been started does not have its name yet.
        is_running = site in self.running and self.running[site].poll() is None
        if site in self.sites and not is_running:
            self.running[site] = sites.spawn(
                site, f"daemon-{site}", "env", f"FAILOVERD_LOG={LOG_FILTER}", DAEMON, "run", "-c", ROOT / f"{site}.toml"
            )

    def reap(self, site: str) -> None:
        if process := self.running.pop(site, None):
            process.kill()
            process.wait()

    def start_agent(self, site: str) -> None:
        if self.database.has_agent and site in self.database.regions and not sites.processes(site, "agent"):
            command = [*sites.as_user("postgres"), AGENT, "agent", "-c", ROOT / f"agent-{site}.toml"]
            sites.spawn(site, f"agent-{site}", *command)

    def start_etcd(self, site: str) -> None:
        if len(self.sites) == 1 or site not in self.sites or sites.processes(site, "etcd"):
            return
        client, peer = (f"http://{address(site)}:{port}" for port in (2379, 2380))
        options = {
            "name": site,
            "data-dir": ROOT / f"etcd-{site}",
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": ",".join(f"{member}=http://{address(member)}:2380" for member in self.sites),
        }
        sites.spawn(site, f"etcd-{site}", "etcd", *(f"--{key}={value}" for key, value in options.items()))

    def command(self, line: str) -> tuple[bool, str]:
        """Runs a command at the first daemon that answers. Returns whether it succeeded, and its output."""
        unreachable = 4
        for site in self.sites:
            argv = [DAEMON, "--socket", f"{ROOT}/{site}.socket", *line.split()]
            try:
                result = subprocess.run(
                    argv, input="", text=True, capture_output=True, env=ENVIRONMENT, timeout=40, check=False
                )
            except subprocess.TimeoutExpired:
                continue
            if result.returncode != unreachable:
                return result.returncode == 0, result.stderr + result.stdout if result.returncode else result.stdout
        return False, "no daemon answers"

    def status(self) -> dict | None:
        if time.monotonic() > self.status_expires:
            succeeded, output = self.command("status --json")
            self.last_status = json.loads(output) if succeeded else None
            self.status_expires = time.monotonic() + STATUS_AGE
        return self.last_status

    def steps(self, origin: float) -> list[Period]:
        """Returns a period for each step of each run, from its first call to its last, in seconds since `origin`."""
        periods: dict[str, Period] = {}
        lines = [line for log in Path().glob("daemon-*.log") for line in log.read_text().splitlines()]
        for call in map(json.loads, sorted(line for line in lines if '"message":"call"' in line)):
            name, at = f"{call['run']} {call['step']}", datetime.fromisoformat(call["timestamp"]).timestamp() - origin
            period = periods.setdefault(name, Period(name, at))
            period.end, period.text = at, f"{call['phase']}, attempt {call['attempt']}"
        return list(periods.values())

    def has_active_run(self) -> bool:
        status = self.status()
        return bool(status) and any(run.get("ended") is None for run in status["runs"])

    def are_standbys_ready(self) -> bool:
        status = self.status()
        return bool(status) and all(
            own["state"] == "ready" for shown in status["placements"] for own in shown["standbys"]
        )

    def why_unprotected(self, counts_limits: bool = False) -> str | None:
        """The cool-down and the failover limit outlast a history, and an approval overrules them."""
        status = self.status()
        if not status:
            return "no daemon answers"
        for unprotected in (shown.get("unprotected") for shown in status["protection"]):
            if unprotected and (counts_limits or unprotected["reason"] not in ("cool_down", "limit_reached")):
                return unprotected["detail"]
        return None
