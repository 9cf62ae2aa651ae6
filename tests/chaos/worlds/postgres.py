"""PostgreSQL with an agent beside each server."""

import select
import shutil
from pathlib import Path

import psycopg2.errors
from sites import ROOT, address, as_user, run

from worlds.database import TIMEOUT, Database, data

POSTGRES = Path("/usr/lib/postgresql/15/bin")
SCHEMA = "CREATE TABLE writes (id text PRIMARY KEY); CREATE USER app; GRANT ALL ON writes TO app"


class Postgres(Database):
    programs: tuple[str, ...] = ("postgres",)
    kind, port = "postgres", 5432
    has_agent = True

    def declaration(self) -> str:
        url, agent = self.by_region('"postgresql://postgres@{}/postgres"'), self.by_region('"https://{}:7947"')
        return f"url = {url}, agent = {agent}"

    def create(self) -> None:
        owner = as_user("postgres")
        for region in self.regions:
            shutil.chown(ROOT / region, "postgres")
        run(*owner, POSTGRES / "initdb", "--no-sync", "--wal-segsize=1", data("east"))
        (data("east") / "pg_hba.conf").write_text("host all all all trust\nhost replication all all trust\n")
        with open(data("east") / "postgresql.conf", "a") as settings:
            settings.write("listen_addresses = '*'\nunix_socket_directories = ''\nshared_buffers = 8MB\n")
            settings.write("wal_log_hints = on\n")
        self.start_and_wait("east")
        self.administer("east", SCHEMA)
        for region in self.regions[1:]:
            run(*owner, POSTGRES / "pg_basebackup", "-h", address("east"), "-R", "-c", "fast", "-D", data(region))
            self.start_and_wait(region)

    def command(self, region: str) -> list[object]:
        # The server that was killed may be a zombie, which PostgreSQL takes for a running one.
        (data(region) / "postmaster.pid").unlink(missing_ok=True)
        return [*as_user("postgres"), POSTGRES / "pg_ctl", "start", "-W", "-D", data(region)]

    def leader_port(self, region: str) -> int:
        return self.port

    def connect(self, region: str, is_admin: bool = False):
        user, port = "postgres" if is_admin else "app", self.leader_port(region)
        session = psycopg2.connect(host=address(region), port=port, user=user, dbname="postgres", async_=True)
        self.finish(session)
        return session

    def finish(self, session) -> None:
        """Only an asynchronous session can give up on a frozen server."""
        while (state := session.poll()) != psycopg2.extensions.POLL_OK:
            sockets = ([session], []) if state == psycopg2.extensions.POLL_READ else ([], [session])
            if not any(select.select(*sockets, [], TIMEOUT)):
                raise TimeoutError

    def execute(self, session, statement: str):
        cursor = session.cursor()
        cursor.execute(statement)
        self.finish(session)
        return cursor.fetchall() if cursor.description else []

    def promote(self, region: str) -> None:
        self.administer(region, "SELECT pg_promote(false)")

    def is_writable(self, session) -> bool:
        return self.execute(session, "SHOW transaction_read_only") == [("off",)]

    def is_refusal(self, error: Exception) -> bool:
        return isinstance(error, psycopg2.errors.ReadOnlySqlTransaction)
