"""Patroni 4. Each region has a cluster with an etcd of its own: of two members, or with three regions of one."""

import contextlib
import json
import os
import shutil
import urllib.request
from pathlib import Path
from signal import SIGKILL

from names import Dns
from sites import ENVIRONMENT, ROOT, address, as_user, processes, require, run, signal, spawn
from timing import PATRONI_GRACE

from worlds.database import TIMEOUT, Risk, data
from worlds.postgres import POSTGRES, SCHEMA, Postgres

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
PACKAGE = "/var/cache/failoverd/patroni-4.1.5"
LOGIN = {"username": "postgres", "password": "not-checked"}


class Patroni(Postgres):
    kind, programs = "patroni", ("patroni0", "patroni1", "postgres")
    settings = (f'local_failover_first = {{ grace = "{PATRONI_GRACE}s", layer = "Patroni" }}',)
    has_agent = False
    # The manual asks for a limit, because the daemon does not disconnect Patroni's clients.
    connection_lifetime = 10
    rto = 120

    def __init__(self, regions: list[str], names: Dns) -> None:
        super().__init__(regions, names)
        self.members = range(2 if len(regions) == 2 else 1)

    def declaration(self) -> str:
        api = self.by_region(json.dumps([f"http://{{0}}:{8008 + member}" for member in self.members]))
        endpoints = self.by_region('["http://{}:2479"]')
        return f'api = {api}, etcd = {{ endpoints = {endpoints}, scope = "shop" }}'

    def faults(self) -> list[Risk]:
        local_failover = [Risk("kill-leader", 40, 3)] if len(self.members) > 1 else []
        return [*super().faults(), Risk("kill-dcs", 0, 1), *local_failover]

    def create(self) -> None:
        # The name of a link is that of its process, by which a fault finds it.
        for member in self.members:
            (ROOT / f"patroni{member}").symlink_to("/usr/bin/python3")
        (ROOT / "dcs").symlink_to("/usr/bin/etcd")
        (ROOT / "patronictl.yaml").write_text(json.dumps({"postgresql": {"authentication": {"superuser": LOGIN}}}))
        ENVIRONMENT["PATRONICTL_CONFIG_FILE"] = f"{ROOT}/patronictl.yaml"
        self.follow_conditions(set())
        for region in self.regions:
            shutil.chown(ROOT / region, "postgres")
            self.configure(region, "east")
            self.start_and_wait(region)
        self.administer("east", SCHEMA)
        for region in self.regions:
            require(
                "all members", lambda region=region: len(self.members_that_pass(region, "health")) == len(self.members)
            )

    def configure(self, region: str, active: str) -> None:
        for member in self.members:
            (ROOT / f"{region}{member}.yml").write_text(json.dumps(self.configuration(region, member, active)))

    def configuration(self, region: str, member: int, active: str) -> dict:
        parameters = {"shared_buffers": "8MB", "wal_keep_size": "64MB", "max_slot_wal_keep_size": "256MB"}
        # Patroni accepts no shorter `ttl`.
        dynamic = {
            "ttl": 20,
            "loop_wait": 3,
            "retry_timeout": 5,
            "postgresql": {"use_pg_rewind": True, "parameters": parameters},
        }
        if region != active:
            ports = [str(self.port + other) for other in self.members]
            dynamic["standby_cluster"] = {"host": ",".join(address(active) for _ in ports), "port": ",".join(ports)}
        api, port = 8008 + member, self.port + member
        return {
            "scope": "shop",
            "name": f"{region}{member}",
            "restapi": {"listen": f"0.0.0.0:{api}", "connect_address": f"{address(region)}:{api}"},
            "etcd3": {"hosts": f"{address(region)}:2479"},
            "watchdog": {"mode": "off"},
            "bootstrap": {"initdb": ["data-checksums", "no-sync", {"wal-segsize": "1"}], "dcs": dynamic},
            "postgresql": {
                "listen": f"0.0.0.0:{port}",
                "connect_address": f"{address(region)}:{port}",
                "data_dir": f"{data(region)}/{member}",
                "bin_dir": str(POSTGRES),
                "pgpass": f"/dev/shm/pgpass-{region}{member}",
                "basebackup": {"checkpoint": "fast"},
                "parameters": {"unix_socket_directories": ""},
                "pg_hba": ["host all all all trust", "host replication all all trust"],
                "authentication": {"superuser": LOGIN, "replication": LOGIN},
            },
        }

    def follow_conditions(self, held: set[tuple[str, str]]) -> None:
        for region in self.regions:
            if ("kill-dcs", region) not in held and not processes(region, "dcs"):
                url = f"http://{address(region)}:2479"
                options = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
                spawn(region, f"dcs-{region}", ROOT / "dcs", f"--data-dir={ROOT}/dcs-{region}", *options)

    def start(self, region: str) -> None:
        for member in self.members:
            if not processes(region, f"patroni{member}"):
                python = [*as_user("postgres"), "env", f"PYTHONPATH={PACKAGE}", ROOT / f"patroni{member}"]
                spawn(region, f"database-{region}", *python, "-m", "patroni", ROOT / f"{region}{member}.yml")

    def members_that_pass(self, region: str, check: str) -> list[int]:
        passing = []
        for member in self.members:
            with (
                contextlib.suppress(OSError),
                HTTP.open(f"http://{address(region)}:{8008 + member}/{check}", timeout=1),
            ):
                passing.append(member)
        return passing

    def leader(self, region: str) -> int:
        """Asks the members, as the proxy in front of a cluster does. Without a leader, any member can serve reads."""
        return (self.members_that_pass(region, "leader") or self.members_that_pass(region, "health") or [0])[0]

    def leader_port(self, region: str) -> int:
        return self.port + self.leader(region)

    def kill_leader(self, region: str) -> None:
        member = self.leader(region)
        signal(region, (f"patroni{member}",), SIGKILL)
        for pid in processes(region, "postgres"):
            with contextlib.suppress(OSError):
                if Path(f"/proc/{pid}/cwd").samefile(data(region) / str(member)):
                    os.kill(pid, SIGKILL)

    def promote(self, region: str) -> None:
        url, patch = f"http://{address(region)}:{8008 + self.leader(region)}/config", b'{"standby_cluster": null}'
        HTTP.open(urllib.request.Request(url, patch, method="PATCH"), timeout=TIMEOUT).close()

    def create_anew(self, region: str) -> bool:
        """Follows the page about a stalled rejoin. Returns false if the member's log does not say what the page asks for."""
        log = Path(f"database-{region}.log").read_text()
        if "Failed to rewind" not in log and "has already been removed" not in log:
            return False
        while processes(region, *self.programs):
            signal(region, self.programs, SIGKILL)
        # This is what `patronictl remove` does.
        run("etcdctl", f"--endpoints={address(region)}:2479", "del", "--prefix", "/service/shop/")
        shutil.rmtree(data(region))
        self.configure(region, self.names.resolve("shop"))
        self.start(region)
        return True
