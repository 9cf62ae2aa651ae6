"""The way of a write: the name, the application of a region, and its databases. Clients keep their receipts."""

import itertools
import time

from record import Ack
from services import Service
from sites import in_background
from timing import TTL
from world import World
from worlds.database import ERRORS, Database

WRITE_INTERVAL = 0.3
NUMBERS = itertools.count()


class Connection:
    """From the application of a region to one of its databases."""

    def __init__(self, world: World, service: Service, database: Database, origin: str) -> None:
        self.world, self.service, self.database, self.origin = world, service, database, origin
        self.session, self.region, self.expires = None, origin, 0.0

    def write(self, number: int) -> bool:
        try:
            if not self.session or time.monotonic() > self.expires:
                self.session, self.region = None, self.world.database_region(self.service, self.origin)
                self.session = self.database.connect(self.region)
                self.expires = time.monotonic() + self.database.connection_lifetime
            if not self.world.is_linked(self.origin, self.region):
                raise TimeoutError
            self.database.write(self.session, number)
        except ERRORS as error:
            if not (self.service.has_pool and self.database.is_refusal(error)):
                self.session = None
            return False
        return True


def write_for_ever(world: World, service: Service, client: str) -> None:
    """A caching client looks the name up after each TTL. A sticky one does so only once a write has failed."""
    connections = {
        region: [Connection(world, service, database, region) for database in service.databases]
        for region in world.regions
    }
    region, expires, works = "east", 0.0, True
    while True:
        if time.monotonic() > expires and (client == "caching" or not works):
            region, expires = world.names.resolve(service.name), time.monotonic() + TTL
        number = next(NUMBERS)
        works = world.runs(service, region) and all(connection.write(number) for connection in connections[region])
        if works:
            world.record.acks.append(
                Ack(world.record.now(), number, service.name, connections[region][0].region, client)
            )
        time.sleep(WRITE_INTERVAL)


def start(world: World) -> None:
    for service in world.services:
        for client in ("caching", "sticky"):
            in_background(write_for_ever, world, service, client)
