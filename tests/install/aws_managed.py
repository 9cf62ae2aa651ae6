#!/usr/bin/env python3
"""Aurora and ElastiCache on the AWS double: a loss, the return and a switchover, with the daemon's default settings.

usage: aws_managed.py BINARY aurora|elasticache. FACTOR multiplies AWS's times (default: 1).
"""

import json
import os
import socket
import subprocess
import sys
import time
import urllib.request

import boto3
from common import BINARY, WORK, run

EAST, WEST = REGIONS = ["us-east-1", "us-west-2"]
ENDPOINT, KIND = os.environ["AWS_ENDPOINT_URL"], sys.argv[2]
DNS = boto3.client("route53", EAST)


def control(path, body=None, method=None):
    request = urllib.request.Request(ENDPOINT + path, body and json.dumps(body).encode(), method=method)
    with urllib.request.urlopen(request) as response:
        return json.load(response)


def create_aurora():
    engine = {"Engine": "aurora-postgresql", "EngineVersion": "16.6"}
    boto3.client("rds", EAST).create_global_cluster(GlobalClusterIdentifier="world", **engine)
    for region in REGIONS:
        rds, login = boto3.client("rds", region), {"MasterUsername": "postgres", "MasterUserPassword": "not-a-secret"}
        cluster = {"DBClusterIdentifier": "shop", **engine}
        rds.create_db_cluster(GlobalClusterIdentifier="world", **cluster, **(login if region == EAST else {}))
        rds.create_db_instance(DBInstanceIdentifier="shop-1", DBInstanceClass="db.r6g.large", **cluster)
    return 'database.aurora = { global_cluster = "world", cluster = "shop" }'


def create_elasticache():
    for region in REGIONS:
        group = {"ReplicationGroupId": "shop", "ReplicationGroupDescription": "shop", "Engine": "redis"}
        boto3.client("elasticache", region).create_replication_group(ReplicasPerNodeGroup=1, AutomaticFailoverEnabled=True, **group)
    control("/_elasticache_global", {"id": "world", "members": dict.fromkeys(REGIONS, "shop")})
    return 'database.elasticache = { global_replication_group = "world", replication_group = "shop" }'


def primary():
    if KIND == "aurora":
        members = boto3.client("rds", WEST).describe_global_clusters()["GlobalClusters"][0]["GlobalClusterMembers"]
        return next(member["DBClusterArn"].split(":")[3] for member in members if member["IsWriter"])
    listed = boto3.client("elasticache", WEST).describe_global_replication_groups(ShowMemberInfo=True)
    return next(m["ReplicationGroupRegion"] for m in listed["GlobalReplicationGroups"][0]["Members"] if m["Role"] == "PRIMARY")


def failoverd(*arguments):
    return run(BINARY, "-c", WORK / "failoverd.toml", *arguments)


def check_serves(region):
    records = DNS.list_resource_record_sets(HostedZoneId=ZONE)["ResourceRecordSets"]
    [address] = [record["ResourceRecords"][0]["Value"] for record in records if record["Type"] == "A"]
    assert (address, primary()) == (f"127.0.0.{REGIONS.index(region) + 1}", region), failoverd("status")


def check_protected(region):
    check_serves(region)
    status = json.loads(failoverd("status", "--json"))
    assert not status["protection"][0]["unprotected"] and status["placements"][0]["active"] == region, failoverd("status")


def wait(event, seconds, check):
    began = time.monotonic()
    while True:
        try:
            check()
            print(f"{KIND}: {event}: {time.monotonic() - began:.0f} s", flush=True)
            return
        except AssertionError:
            if time.monotonic() > began + seconds:
                raise
            time.sleep(2)


database = create_aurora() if KIND == "aurora" else create_elasticache()
ZONE = DNS.create_hosted_zone(Name="shop.example", CallerReference=KIND)["HostedZone"]["Id"].split("/")[-1]
record = {"Name": "api.shop.example", "Type": "A", "TTL": 60, "ResourceRecords": [{"Value": "127.0.0.1"}]}
DNS.change_resource_record_sets(HostedZoneId=ZONE, ChangeBatch={"Changes": [{"Action": "CREATE", "ResourceRecordSet": record}]})
for region in REGIONS:
    boto3.client("rds", region).create_db_instance(DBInstanceIdentifier="web", DBInstanceClass="db.t4g.micro", Engine="postgres", VpcSecurityGroupIds=["sg-app"])
listener = socket.create_server(("127.0.0.1", 0), backlog=1000)
second_listener = socket.create_server(("127.0.0.2", listener.getsockname()[1]), backlog=1000)
(WORK / "failoverd.toml").write_text(f"""
daemon = {{ mode = "auto", failure_domain = "us-east-2", state = "sqlite:{WORK}/state.db", socket = "{WORK}/socket" }}
metrics.listen = ""
readiness = {{ ports = [{listener.getsockname()[1]}], accepts = ["route53.amazonaws.com", "sts.us-east-1.amazonaws.com"] }}
policy.cool_down = "1m"
[services.shop]
regions = {REGIONS}
rto = "15m"
rpo = "10m"
health = "{ENDPOINT}/application/{{region}}/web"
{database}
traffic.route53 = {{ zone = "{ZONE}", name = "api.shop.example", values = {{ {EAST} = ["127.0.0.1"], {WEST} = ["127.0.0.2"] }} }}
""")
control("/_settings", {"factor": float(os.environ.get("FACTOR", "1"))})
daemon = subprocess.Popen([BINARY, "run", "-c", WORK / "failoverd.toml"], stderr=subprocess.DEVNULL)
try:
    wait("protected", 240, lambda: check_protected(EAST))
    for service in ("application", "rds", "elasticache", "monitoring"):
        control("/_fault", {"kind": "hang", "service": service, "region": EAST})
    wait("loss, until the record has moved", 600, lambda: check_serves(WEST))
    wait("the failover has ended", 200, lambda: run("test", json.loads(failoverd("runs", "--json"))[-1]["result"] or ""))
    control("/_fault", method="DELETE")
    if KIND == "aurora":
        control("/_rds_rejoin", {"region": EAST, "id": "shop"})
    wait("return, until it is protected", 400, lambda: check_protected(WEST))
    failoverd("switchover", "shop", "--yes")
    wait("switchover, until the record has moved", 400, lambda: check_serves(EAST))
    wait("protected again", 400, lambda: check_protected(EAST))
    assert all(one["result"] == "done" for one in json.loads(failoverd("runs", "--json"))), failoverd("runs")
finally:
    daemon.kill()
