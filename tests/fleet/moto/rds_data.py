"""The rows of DB instances, their replication and its lag in CloudWatch, for tests that count lost writes.

A row is a number. A primary acknowledges a write if it accepts connections and its clients' security group is attached. Its
replicas get the row at once, unless their link is cut. Pages are below https://docs.aws.amazon.com/.
"""

import struct
import time

from honest_rds import ACCOUNT, accepts_connections, find, groups_in_effect, instances
from moto.rds.exceptions import RDSClientError
from moto.rds.models import RDSBackend, rds_backends
from settings import DELAYS, LOCK

# Rows by DbiResourceId, which a rename keeps, or by the identifier of a snapshot or a global database.
ROWS = {}
# The time at which the link of a replica was cut, by DbiResourceId.
CUT_AT = {}
# The regions whose instances answer nobody, although their status does not say so.
OFFLINE: list[str] = []


def rows(instance):
    """The clusters of a global database share their rows, so a move of Aurora loses none."""
    if instance.db_cluster_identifier and instance.cluster.global_cluster_identifier:
        return ROWS.setdefault(instance.cluster.global_cluster_identifier, [])
    return ROWS.setdefault(instance.dbi_resource_id, [])


def is_read_only(instance):
    if instance.db_cluster_identifier and instance.cluster.global_cluster_identifier:
        return not instance.cluster.is_writer
    return instance.is_replica


def connect(region: str, id: str, group: str) -> bool:
    try:
        instance = find(rds_backends[ACCOUNT][region], id)
    except RDSClientError:
        return False
    return region not in OFFLINE and accepts_connections(instance) and group in groups_in_effect(instance)


def read(region: str, id: str, group: str) -> dict | None:
    try:
        instance = find(rds_backends[ACCOUNT][region], id)
    except RDSClientError:
        return None
    return {"rows": rows(instance), "is_replica": instance.is_replica, "admits": connect(region, id, group)}


def write(region, id, row, group):
    if not connect(region, id, group):
        return False
    primary = find(rds_backends[ACCOUNT][region], id)
    if is_read_only(primary):
        return False
    rows(primary).append(row)
    for _, _, replica in instances():
        follows = replica.is_replica and replica.source_db_instance_identifier == primary.db_instance_arn
        if follows and replica.dbi_resource_id not in CUT_AT:
            rows(replica).append(row)
    return True


def set_network(offline: list[str], broken: list[list[str]]) -> dict:
    """Cuts the replicas that cannot reach their source. All others catch up."""
    OFFLINE[:] = offline
    by_arn = {instance.db_instance_arn: instance for _, _, instance in instances()}
    for region, _, replica in instances():
        source = by_arn.get(replica.source_db_instance_identifier)
        if not replica.is_replica or not source:
            continue
        if region in offline or source.region in offline or [source.region, region] in broken:
            CUT_AT.setdefault(replica.dbi_resource_id, time.time())
        elif CUT_AT.pop(replica.dbi_resource_id, None):
            ROWS[replica.dbi_resource_id] = list(rows(source))
    return {}


def cut(region, id):
    CUT_AT[find(rds_backends[ACCOUNT][region], id).dbi_resource_id] = time.time()
    return {}


def state():
    of_instances = {f"{region}/{id}": rows(instance) for region, id, instance in instances()}
    snapshots = (id for backend in rds_backends[ACCOUNT].values() for id in backend.database_snapshots)
    return {"instances": of_instances, "snapshots": {id: ROWS.get(id, []) for id in snapshots}}


def cbor(value):
    """RFC 8949, for short texts, lists and maps. A tuple holds a timestamp."""
    if isinstance(value, str):
        return bytes([0x78, len(value)]) + value.encode()
    if isinstance(value, float):
        return b"\xfb" + struct.pack(">d", value)
    if isinstance(value, tuple):
        return b"\xc1" + cbor(*value)
    if isinstance(value, list):
        return bytes([0x80 + len(value)]) + b"".join(map(cbor, value))
    return bytes([0xA0 + len(value)]) + b"".join(cbor(key) + cbor(item) for key, item in value.items())


def metric_data(call, body):
    """AmazonRDS/latest/UserGuide/USER_ReadRepl.Monitoring.html: ReplicaLag is the age of the last replayed transaction.
    A datapoint has the time at which its period began, and is published after the period. The lag metrics of Aurora and
    ElastiCache are always 0."""
    if call["action"] != "GetMetricData" or call["protocol"] != "cbor":
        return None
    period = DELAYS["cloudwatch_period"]
    end = (time.time() - DELAYS["cloudwatch_delay"]) // period * period
    results = []
    for query in body.split(b"\x62Id")[1:]:
        with LOCK:
            named = (i for region, id, i in instances() if region == call["region"] and i.is_replica and id.encode() in query)
            lags = [max(0.0, end - CUT_AT.get(replica.dbi_resource_id, end)) for replica in named]
        lags = lags[:1] if b"ReplicaLag" in query else [0.0]
        name, times = query[1:][: query[0] - 0x60].decode(), [(float(end - period),) for _ in lags]
        results.append({"Id": name, "StatusCode": "Complete", "Timestamps": times, "Values": lags})
    headers = [("Content-Type", "application/cbor"), ("smithy-protocol", "rpc-v2-cbor")]
    return "200 OK", headers, cbor({"MetricDataResults": results})


def create_read_replica(original):
    def create(self, db_kwargs):
        source = self.find_db_from_id(db_kwargs["source_db_instance_identifier"])
        replica = original(self, db_kwargs)
        ROWS[replica.dbi_resource_id] = list(rows(source))
        return replica

    return create


def create_snapshot(original):
    def create(self, db_instance_identifier, db_snapshot_identifier, *args, **kwargs):
        snapshot = original(self, db_instance_identifier, db_snapshot_identifier, *args, **kwargs)
        ROWS[db_snapshot_identifier] = list(rows(find(self, db_instance_identifier)))
        return snapshot

    return create


def install():
    RDSBackend.create_db_instance_read_replica = create_read_replica(RDSBackend.create_db_instance_read_replica)
    RDSBackend.create_db_snapshot = create_snapshot(RDSBackend.create_db_snapshot)
