"""Creates the sandbox in an AWS account, and removes it with everything that failoverd has added to it."""

import contextlib
import functools
import json
import re
import secrets
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import boto3  # type: ignore[import-untyped]
from botocore.config import Config  # type: ignore[import-untyped]
from botocore.exceptions import BotoCoreError, ClientError  # type: ignore[import-untyped]

NAME_PREFIX = "failoverd-sandbox-"
NAME_PATTERN = re.compile(NAME_PREFIX + "[a-z0-9]{8}")
TEMPLATE = Path(__file__).with_name("region.yaml")
POLICY_NAME = "generated"
OUTAGE_POLICY = "outage"
# The rule of a network ACL that goes before the one that allows everything.
OUTAGE_RULE = 1
FENCE_GROUP = "failoverd-fence"
MAX_POLL_SECONDS = 15
HOUR = 3600


class Failure(Exception):
    """A step did not do what was expected."""


class NotYet(Exception):
    """What a wait is still waiting for."""


# The errors that end a step with a message, and not with a traceback.
EXPECTED_ERRORS: tuple[type[Exception], ...] = (Failure, NotYet, BotoCoreError, ClientError)


def say(text: str) -> None:
    # The removal must go on after the terminal has been closed.
    with contextlib.suppress(OSError):
        print(time.strftime("%H:%M:%S"), text, flush=True)


def wait(what: str, seconds: float, check: Callable[[], object], max_pause: float = MAX_POLL_SECONDS) -> None:
    """Repeats `check` while it raises NotYet, and prints the reason now and then."""
    deadline, pause = time.monotonic() + seconds, 0.5
    report_at = time.monotonic() + 60
    while True:
        try:
            check()
            return
        except NotYet as reason:
            if time.monotonic() > deadline:
                raise Failure(f"waited {seconds / 60:.0f} minutes for {what}: {reason}") from None
            if time.monotonic() > report_at:
                say(f"waiting for {what}: {reason}")
                report_at += 300
        time.sleep(pause)
        pause = min(pause * 1.5, max_pause)


@contextlib.contextmanager
def ignoring(*codes: str) -> Iterator[None]:
    """Ignores the errors of AWS that have one of these codes."""
    try:
        yield
    except ClientError as error:
        if error.response["Error"]["Code"].removesuffix("Fault") not in codes:
            raise


@functools.cache
def client(service: str, region: str) -> Any:
    return boto3.client(service, region, config=Config(retries={"mode": "standard", "max_attempts": 10}))


def list_all(service: str, region: str, operation: str, key: str, **parameters: Any) -> list[Any]:
    pages = client(service, region).get_paginator(operation).paginate(**parameters)
    return [item for page in pages for item in page.get(key, [])]


