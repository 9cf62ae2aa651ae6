"""RDS without a database login, and Route 53, on the double of AWS in tests/fleet/moto.

The double runs outside the sites. Each site reaches it through a gateway on its own loopback address, which does not
answer for a region that the faults have cut off.
"""

import contextlib
import http.client
import json
import re
import time
import urllib.parse
from dataclasses import dataclass
from pathlib import Path

import sites
from http_server import Request, Response, serve
from names import NAMES, ZONE
from sites import ENVIRONMENT, HUB, address
from timing import TTL

from worlds.database import CACHE, Database, Reading, Risk

PORT = 4566
SERVER = Path(__file__).resolve().parents[2] / "fleet/moto/server.py"
# Route 53 is changed through us-east-1, which is none of them.
REGIONS = {"east": "eu-west-1", "west": "eu-central-1", "north": "eu-north-1"}
# The double takes this share of the time that AWS takes.
SPEED = 0.03
DENIAL = b"<ErrorResponse><Error><Code>AccessDenied</Code><Message>not authorized</Message></Error></ErrorResponse>"


def send(request: Request) -> Response:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT, timeout=60)) as connection:
        connection.request(request.method, request.path, request.body, request.headers)
        answer = connection.getresponse()
        headers = {
            name: value for name, value in answer.getheaders() if re.match("(?i)content-type|smithy|x-|loc", name)
        }
        return Response(answer.status, answer.read(), headers)


def fetch(request: Request) -> str:
    response = send(request)
    if response.status >= 400:
        raise OSError(f"{request.path}: {response.body!r}")
    return response.body.decode()


def control(path: str, **given: object):
    return json.loads(fetch(Request("POST" if given else "GET", path, {}, json.dumps(given).encode())))


def call(service: str, region: str, path: str, content_type: str, body: str) -> str:
    credential = f"AWS4-HMAC-SHA256 Credential=test/20260101/{region}/{service}/aws4_request"
    headers = {"Authorization": f"{credential}, SignedHeaders=host, Signature=0", "Content-Type": content_type}
    return fetch(Request("POST", path, headers, body.encode()))


def query(service: str, site: str, action: str, **parameters: str) -> str:
    body = urllib.parse.urlencode({"Action": action, **parameters})
    return call(service, REGIONS[site], "/", "application/x-www-form-urlencoded", body)


def route53(path: str, root: str, content: str) -> str:
    body = f'<{root} xmlns="https://route53.amazonaws.com/doc/2013-04-01/">{content}</{root}>'
    return call("route53", "us-east-1", f"/2013-04-01/{path}", "text/xml", body)


def element(name: str, xml: str) -> str:
    return re.findall(f"<{name}>([^<]*)", xml)[0]


@dataclass
class Session:
    site: str

    def close(self) -> None:
        """Each statement is a request of its own."""


