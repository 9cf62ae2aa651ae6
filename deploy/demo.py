#!/usr/bin/env python3
"""Shows a failover and the way back, on this machine: `demo.py [--services N] [BINARY]`.

Two PostgreSQL servers with their agents stand for two regions, and clients write all the time. One region is killed and
returns, then the other is cut off and returns. Nobody gives the daemon a command. It needs PostgreSQL's server programs
and `failoverd`, but no root and no compiler. All files are in a temporary folder, and all ports on loopback.
"""

import argparse
import contextlib
import http.server
import itertools
import json
import os
import pwd
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

REGIONS = ["east", "west"]
PATIENCE = 120
# Quicker than the defaults, which wait 37 s before a failover.
DAEMON = """\
metrics.listen = ""
vantage_tls = {{ ca_file = "ca.pem", certificate_file = "dr.pem", key_file = "dr.key" }}
defaults.probe = {{ interval = "200ms", max_age = "3s", fall = 3, rise = 2 }}
notify.pager.webhook.url = "http://127.0.0.1:{web}/page"
health_switch = {{ listen = "127.0.0.1:{switches}", directory = "{home}/switches" }}
[policy]
startup_grace = "500ms"
tilt_for = "200ms"
cool_down = "1s"
failover_limit = 10
flap_damping.enabled = false
[daemon]
name = "dr"
mode = "auto"
failure_domain = "third"
state = "sqlite:{home}/state.db"
socket = "{home}/failoverd.sock"
"""
SERVICE = """\
[services.{name}]
regions = ["east", "west"]
rto = "5m"
confirm_for = "1s"
health = {health}
traffic.health_switch.name = "{name}-{{region}}"
"""
DATABASE = """\
rpo = "2m"
database.postgres.url = {urls}
database.postgres.agent = {agents}
"""
AGENT = """\
service = "shop"
region = "{name}"
daemons = ["dr"]
listen = "127.0.0.1:{agent_port}"
vantage_tls = {{ ca_file = "ca.pem", certificate_file = "{name}.pem", key_file = "{name}.key" }}
[postgres]
url = "{url}"
data_directory = "{data}"
bin_directory = "{programs}"
self_fence_after = "3s"
peers.{peer} = "{peer_url}"
"""


class DemoError(Exception):
    """Something did not go as the demo says."""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def database_url(port: int) -> str:
    return f"postgresql://postgres@127.0.0.1:{port}/postgres"


def in_background(work: Callable[[], object]) -> None:
    threading.Thread(target=work, daemon=True).start()


def wait_until(what: str, is_met: Callable[[], object]) -> float:
    """Returns the seconds that it took."""
    began = time.monotonic()
    while not is_met():
        if time.monotonic() > began + PATIENCE:
            raise DemoError(f"waited {PATIENCE} s for {what}")
        time.sleep(0.1)
    return time.monotonic() - began


def find_postgres() -> Path:
    """Returns the folder of PostgreSQL's server programs. Debian keeps them off the path."""
    installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
    initdb = installed[-1] if installed else shutil.which("initdb")
    if initdb is None:
        raise DemoError("PostgreSQL's server is not installed: `sudo apt install postgresql`")
    return Path(initdb).resolve().parent


class Machine:
    """Runs programs in the demo's folder. PostgreSQL refuses to run as root, so root hands them to `nobody`."""

    def __init__(self, home: Path, binary: str) -> None:
        self.home, self.programs = home, find_postgres()
        self.user = pwd.getpwnam("nobody") if os.geteuid() == 0 else None
        if self.user:
            os.chown(home, self.user.pw_uid, self.user.pw_gid)
        # That user may not be able to read the folder of the binary.
        self.failoverd = shutil.copy(binary, home / "failoverd")
        self.children: list[subprocess.Popen[str]] = []

    def spawn(self, command: list[str | Path], output: int) -> "subprocess.Popen[str]":
        environment = {
            "PATH": f"{self.programs}:/usr/bin:/bin", "HOME": str(self.home), "LANG": "C.UTF-8",
            "FAILOVERD_CONFIG": str(self.home / "failoverd.toml"),
        }
        uid, gid = (self.user.pw_uid, self.user.pw_gid) if self.user else (None, None)
        return subprocess.Popen(
            command, cwd=self.home, env=environment, text=True, user=uid, group=gid, umask=0o077, start_new_session=True,
            extra_groups=[] if self.user else None, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
        )

    def attempt(self, *command: str | Path, seconds: float = PATIENCE) -> tuple[bool, str]:
        """Returns whether the command has succeeded in time, and its output."""
        with self.spawn(list(command), subprocess.PIPE) as child:
            try:
                output = child.communicate(timeout=seconds)[0]
            except subprocess.TimeoutExpired:
                child.kill()
                return False, "no answer in time"
            return child.returncode == 0, output

    def run(self, *command: str | Path) -> str:
        has_succeeded, output = self.attempt(*command)
        if not has_succeeded:
            raise DemoError(f"`{' '.join(map(str, command))}` has failed: {output}")
        return output

    def start(self, log: str, *command: str | Path) -> "subprocess.Popen[str]":
        with (self.home / log).open("a") as file:
            self.children.append(self.spawn(list(command), file.fileno()))
        return self.children[-1]

    def write(self, name: str, text: str) -> None:
        (self.home / name).write_text(text)
        (self.home / name).chmod(0o644)


