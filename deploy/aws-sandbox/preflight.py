"""Looks for what would make the sandbox fail after an hour, before anything is created."""

import contextlib
from collections.abc import Iterator

from botocore.exceptions import ClientError  # type: ignore[import-untyped]
from sandbox import Failure, client, ignoring, list_all, say

DATABASE_CLASS = "db.t4g.micro"
MACHINE_TYPE = "t4g.micro"
# The most that exists in one region at a time: a database and its retired predecessor, and two machines.
DATABASES, SNAPSHOTS, VCPUS = 2, 1, 4
DENIED = ("AccessDenied", "AccessDeniedException", "UnauthorizedOperation", "AuthorizationError")


def check_region(region: str) -> list[str]:
    """Returns two zones that offer both kinds of instance. Raises Failure with what stands in the way."""
    try:
        check_access(region)
        if shortages := list(find_shortages(region)):
            raise Failure(f"a quota in {region} is too small: {'; '.join(shortages)}")
        return find_zones(region)
    except ClientError as error:
        if error.response["Error"]["Code"] in DENIED:
            raise Failure(f"{region} is closed to you, perhaps by a policy of your organization: {error}") from error
        raise


def check_access(region: str) -> None:
    """These are real calls, because the policy simulator only guesses at the policies of an organization."""
    with ignoring("DryRunOperation"):
        client("ec2", region).create_vpc(CidrBlock="10.0.0.0/24", DryRun=True)
    client("autoscaling", region).describe_auto_scaling_groups(MaxRecords=1)
    client("sns", region).list_topics()


def find_shortages(region: str) -> Iterator[str]:
    """Yields each quota that leaves too little room."""
    quotas = {quota["AccountQuotaName"]: quota for quota in client("rds", region).describe_account_attributes()["AccountQuotas"]}
    limits = {limit["Name"]: int(limit["Max"]) for limit in client("elbv2", region).describe_account_limits()["Limits"]}
    balancers = list_all("elbv2", region, "describe_load_balancers", "LoadBalancers")
    running = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]
    groups = list_all("ec2", region, "describe_instances", "Reservations", Filters=running)
    processors = [machine["CpuOptions"] for group in groups for machine in group["Instances"] if "CpuOptions" in machine]
    vcpus = sum(options["CoreCount"] * options["ThreadsPerCore"] for options in processors)
    for name, used, needed, limit in [
        ("DB instances", quotas["DBInstances"]["Used"], DATABASES, quotas["DBInstances"]["Max"]),
        ("manual DB snapshots", quotas["ManualSnapshots"]["Used"], SNAPSHOTS, quotas["ManualSnapshots"]["Max"]),
        ("load balancers", len(balancers), 1, limits.get("application-load-balancers")),
        ("VPCs", len(list_all("ec2", region, "describe_vpcs", "Vpcs")), 1, service_quota(region, "vpc", "L-F678F1CE")),
        ("vCPUs of on-demand instances", vcpus, VCPUS, service_quota(region, "ec2", "L-1216C47A")),
    ]:
        if limit is None:
            say(f"the quota of {name} in {region} could not be read")
        elif used + needed > limit:
            yield f"{name}: {used} of {limit} are in use, and {needed} more are needed"


def service_quota(region: str, service: str, code: str) -> int | None:
    with contextlib.suppress(ClientError):
        return int(client("service-quotas", region).get_service_quota(ServiceCode=service, QuotaCode=code)["Quota"]["Value"])
    return None


def find_zones(region: str) -> list[str]:
    rds = client("rds", region)
    version = rds.describe_db_engine_versions(Engine="postgres", DefaultOnly=True)["DBEngineVersions"][0]["EngineVersion"]
    wanted = {"Engine": "postgres", "EngineVersion": version, "DBInstanceClass": DATABASE_CLASS}
    options = list_all("rds", region, "describe_orderable_db_instance_options", "OrderableDBInstanceOptions", **wanted)
    usable = [option for option in options if option["MultiAZCapable"] and option["StorageType"] == "gp3"]
    for_database = {zone["Name"] for option in usable for zone in option["AvailabilityZones"]}
    by_zone = {"LocationType": "availability-zone", "Filters": [{"Name": "instance-type", "Values": [MACHINE_TYPE]}]}
    offerings = list_all("ec2", region, "describe_instance_type_offerings", "InstanceTypeOfferings", **by_zone)
    zones = sorted(for_database & {offering["Location"] for offering in offerings})
    if len(zones) < 2:
        raise Failure(f"{region} has no two zones that offer {DATABASE_CLASS} and {MACHINE_TYPE}: choose another region")
    return zones[:2]
