"""A double of one AWS account with thousands of resources, which moto is too slow for.

Each service sN has an RDS instance and an Auto Scaling group of that name in both regions, and a record. Pages,
filters and errors follow the API references of DescribeDBInstances, DescribeAutoScalingGroups, ListResourceRecordSets,
GetMetricData and SimulatePrincipalPolicy. Route 53 takes five requests a second (DeveloperGuide/DNSLimitations.html).
"""

import bisect
import re
import struct
import threading
import time
import uuid
from collections import Counter
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

EAST, WEST = "us-east-2", "us-west-2"
ADDRESSES = {EAST: "127.0.0.2", WEST: "127.0.0.3"}
ID = "123456789012"
LATENCY = 0.1
REBOOT_SECONDS = 12
Form = dict[str, str]


@dataclass(frozen=True)
class Delays:
    """The seconds that AWS takes for a promotion, and until a changed record has reached its name servers."""

    promotion: float
    propagation: float


QUICK = Delays(promotion=5, propagation=0)
AS_ESTIMATED = Delays(promotion=300, propagation=60)


class ApiError(Exception):
    """Its argument is the code."""


def xml(**members: object) -> str:
    """Leaves out `None`, and repeats the element for each item of a list."""
    pairs = [
        (name, item) for name, value in members.items() for item in (value if isinstance(value, list) else [value])
    ]
    return "".join(f"<{name}>{item}</{name}>" for name, item in pairs if item is not None)


def cbor(value: object) -> bytes:
    """An integer stands for a time."""
    if isinstance(value, dict):
        return b"\xbf" + b"".join(cbor(key) + cbor(item) for key, item in value.items()) + b"\xff"
    if isinstance(value, list):
        return b"\x9f" + b"".join(map(cbor, value)) + b"\xff"
    if isinstance(value, str):
        return bytes([0x78, len(value)]) + value.encode()
    return (b"\xc1\xfb" if isinstance(value, int) else b"\xfb") + struct.pack(">d", value)


def values(form: Form, pattern: str) -> list[str]:
    return [value for key, value in form.items() if re.match(pattern, key)]


def new_tags(form: Form) -> Form:
    return dict(zip(values(form, r"Tags\..*Key$"), values(form, r"Tags\..*Value$"), strict=True))


def tag_list(tags: Form) -> list[str]:
    return [xml(Key=key, Value=value) for key, value in tags.items()]


def arn_of(region: str, name: str) -> str:
    return name if name.startswith("arn:") else f"arn:aws:rds:{region}:{ID}:db:{name}"


def position(name: str) -> str:
    return "".join(f"{label}." for label in reversed(name.rstrip(".").split(".")))


@dataclass
class Instance:
    source: str | None = None
    replica: str | None = None
    group: str = "sg-clients"
    busy_until: float = 0
    tags: Form = field(default_factory=dict)
    resource: str = field(default_factory=lambda: f"db-{uuid.uuid4().hex}")

    def describe(self, arn: str) -> str:
        replicating = xml(StatusType="read replication", Status="replicating", Normal="true")
        return xml(
            DBInstanceIdentifier=arn.rsplit(":", 1)[1],
            DBInstanceArn=arn,
            DbiResourceId=self.resource,
            DBInstanceStatus="modifying" if time.time() < self.busy_until else "available",
            Engine="postgres",
            DBInstanceClass="db.m6g.large",
            BackupRetentionPeriod=7,
            Endpoint=xml(Address="127.0.0.1", Port=5432),
            DBSubnetGroup=xml(DBSubnetGroupName="private", VpcId="vpc-1"),
            VpcSecurityGroups=xml(VpcSecurityGroupMembership=xml(VpcSecurityGroupId=self.group, Status="active")),
            ReadReplicaSourceDBInstanceIdentifier=self.source,
            ReadReplicaDBInstanceIdentifiers=xml(ReadReplicaDBInstanceIdentifier=self.replica),
            StatusInfos=xml(DBInstanceStatusInfo=replicating if self.source else None),
            TagList=xml(Tag=tag_list(self.tags)),
        )


@dataclass
class Group:
    size: int
    tags: Form = field(default_factory=dict)

    def describe(self, name: str) -> str:
        instances = xml(member=[xml(LifecycleState="InService", HealthStatus="Healthy")] * self.size)
        sizes = xml(DesiredCapacity=self.size, MinSize=1, MaxSize=20)
        return sizes + xml(AutoScalingGroupName=name, Instances=instances, Tags=xml(member=tag_list(self.tags)))


