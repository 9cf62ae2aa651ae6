"""The name of the service, in BIND."""

import base64
import contextlib
import os
import time

import dns.exception
import dns.message
import dns.query
import dns.tsigkeyring
import dns.update
import sites
from sites import HUB, ROOT, address
from timing import TTL

NAME = "api.shop.example"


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
