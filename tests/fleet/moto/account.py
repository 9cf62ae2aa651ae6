"""Doubles of what an account allows: its quotas, the instances that its zones offer, and a role's denials.

Pages are below https://docs.aws.amazon.com/.
"""

import fnmatch
import json

from honest_rds import ACCOUNT
from moto.core.responses import ActionResult
from moto.ec2.responses.instances import InstanceResponse
from moto.ec2.responses.vpcs import VPCs
from moto.iam.models import iam_backends
from moto.rds.models import rds_backends
from moto.rds.responses import RDSResponse
from settings import LOCK

# The default quota is 40 instances. This account has had it raised, so that a fleet fits.
LIMITS = {"db_instances": 10_000, "zones": "abc"}
# The IAM prefix of each service whose signing name differs.
PREFIXES = {"monitoring": "cloudwatch"}


def set_limits(**limits):
    LIMITS.update(limits)
    return {}


def describe_account_attributes(self):
    """AmazonRDS/latest/APIReference/API_DescribeAccountAttributes.html"""
    backend = rds_backends[ACCOUNT][self.region]
    quotas = [("DBInstances", len(backend.databases), LIMITS["db_instances"]), ("ManualSnapshots", 0, 100)]
    quotas += [("DBClusters", len(backend.clusters), 40), ("ManualClusterSnapshots", 0, 100)]
    return ActionResult({"AccountQuotas": [{"AccountQuotaName": n, "Used": used, "Max": most} for n, used, most in quotas]})


def describe_db_engine_versions(self):
    """AmazonRDS/latest/APIReference/API_DescribeDBEngineVersions.html, with DefaultOnly."""
    return ActionResult({"DBEngineVersions": [{"Engine": self.params.get("Engine"), "EngineVersion": "17.4"}]})


def describe_orderable_db_instance_options(self):
    """AmazonRDS/latest/APIReference/API_OrderableDBInstanceOption.html"""
    zones = [{"Name": self.region + zone} for zone in LIMITS["zones"]]
    option = {"MultiAZCapable": True, "StorageType": "gp3", "AvailabilityZones": zones}
    if self.params["Engine"].startswith("aurora"):
        option.update(MultiAZCapable=False, StorageType="aurora", SupportsGlobalDatabases=True)
    return ActionResult({"OrderableDBInstanceOptions": [option]})


def describe_instance_type_offerings(self):
    """AWSEC2/latest/APIReference/API_DescribeInstanceTypeOfferings.html. The first zone offers nothing."""
    return ActionResult({"InstanceTypeOfferings": [{"Location": self.region + zone} for zone in "bcd"]})


def create_vpc(self, create=VPCs.create_vpc):
    """AWSEC2/latest/APIReference/API_CreateVpc.html: with DryRun, nothing is created."""
    self.error_on_dryrun()
    return create(self)


def is_denied(call):
    """IAM/latest/UserGuide/reference_policies_examples_aws_deny-requested-region.html: a role's own policy denies
    actions by the region of the request. Any temporary key counts as one of that role."""
    if not (call["access_key"] or "").startswith("ASIA"):
        return False
    with LOCK:
        policies = [text for role in iam_backends[ACCOUNT]["aws"].roles.values() for text in role.policies.values()]
    action = f"{PREFIXES.get(call['service'], call['service'])}:{call['action']}"
    return any(
        statement["Effect"] == "Deny"
        and statement.get("Condition") == {"StringEquals": {"aws:RequestedRegion": call["region"]}}
        and any(fnmatch.fnmatch(action, pattern) for pattern in statement["Action"])
        for policy in policies
        for statement in json.loads(policy)["Statement"]
    )


def install():
    RDSResponse.describe_account_attributes = describe_account_attributes
    RDSResponse.describe_db_engine_versions = describe_db_engine_versions
    RDSResponse.describe_orderable_db_instance_options = describe_orderable_db_instance_options
    InstanceResponse.describe_instance_type_offerings = describe_instance_type_offerings
    VPCs.create_vpc = create_vpc
