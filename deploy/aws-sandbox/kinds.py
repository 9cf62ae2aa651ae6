"""The two kinds of service that a sandbox can hold, and what differs between them."""

from sandbox import Sandbox


class Rds:
    """RDS for PostgreSQL with a read replica, and Auto Scaling groups."""

    name = "rds"
    engine = "postgres"
    database_class = "db.t4g.micro"
    promotion = "rds:PromoteReadReplica"

    def config(self, sandbox: Sandbox) -> str:
        """Returns the lines of the service that declare its database and its compute."""
        name = sandbox.name
        return f'database.rds = {{ instance = "{name}" }}\ncompute.autoscaling = {{ group = "{name}" }}'

    def is_primary(self, sandbox: Sandbox, region: str) -> bool:
        return not sandbox.database(region).get("ReadReplicaSourceDBInstanceIdentifier")

    def follows(self, sandbox: Sandbox, region: str, source: str) -> bool:
        """A replica counts only if it is encrypted, and runs with the sandbox's parameter group."""
        replica = sandbox.database(region)
        [group] = replica["DBParameterGroups"]
        has_group = group["DBParameterGroupName"].startswith(sandbox.name) and group["ParameterApplyStatus"] == "in-sync"
        is_alike = replica["StorageEncrypted"] and has_group
        followed = replica.get("ReadReplicaSourceDBInstanceIdentifier")
        return bool(is_alike and followed == sandbox.database(source)["DBInstanceArn"])


class Aurora:
    """An Aurora PostgreSQL global database, and ECS services on Fargate."""

    name = "aurora"
    engine = "aurora-postgresql"
    # A global database needs a memory-optimized class:
    # https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database.configuration.requirements.html
    database_class = "db.r6g.large"
    promotion = "rds:FailoverGlobalCluster"

    def config(self, sandbox: Sandbox) -> str:
        clusters = ", ".join(f'{region} = "{sandbox.cluster_name(region)}"' for region in sandbox.regions)
        return (
            f'database.aurora = {{ global_cluster = "{sandbox.name}", cluster = {{ {clusters} }} }}\n'
            f'compute.ecs = {{ cluster = "{sandbox.name}", service = "{sandbox.name}" }}'
        )

    def is_primary(self, sandbox: Sandbox, region: str) -> bool:
        return bool(sandbox.global_members(region).get(region, {}).get("IsWriter"))

    def follows(self, sandbox: Sandbox, region: str, source: str) -> bool:
        member = sandbox.global_members(source).get(region)
        if member is None or member.get("SynchronizationStatus") == "pending-resync":
            return False
        return self.is_primary(sandbox, source)


Kind = Rds | Aurora
KINDS: dict[str, Kind] = {Rds.name: Rds(), Aurora.name: Aurora()}
