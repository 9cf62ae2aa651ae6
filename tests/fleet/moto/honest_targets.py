"""The targets of a load balancer. In moto an instance is healthy at once, and a task is never registered.

Pages are below https://docs.aws.amazon.com/.
"""

import ipaddress
import itertools

from moto.elbv2.models import FakeTargetGroup, elbv2_backends
from settings import then

ADDRESSES = (str(ipaddress.IPv4Address("10.128.0.1") + offset) for offset in itertools.count())
# The instances and tasks that have not passed their first health checks, by the ID of their target.
STARTING = set()


def start_health_checks(ids):
    """autoscaling/ec2/userguide/ec2-auto-scaling-lifecycle.html: without a hook, `InService` does not wait for the
    application. We assume the same of a running task."""
    STARTING.update(ids)
    then("target_healthy", lambda: STARTING.difference_update(ids))


def register_tasks(service):
    """AmazonECS/latest/APIReference/API_LoadBalancer.html: the service's tasks are the targets of its target groups.
    Returns the addresses of the new tasks."""
    known = getattr(service, "task_addresses", [])
    new = [next(ADDRESSES) for _ in range(service.running_count - len(known))]
    service.task_addresses = known[: service.running_count] + new
    groups = elbv2_backends[service._account_id][service.region_name].target_groups
    for balancer in service.load_balancers:
        if group := groups.get(balancer.get("targetGroupArn")):
            for address in known[service.running_count :]:
                group.targets.pop(address, None)
            group.register([{"Id": address} for address in service.task_addresses])
    return new


def health_for(self, target, ec2_backend, moto=FakeTargetGroup.health_for):
    """elasticloadbalancing/latest/APIReference/API_TargetHealth.html: `initial` during the first health checks."""
    health = moto(self, target, ec2_backend)
    if health.status == "healthy" and target["Id"] in STARTING:
        health.status, health.reason = "initial", "Elb.InitialHealthChecking"
        health.description = "Initial health checks in progress"
    return health


def install():
    FakeTargetGroup.health_for = health_for
