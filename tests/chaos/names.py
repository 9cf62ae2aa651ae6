"""The names of the services and of the database, in BIND."""

import base64
import contextlib
import os
import time
from pathlib import Path
from signal import SIGHUP

import dns.exception
import dns.message
import dns.query
import dns.tsigkeyring
import dns.update
import sites
from sites import HUB, ROOT, address
from timing import TTL

ZONE = "shop.example"
NAMES = ["shop", "auth", "billing", "db"]


class Dns:
    def __init__(self) -> None:
        self.key = base64.b64encode(os.urandom(32)).decode()
        (ROOT / "tsig.key").touch(0o600)
        (ROOT / "tsig.key").write_text(self.key)
        records = ["@ SOA ns admin 1 60 60 60 60", "@ NS ns", f"ns A {HUB}"]
        records += [f"{name} A {address('east')}" for name in NAMES]
        (ROOT / "zone").write_text(f"$TTL {TTL}\n" + "\n".join(records) + "\n")
        self.configure(["people", "daemon"])
        self.process = sites.spawn(None, "named", "named", "-g", "-4", "-n", "1", "-c", ROOT / "named.conf")

    def configure(self, writers: list[str]) -> None:
        keys = [f'key {owner} {{ algorithm hmac-sha256; secret "{self.key}"; }};' for owner in ("people", "daemon")]
        allowed = " ".join(f"key {writer};" for writer in writers)
        (ROOT / "named.conf").write_text(
            f"{' '.join(keys)}\ncontrols {{ }};\n"
            f'options {{ directory "{ROOT}"; pid-file none; recursion no; dnssec-validation no; notify no; }};\n'
            f'zone {ZONE} {{ type primary; file "zone"; allow-update {{ {allowed} }}; }};\n'
        )

    def allow_updates(self, writers: list[str]) -> None:
        def reloads() -> int:
            return Path("named.log").read_text().count("reloading configuration succeeded")

        before = reloads()
        self.configure(writers)
        self.process.send_signal(SIGHUP)
        sites.require("BIND to reload", lambda: reloads() > before, interval=0.05)

    def resolve(self, name: str) -> str:
        """Returns the region that a name points to. No fault keeps clients from BIND, but it may be starting or busy."""
        for _ in range(60):
            with contextlib.suppress(dns.exception.Timeout):
                for records in dns.query.udp(dns.message.make_query(f"{name}.{ZONE}", "A"), HUB, timeout=1).answer:
                    return next(site for site in sites.SITES if address(site) == records[0].address)
            time.sleep(0.2)
        raise RuntimeError("BIND does not answer")

    def point_to(self, name: str, region: str) -> None:
        update = dns.update.Update(ZONE, keyring=dns.tsigkeyring.from_text({"people": self.key}))
        update.replace(name, TTL, "A", address(region))
        dns.query.tcp(update, HUB, timeout=10)
