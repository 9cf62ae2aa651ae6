"""EC2 Auto Scaling, ECS and EKS as AWS documents them, where moto is kinder.

Each rule names its page below https://docs.aws.amazon.com/.
"""

import itertools
import math
import uuid

from moto.autoscaling.exceptions import ValidationError
from moto.autoscaling.models import AutoScalingBackend, FakeAutoScalingGroup, InstanceState, autoscaling_backends
from moto.autoscaling.responses import AutoScalingResponse
from moto.core.responses import ActionResult
from moto.core.utils import utcnow
from moto.ecs.models import EC2ContainerServiceBackend
from moto.eks.models import eks_backends

from honest_targets import STARTING, register_tasks, start_health_checks
from settings import LOCK, later

ACCOUNT = "123456789012"
DEPLOYMENT_IDS = itertools.count(1)
DEPLOYING = []
# By region: the most instances that a group can get, and the scaling activities.
CAPACITY, ACTIVITIES = {}, {}
NO_CAPACITY = (
    "We currently do not have sufficient capacity in the Availability Zone you requested. Launching EC2 instance failed."
)


def set_desired_capacity(original):
    """autoscaling/ec2/APIReference/API_SetDesiredCapacity.html: within the minimum and maximum size."""

    def change(self, group_name, desired_capacity):
        if group_name not in self.autoscaling_groups:
            raise ValidationError("AutoScalingGroup name not found - null")
        group = self.autoscaling_groups[group_name]
        if desired_capacity is not None and not group.min_size <= desired_capacity <= group.max_size:
            raise ValidationError(
                f"New SetDesiredCapacity value {desired_capacity} is outside the limits of {group_name}."
            )
        original(self, group_name, desired_capacity)

    return change


def launch_instances(original):
    """autoscaling/ec2/userguide/ec2-auto-scaling-lifecycle.html: an instance is `Pending` before it is `InService`.
    autoscaling/ec2/userguide/ts-as-instancelaunchfailure.html: a launch without capacity fails, and its activity says why.
    The first instances of a new group serve at once, since tests only want to have them."""

    def launch(self, count_needed, propagated_tags):
        if self.name not in self.autoscaling_backend.autoscaling_groups:
            return original(self, count_needed, propagated_tags)
        room = CAPACITY.get(self.autoscaling_backend.region_name, math.inf) - len(self.instance_states)
        count, known = max(0, min(count_needed, room)), list(self.instance_states)
        if count:
            original(self, count, propagated_tags)
        new = [state for state in self.instance_states if state not in known]
        activities = [add_activity(self, f"Launching a new EC2 instance: {state.instance.id}") for state in new]
        for state in new:
            state.lifecycle_state = "Pending"
            STARTING.add(state.instance.id)
        if count < count_needed:
            failure = add_activity(self, f"Launching a new EC2 instance.  Status Reason: {NO_CAPACITY}")
            failure.update(StatusCode="Failed", StatusMessage=NO_CAPACITY, Progress=100, EndTime=utcnow())

        def serve():
            with LOCK:
                for state, activity in zip(new, activities):
                    state.lifecycle_state = "InService"
                    activity.update(StatusCode="Successful", Progress=100, EndTime=utcnow())
                start_health_checks([state.instance.id for state in new])

        later("autoscaling_launch", serve)

    return launch


def add_activity(group, description):
    """autoscaling/ec2/APIReference/API_Activity.html"""
    activities = ACTIVITIES.setdefault(group.autoscaling_backend.region_name, [])
    activity = {
        "ActivityId": str(uuid.uuid4()),
        "AutoScalingGroupName": group.name,
        "Description": description,
        "Cause": "The desired capacity differs from the actual capacity.",
        "StartTime": utcnow(),
        "StatusCode": "PreInService",
        "Progress": 30,
    }
    activities.insert(0, activity)
    return activity


def describe_scaling_activities(self):
    """autoscaling/ec2/APIReference/API_DescribeScalingActivities.html: the newest first."""
    name, limit = self._get_param("AutoScalingGroupName"), int(self._get_param("MaxRecords") or 100)
    listed = [one for one in ACTIVITIES.get(self.region, []) if name in (None, one["AutoScalingGroupName"])]
    return ActionResult({"Activities": listed[:limit]})


