"""MySQL 8.4 and MariaDB, with GTID replicas."""

import pymysql
from pymysql.constants.ER import OPTION_PREVENTS_STATEMENT
from sites import ROOT, address, run

from worlds.database import CACHE, TIMEOUT, Database, copy_template, data, numbers_in

MYSQLD = CACHE / "mysql-8.4/bin/mysqld"
ACCOUNTS = """SET sql_log_bin = 0;
FLUSH PRIVILEGES;
CREATE USER root, app;
GRANT ALL ON *.* TO root;
CREATE DATABASE shop;
GRANT ALL ON shop.* TO app;
CREATE TABLE shop.writes (id VARCHAR(20) PRIMARY KEY);
"""


class Mysql(Database):
    kind, programs, port = "mysql", ("mysqld",), 3306
    options = (
        "gtid_mode=ON\nenforce_gtid_consistency=ON\nmysqlx=OFF\ninnodb_log_writer_threads=OFF\n"
        "innodb_redo_log_capacity=8M\nperformance_schema_digests_size=0\n"
    )

    def url(self) -> str:
        return self.by_region('"mysql://root@{}:3306"')

    def declaration(self) -> str:
        return f"url = {self.url()}"

    def create(self) -> None:
        (ROOT / "accounts.sql").write_text(ACCOUNTS)
        for number, region in enumerate(self.regions, 1):
            (ROOT / f"{region}.cnf").write_text(
                f"[mysqld]\nuser=root\ndatadir={data(region)}\nsocket={ROOT}/{region}.sock\ntmpdir=/dev/shm\n"
                f"server_id={number}\nlog_bin=binlog\nrelay_log=relay\nsync_binlog=1\nskip_name_resolve\n"
                f"innodb_buffer_pool_size=16M\ninnodb_use_native_aio=OFF\ngroup_concat_max_len=1M\n{self.options}"
            )
        copy_template(self.programs[0], self.initialize, self.regions)
        for region in self.regions:
            self.start_and_wait(region)
        self.administer("east", "SET GLOBAL read_only = 0")
        for region in self.regions[1:]:
            self.follow_east(region)

    def initialize(self) -> None:
        run(MYSQLD, f"--defaults-file={ROOT}/east.cnf", "--initialize-insecure", f"--init-file={ROOT}/accounts.sql")
        # Each copy gets a UUID and a binary log of its own.
        for file in [data("east") / "auto.cnf", *data("east").glob("binlog.*")]:
            file.unlink()

    def follow_east(self, region: str) -> None:
        source = f"SOURCE_HOST='{address('east')}', SOURCE_USER='root', SOURCE_AUTO_POSITION=1"
        follow = f"CHANGE REPLICATION SOURCE TO {source}, SOURCE_CONNECT_RETRY=5, SOURCE_RETRY_COUNT=1000000"
        self.administer(region, "SET PERSIST super_read_only = 1", follow, "START REPLICA")

    def command(self, region: str) -> list[object]:
        # As MySQL's systemd unit does, this restarts the server after a clone (16) and after an abort (2).
        supervisor = 'export MYSQLD_PARENT_PID=$$; while "$@"; s=$?; [ $s = 16 ] || [ $s = 2 ]; do :; done'
        return ["sh", "-c", supervisor, "sh", MYSQLD, f"--defaults-file={ROOT}/{region}.cnf"]

    def connect(self, region: str, is_admin: bool = False):
        timeout = 10 * TIMEOUT if is_admin else TIMEOUT
        limits = {"connect_timeout": TIMEOUT, "read_timeout": timeout, "write_timeout": timeout}
        user = "root" if is_admin else "app"
        return pymysql.connect(host=address(region), user=user, database="shop", autocommit=True, **limits)

    def execute(self, session, statement: str):
        with session.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()

    def read_all(self, session) -> set[int]:
        """One row costs the driver far less than thousands."""
        return numbers_in((self.execute(session, "SELECT GROUP_CONCAT(id) FROM writes")[0][0] or "").encode())

    def is_writable(self, session) -> bool:
        return not self.execute(session, "SELECT @@read_only")[0][0]

    def is_refusal(self, error: Exception) -> bool:
        return error.args[:1] == (OPTION_PREVENTS_STATEMENT,)

    def promote(self, region: str) -> None:
        self.administer(region, "STOP REPLICA", "RESET REPLICA ALL", "SET PERSIST super_read_only = 0, read_only = 0")


class Mariadb(Mysql):
    programs = ("mariadbd",)
    options = "log_slave_updates\nread_only\ninnodb_log_file_size=8M\n"

    def declaration(self) -> str:
        return f"url = {self.url()}, starts_read_only = true"

    def initialize(self) -> None:
        options = ["--skip-test-db", "--skip-name-resolve", "--skip-log-bin", f"--extra-file={ROOT}/accounts.sql"]
        run("mariadb-install-db", f"--defaults-file={ROOT}/east.cnf", *options)

    def follow_east(self, region: str) -> None:
        source = f"MASTER_HOST='{address('east')}', MASTER_USER='root', MASTER_CONNECT_RETRY=5"
        self.administer(region, f"CHANGE MASTER TO {source}, MASTER_USE_GTID=slave_pos", "START SLAVE")

    def command(self, region: str) -> list[object]:
        # It aborts on a full disk, and may still be writing its stack trace when that fault ends.
        supervisor = 'while "$@"; [ $? = 134 ]; do :; done'
        return ["sh", "-c", supervisor, "sh", "mariadbd", f"--defaults-file={ROOT}/{region}.cnf"]

    def promote(self, region: str) -> None:
        self.administer(region, "STOP SLAVE", "RESET SLAVE ALL", "SET GLOBAL read_only = 0")
