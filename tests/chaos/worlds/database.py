"""What all worlds have in common: a database server in each region, and the sessions of its clients."""

import contextlib
import fcntl
import math
import os
import re
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import psycopg2
import pymysql
import redis
from names import ZONE, Dns
from sites import HUB, ROOT, address, processes, require, run, spawn
from timing import TTL

TIMEOUT = 2
ERRORS = (OSError, psycopg2.Error, pymysql.Error, redis.RedisError)
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "failoverd"


def data(region: str) -> Path:
    return ROOT / region / "data"


def row(number: int) -> str:
    """Each database stores this text as it is, so that it can be found in a dump, a log or a copy of the files."""
    return f"write-{number}."


def numbers_in(content: bytes) -> set[int]:
    return {int(number) for number in re.findall(rb"write-(\d+)\.", content)}


def copy_template(name: str, initialize: Callable[[], object], regions: list[str]) -> None:
    """Gives the regions the data that `initialize` creates in east. Only the first history of a run pays for that."""
    template = Path(os.environ["CHAOS_TEMPLATES"]) / name
    with open(f"{template}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not template.exists():
            initialize()
            run("mv", data("east"), template)
    for region in regions:
        # With holes in its files, a full disk could tear a page that the server has allocated long ago.
        run("cp", "-a", "--sparse=never", template, data(region))


@dataclass
class Reading:
    writes: set[int]
    is_writable: bool
    # The time at which the query began, as `time.time` gives it.
    at: float
    admits_clients: bool = True


class Risk(NamedTuple):
    """A fault that a database can have. Without a duration, it lasts until it is repaired."""

    kind: str
    lasts: float
    weight: float


class Database:
    # The key of its part in a service, and the service's other settings for it.
    kind: str
    settings: tuple[str, ...] = ()
    # The names of its processes. The first one starts the others.
    programs: tuple[str, ...] = ()
    port: int
    has_agent = False
    # True if one command makes a former primary a standby.
    can_follow_by_hand = False
    connection_lifetime = math.inf
    # The conditions under which it does not answer.
    stopped_by: tuple[str, ...] = ("kill", "freeze")
    rto, rpo = 60, 10

    def __init__(self, regions: list[str], names: Dns) -> None:
        self.regions, self.names = regions, names

    def region_name(self, site: str) -> str:
        """Returns the name that the daemon has for a site."""
        return site

    def by_region(self, template: str) -> str:
        """Returns a TOML table with each region's address in this TOML value."""
        values = (f"{self.region_name(region)} = {template.format(address(region))}" for region in self.regions)
        return "{ " + ", ".join(values) + " }"

    def record_declaration(self, name: str) -> str:
        values = self.by_region('["{}"]')
        record = f'zone = "{ZONE}", name = "{name}.{ZONE}", ttl = "{TTL}s", values = {values}'
        return f'dns = {{ server = "{HUB}", {record}, key_name = "daemon", key.file = "{ROOT}/tsig.key" }}'

    def set_record(self, name: str, region: str) -> None:
        self.names.point_to(name, region)

    def faults(self) -> list[Risk]:
        of_process = [Risk("kill", 0, 2), Risk("kill", 2, 1), Risk("kill", 8, 1), Risk("freeze", 0, 0.5)]
        of_agent = [Risk("kill-agent", 25, 1)] if self.has_agent else []
        return [*of_process, *of_agent, Risk("full-disk", 0, 0.4), Risk("old-disk", 2, 0.4)]

    def follow_conditions(self, held: set[tuple[str, str]]) -> None:
        """Reacts to the faults in effect. Most worlds need not, because signals and firewalls reach their servers."""

    def start(self, region: str) -> None:
        if not processes(region, self.programs[0]):
            spawn(region, f"database-{region}", *self.command(region))

    def start_and_wait(self, region: str) -> None:
        self.start(region)
        require(f"the database in {region}", lambda: self.answers(region))

    def answers(self, region: str) -> bool:
        with contextlib.suppress(*ERRORS), contextlib.closing(self.connect(region, is_admin=True)) as session:
            self.ping(session)
            return True
        return False

    def administer(self, region: str, *statements: str) -> None:
        with contextlib.closing(self.connect(region, is_admin=True)) as session:
            for statement in statements:
                self.execute(session, statement)

    def ping(self, session) -> None:
        self.execute(session, "SELECT 1")

    def write(self, session, number: int) -> None:
        self.execute(session, f"INSERT INTO writes VALUES ('{row(number)}')")

    def read_all(self, session) -> set[int]:
        return numbers_in("".join(text for (text,) in self.execute(session, "SELECT id FROM writes")).encode())

    def read(self, session) -> Reading:
        began = time.time()
        return Reading(self.read_all(session), self.is_writable(session), began)

    def read_saved(self, notices: str) -> set[int]:
        """Returns the writes in the copies that the notices name. A search in this process would stall its clients."""
        copies = [Path(path) for path in set(re.findall(rf"saved to (?:[\d.]+:)?({ROOT}[\w/.-]*\w)", notices))]
        search = ["grep", "--recursive", "--text", "--only-matching", "--no-filename", "-E", r"write-[0-9]+\."]
        found = subprocess.run([*search, os.devnull, *copies], env={"LC_ALL": "C"}, capture_output=True, check=False)
        return numbers_in(found.stdout)
