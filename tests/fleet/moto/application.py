"""A double of an application whose health check needs a connection to its DB instance, which may be a replica.

It answers at /application/REGION/INSTANCE, and under the DNS name of a load balancer, for the instance that has the
balancer's name. To the rules of /_fault a request is a call to the service `application`, so a region's
faults reach it too. Under that name it also takes rows at /write/ROW, and lists them at /rows.
"""

import re

import rds_data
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


def is_cut_off(region):
    """vpc/latest/userguide/nacl-rules.html: the rule with the lowest number decides. Any ACL of the region counts."""
    ec2 = ec2_backends[ACCOUNT][region]
    # moto keeps the default ACL of a VPC that was deleted.
    acls = [acl for acl in ec2.network_acls.values() if acl.vpc_id in ec2.vpcs]
    return any(entry.rule_action == "deny" and int(entry.rule_number) < 100 for acl in acls for entry in acl.network_acl_entries)


def answer(call):
    if call["service"] != "application":
        return None
    region, name, body = call["region"], call["params"]["instance"], ""
    with LOCK:
        instance = rds_backends[ACCOUNT][region].databases.get(name)
        groups = groups_in_effect(instance) if instance and accepts_connections(instance) else []
        group = next((group for group in groups if admits_clients(region, group)), None)
        succeeds = group is not None and not is_cut_off(region)
        if succeeds and call["path"].startswith("/write/"):
            succeeds = rds_data.write(region, name, int(call["path"].removeprefix("/write/")), group)
        elif succeeds and call["path"] == "/rows":
            body = " ".join(map(str, rds_data.rows(instance)))
    return "200 OK" if succeeds else "503 Service Unavailable", [("Content-Type", "text/plain")], body.encode()
