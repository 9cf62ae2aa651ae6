"""The real database servers of a history, set up as the manual describes, and the sessions of their clients."""

import contextlib
import select
import shutil
from pathlib import Path

import psycopg2
import pymysql
import redis
from sites import ROOT, address, as_user, processes, require, run, spawn

TIMEOUT = 2
ERRORS = (OSError, psycopg2.Error, pymysql.Error, redis.RedisError)
POSTGRES = Path("/usr/lib/postgresql/15/bin")


def data(region: str) -> Path:
    return ROOT / region / "data"


class Database:
    """What differs between the products is in the subclasses."""

    program: str
    port: int
    has_agent = False

    def __init__(self, regions: list[str]) -> None:
        self.regions = regions

    def by_region(self, template: str) -> str:
        return "{ " + ", ".join(f'{region} = "{template.format(address(region))}"' for region in self.regions) + " }"

    def start(self, region: str) -> None:
        if not processes(region, self.program):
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
        self.execute(session, f"INSERT INTO writes VALUES ({number})")

    def read_all(self, session) -> set[int]:
        return {number for (number,) in self.execute(session, "SELECT id FROM writes")}


class Redis(Database):
    program, port = "redis-server", 6379

    def declaration(self) -> str:
        return f"database.redis.url = {self.by_region('redis://{}')}"

    def create(self) -> None:
        for region in self.regions:
            data(region).mkdir()
            source = "" if region == "east" else f"replicaof {address('east')} {self.port}\n"
            settings = f"dir {data(region)}\nprotected-mode no\nappendonly yes\nrepl-diskless-sync-delay 0\n"
            (data(region) / "redis.conf").write_text(settings + source)
            self.start_and_wait(region)

    def command(self, region: str) -> list[object]:
        return [self.program, data(region) / "redis.conf"]

    def connect(self, region: str, is_admin: bool = False):
        return redis.Redis(address(region), socket_timeout=TIMEOUT, single_connection_client=True)

    def execute(self, session, statement: str):
        return session.execute_command(*statement.split())

    def ping(self, session) -> None:
        session.scard("writes")

    def write(self, session, number: int) -> None:
        session.sadd("writes", number)

    def read_all(self, session) -> set[int]:
        return {int(number) for number in session.smembers("writes")}

    def promote(self, region: str) -> None:
        self.administer(region, "REPLICAOF NO ONE", "CONFIG REWRITE")


class Postgres(Database):
    program, port = "postgres", 5432
    has_agent = True

    def declaration(self) -> str:
        url, agent = self.by_region("postgresql://postgres@{}/postgres"), self.by_region("https://{}:7947")
        return f"database.postgres = {{ url = {url}, agent = {agent} }}"

    def create(self) -> None:
        owner = as_user("postgres")
        for region in self.regions:
            shutil.chown(ROOT / region, "postgres")
        run(*owner, POSTGRES / "initdb", "--no-sync", "--wal-segsize=1", data("east"))
        (data("east") / "pg_hba.conf").write_text("host all all all trust\nhost replication all all trust\n")
        with open(data("east") / "postgresql.conf", "a") as settings:
            settings.write("listen_addresses = '*'\nunix_socket_directories = ''\nshared_buffers = 8MB\n")
            settings.write("wal_log_hints = on\nwal_keep_size = 16MB\n")
        self.start_and_wait("east")
        schema = "CREATE TABLE writes (id bigint PRIMARY KEY); CREATE USER app; GRANT ALL ON writes TO app"
        self.administer("east", schema)
        for region in self.regions[1:]:
            run(*owner, POSTGRES / "pg_basebackup", "-h", address("east"), "-R", "-c", "fast", "-D", data(region))
            self.start_and_wait(region)

    def command(self, region: str) -> list[object]:
        # The server that was killed may be a zombie, which PostgreSQL takes for a running one.
        (data(region) / "postmaster.pid").unlink(missing_ok=True)
        return [*as_user("postgres"), POSTGRES / "pg_ctl", "start", "-W", "-D", data(region)]

    def connect(self, region: str, is_admin: bool = False):
        user = "postgres" if is_admin else "app"
        session = psycopg2.connect(host=address(region), user=user, dbname="postgres", async_=True)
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


class Mariadb(Database):
    program, port = "mariadbd", 3306

    def declaration(self) -> str:
        return f"database.mysql = {{ url = {self.by_region('mysql://root@{}:3306')}, starts_read_only = true }}"

    def create(self) -> None:
        accounts = ROOT / "accounts.sql"
        accounts.write_text(
            "FLUSH PRIVILEGES;\nCREATE USER root, app;\nGRANT ALL ON *.* TO root;\nCREATE DATABASE shop;\n"
            "GRANT ALL ON shop.* TO app;\nCREATE TABLE shop.writes (id BIGINT PRIMARY KEY);\n"
        )
        for number, region in enumerate(self.regions, 1):
            (ROOT / f"{region}.cnf").write_text(
                f"[mysqld]\nuser=root\ndatadir={data(region)}\nsocket={ROOT}/{region}.sock\ntmpdir=/dev/shm\n"
                f"server_id={number}\nlog_bin=binlog\nrelay_log=relay\nlog_slave_updates\nread_only\nsync_binlog=1\n"
                "skip_name_resolve\ninnodb_buffer_pool_size=16M\ninnodb_log_file_size=8M\ninnodb_use_native_aio=OFF\n"
            )
        options = ["--skip-test-db", "--skip-name-resolve", "--skip-log-bin", f"--extra-file={accounts}"]
        run("mariadb-install-db", f"--defaults-file={ROOT}/east.cnf", *options)
        for region in self.regions[1:]:
            run("cp", "-a", data("east"), data(region))
        for region in self.regions:
            self.start_and_wait(region)
        self.administer("east", "SET GLOBAL read_only = 0")
        source = f"MASTER_HOST='{address('east')}', MASTER_USER='root', MASTER_CONNECT_RETRY=5"
        for region in self.regions[1:]:
            self.administer(region, f"CHANGE MASTER TO {source}, MASTER_USE_GTID=slave_pos", "START SLAVE")

    def command(self, region: str) -> list[object]:
        return [self.program, f"--defaults-file={ROOT}/{region}.cnf"]

    def connect(self, region: str, is_admin: bool = False):
        limits = {"connect_timeout": TIMEOUT, "read_timeout": TIMEOUT, "write_timeout": TIMEOUT}
        user = "root" if is_admin else "app"
        return pymysql.connect(host=address(region), user=user, database="shop", autocommit=True, **limits)

    def execute(self, session, statement: str):
        with session.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()

    def promote(self, region: str) -> None:
        self.administer(region, "STOP SLAVE", "RESET SLAVE ALL", "SET GLOBAL read_only = 0")


DATABASES = {"redis": Redis, "postgres": Postgres, "mariadb": Mariadb}
