"""Patroni 4. Each region has a cluster of one member, with an etcd of its own."""

import json
import shutil
import urllib.request
from pathlib import Path
from signal import SIGKILL

from sites import ENVIRONMENT, ROOT, address, as_user, processes, run, signal, spawn
from timing import FACTOR, PATRONI_GRACE, duration

from worlds.database import TIMEOUT, data
from worlds.postgres import POSTGRES, SCHEMA, Postgres

PACKAGE = "/var/cache/failoverd/patroni-4.1.5"
LOGIN = {"username": "postgres", "password": "not-checked"}


class Patroni(Postgres):
    programs = ("patroni", "postgres")
    has_agent = False
    rto = 300 / FACTOR

    def declaration(self) -> str:
        api, endpoints = self.by_region('["http://{}:8008"]'), self.by_region('["http://{}:2479"]')
        return (
            f'database.patroni = {{ api = {api}, etcd = {{ endpoints = {endpoints}, scope = "shop" }} }}\n'
            f'local_failover_first = {{ grace = {duration(PATRONI_GRACE)}, layer = "Patroni" }}'
        )

    def create(self) -> None:
        # The name of a link is that of its process, by which a fault finds it.
        (ROOT / "patroni").symlink_to("/usr/bin/python3")
        (ROOT / "dcs").symlink_to("/usr/bin/etcd")
        (ROOT / "patronictl.yaml").write_text(json.dumps({"postgresql": {"authentication": {"superuser": LOGIN}}}))
        ENVIRONMENT["PATRONICTL_CONFIG_FILE"] = f"{ROOT}/patronictl.yaml"
        self.follow_conditions(set())
        for region in self.regions:
            shutil.chown(ROOT / region, "postgres")
            (ROOT / f"patroni-{region}.yml").write_text(json.dumps(self.configuration(region, "east")))
            self.start_and_wait(region)
        self.administer("east", SCHEMA)

    def configuration(self, region: str, active: str) -> dict:
        parameters = {"shared_buffers": "8MB", "wal_keep_size": "64MB", "max_slot_wal_keep_size": "256MB"}
        # Patroni accepts no shorter `ttl`.
        dynamic = {
            "ttl": 20,
            "loop_wait": round(10 / FACTOR),
            "retry_timeout": 5,
            "postgresql": {"use_pg_rewind": True, "parameters": parameters},
        }
        if region != active:
            dynamic["standby_cluster"] = {"host": address(active), "port": self.port}
        return {
            "scope": "shop",
            "name": region,
            "restapi": {"listen": "0.0.0.0:8008", "connect_address": f"{address(region)}:8008"},
            "etcd3": {"hosts": f"{address(region)}:2479"},
            "watchdog": {"mode": "off"},
            "bootstrap": {"initdb": ["data-checksums", "no-sync", {"wal-segsize": "1"}], "dcs": dynamic},
            "postgresql": {
                "listen": "0.0.0.0:5432",
                "connect_address": f"{address(region)}:5432",
                "data_dir": str(data(region)),
                "bin_dir": str(POSTGRES),
                "pgpass": f"/dev/shm/pgpass-{region}",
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

    def command(self, region: str) -> list[object]:
        python = ["env", f"PYTHONPATH={PACKAGE}", ROOT / "patroni"]
        return [*as_user("postgres"), *python, "-m", "patroni", ROOT / f"patroni-{region}.yml"]

    def promote(self, region: str) -> None:
        patch = json.dumps({"standby_cluster": None}).encode()
        request = urllib.request.Request(f"http://{address(region)}:8008/config", patch, method="PATCH")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT).close()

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
        (ROOT / f"patroni-{region}.yml").write_text(json.dumps(self.configuration(region, self.names.resolve())))
        self.start(region)
        return True
