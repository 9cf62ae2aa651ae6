"""The databases that a history can have, each set up as the manual describes."""

from worlds.aws import Rds
from worlds.mysql import Mariadb, Mysql
from worlds.patroni import Patroni
from worlds.postgres import Postgres
from worlds.redis import Redis

DATABASES = {"redis": Redis, "postgres": Postgres, "mariadb": Mariadb, "mysql": Mysql, "patroni": Patroni, "rds": Rds}