def set_capacity(region, instances):
    """Limits the size that a group can reach in a region. Groups that are short try again."""
    CAPACITY[region] = instances
    for group in autoscaling_backends[ACCOUNT][region].autoscaling_groups.values():
        group.set_desired_capacity(group.desired_capacity)
    return {}


def run_tasks(service):
    """Ends the service's deployment, with all tasks running. Returns the addresses of the new tasks."""
    service.running_count, service.pending_count = service.desired_count, 0
    del service.deployments[1:]
    for primary in service.deployments:
        primary.update(desiredCount=service.desired_count, runningCount=service.desired_count, pendingCount=0)
        primary.update(rolloutState="COMPLETED", rolloutStateReason=f"ECS deployment {primary['id']} completed.")
    return register_tasks(service)


def create_service(original):
    """The first tasks of a new service serve at once, as the first instances of a group do. In moto they never start."""

    def create(self, *args, **kwargs):
        service = original(self, *args, **kwargs)
        run_tasks(service)
        return service

    return create


def update_service(original):
    """AmazonECS/latest/APIReference/API_UpdateService.html: tasks are started and stopped in the
    background; a new deployment becomes PRIMARY and the former one stays ACTIVE until it is drained
    (API_Deployment.html: rolloutState IN_PROGRESS, COMPLETED, FAILED). moto has one deployment only.
    A new task definition starts a deployment, and a new count does not. In a recorded answer, a deployment starts with
    all its counts at 0, and the former one keeps its ID and stays COMPLETED."""

    def update(self, service_properties):
        deploys = service_properties.get("force_new_deployment") or service_properties.get("task_definition")
        cluster = self._get_cluster(service_properties.get("cluster", "default"))
        name = service_properties["service"].split("/")[-1]
        known = self.services.get(f"{cluster.name}:{name}")
        before = known.running_count if known else 0
        former = dict(known.deployments[0]) if known and known.deployments else None
        service = original(self, service_properties)
        service.running_count, service.pending_count = before, max(0, service.desired_count - before)
        if not service.deployments:
            return service
        primary = service.deployments[0]
        if deploys:
            service.deployments.append({**former, "status": "ACTIVE"})
            primary.update(id=f"ecs-svc/{next(DEPLOYMENT_IDS)}", taskDefinition=service.task_definition)
            primary.update(desiredCount=0, runningCount=0, pendingCount=0)
            primary.update(rolloutState="IN_PROGRESS", rolloutStateReason=f"ECS deployment {primary['id']} in progress.")
            DEPLOYING.append(service)
        else:
            primary.update(desiredCount=service.desired_count, pendingCount=service.pending_count)

        def settle():
            with LOCK:
                if primary["rolloutState"] != "FAILED":
                    start_health_checks(run_tasks(service))

        later("ecs_deploy", settle)
        return service

    return update


def roll_back():
    """AmazonECS/latest/developerguide/deployment-circuit-breaker.html: the new deployment is FAILED, and the former
    one is PRIMARY again."""
    for service in DEPLOYING:
        if len(service.deployments) > 1:
            failed, former = service.deployments[:2]
            failed.update(status="ACTIVE", rolloutState="FAILED", rolloutStateReason="tasks failed to start")
            former.update(status="PRIMARY", rolloutState="COMPLETED")
            service.deployments[:] = [former, failed]
    return {}


def weighted_capacity(self):
    """autoscaling/ec2/APIReference/API_Instance.html. moto launches without weights: the tag `weight` of a group stands
    for that of its instance type."""
    return next((tag["Value"] for tag in self.auto_scaling_group.tags if tag["Key"] == "weight"), None)


def set_eks(region, name, status):
    """Puts an EKS cluster into any status (eks/latest/APIReference/API_Cluster.html)."""
    eks_backends[ACCOUNT][region].clusters[name].status = status
    return {}


def install():
    AutoScalingResponse.describe_scaling_activities = describe_scaling_activities
    FakeAutoScalingGroup.replace_autoscaling_group_instances = launch_instances(
        FakeAutoScalingGroup.replace_autoscaling_group_instances
    )
    AutoScalingBackend.set_desired_capacity = set_desired_capacity(AutoScalingBackend.set_desired_capacity)
    EC2ContainerServiceBackend.update_service = update_service(EC2ContainerServiceBackend.update_service)
    EC2ContainerServiceBackend.create_service = create_service(EC2ContainerServiceBackend.create_service)
    InstanceState.weighted_capacity = property(weighted_capacity)
