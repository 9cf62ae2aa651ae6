"""The way of a write: the name, the application of a region, and its database. Clients keep their receipts."""

import itertools
import time
from collections.abc import Callable

import sites
from http_server import Response, serve
from names import Dns
from record import Ack, Record
from sites import in_background
from timing import TTL
from worlds.database import ERRORS, Database

WRITE_INTERVAL = 0.3


class Session:
    """A connection that is made again after an error."""

    def __init__(self, database: Database, region: str) -> None:
        self.database, self.region, self.connection = database, region, None

    def attempt(self, operation: Callable, *arguments: object) -> bool:
        try:
            self.connection = self.connection or self.database.connect(self.region)
            operation(self.connection, *arguments)
        except ERRORS:
            self.connection = None
        return self.connection is not None


class Application:
    """A double of the application in each region. It is healthy while it can read its own database."""

    def __init__(self, database: Database, names: Dns, record: Record) -> None:
        self.database, self.names, self.record = database, names, record
        self.bad_releases: set[str] = set()
        self.can_read = dict.fromkeys(database.regions, True)
        self.numbers = itertools.count()
        for region in database.regions:
            serve(sites.listen(region, 8080), lambda _, region=region: Response(self.health(region)))
            in_background(self.check_database, region)
        in_background(self.write_for_ever, "caching")
        in_background(self.write_for_ever, "sticky")

    def health(self, region: str) -> int:
        return 200 if self.can_read[region] and region not in self.bad_releases else 503

    def check_database(self, region: str) -> None:
        session = Session(self.database, region)
        while True:
            # A pool replaces a connection that the server has closed.
            self.can_read[region] = session.attempt(self.database.ping) or session.attempt(self.database.ping)
            time.sleep(0.5)

    def write_for_ever(self, client: str) -> None:
        """A caching client looks the name up after each TTL. A sticky one does so only once a write has failed."""
        session, expires, works = Session(self.database, "east"), 0.0, True
        while True:
            if time.monotonic() > expires and (client == "caching" or not works):
                region, expires = self.names.resolve(), time.monotonic() + TTL
                if region != session.region:
                    session = Session(self.database, region)
            number, sent = next(self.numbers), self.record.now()
            works = session.region not in self.bad_releases and session.attempt(self.database.write, number)
            if works:
                now = self.record.now()
                queued = now - sent if self.database.queues_writes else 0
                self.record.acks.append(Ack(now, number, session.region, client, queued))
            time.sleep(WRITE_INTERVAL)
