"""The resources of deploy/aws-sandbox in CloudFormation, where moto drops properties or is kinder about a deletion.

A stack is still created and deleted at once, and never rolled back. Pages are below https://docs.aws.amazon.com/.
"""

import secrets
import sys
from types import SimpleNamespace

from moto.autoscaling.models import FakeAutoScalingGroup
from moto.core.responses import ActionResult
from moto.ec2.exceptions import EC2ClientError
from moto.ec2.models import ec2_backends
from moto.ec2.models.route_tables import RouteTable
from moto.ec2.models.vpcs import VPC, VPCEndPoint
from moto.elbv2.models import FakeLoadBalancer, FakeTargetGroup, elbv2_backends
from moto.rds.exceptions import RDSClientError
from moto.rds.models import DBInstance, DBInstanceAutomatedBackup, DBParameterGroup, DBSubnetGroup, rds_backends
from moto.rds.responses import RDSResponse
from moto.route53.models import FakeZone, RecordSet, route53_backends


def create_instance(cls, resource_name, cloudformation_json, account_id, region_name, **_):
    """moto drops the security groups of an instance, and fails on the subnet group of a replica."""
    names = {
        "DBInstanceClass": "db_instance_class",
        "DBClusterIdentifier": "db_cluster_identifier",
        "Engine": "engine",
        "MultiAZ": "multi_az",
        "StorageType": "storage_type",
        "StorageEncrypted": "storage_encrypted",
        "KmsKeyId": "kms_key_id",
        "DBParameterGroupName": "db_parameter_group_name",
        "PubliclyAccessible": "publicly_accessible",
        "DBSubnetGroupName": "db_subnet_group_name",
        "VPCSecurityGroups": "vpc_security_group_ids",
        "SourceDBInstanceIdentifier": "source_db_instance_identifier",
        "AllocatedStorage": "allocated_storage",
        "BackupRetentionPeriod": "backup_retention_period",
        "MasterUsername": "master_username",
        "MasterUserPassword": "master_user_password",
    }
    properties = cloudformation_json["Properties"]
    given = {name: properties[key] for key, name in names.items() if properties.get(key) is not None}
    given["db_instance_identifier"] = resource_name
    if "allocated_storage" in given:
        given["allocated_storage"] = int(given["allocated_storage"])
    backend = rds_backends[account_id][region_name]
    if "source_db_instance_identifier" in given:
        # CloudFormation attaches the group after the creation.
        group = given.pop("db_parameter_group_name", None)
        replica = backend.create_db_instance_read_replica(given)
        replica.db_parameter_group_name = group
        return replica
    instance = backend.create_db_instance(given)
    instance.dbi_resource_id = "db-" + secrets.token_hex(13).upper()
    return instance


def delete_instance(self, account_id, region_name):
    """A stack knows an instance by its name. One that is gone already counts as deleted: we assume that."""
    backend = rds_backends[account_id][region_name]
    if backend.databases.get(self.db_instance_identifier) is self:
        backend.delete_db_instance(self.db_instance_identifier)


def delete_subnet_group(self, account_id, region_name):
    """AmazonRDS/latest/APIReference/API_DeleteDBSubnetGroup.html: not while an instance uses it."""
    backend = rds_backends[account_id][region_name]
    if any(getattr(instance, "db_subnet_group", None) is self for instance in backend.databases.values()):
        raise RDSClientError("InvalidDBSubnetGroupStateFault", f"{self.name} is in use.")
    backend.delete_subnet_group(self.name)


def delete_vpc(self, account_id, region_name):
    """AWSEC2/latest/APIReference/API_DeleteVpc.html: its own security groups must be deleted first."""
    backend = ec2_backends[account_id][region_name]
    if any(group.name != "default" for group in backend.groups[self.id].values()):
        raise EC2ClientError("DependencyViolation", f"The vpc {self.id} has dependencies and cannot be deleted.")
    backend.delete_vpc(self.id)


def delete_endpoint(self, account_id, region_name):
    ec2_backends[account_id][region_name].vpc_end_points.pop(self.id, None)


def delete_route_table(self, account_id, region_name):
    self.associations.clear()
    ec2_backends[account_id][region_name].delete_route_table(self.id)


def delete_target_group(self, account_id, region_name):
    elbv2_backends[account_id][region_name].delete_target_group(self.arn)


def delete_zone(self, account_id, region_name):
    route53_backends[account_id]["aws"].delete_hosted_zone(self.resource_id)


def create_record(cls, resource_name, cloudformation_json, account_id, region_name, **_):
    """The record is stored as one that the API has created."""
    properties = cloudformation_json["Properties"]
    change = {"Action": "CREATE", "ResourceRecordSet": properties}
    route53_backends[account_id]["aws"].change_resource_record_sets(properties["HostedZoneId"], [change])
    return RecordSet(properties)


def delete_record(self, account_id, region_name):
    # moto deletes the resources of a stack in any order.
    if zone := route53_backends[account_id]["aws"].zones.get(self.hosted_zone_id):
        zone.rrsets = [record for record in zone.rrsets if (record.name, record.type) != (f"{self.name}.", self.type)]


def delete_group(self, account_id, region_name):
    self.min_size, self.target_group_arns = 0, []
    self.set_desired_capacity(0)
    self.autoscaling_backend.delete_auto_scaling_group(self.name)


def balancer_attribute(original):
    """moto lacks the hosted zone of a load balancer. These are from src/providers/aws/route53/target_zones.rs."""
    zones = {"us-east-1": "Z35SXDOTRQ7X7K", "us-west-2": "Z1H1FL5HABSF5"}

    def attribute(self, name):
        return zones[self.arn.split(":")[3]] if name == "CanonicalHostedZoneID" else original(self, name)

    return attribute


def delete_automated_backup(self):
    """AmazonRDS/latest/APIReference/API_DeleteDBInstanceAutomatedBackup.html"""
    for backup in self.backend.describe_db_instance_automated_backups():
        if backup.dbi_resource_id == self.params["DbiResourceId"] and backup.status == "retained":
            for snapshot in backup.automated_snapshots:
                self.backend.delete_db_snapshot(snapshot.db_snapshot_identifier)
            return ActionResult({})
    raise RDSClientError("DBInstanceAutomatedBackupNotFound", "No retained automated backup has this ID.")


def install():
    # moto's CloudFormation imports every service, and API Gateway needs packages that nothing here uses.
    sys.modules["moto.apigateway"] = SimpleNamespace(models=None)
    DBInstance.create_from_cloudformation_json = classmethod(create_instance)
    DBInstance.delete = delete_instance
    DBSubnetGroup.physical_resource_id = property(lambda self: self.name)
    DBSubnetGroup.delete = delete_subnet_group
    DBParameterGroup.physical_resource_id = property(lambda self: self.name)
    DBInstanceAutomatedBackup.dbi_resource_id = property(lambda self: self.automated_snapshots[0].dbi_resource_id)
    RDSResponse.delete_db_instance_automated_backup = delete_automated_backup
    VPCEndPoint.delete = delete_endpoint
    RouteTable.delete = delete_route_table
    FakeTargetGroup.delete = delete_target_group
    VPC.delete = delete_vpc
    FakeZone.delete = delete_zone
    FakeAutoScalingGroup.delete = delete_group
    FakeLoadBalancer.get_cfn_attribute = balancer_attribute(FakeLoadBalancer.get_cfn_attribute)
    RecordSet.create_from_cloudformation_json = classmethod(create_record)
    RecordSet.delete = delete_record
