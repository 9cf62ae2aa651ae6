"""Aurora, ECS and a queue's policy in CloudFormation, as far as deploy/aws-sandbox uses them and moto does not.

moto finds the subclasses of CloudFormationModel by itself, and takes their service from `__module__`.
A stack never deletes Aurora here: the sandbox does that.
"""

from botocore import xform_name
from moto.applicationautoscaling.models import applicationautoscaling_backends
from moto.core.common_models import CloudFormationModel
from moto.core.utils import pascal_to_camelcase, remap_nested_keys
from moto.ecs.models import Cluster, Service, TaskDefinition, ecs_backends
from moto.rds.models import rds_backends


class Resource:
    """A subclass has a TYPE, and a constructor that creates the resource from its properties."""

    @classmethod
    def cloudformation_type(cls):
        return cls.TYPE

    @staticmethod
    def cloudformation_name_type():
        return None

    @classmethod
    def create_from_cloudformation_json(cls, resource_name, cloudformation_json, account_id, region_name, **_):
        properties = cloudformation_json["Properties"].items()
        return cls({xform_name(key): value for key, value in properties if value is not None}, account_id, region_name)


class GlobalDatabase(Resource, CloudFormationModel):
    __module__ = "moto.rds"
    TYPE = "AWS::RDS::GlobalCluster"

    def __init__(self, given, account, _):
        absent = dict.fromkeys(["source_db_cluster_identifier", "storage_encrypted", "deletion_protection"])
        # moto keeps all global databases in this region.
        rds_backends[account]["us-east-1"].create_global_cluster(**absent | given)
        self.physical_resource_id = given["global_cluster_identifier"]


class DatabaseCluster(Resource, CloudFormationModel):
    __module__ = "moto.rds"
    TYPE = "AWS::RDS::DBCluster"

    def __init__(self, given, account, region):
        cluster = rds_backends[account][region].create_db_cluster(given)
        cluster.status = "available"
        self.physical_resource_id = given["db_cluster_identifier"]


class ScalableTarget(Resource, CloudFormationModel):
    __module__ = "moto.applicationautoscaling"
    TYPE = "AWS::ApplicationAutoScaling::ScalableTarget"

    def __init__(self, given, account, region):
        self.key = [given[name] for name in ("service_namespace", "resource_id", "scalable_dimension")]
        self.physical_resource_id = "|".join(self.key)
        applicationautoscaling_backends[account][region].register_scalable_target(
            *self.key, given["min_capacity"], given["max_capacity"], role_arn=None, suspended_state=None
        )

    def delete(self, account_id, region_name):
        applicationautoscaling_backends[account_id][region_name].deregister_scalable_target(*self.key)


class QueuePolicy(Resource, CloudFormationModel):
    """The double enforces no policy. Without this class, moto prints a warning."""

    __module__ = "moto.sqs"
    TYPE = "AWS::SQS::QueuePolicy"

    def __init__(self, given, *_):
        self.physical_resource_id = given["queues"][0]


def create_service(cls, resource_name, cloudformation_json, account_id, region_name, **_):
    given = remap_nested_keys(cloudformation_json["Properties"], pascal_to_camelcase)
    return ecs_backends[account_id][region_name].create_service(
        given["cluster"],
        resource_name,
        given["desiredCount"],
        task_definition_str=given["taskDefinition"],
        load_balancers=given["loadBalancers"],
        launch_type=given["launchType"],
        network_configuration=given["networkConfiguration"],
    )


def delete_service(self, account_id, region_name):
    del ecs_backends[account_id][region_name].services[f"{self.cluster_name}:{self.name}"]


def delete_cluster(self, account_id, region_name):
    del ecs_backends[account_id][region_name].clusters[self.name]


def delete_task_definition(self, account_id, region_name):
    ecs_backends[account_id][region_name].deregister_task_definition(self.arn)


def install():
    Service.create_from_cloudformation_json = classmethod(create_service)
    Service.delete = delete_service
    Cluster.delete = delete_cluster
    TaskDefinition.delete = delete_task_definition
