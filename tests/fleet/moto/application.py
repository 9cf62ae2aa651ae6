"""A double of an application whose health check needs a connection to its DB instance, which may be a replica.

It answers at /application/REGION/INSTANCE, and under the DNS name of a load balancer, for the instance that has the
balancer's name. To the rules of /_fault a request is a call to the service `application`, so a region's
faults reach it too.
"""

import re

from honest_rds import ACCOUNT, accepts_connections, groups_in_effect
from moto.ec2.models import ec2_backends
from moto.rds.models import rds_backends
from settings import LOCK

PATH = re.compile(r"/application/(?P<region>[^/]+)/(?P<instance>[^/]+)")
HOST = re.compile(r"(?P<instance>[^.]+)-1\.(?P<region>[^.]+)\.elb\.amazonaws\.com")


def describe(environ):
    """The fields of the call, if the request is a health check."""
    named = PATH.fullmatch(environ.get("PATH_INFO", "")) or HOST.fullmatch(environ.get("HTTP_HOST", ""))
    if not named:
        return {}
    return {"service": "application", "action": "GetHealth", "region": named["region"], "params": named.groupdict()}


def admits_clients(region, group_id):
    """A security group does unless it has no inbound rules. Tests may attach one that EC2 does not know."""
    group = ec2_backends[ACCOUNT][region].get_security_group_from_id(group_id)
    return group is None or bool(group.ingress_rules)


def answer(call):
    if call["service"] != "application":
        return None
    region = call["region"]
    with LOCK:
        instance = rds_backends[ACCOUNT][region].databases.get(call["params"]["instance"])
        groups = groups_in_effect(instance) if instance and accepts_connections(instance) else []
        is_healthy = any(admits_clients(region, group) for group in groups)
    return "200 OK" if is_healthy else "503 Service Unavailable", [("Content-Type", "text/plain")], b""
