"""Redis without Sentinel."""

import redis
from sites import address

from worlds.database import TIMEOUT, Database, data, numbers_in, row


class Redis(Database):
    programs, port = ("redis-server",), 6379

    def declaration(self) -> str:
        return "database.redis.url = " + self.by_region('"redis://{}"')

    def create(self) -> None:
        for region in self.regions:
            data(region).mkdir()
            source = "" if region == "east" else f"replicaof {address('east')} {self.port}\n"
            settings = f"dir {data(region)}\nprotected-mode no\nappendonly yes\nrepl-diskless-sync-delay 0\n"
            (data(region) / "redis.conf").write_text(settings + source)
            self.start_and_wait(region)

    def command(self, region: str) -> list[object]:
        return ["redis-server", data(region) / "redis.conf"]

    def connect(self, region: str, is_admin: bool = False):
        return redis.Redis(address(region), socket_timeout=TIMEOUT, single_connection_client=True)

    def execute(self, session, statement: str):
        return session.execute_command(*statement.split())

    def ping(self, session) -> None:
        session.scard("writes")

    def write(self, session, number: int) -> None:
        session.sadd("writes", row(number))

    def read_all(self, session) -> set[int]:
        return numbers_in(b"".join(session.smembers("writes")))

    def promote(self, region: str) -> None:
        self.administer(region, "REPLICAOF NO ONE", "CONFIG REWRITE")