class Rds(Database):
    kind, port = "rds", 5432
    # The daemon's estimates of AWS and the period of CloudWatch are no settings, so these cannot be shorter.
    rto, rpo = 600, 600

    def region_name(self, site: str) -> str:
        return REGIONS.get(site, site)

    def declaration(self) -> str:
        return 'instance = "shop"'

    def record_declaration(self, name: str) -> str:
        values = self.by_region('["{}"]')
        return f'route53 = {{ zone = "{self.zone}", name = "{name}.{ZONE}", ttl = "{TTL}s", values = {values} }}'

    def faults(self) -> list[Risk]:
        return [Risk("kill", 0, 2), Risk("kill", 2, 1), Risk("kill", 8, 1), Risk("bad-api", 0, 1)]

    def create(self) -> None:
        self.held: set[tuple[str, str]] = set()
        sites.spawn(None, "aws", CACHE / "venv/bin/python", "-B", SERVER, PORT)
        sites.require("the double of AWS", self.has_started)
        self.groups = {site: self.create_instance(site) for site in self.regions}
        zone = "<Name>shop.example</Name><CallerReference>chaos</CallerReference>"
        self.zone = element("Id", route53("hostedzone", "CreateHostedZoneRequest", zone)).rpartition("/")[2]
        for name in NAMES:
            self.set_record(name, "east")
        control(
            "/_publish", zone=self.zone, server=HUB, port=53, key=f"hmac-sha256:people:{self.names.key}", addresses={}
        )
        control("/_settings", factor=SPEED)
        for site in sites.SITES:
            serve(sites.listen(site, PORT, "127.0.0.1"), lambda request, site=site: self.forward(site, request))
        ENVIRONMENT.update(
            AWS_ENDPOINT_URL=f"http://127.0.0.1:{PORT}",
            AWS_ACCESS_KEY_ID="testing",
            AWS_SECRET_ACCESS_KEY="not-checked",
        )

    def has_started(self) -> bool:
        with contextlib.suppress(OSError):
            return bool(control("/_state"))
        return False

    def create_instance(self, site: str) -> str:
        """Returns the security group of its clients."""
        subnet = {"SubnetIds.SubnetIdentifier.1": element("subnetId", query("ec2", site, "DescribeSubnets"))}
        query("rds", site, "CreateDBSubnetGroup", DBSubnetGroupName="shop", DBSubnetGroupDescription="shop", **subnet)
        group = element("groupId", query("ec2", site, "CreateSecurityGroup", GroupName="app", GroupDescription="app"))
        query("ec2", site, "AuthorizeSecurityGroupIngress", GroupId=group, IpProtocol="-1", CidrIp="10.0.0.0/8")
        instance = {
            "DBInstanceIdentifier": "shop",
            "DBInstanceClass": "db.t3.medium",
            "DBSubnetGroupName": "shop",
            "VpcSecurityGroupIds.VpcSecurityGroupId.1": group,
        }
        if site == "east":
            instance.update(Engine="postgres", AllocatedStorage="20", BackupRetentionPeriod="1")
            query("rds", site, "CreateDBInstance", MasterUsername="app", MasterUserPassword="not-checked", **instance)
        else:
            source = f"arn:aws:rds:{REGIONS['east']}:123456789012:db:shop"
            query("rds", site, "CreateDBInstanceReadReplica", SourceDBInstanceIdentifier=source, **instance)
        return group

    def forward(self, site: str, request: Request) -> Response:
        signature = request.headers.get("authorization", "")
        target = next((own for own, region in REGIONS.items() if f"/{region}/" in signature), "hub")
        is_router = "/route53/" in signature
        if is_router and ("refusing", "router") in self.held and request.method == "POST":
            return Response(403, DENIAL, {"content-type": "text/xml"})
        is_silent = is_router and ("silent", "router") in self.held
        if is_silent or not self.is_linked(site, target, ("cut", "cut-one-way")):
            time.sleep(30)
            raise ConnectionResetError
        return send(request)

    def is_linked(self, one: str, other: str, cuts: tuple[str, ...]) -> bool:
        blocking = {(cut, ends) for cut in cuts for ends in (f"{one} {other}", f"{other} {one}")}
        blocking |= {("isolate", one), ("isolate", other)}
        if other != "hub":
            blocking |= {("hide", one), ("hide", other)}
        return one == other or not blocking & self.held

    def follow_conditions(self, held: set[tuple[str, str]]) -> None:
        self.held = held
        offline = [REGIONS[site] for site in self.regions if {("kill", site), ("freeze", site)} & held]
        pairs = [(one, other) for one in self.regions for other in self.regions]
        cuts = ("cut", "cut-one-way", "cut-database")
        broken = [(REGIONS[one], REGIONS[other]) for one, other in pairs if not self.is_linked(one, other, cuts)]
        control("/_rds_network", offline=offline, broken=broken)
        control("/_bad_hour", seed=1, share=0.3 if any(condition == "bad-api" for condition, _ in held) else 0)

    def start(self, region: str) -> None:
        """An instance is back as soon as no condition keeps it offline."""

    def connect(self, region: str, is_admin: bool = False) -> Session:
        return Session(region)

    def write(self, session: Session, number: int) -> None:
        instance = {"region": REGIONS[session.site], "id": "shop", "group": self.groups[session.site]}
        if ("isolate", session.site) in self.held or not control("/_rds_write", row=number, **instance):
            raise ConnectionRefusedError

    def read(self, session: Session) -> Reading:
        began = time.time()
        state = control("/_rds_read", region=REGIONS[session.site], id="shop", group=self.groups[session.site])
        if not state:
            raise ConnectionRefusedError
        return Reading(set(state["rows"]), state["admits"] and not state["is_replica"], began, state["admits"])

    def read_saved(self, notices: str) -> set[int]:
        snapshots = control("/_state")["rows"]["snapshots"]
        return {number for name, rows in snapshots.items() if name in notices for number in rows}

    def promote(self, region: str) -> None:
        query("rds", region, "PromoteReadReplica", DBInstanceIdentifier="shop")

    def set_record(self, name: str, region: str) -> None:
        values = f"<ResourceRecords><ResourceRecord><Value>{address(region)}</Value></ResourceRecord></ResourceRecords>"
        record = (
            f"<ResourceRecordSet><Name>{name}.{ZONE}</Name><Type>A</Type><TTL>{TTL}</TTL>{values}</ResourceRecordSet>"
        )
        batch = f"<ChangeBatch><Changes><Change><Action>UPSERT</Action>{record}</Change></Changes></ChangeBatch>"
        route53(f"hostedzone/{self.zone}/rrset", "ChangeResourceRecordSetsRequest", batch)