class Cable:
    """A TCP proxy. While it is cut, it passes nothing and closes nothing, as a lost network does."""

    def __init__(self, target: int) -> None:
        self.target, self.is_whole = target, threading.Event()
        self.is_whole.set()
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.port = int(self.listener.getsockname()[1])
        in_background(self.accept)

    def accept(self) -> None:
        while True:
            threading.Thread(target=self.connect, args=[self.listener.accept()[0]], daemon=True).start()

    def connect(self, client: socket.socket) -> None:
        self.is_whole.wait()
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as server:
            in_background(lambda: self.copy(server, client))
            self.copy(client, server)

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self.is_whole.wait()
                sink.sendall(data)
        self.is_whole.wait()
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Web(http.server.ThreadingHTTPServer):
    """Answers the health checks of both regions, and takes the pages."""

    request_queue_size = 512

    def __init__(self) -> None:
        self.down: set[str] = set()
        self.pages: list[str] = []
        super().__init__(("127.0.0.1", 0), WebHandler)
        in_background(self.serve_forever)

    def handle_error(self, request: object, client_address: object) -> None:
        """A probe that has timed out no longer reads its answer."""


class WebHandler(http.server.BaseHTTPRequestHandler):
    server: Web

    def answer(self, status: int) -> None:
        self.send_response_only(status)
        self.send_header("content-length", "0")
        self.end_headers()

    def do_GET(self) -> None:
        self.answer(503 if self.path.split("/")[1] in self.server.down else 200)

    def do_HEAD(self) -> None:
        self.answer(200)

    def do_POST(self) -> None:
        self.server.pages.append(json.loads(self.rfile.read(int(self.headers["content-length"])))["subject"])
        self.answer(200)


class Region:
    """A PostgreSQL server, its agent, and the cables that lead to them and to the application."""

    def __init__(self, name: str, machine: Machine, web: Web) -> None:
        self.name, self.machine, self.data = name, machine, machine.home / name / "main"
        self.port, self.agent_port = free_port(), free_port()
        self.to_database, self.to_agent = Cable(self.port), Cable(self.agent_port)
        self.to_application, self.from_peer = Cable(web.server_port), Cable(self.port)
        self.agent: subprocess.Popen[str] | None = None

    def configure(self, peer: "Region") -> None:
        with (self.data / "postgresql.conf").open("a") as file:
            file.write(f"port = {self.port}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''\n")
            file.write("wal_log_hints = on\nwal_keep_size = 256MB\nfsync = off\n")
        self.machine.run(self.machine.failoverd, "certs", "issue", self.name, "--domain", self.name, "--host", "127.0.0.1")
        self.machine.write(f"{self.name}.toml", AGENT.format(
            name=self.name, agent_port=self.agent_port, url=database_url(self.port), data=self.data,
            programs=self.machine.programs, peer=peer.name, peer_url=database_url(peer.from_peer.port),
        ))

    def start_database(self) -> None:
        start = ["pg_ctl", "start", "-D", str(self.data), "-l", f"{self.name}-postgres.log"]
        # After a kill, the processes of the server take a moment to vanish.
        wait_until(f"PostgreSQL in {self.name}", lambda: self.machine.attempt(*start)[0])

    def start_agent(self) -> None:
        command = [self.machine.failoverd, "agent", "--config", f"{self.name}.toml"]
        self.agent = self.machine.start(f"{self.name}-agent.log", *command)

    def kill(self) -> None:
        if self.agent:
            self.agent.kill()
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            postmaster = int((self.data / "postmaster.pid").read_text().split()[0])
            os.kill(postmaster, signal.SIGSTOP)
            children = Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split()
            for process in [postmaster, *map(int, children)]:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process, signal.SIGKILL)

    @contextlib.contextmanager
    def cut_off(self, peer: "Region") -> Iterator[None]:
        cables = [self.to_database, self.to_agent, self.to_application, self.from_peer, peer.from_peer]
        for cable in cables:
            cable.is_whole.clear()
        yield
        for cable in cables:
            cable.is_whole.set()


