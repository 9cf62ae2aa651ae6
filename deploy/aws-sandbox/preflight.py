"""Looks for what would make the sandbox fail after an hour, before anything is created."""

import contextlib
from collections.abc import Iterator

from botocore.exceptions import ClientError  # type: ignore[import-untyped]
from kinds import Aurora, Kind
from sandbox import Failure, client, ignoring, list_all, say

MACHINE_TYPE = "t4g.micro"
# The most that exists in one region at a time: a database and its retired predecessor, and two machines.
DATABASES, SNAPSHOTS, VCPUS = 2, 1, 4
DENIED = ("AccessDenied", "AccessDeniedException", "UnauthorizedOperation", "AuthorizationError")


def default_version(region: str, kind: Kind) -> str:
    """Returns the engine version for both regions, whose own defaults may differ."""
    with explaining_denial(region):
        listed = client("rds", region).describe_db_engine_versions(Engine=kind.engine, DefaultOnly=True)
    return str(listed["DBEngineVersions"][0]["EngineVersion"])


def check_region(region: str, kind: Kind, version: str) -> list[str]:
    """Returns two zones that offer the instances. Raises Failure with what stands in the way."""
    with explaining_denial(region):
        check_access(region, kind)
        if shortages := list(find_shortages(region, kind)):
            raise Failure(f"a quota in {region} is too small: {'; '.join(shortages)}")
        return find_zones(region, kind, version)


@contextlib.contextmanager
def explaining_denial(region: str) -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        if error.response["Error"]["Code"] in DENIED:
            raise Failure(f"{region} is closed to you, perhaps by a policy of your organization: {error}") from error
        raise


def check_access(region: str, kind: Kind) -> None:
    """These are real calls, because the policy simulator only guesses at the policies of an organization."""
    with ignoring("DryRunOperation"):
        client("ec2", region).create_vpc(CidrBlock="10.0.0.0/24", DryRun=True)
    if isinstance(kind, Aurora):
        client("ecs", region).list_clusters(maxResults=1)
    else:
        client("autoscaling", region).describe_auto_scaling_groups(MaxRecords=1)
    client("sns", region).list_topics()
    client("sqs", region).list_queues(MaxResults=1)


def find_shortages(region: str, kind: Kind) -> Iterator[str]:
    """Yields each quota that leaves too little room."""
    quotas = {quota["AccountQuotaName"]: quota for quota in client("rds", region).describe_account_attributes()["AccountQuotas"]}
    limits = {limit["Name"]: int(limit["Max"]) for limit in client("elbv2", region).describe_account_limits()["Limits"]}
    balancers = list_all("elbv2", region, "describe_load_balancers", "LoadBalancers")
    needs = [
        ("load balancers", len(balancers), 1, limits.get("application-load-balancers")),
        ("VPCs", len(list_all("ec2", region, "describe_vpcs", "Vpcs")), 1, service_quota(region, "vpc", "L-F678F1CE")),
    ]
    if isinstance(kind, Aurora):
        snapshots = quotas["ManualClusterSnapshots"]
        needs += [
            ("DB instances", quotas["DBInstances"]["Used"], 1, quotas["DBInstances"]["Max"]),
            ("DB clusters", quotas["DBClusters"]["Used"], 1, quotas["DBClusters"]["Max"]),
            ("manual cluster snapshots", snapshots["Used"], SNAPSHOTS, snapshots["Max"]),
            ("vCPUs of Fargate, without other tasks", 0, 1, service_quota(region, "fargate", "L-3032A538")),
        ]
    else:
        needs += [
            ("DB instances", quotas["DBInstances"]["Used"], DATABASES, quotas["DBInstances"]["Max"]),
            ("manual DB snapshots", quotas["ManualSnapshots"]["Used"], SNAPSHOTS, quotas["ManualSnapshots"]["Max"]),
            ("vCPUs of on-demand instances", count_vcpus(region), VCPUS, service_quota(region, "ec2", "L-1216C47A")),
        ]
    for name, used, needed, limit in needs:
        if limit is None:
            say(f"the quota of {name} in {region} could not be read")
        elif used + needed > limit:
            yield f"{name}: {used} of {limit} are in use, and {needed} more are needed"


def count_vcpus(region: str) -> int:
    running = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]
    groups = list_all("ec2", region, "describe_instances", "Reservations", Filters=running)
    processors = [machine["CpuOptions"] for group in groups for machine in group["Instances"] if "CpuOptions" in machine]
    return sum(options["CoreCount"] * options["ThreadsPerCore"] for options in processors)


def service_quota(region: str, service: str, code: str) -> int | None:
    with contextlib.suppress(ClientError):
        return int(client("service-quotas", region).get_service_quota(ServiceCode=service, QuotaCode=code)["Quota"]["Value"])
    return None


def find_zones(region: str, kind: Kind, version: str) -> list[str]:
    wanted = {"Engine": kind.engine, "EngineVersion": version, "DBInstanceClass": kind.database_class}
    options = list_all("rds", region, "describe_orderable_db_instance_options", "OrderableDBInstanceOptions", **wanted)
    if isinstance(kind, Aurora):
        usable = [option for option in options if option.get("SupportsGlobalDatabases")]
    else:
        usable = [option for option in options if option["MultiAZCapable"] and option["StorageType"] == "gp3"]
    for_database = {zone["Name"] for option in usable for zone in option["AvailabilityZones"]}
    # We assume that a zone with these machines also has Fargate.
    by_zone = {"LocationType": "availability-zone", "Filters": [{"Name": "instance-type", "Values": [MACHINE_TYPE]}]}
    offerings = list_all("ec2", region, "describe_instance_type_offerings", "InstanceTypeOfferings", **by_zone)
    zones = sorted(for_database & {offering["Location"] for offering in offerings})
    if len(zones) < 2:
        offer = f"{kind.engine} {version} on {kind.database_class}, and {MACHINE_TYPE}"
        raise Failure(f"{region} has no two zones that offer {offer}: choose another region")
    return zones[:2]
