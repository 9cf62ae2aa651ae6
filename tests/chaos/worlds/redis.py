"""Redis without Sentinel."""

from pathlib import Path

import redis
from sites import ROOT, address

from worlds.database import TIMEOUT, Database, Risk, data, numbers_in, row


class Redis(Database):
    kind, programs, port = "redis", ("redis-server",), 6379
    can_follow_by_hand = True

    def declaration(self) -> str:
        return "url = " + self.by_region(f'"redis://{{}}:{self.port}"')

    def folder(self, region: str) -> Path:
        return data(region)

    def create(self) -> None:
        # The name of a link is that of its process, by which a fault finds it.
        (ROOT / self.programs[0]).symlink_to("/usr/bin/redis-server")
        for region in self.regions:
            folder = self.folder(region)
            folder.mkdir()
            source = "" if region == "east" else f"replicaof {address('east')} {self.port}\n"
            settings = "protected-mode no\nappendonly yes\nrepl-diskless-sync-delay 0\nrdbcompression no\n"
            (folder / "redis.conf").write_text(f"port {self.port}\ndir {folder}\n{settings}{source}")
            self.start_and_wait(region)

    def command(self, region: str) -> list[object]:
        return [ROOT / self.programs[0], self.folder(region) / "redis.conf"]

    def connect(self, region: str, is_admin: bool = False):
        return redis.Redis(address(region), self.port, socket_timeout=TIMEOUT, single_connection_client=True)

    def execute(self, session, statement: str):
        return session.execute_command(*statement.split())

    def ping(self, session) -> None:
        session.strlen("writes")

    def write(self, session, number: int) -> None:
        session.append("writes", row(number))

    def read_all(self, session) -> set[int]:
        return numbers_in(session.get("writes") or b"")

    def promote(self, region: str) -> None:
        self.administer(region, "REPLICAOF NO ONE", "CONFIG REWRITE")

    def follow(self, region: str, source: str) -> None:
        self.administer(region, f"REPLICAOF {address(source)} {self.port}", "CONFIG REWRITE")

    def is_writable(self, session) -> bool:
        """The deletion of a missing key is refused like a write, but changes nothing."""
        try:
            session.delete("missing")
        except redis.ResponseError:
            return False
        return True

    def is_refusal(self, error: Exception) -> bool:
        return isinstance(error, redis.ResponseError)


class Sessions(Redis):
    """The second database of a world, with a disk and faults of its own."""

    programs, port, stopped_by = ("sessions",), 6380, ("kill-sessions",)

    def __init__(self, main: Database) -> None:
        super().__init__(main.regions, main.names)
        self.region_name = main.region_name

    def folder(self, region: str) -> Path:
        return ROOT / f"sessions-{region}"

    def faults(self) -> list[Risk]:
        return [Risk("kill-sessions", 0, 2), Risk("kill-sessions", 8, 1)]