class Demo:
    def __init__(self, machine: Machine) -> None:
        self.machine, self.web, self.switch_port = machine, Web(), free_port()
        self.east, self.west = self.regions = [Region(name, machine, self.web) for name in REGIONS]
        self.ids, self.acknowledged = itertools.count(1), set[int]()
        self.is_over = threading.Event()

    def sql(self, port: int, statement: str) -> tuple[bool, str]:
        return self.machine.attempt("psql", "-XAtq", "-d", database_url(port), "-c", statement, seconds=3)

    def failoverd(self, *arguments: str) -> str:
        return self.machine.attempt(self.machine.failoverd, *arguments)[1]

    def show(self, verb: str) -> None:
        print(f"\n$ failoverd {verb}\n{self.failoverd(verb)}")

    def show_protection(self) -> None:
        self.failoverd("readiness", "--now")
        self.show("services")

    def start_regions(self) -> None:
        run = self.machine.run
        run(self.machine.failoverd, "certs", "init")
        run(self.machine.failoverd, "certs", "issue", "dr", "--domain", "third")
        run("initdb", "--no-sync", "-U", "postgres", "-D", self.east.data)
        self.east.configure(self.west)
        self.east.start_database()
        run("psql", "-d", database_url(self.east.port), "-c", "CREATE TABLE orders (id bigint PRIMARY KEY)")
        source = database_url(self.east.from_peer.port)
        run("pg_basebackup", "-d", source, "-D", self.west.data, "-R", "-c", "fast", "--no-sync")
        self.west.configure(self.east)
        self.west.start_database()
        for region in self.regions:
            region.start_agent()

    def start_daemon(self, other_services: int) -> str:
        """Returns the declaration of the service."""
        def by_region(value: Callable[[Region], str]) -> str:
            return "{ " + ", ".join(f'{region.name} = "{value(region)}"' for region in self.regions) + " }"

        health = by_region(lambda own: f"http://127.0.0.1:{own.to_application.port}/{own.name}/health")
        urls = by_region(lambda own: database_url(own.to_database.port))
        agents = by_region(lambda own: f"https://127.0.0.1:{own.to_agent.port}")
        shop = SERVICE.format(name="shop", health=health) + DATABASE.format(urls=urls, agents=agents)
        others = [f"web{number}" for number in range(1, other_services + 1)]
        text = DAEMON.format(web=self.web.server_port, switches=self.switch_port, home=self.machine.home) + shop
        text += "".join(SERVICE.format(name=name, health=health) + 'after = ["shop"]\n' for name in others)
        self.machine.write("failoverd.toml", text)
        self.machine.run(self.machine.failoverd, "check", "--no-inspect")
        self.machine.start("failoverd.log", self.machine.failoverd, "run")
        return shop

    def serving_region(self) -> Region | None:
        """Asks the health switches, as a load balancer would."""
        for region in self.regions:
            with contextlib.suppress(urllib.error.URLError, OSError):
                url = f"http://127.0.0.1:{self.switch_port}/health/shop-{region.name}"
                urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=1).close()
                return region
        return None

    def place_order(self, port: int) -> None:
        number = next(self.ids)
        if self.sql(port, f"INSERT INTO orders VALUES ({number})")[0]:
            self.acknowledged.add(number)

    def be_customer(self) -> None:
        while not self.is_over.wait(0.05):
            if region := self.serving_region():
                self.place_order(region.to_database.port)

    def wait_until_protected(self, active: Region, standby: Region) -> float:
        row = rf"(?m)^ shop +{active.name} +yes.* {standby.name} \(ready\)"
        return wait_until(f"{standby.name} to be a standby", lambda: re.search(row, self.failoverd("services")))

    def wait_for_failover(self, lost: Region, target: Region) -> float:
        took = wait_until(f"the failover to {target.name}", lambda: self.serving_region() is target)
        print(f"demo: {target.name} has taken over after {took:.1f} s; {lost.name} returns")
        return took

    def wait_for_return(self, returned: Region, active: Region) -> int:
        """Returns the number of stranded writes that its rejoin has saved."""
        took = self.wait_until_protected(active, returned)
        runs = json.loads(self.failoverd("runs", "--json"))
        newest = max(run["id"] for run in runs if run["plan"].startswith("shop-reprotect"))
        steps = json.loads(self.failoverd("runs", newest, "--json"))["steps"]
        [evidence] = [step["detail"] for step in steps if step["name"].startswith("rejoin")]
        print(f"demo: {returned.name} is a standby again after {took:.1f} s: {evidence}")
        self.show_protection()
        saved = re.search(r"(\d+) stranded writes? .*saved to", evidence)
        return int(saved[1]) if saved else 0

    def play(self, other_services: int) -> None:
        east, west, began = self.east, self.west, time.monotonic()
        print("demo: starting two regions, each with an application, PostgreSQL and its agent")
        self.start_regions()
        declaration = self.start_daemon(other_services)
        in_background(self.be_customer)
        self.wait_until_protected(east, west)
        wait_until("the agent to guard its primary", (east.data / "standby.signal").exists)
        self.machine.run(self.machine.failoverd, "notify", "test", "--resolve-after", "0s")
        print(f"demo: ready after {time.monotonic() - began:.1f} s. This is all that failoverd knows of the service:\n")
        print(declaration, end="")
        self.show_protection()

        print("demo: east is lost: kill -9 of its database and its agent")
        east.kill()
        self.web.down.add(east.name)
        there = self.wait_for_failover(east, west)
        east.start_database()
        east.start_agent()
        self.web.down.clear()
        saved = self.wait_for_return(east, west)

        print("demo: west is lost: it is cut off, and clients inside keep writing")
        with west.cut_off(east):
            for _ in range(20):
                self.place_order(west.port)
            back = self.wait_for_failover(west, east)
        saved += self.wait_for_return(west, east)
        self.show("runs")

        acknowledged = set(self.acknowledged)
        stored = self.machine.run("psql", "-XAtq", "-d", database_url(east.port), "-c", "TABLE orders")
        stranded = len(acknowledged - set(map(int, stored.split())))
        if stranded > saved:
            raise DemoError(f"east lacks {stranded} acknowledged writes, and only {saved} were saved")
        # Several services share one page for their region.
        if not any("is down in east" in page or "east is DOWN" in page for page in self.web.pages):
            raise DemoError(f"nobody was paged for the outage: {self.web.pages}")
        print(
            f"demo: failed over in {there:.1f} s and back in {back:.1f} s, protected again without a command; "
            f"{stranded} of {len(acknowledged)} acknowledged writes were stranded and saved, 0 lost"
        )

    def stop(self) -> None:
        self.is_over.set()
        for child in self.machine.children:
            child.kill()
            child.wait()
        for region in self.regions:
            self.machine.attempt("pg_ctl", "stop", "-m", "immediate", "-D", region.data)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", nargs="?", default="failoverd", help="the program (default: that on the path)")
    parser.add_argument("--services", type=int, default=0, metavar="N", help="so many more services, at most 100")
    options = parser.parse_args()
    if (binary := shutil.which(options.binary)) is None:
        parser.error(f"there is no program {options.binary}: install the package, or name the binary")
    if not 0 <= options.services <= 100:
        parser.error("--services takes 0 to 100")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="failoverd-demo-", ignore_cleanup_errors=True) as home:
        demo = Demo(Machine(Path(home), binary))
        try:
            demo.play(options.services)
        except DemoError:
            logs = [f"{log.name}:\n{log.read_text()[-1500:]}" for log in Path(home).glob("*.log")]
            print(*logs, demo.failoverd("status"), sep="\n", file=sys.stderr)
            raise
        finally:
            demo.stop()


if __name__ == "__main__":
    try:
        main()
    except DemoError as error:
        sys.exit(f"demo: FAILED: {error}")
    except KeyboardInterrupt:
        sys.exit("\ndemo: interrupted; everything that was started is stopped")
