"""What is true now: the faults in effect, what each database holds, and where the application works."""

import time
from collections import Counter

import sites
from http_server import Request, Response, serve
from layout import Layout
from names import Dns
from record import Record
from services import Service, services_of
from worlds import DATABASES
from worlds.database import ERRORS, Database, Reading

CUTS = ("cut", "cut-one-way", "cut-database")


class World:
    def __init__(self, layout: Layout) -> None:
        sites.create()
        self.regions, self.names = sites.SITES[: layout.regions], Dns()
        self.daemon_sites = ["control", "east", "west"][: layout.daemons]
        self.main = DATABASES[layout.database](self.regions, self.names)
        self.services = services_of(layout.shape, self.main)
        self.databases = list(dict.fromkeys(own for service in self.services for own in service.databases))
        for database in self.databases:
            database.create()
        if layout.is_distant:
            sites.add_distance()
        self.record = Record()
        # For each condition and its subject, the number of faults that hold it.
        self.held: Counter[tuple[str, str]] = Counter()
        # The regions in which a cold application runs.
        self.started = {"east"}
        self.readings: dict[tuple[Database, str], Reading | None] = {}
        for region in self.regions:
            serve(sites.listen(region, 8080), lambda request, region=region: self.respond(region, request))
            for database in self.databases:
                sites.in_background(self.observe, database, region)

    def observe(self, database: Database, region: str) -> None:
        session, expires = None, 0.0
        while True:
            is_new = session is None or time.monotonic() > expires
            try:
                if is_new:
                    session, expires = database.connect(region), time.monotonic() + database.connection_lifetime
                self.readings[database, region] = database.read(session)
            except ERRORS:
                session = None
                # A fence closes connections, which says nothing about the server.
                if not is_new:
                    continue
                self.readings[database, region] = None
            time.sleep(0.7)

    def respond(self, region: str, request: Request) -> Response:
        """A double of the application's health page, and of its service manager, whose answers are exit codes."""
        name, _, verb = request.path.strip("/").partition("/")
        service = next((service for service in self.services if service.name == name), None)
        if not service:
            return Response(404)
        if verb == "health":
            reading = self.read(service, self.database_region(service, region))
            is_healthy = self.is_fit(service, region) and self.runs(service, region)
            return Response(200 if is_healthy and reading and reading.admits_clients else 503)
        if verb == "start":
            self.started.add(region)
        elif verb == "stop":
            self.started.discard(region)
        return Response(200, b"3" if verb == "status" and region not in self.started else b"0")

    def has(self, subject: str, *conditions: str) -> bool:
        return any(self.held[condition, subject] for condition in conditions)

    def is_linked(self, one: str, other: str) -> bool:
        is_cut = self.has(f"{one} {other}", *CUTS) or self.has(f"{other} {one}", *CUTS)
        return one == other or not (is_cut or self.has(one, "isolate", "hide") or self.has(other, "isolate", "hide"))

    def is_visible(self, region: str) -> bool:
        """True if the daemon reaches the region, or most members do."""
        return 2 * sum(self.is_linked(site, region) for site in self.daemon_sites) > len(self.daemon_sites)

    def router_works(self) -> bool:
        return not self.has("router", "silent", "refusing")

    def could_run(self, service: Service, region: str) -> bool:
        return not self.has(region, "isolate", "booting") and not self.has(f"{service.name} {region}", "bad-release")

    def runs(self, service: Service, region: str) -> bool:
        return self.could_run(service, region) and (not service.is_cold or region in self.started)

    def is_fit(self, service: Service, region: str) -> bool:
        """True if no fault keeps the application from passing its health check."""
        return self.could_run(service, region) and not self.has(f"{service.name} {region}", "bad-health-page")

    def has_databases(self, service: Service, region: str) -> bool:
        return not any(self.has(region, "isolate", *database.stopped_by) for database in service.databases)

    def unit(self, service: Service) -> list[Service]:
        return [other for other in self.services if set(other.databases) & set(service.databases)]

    def database_region(self, service: Service, region: str) -> str:
        """Returns where the application of a region looks for its database."""
        return self.names.resolve("db") if service.has_pool else region

    def read(self, service: Service, region: str) -> Reading | None:
        """Returns what the service's databases in a region have in common, if all of them answer."""
        readings = [self.readings.get((database, region)) for database in service.databases]
        if not all(readings) or not self.has_databases(service, region):
            return None
        return Reading(
            writes=set.intersection(*(reading.writes for reading in readings)),
            is_writable=all(reading.is_writable for reading in readings),
            admits_clients=all(reading.admits_clients for reading in readings),
            at=min(reading.at for reading in readings),
        )