class Account(ThreadingHTTPServer):
    request_queue_size = 512

    def __init__(self, services: int, other_records: int, allows_lists: bool, delays: Delays) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.allows_lists, self.delays = allows_lists, delays
        self.in_sync_at: dict[str, float] = {}
        self.lost: str | None = None
        self.calls: Counter[str] = Counter()
        self.actions: Counter[str] = Counter()
        self.lock = threading.Lock()
        self.instances: dict[str, Instance] = {}
        self.groups: dict[tuple[str, str], Group] = {}
        self.snapshots: set[str] = set()
        self.records: Form = {}
        self.order: list[str] = []
        self.bucket_full_at = 0.0
        for name in (f"s{number}" for number in range(services)):
            self.instances[arn_of(EAST, name)] = Instance(replica=arn_of(WEST, name))
            self.instances[arn_of(WEST, name)] = Instance(source=arn_of(EAST, name))
            self.groups[EAST, name], self.groups[WEST, name] = Group(4), Group(1)
            self.add_address(name)
        for number in range(other_records):
            self.add_address(f"s{number % services}x{number}")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def moved(self) -> int:
        with self.lock:
            return sum(ADDRESSES[WEST] in record for record in self.records.values())

    def rejoined(self) -> int:
        with self.lock:
            return sum(EAST in arn and instance.source is not None for arn, instance in self.instances.items())

    def add_address(self, label: str) -> None:
        address = xml(ResourceRecord=xml(Value=ADDRESSES[EAST]))
        self.put_record(xml(Name=f"{label}.shop.example.", Type="A", TTL=5, ResourceRecords=address))

    def put_record(self, record: str) -> None:
        key = position(re.findall("<Name>(.*?)<", record)[0])
        if key not in self.records:
            bisect.insort(self.order, key)
        self.records[key] = record

    def route53(self, query: Form, body: str) -> str:
        if self.bucket_full_at - time.time() > 0.8:
            raise ApiError("Throttling")
        self.bucket_full_at = max(self.bucket_full_at, time.time()) + 0.2
        if "name" in query:
            first, size = bisect.bisect_left(self.order, position(query["name"])), min(300, int(query["maxitems"]))
            sets = xml(ResourceRecordSet=[self.records[key] for key in self.order[first : first + size]])
            more = str(first + size < len(self.order)).lower()
            return xml(ListResourceRecordSetsResponse=xml(ResourceRecordSets=sets, IsTruncated=more, MaxItems=size))
        for record in re.findall("(?:CREATE|UPSERT)</Action><ResourceRecordSet>(.*?)</ResourceRecordSet>", body):
            self.put_record(record)
        change = query.get("change") or uuid.uuid4().hex
        in_sync_at = self.in_sync_at.setdefault(change, time.time() + self.delays.propagation)
        status = "INSYNC" if time.time() >= in_sync_at else "PENDING"
        info = xml(ChangeInfo=xml(Id=change, Status=status, SubmittedAt="2026-01-01T00:00:00Z"))
        return xml(ChangeResourceRecordSetsResponse=info) if body else xml(GetChangeResponse=info)

    def rds(self, region: str, action: str, form: Form) -> str:
        if action == "DescribeDBSnapshots":
            if form["DBSnapshotIdentifier"] not in self.snapshots:
                raise ApiError("DBSnapshotNotFound")
            snapshot = xml(DBSnapshotIdentifier=form["DBSnapshotIdentifier"], Status="available")
            return xml(DBSnapshots=xml(DBSnapshot=snapshot))
        if name := form.get("DBInstanceIdentifier") or form.get("ResourceName"):
            return self.instance_call(region, arn_of(region, name), action, form)
        if action != "DescribeDBInstances":
            return ""
        if not self.allows_lists:
            raise ApiError("AccessDenied")
        arns = [arn_of(region, name) for name in values(form, r"Filters\..*Values")]
        found = [self.instances[arn].describe(arn) for arn in arns if arn in self.instances]
        first = int(form.get("Marker", 0))
        marker = first + 100 if first + 100 < len(found) else None
        return xml(DBInstances=xml(DBInstance=found[first : first + 100]), Marker=marker)

    def instance_call(self, region: str, arn: str, action: str, form: Form) -> str:
        if action == "CreateDBInstanceReadReplica":
            self.instances[arn] = Instance(source=form["SourceDBInstanceIdentifier"], tags=new_tags(form))
            self.instances[form["SourceDBInstanceIdentifier"]].replica = arn
        if arn not in self.instances:
            raise ApiError("DBInstanceNotFound")
        instance = self.instances[arn]
        if action == "DescribeDBInstances":
            return xml(DBInstances=xml(DBInstance=instance.describe(arn)))
        if action == "AddTagsToResource":
            instance.tags.update(new_tags(form))
        elif action == "CreateDBSnapshot":
            self.snapshots.add(form["DBSnapshotIdentifier"])
        elif action == "PromoteReadReplica":
            if instance.source is None:
                raise ApiError("InvalidDBInstanceState")
            self.instances[instance.source].replica = None
            instance.source, instance.busy_until = None, time.time() + self.delays.promotion
        elif action == "RebootDBInstance":
            instance.busy_until = time.time() + REBOOT_SECONDS
        elif "NewDBInstanceIdentifier" in form:
            self.instances[arn_of(region, form["NewDBInstanceIdentifier"])] = self.instances.pop(arn)
        elif groups := values(form, "VpcSecurityGroupIds"):
            instance.group = groups[0]
        return xml(DBInstance=instance.describe(arn))

    def query(self, service: str, region: str, action: str, form: Form) -> str:
        if service == "rds":
            return self.rds(region, action, form)
        if action == "DescribeAutoScalingGroups":
            groups = [self.groups[region, name].describe(name) for name in values(form, "AutoScalingGroupNames")]
            return xml(AutoScalingGroups=xml(member=groups))
        if action == "GetCallerIdentity":
            return xml(Account=ID, Arn=f"arn:aws:iam::{ID}:user/failoverd")
        if action == "SimulatePrincipalPolicy":
            own = [xml(EvalResourceName=arn, EvalResourceDecision="allowed") for arn in values(form, "ResourceArns")]
            result = xml(EvalActionName=form["ActionNames.member.1"], EvalDecision="allowed")
            return xml(EvaluationResults=xml(member=result + xml(ResourceSpecificResults=xml(member=own))))
        if action == "CreateOrUpdateTags":
            self.groups[region, form["Tags.member.1.ResourceId"]].tags.update(new_tags(form))
        if action == "SetDesiredCapacity":
            self.groups[region, form["AutoScalingGroupName"]].size = int(form["DesiredCapacity"])
        return ""

    def answer(self, service: str, region: str, path: str, body: bytes) -> bytes:
        if service == "monitoring":
            ids = [body[at.end() :][: at[1][0] - 0x60].decode() for at in re.finditer(rb"\x62Id([\x61-\x77])", body)]
            self.calls["billed metrics"] += len(ids)
            series = {"StatusCode": "Complete", "Timestamps": [int(time.time() - 90) // 60 * 60], "Values": [1.0]}
            return cbor({"MetricDataResults": [{"Id": own, **series} for own in ids]})
        if service == "route53":
            query = {"change": path.rsplit("/", 1)[1]} if "/change/" in path else dict(parse_qsl(urlsplit(path).query))
            return self.route53(query, body.decode()).encode()
        form = dict(parse_qsl(body.decode(), keep_blank_values=True))
        action = form["Action"]
        self.actions[f"{action} in {region}"] += 1
        if service == "ec2":
            result = xml(securityGroupInfo=xml(item=xml(groupId="sg-fence", vpcId="vpc-1")))
        else:
            result = xml(**{f"{action}Result": self.query(service, region, action, form)})
        return xml(**{f"{action}Response": result}).encode()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Account

    def log_message(self, format: str, *args: Any) -> None:
        """Calls are counted, and not logged."""

    def handle(self) -> None:
        try:
            super().handle()
        except ConnectionError:
            self.close_connection = True

    def do_POST(self) -> None:
        body, account = self.rfile.read(int(self.headers.get("Content-Length", 0))), self.server
        region, service = self.headers["Authorization"].split("/")[2:4]
        is_global = service in ("route53", "iam")
        if region == account.lost and not is_global:
            # Silence, until the caller hangs up.
            self.rfile.read()
            return
        with account.lock:
            account.calls[service if is_global else f"{service} in {region}"] += 1
            try:
                status, answer = 200, account.answer(service, region, self.path, body)
            except ApiError as error:
                account.calls[str(error)] += 1
                status, answer = 400, xml(ErrorResponse=xml(Error=xml(Code=error, Message=error))).encode()
        time.sleep(LATENCY)
        self.send_response(status)
        self.send_header("smithy-protocol", "rpc-v2-cbor")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_POST