class Sandbox:
    """A stack in each of two regions. Its random name is part of every name by which a resource is removed."""

    def __init__(self, name: str, regions: list[str]) -> None:
        self.name, self.regions = name, regions
        self.record = f"api.{name}.internal"

    def stack(self, region: str) -> Any:
        """Returns the region's stack, or None."""
        try:
            return client("cloudformation", region).describe_stacks(StackName=self.name)["Stacks"][0]
        except ClientError as error:
            if "does not exist" in str(error):
                return None
            raise

    def outputs(self, region: str) -> dict[str, str]:
        stack = self.stack(region) or {}
        return {output["OutputKey"]: output["OutputValue"] for output in stack.get("Outputs", [])}

    def database(self, region: str) -> Any:
        return client("rds", region).describe_db_instances(DBInstanceIdentifier=self.name)["DBInstances"][0]

    def cluster_name(self, region: str) -> str:
        """The clusters of a global database need different names."""
        return f"{self.name}-{region}"

    def global_members(self, asked_region: str) -> dict[str, Any]:
        """Returns the clusters of the global database by region, or nothing if there is no such database."""
        with ignoring("GlobalClusterNotFound"):
            listed = client("rds", asked_region).describe_global_clusters(GlobalClusterIdentifier=self.name)
            members = listed["GlobalClusters"][0].get("GlobalClusterMembers", [])
            return {member["DBClusterArn"].split(":")[3]: member for member in members}
        return {}

    def records(self, zone: str) -> list[Any]:
        region = self.regions[0]
        return list_all("route53", region, "list_resource_record_sets", "ResourceRecordSets", HostedZoneId=zone)

    def create(self, zones: dict[str, list[str]], **parameters: str) -> None:
        first, second = self.regions
        common = {**parameters, "Password": secrets.token_hex(16)}
        self.create_stack(first, ZoneA=zones[first][0], ZoneB=zones[first][1], **common)
        source = self.database(first)["DBInstanceArn"]
        self.create_stack(second, ZoneA=zones[second][0], ZoneB=zones[second][1], SourceDatabase=source, **common)

    def network_acl(self, region: str) -> str:
        own = [{"Name": "vpc-id", "Values": [self.outputs(region)["Vpc"]]}]
        return str(client("ec2", region).describe_network_acls(Filters=own)["NetworkAcls"][0]["NetworkAclId"])

    def deny_apis(self, region: str) -> None:
        """Takes the region's APIs from the daemon. Route 53 and IAM stay, also if they are reached through it."""
        services = ["rds:*", "ec2:*", "autoscaling:*", "elasticloadbalancing:*", "cloudwatch:*"]
        services += ["ecs:*", "application-autoscaling:*"]
        in_region = {"StringEquals": {"aws:RequestedRegion": region}}
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": services, "Resource": "*", "Condition": in_region}]}
        client("iam", region).put_role_policy(RoleName=self.name, PolicyName=OUTAGE_POLICY, PolicyDocument=json.dumps(policy))

    @contextlib.contextmanager
    def denying(self, action: str) -> Iterator[None]:
        """Withdraws one permission from the daemon."""
        iam = client("iam", self.regions[0])
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": [action], "Resource": "*"}]}
        iam.put_role_policy(RoleName=self.name, PolicyName=OUTAGE_POLICY, PolicyDocument=json.dumps(policy))
        yield
        iam.delete_role_policy(RoleName=self.name, PolicyName=OUTAGE_POLICY)

    def cut_network(self, region: str) -> None:
        """A network ACL, unlike a security group, also ends the connections that are open."""
        rule = {"NetworkAclId": self.network_acl(region), "RuleNumber": OUTAGE_RULE, "Protocol": "-1"}
        for is_egress in (False, True):
            client("ec2", region).create_network_acl_entry(Egress=is_egress, RuleAction="deny", CidrBlock="0.0.0.0/0", **rule)

    def reconnect(self, region: str) -> None:
        rule = {"NetworkAclId": self.network_acl(region), "RuleNumber": OUTAGE_RULE}
        for is_egress in (False, True):
            client("ec2", region).delete_network_acl_entry(Egress=is_egress, **rule)
        client("iam", region).delete_role_policy(RoleName=self.name, PolicyName=OUTAGE_POLICY)

    def create_stack(self, region: str, **parameters: str) -> None:
        say(f"creating the stack {self.name} in {region}")
        client("cloudformation", region).create_stack(
            StackName=self.name,
            TemplateBody=TEMPLATE.read_text(),
            Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in {"Name": self.name, **parameters}.items()],
            Capabilities=["CAPABILITY_NAMED_IAM"],
        )

        def check() -> None:
            status = (self.stack(region) or {}).get("StackStatus", "deleted")
            if status == "CREATE_IN_PROGRESS":
                raise NotYet(status)
            if status != "CREATE_COMPLETE":
                raise Failure(f"the stack in {region} is {status}: {self.stack_errors(region)}")

        wait(f"the stack in {region}", 1.5 * HOUR, check)

    def stack_errors(self, region: str) -> str:
        events = list_all("cloudformation", region, "describe_stack_events", "StackEvents", StackName=self.name)
        failed = (event for event in reversed(events) if event["ResourceStatus"].endswith("FAILED"))
        return "; ".join(f"{event['LogicalResourceId']}: {event.get('ResourceStatusReason')}" for event in failed)

    def remove(self) -> list[str]:
        """Removes all that exists of either kind, and returns what failed. One failure does not stop the rest."""
        problems = []
        for step in (
            self.remove_policy,
            self.remove_records,
            self.detach_secondary,
            self.detach_primary,
            self.remove_databases,
            self.remove_cluster,
            self.remove_global_database,
            self.remove_fence_group,
            self.remove_stack,
            self.remove_backups,
            self.remove_cluster_snapshots,
        ):
            for region in reversed(self.regions):
                try:
                    step(region)
                except EXPECTED_ERRORS as error:
                    problems.append(f"{step.__name__.replace('_', ' ')} in {region}: {error}")
        return problems

    def remove_policy(self, region: str) -> None:
        """This comes first, so that a daemon that is still running can create nothing more."""
        if "Role" in self.outputs(region):
            for policy in (POLICY_NAME, OUTAGE_POLICY):
                with ignoring("NoSuchEntity"):
                    client("iam", region).delete_role_policy(RoleName=self.name, PolicyName=policy)

    def remove_records(self, region: str) -> None:
        """failoverd changes the alias and adds a TXT record, and a zone with records cannot be deleted."""
        zone = self.outputs(region).get("Zone")
        if zone is None:
            return
        with ignoring("NoSuchHostedZone"):
            records = [record for record in self.records(zone) if record["Type"] not in ("NS", "SOA")]
            if records:
                batch = {"Changes": [{"Action": "DELETE", "ResourceRecordSet": record} for record in records]}
                client("route53", region).change_resource_record_sets(HostedZoneId=zone, ChangeBatch=batch)

    def detach_secondary(self, region: str) -> None:
        """The primary goes last, and the stacks do not know which one it is after a move.

        https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database-deleting.html
        """

        def check_no_move() -> None:
            with ignoring("GlobalClusterNotFound"):
                listed = client("rds", region).describe_global_clusters(GlobalClusterIdentifier=self.name)
                if move := listed["GlobalClusters"][0].get("FailoverState"):
                    raise NotYet(move.get("Status"))

        wait("the end of Aurora's move", HOUR, check_no_move)
        self.detach(region, is_writer=False)

    def detach_primary(self, region: str) -> None:
        self.detach(region, is_writer=True)

    def detach(self, region: str, is_writer: bool) -> None:
        """Takes the region's cluster out of the global database, if it has this role."""

        def detach_remaining() -> None:
            member = self.global_members(region).get(region)
            if member is None or member["IsWriter"] != is_writer:
                return
            rds, arn = client("rds", region), member["DBClusterArn"]
            with ignoring("InvalidGlobalClusterState", "InvalidDBClusterState", "DBClusterNotFound"):
                if rds.describe_db_clusters(DBClusterIdentifier=arn)["DBClusters"][0]["Status"] != "promoting":
                    rds.remove_from_global_cluster(GlobalClusterIdentifier=self.name, DbClusterIdentifier=arn)
                    say(f"detaching the cluster {self.cluster_name(region)}")
            raise NotYet(f"{self.cluster_name(region)} is still a member")

        wait("the cluster to leave the global database", HOUR / 2, detach_remaining)

    def remove_cluster(self, region: str) -> None:
        rds, name = client("rds", region), self.cluster_name(region)

        def delete_remaining() -> None:
            with ignoring("DBClusterNotFound"):
                if rds.describe_db_clusters(DBClusterIdentifier=name)["DBClusters"][0]["Status"] != "deleting":
                    with ignoring("InvalidDBClusterState"):
                        rds.delete_db_cluster(DBClusterIdentifier=name, SkipFinalSnapshot=True)
                        say(f"deleting the cluster {name}")
                raise NotYet(f"{name} still exists")

        wait("the deletion of the cluster", HOUR, delete_remaining)

    def remove_global_database(self, region: str) -> None:
        rds = client("rds", region)

        def delete_remaining() -> None:
            with ignoring("GlobalClusterNotFound"):
                rds.describe_global_clusters(GlobalClusterIdentifier=self.name)
                with ignoring("InvalidGlobalClusterState"):
                    rds.delete_global_cluster(GlobalClusterIdentifier=self.name)
                    say(f"deleting the global database {self.name}")
                raise NotYet(f"{self.name} still exists")

        if region == self.regions[0]:
            wait("the deletion of the global database", HOUR / 4, delete_remaining)

    def remove_cluster_snapshots(self, region: str) -> None:
        """Removes failoverd's copy of Aurora's snapshot. We assume that the original goes with its cluster."""

        def delete_remaining() -> None:
            listed = list_all("rds", region, "describe_db_cluster_snapshots", "DBClusterSnapshots")
            own = [snapshot for snapshot in listed if snapshot["DBClusterIdentifier"] == self.cluster_name(region)]
            for snapshot in own:
                name = snapshot["DBClusterSnapshotIdentifier"]
                if snapshot["SnapshotType"] == "manual":
                    with ignoring("InvalidDBClusterSnapshotState", "DBClusterSnapshotNotFound"):
                        client("rds", region).delete_db_cluster_snapshot(DBClusterSnapshotIdentifier=name)
                        say(f"deleting the snapshot {name} in {region}")
            if own:
                raise NotYet(f"{len(own)} snapshots of {self.cluster_name(region)} still exist")

        wait("the deletion of the cluster's snapshots", HOUR / 2, delete_remaining)

    def is_own_database(self, identifier: str) -> bool:
        """True for the instance of the stack, and for those that failoverd has renamed."""
        return identifier == self.name or identifier.startswith(f"{self.name}-retired-")

    def remove_databases(self, region: str) -> None:
        """Removes the instances before the stack, which does not know those that failoverd has created or renamed."""
        rds = client("rds", region)

        def delete_remaining() -> None:
            remaining = {
                instance["DBInstanceIdentifier"]: instance
                for instance in list_all("rds", region, "describe_db_instances", "DBInstances")
                if self.is_own_database(instance["DBInstanceIdentifier"])
                and instance.get("DBSubnetGroup", {}).get("DBSubnetGroupName") == self.name
            }
            for identifier, instance in remaining.items():
                # RDS refuses while it renames or modifies an instance. The next round tries again.
                with ignoring("InvalidDBInstanceState", "InvalidDBClusterState", "DBInstanceNotFound"):
                    if instance.get("DeletionProtection"):
                        rds.modify_db_instance(DBInstanceIdentifier=identifier, DeletionProtection=False)
                    elif instance["DBInstanceStatus"] != "deleting":
                        rds.delete_db_instance(
                            DBInstanceIdentifier=identifier, SkipFinalSnapshot=True, DeleteAutomatedBackups=True
                        )
                        say(f"deleting the instance {identifier} in {region}")
            if remaining:
                raise NotYet(f"{', '.join(remaining)} still exist")

        wait("the deletion of the instances", HOUR, delete_remaining)

    def remove_fence_group(self, region: str) -> None:
        """Other VPCs may have a group of the same name, which is not the sandbox's."""
        vpc = self.outputs(region).get("Vpc")
        if vpc is None:
            return
        filters = [{"Name": "vpc-id", "Values": [vpc]}, {"Name": "group-name", "Values": [FENCE_GROUP]}]

        def delete_remaining() -> None:
            for group in list_all("ec2", region, "describe_security_groups", "SecurityGroups", Filters=filters):
                # The network interfaces of a deleted instance stay for a while.
                with ignoring("DependencyViolation", "InvalidGroup.NotFound"):
                    client("ec2", region).delete_security_group(GroupId=group["GroupId"])
                    say(f"deleting the security group {FENCE_GROUP} of {vpc} in {region}")
                raise NotYet(f"{group['GroupId']} still exists")

        wait("the deletion of the fence's security group", HOUR / 4, delete_remaining)

    def remove_stack(self, region: str) -> None:
        if self.stack(region) is None:
            return
        say(f"deleting the stack {self.name} in {region}")
        client("cloudformation", region).delete_stack(StackName=self.name)

        def check() -> None:
            stack = self.stack(region)
            if stack and stack["StackStatus"] == "DELETE_FAILED":
                raise Failure(self.stack_errors(region))
            if stack:
                raise NotYet(stack["StackStatus"])

        wait("the deletion of the stack", HOUR, check)

    def remove_backups(self, region: str) -> None:
        """Removes the snapshots that failoverd has taken, and the automated backups that outlive an instance."""
        rds = client("rds", region)

        def list_own(operation: str, key: str, **parameters: str) -> list[Any]:
            listed = list_all("rds", region, operation, key, **parameters)
            return [item for item in listed if self.is_own_database(item["DBInstanceIdentifier"])]

        def delete_remaining() -> None:
            snapshots = list_own("describe_db_snapshots", "DBSnapshots", SnapshotType="manual")
            for snapshot in snapshots:
                with ignoring("InvalidDBSnapshotState", "DBSnapshotNotFound"):
                    rds.delete_db_snapshot(DBSnapshotIdentifier=snapshot["DBSnapshotIdentifier"])
                    say(f"deleting the snapshot {snapshot['DBSnapshotIdentifier']} in {region}")
            backups = list_own("describe_db_instance_automated_backups", "DBInstanceAutomatedBackups")
            retained = [backup for backup in backups if backup["Status"] == "retained"]
            for backup in retained:
                with ignoring("InvalidDBInstanceAutomatedBackupState", "DBInstanceAutomatedBackupNotFound"):
                    rds.delete_db_instance_automated_backup(DbiResourceId=backup["DbiResourceId"])
            if snapshots or retained:
                raise NotYet(f"{len(snapshots)} snapshots and {len(retained)} automated backups still exist")

        wait("the deletion of the backups", HOUR / 2, delete_remaining)
