"""The way of a write: the name in BIND, the application of a region, and its database. Clients keep their receipts."""

import base64
import contextlib
import itertools
import os
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import dns.exception
import dns.message
import dns.query
import dns.tsigkeyring
import dns.update
import sites
from databases import ERRORS, Database
from record import Ack, Record
from sites import HUB, ROOT, address
from timing import TTL

NAME = "api.shop.example"
WRITE_INTERVAL = 0.2


def in_background(function: Callable, *arguments: object) -> None:
    threading.Thread(target=function, args=arguments, daemon=True).start()


def serve(listener, respond: Callable[[str, bytes], int]) -> None:
    """Answers each HTTP request with the status that `respond` gives for its path and body."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            self.send_response_only(respond(self.path, self.rfile.read(int(self.headers["content-length"] or 0))))
            self.send_header("content-length", "0")
            self.end_headers()

        def do_HEAD(self) -> None:
            self.do_GET()

        def do_POST(self) -> None:
            self.do_GET()

        def handle(self) -> None:
            with contextlib.suppress(OSError):
                super().handle()

    server = ThreadingHTTPServer(("", 0), Handler, bind_and_activate=False)
    server.socket = listener
    in_background(server.serve_forever)


class Dns:
    def __init__(self) -> None:
        self.key = base64.b64encode(os.urandom(32)).decode()
        (ROOT / "tsig.key").touch(0o600)
        (ROOT / "tsig.key").write_text(self.key)
        records = ["@ SOA ns admin 1 60 60 60 60", "@ NS ns", f"ns A {HUB}", f"api A {address('east')}"]
        (ROOT / "zone").write_text(f"$TTL {TTL}\n" + "\n".join(records) + "\n")
        (ROOT / "named.conf").write_text(
            f'key chaos {{ algorithm hmac-sha256; secret "{self.key}"; }};\ncontrols {{ }};\n'
            f'options {{ directory "{ROOT}"; pid-file none; recursion no; dnssec-validation no; notify no; }};\n'
            'zone shop.example { type primary; file "zone"; allow-update { key chaos; }; };\n'
        )
        sites.spawn(None, "named", "named", "-g", "-4", "-n", "1", "-c", ROOT / "named.conf")

    def resolve(self) -> str:
        """Returns the region that the name points to. No fault touches BIND, but it may be starting or busy."""
        for _ in range(60):
            with contextlib.suppress(dns.exception.Timeout):
                for records in dns.query.udp(dns.message.make_query(NAME, "A"), HUB, timeout=1).answer:
                    return next(site for site in sites.SITES if address(site) == records[0].address)
            time.sleep(0.2)
        raise RuntimeError("BIND does not answer")

    def point_to(self, region: str) -> None:
        update = dns.update.Update("shop.example", keyring=dns.tsigkeyring.from_text({"chaos": self.key}))
        update.replace("api", TTL, "A", address(region))
        dns.query.tcp(update, HUB, timeout=10)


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
            serve(sites.listen(region, 8080), lambda _path, _body, region=region: self.health(region))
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
            number = next(self.numbers)
            works = session.region not in self.bad_releases and session.attempt(self.database.write, number)
            if works:
                self.record.acks.append(Ack(self.record.now(), number, session.region, client))
            time.sleep(WRITE_INTERVAL)
