"""Declared services on loopback: nginx for their health, a double of AWS, a pager, and one daemon or several."""

import json
import os
import re
import signal
import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from account import ADDRESSES, EAST, WEST, Account


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


class Pager(ThreadingHTTPServer):
    """It is also the anchor."""

    request_queue_size = 512

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), PagerHandler)
        self.pages: list[str] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """The probe of an anchor resets its connection."""


class PagerHandler(BaseHTTPRequestHandler):
    server: Pager

    def do_POST(self) -> None:
        notice = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if notice["importance"] == "page":
            self.server.pages.append(notice["subject"])
        self.do_HEAD()

    def do_HEAD(self) -> None:
        self.send_response_only(204)
        self.end_headers()


class Rig:
    def __init__(self, binary: Path, folder: Path, account: Account) -> None:
        self.binary, self.folder, self.account = binary, folder, account
        self.pager, self.port = Pager(), free_port()
        self.processes: list[subprocess.Popen[bytes]] = []
        self.daemons: list[subprocess.Popen[bytes]] = []
        self.env = {
            "PATH": os.environ["PATH"] + ":/usr/sbin",
            "HOME": str(folder),
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{account.server_port}",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ACCESS_KEY_ID": "bench",
            "AWS_SECRET_ACCESS_KEY": "not-a-real-secret",
        }
        self.applications = {region: self.start_application(region) for region in ADDRESSES}

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        self.pager.shutdown()
        self.account.shutdown()

    def spawn(self, name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.log").open("w") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log, env=self.env, cwd=self.folder))
        return self.processes[-1]

    def run(self, *args: str) -> str:
        command = [str(self.binary), *args]
        return subprocess.run(
            command, capture_output=True, text=True, env=self.env, cwd=self.folder, check=False
        ).stdout

    def query(self, verb: str) -> Any:
        return json.loads(self.run(verb, "--json", "--config", "m0.toml") or "{}")

    def start_application(self, region: str) -> subprocess.Popen[bytes]:
        config = self.folder / f"{region}.conf"
        temporary = "".join(f"{kind}_temp_path nginx;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        config.write_text(f"""daemon off; master_process off; pid {region}.pid; events {{ worker_connections 16000; }}
            http {{ access_log off; {temporary}
            server {{ listen {ADDRESSES[region]}:{self.port} backlog=4096; return 200; }} }}""")
        return self.spawn(region, "nginx", "-e", "stderr", "-p", self.folder, "-c", config)

    def start(self, services: int, has_database: bool, members: int, settings: str) -> None:
        health = ", ".join(f'{region} = "http://{host}:{self.port}/NAME"' for region, host in ADDRESSES.items())
        addresses = ", ".join(f'{region} = ["{host}"]' for region, host in ADDRESSES.items())
        parts = 'rpo = "15m"\ndatabase.rds.instance = "NAME"\ncompute.autoscaling.group = "NAME"'
        common = f"""
            readiness = {{ tell = "page", ports = [{self.port}], places = {{ "127.0.0.1" = "anywhere" }} }}
            metrics.listen = ""
            anchors.tcp = ["127.0.0.1:{self.pager.server_port}"]
            notify.pager.webhook.url = "http://127.0.0.1:{self.pager.server_port}"
            [each.name]
            of = {[f"s{number}" for number in range(services)]}
            [each.name.services.NAME]
            regions = ["{EAST}", "{WEST}"]
            rto = "30m"
            health = {{ {health} }}
            traffic.route53 = {{ zone = "Z1", name = "NAME.shop.example", ttl = "5s", values = {{ {addresses} }} }}
            {parts if has_database else ""}
            {settings}
            """
        alone = [f'daemon.state = "sqlite:{self.folder}/state.db"\ndaemon.failure_domain = "third"\n']
        for number, own in enumerate(self.prepare_members(members) if members > 1 else alone):
            name = f"m{number}"
            daemon = f'daemon.name = "{name}"\ndaemon.mode = "auto"\ndaemon.socket = "{self.folder}/{name}.sock"\n'
            (self.folder / f"{name}.toml").write_text(daemon + own + common)
            self.daemons.append(self.spawn(name, self.binary, "run", "--config", f"{name}.toml"))

    def prepare_members(self, count: int) -> list[str]:
        """Starts etcd, and returns the keys of each member. All are outside the regions of the services."""
        etcd, names = f"127.0.0.1:{free_port()}", [f"m{number}" for number in range(count)]
        urls = [f"--listen-client-urls=http://{etcd}", f"--advertise-client-urls=http://{etcd}"]
        self.spawn("etcd", "etcd", f"--listen-peer-urls=http://127.0.0.1:{free_port()}", *urls)
        self.run("certs", "init", "--folder", "ca")
        shared = f'daemon.state = "etcd://{etcd}"\nquorum.vantages = 2\n'
        for name in names:
            self.run("certs", "issue", name, "--domain", name, "--host", "127.0.0.1", "--folder", "ca")
            address = f"127.0.0.1:{free_port()}"
            shared += f'members.{name} = {{ domain = "{name}", url = "https://{address}", listen = "{address}" }}\n'
        return [
            f"""{shared}etcd.local = "{self.folder}/{name}.db"
            vantage_tls.ca_file = "{self.folder}/ca/ca.pem"
            vantage_tls.certificate_file = "{self.folder}/ca/{name}.pem"
            vantage_tls.key_file = "{self.folder}/ca/{name}.key"
            """
            for name in names
        ]

    def set_lost(self, is_lost: bool) -> None:
        self.account.lost = EAST if is_lost else None
        self.applications[EAST].send_signal(signal.SIGSTOP if is_lost else signal.SIGCONT)

    def protected(self) -> int:
        if any(daemon.poll() is not None for daemon in self.daemons):
            raise RuntimeError(f"a daemon has ended: {(self.folder / 'm0.log').read_text()[-2000:]}")
        return sum(not entry["unprotected"] for entry in self.query("status").get("protection", []))

    def cpu_seconds(self) -> float:
        """Returns the mean of the daemons."""
        fields = [Path(f"/proc/{daemon.pid}/stat").read_text().split() for daemon in self.daemons]
        return sum(int(own[13]) + int(own[14]) for own in fields) / os.sysconf("SC_CLK_TCK") / len(fields)

    def peak_mebibytes(self) -> int:
        texts = "".join(Path(f"/proc/{daemon.pid}/status").read_text() for daemon in self.daemons)
        return max(map(int, re.findall(r"VmHWM:\s*(\d+)", texts))) // 1024
