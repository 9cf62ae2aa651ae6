"""Aurora clusters and global databases as AWS documents them, where moto is kinder or answers 500.

Each rule names its page below https://docs.aws.amazon.com/AmazonRDS/latest/.
"""

from moto.core.responses import ActionResult
from moto.rds.exceptions import (
    DBClusterNotFoundError,
    InvalidDBClusterStateFault,
    InvalidParameterCombination,
    RDSClientError,
)
from moto.rds.models import GlobalCluster, RDSBackend, rds_backends
from moto.rds.responses import RDSResponse

from honest_events import record
from settings import LOCK, later, then

ACCOUNT = "123456789012"
# The global databases whose next switchover is cancelled.
TO_CANCEL = set()


def failover_db_cluster(original):
    """APIReference/API_FailoverDBCluster.html: errors DBClusterNotFoundFault, InvalidDBClusterStateFault
    ("the requested operation can't be performed while the cluster is in this state"); it "promotes one
    of the Aurora Replicas" in the background.
    AuroraUserGuide/accessing-monitoring.html: the status is `failing-over` meanwhile.
    AuroraUserGuide/USER_Events.Messages.html: RDS-EVENT-0073 and RDS-EVENT-0071."""

    def failover(self, db_cluster_identifier, target_db_instance_identifier=None):
        cluster = self.clusters.get(db_cluster_identifier)
        if cluster is None:
            raise DBClusterNotFoundError(db_cluster_identifier)
        if cluster.status != "available":
            raise InvalidDBClusterStateFault(f"DBCluster {db_cluster_identifier} is {cluster.status}.")
        if cluster.engine == "mysql" and target_db_instance_identifier:
            raise InvalidParameterCombination("A target is not supported for Multi-AZ DB clusters of MySQL.")
        writer = cluster.writer
        original(self, db_cluster_identifier, target_db_instance_identifier)
        chosen = cluster.writer
        if writer is not None and chosen is not writer:
            chosen.is_cluster_writer, writer.is_cluster_writer = False, True
        cluster.status = "failing-over"
        record(cluster, "failover", f"Started cross AZ failover to DB instance: {chosen.db_instance_identifier}.")

        def finish():
            with LOCK:
                if cluster.status != "failing-over":
                    return
                if writer is not None:
                    writer.is_cluster_writer = False
                chosen.is_cluster_writer = True
                cluster.status = "available"
                record(cluster, "failover", f"Completed failover to DB instance: {chosen.db_instance_identifier}.")

        later("rds_cluster_failover", finish)
        return cluster

    return failover


def move(self, name, target, lossy):
    """APIReference/API_FailoverGlobalCluster.html and API_SwitchoverGlobalCluster.html: errors
    GlobalClusterNotFoundFault, DBClusterNotFoundFault, InvalidGlobalClusterStateFault,
    InvalidDBClusterStateFault. APIReference/API_FailoverState.html: `pending`, `switching-over`,
    `failing-over`, `cancelling`. A switchover "assumes that your global database is in a healthy
    state"; a failover does not ask after the old primary.
    AuroraUserGuide/aurora-global-database-upgrade.html: both clusters need the same engine version. The double knows
    none of the exceptions for patch levels, and the error's code is assumed."""
    found: GlobalCluster = self.global_backend.global_clusters.get(name)
    if found is None:
        raise RDSClientError("GlobalClusterNotFoundFault", f"Global cluster {name} not found")
    chosen = next((c for c in found.members if c.db_cluster_arn == target), None)
    if chosen is None:
        raise DBClusterNotFoundError(target)
    if chosen.is_writer or getattr(found, "failover_state", None):
        raise RDSClientError("InvalidGlobalClusterStateFault", f"{name} is not in a state to be moved there.")
    asked = [chosen] if lossy else found.members
    if any(cluster.status != "available" for cluster in asked):
        raise InvalidDBClusterStateFault("A cluster is not available.")
    word = "failing-over" if lossy else "switching-over"
    writer = next(c for c in found.members if c.is_writer)
    if chosen.engine_version != writer.engine_version:
        raise InvalidParameterCombination("The target cluster must have the same engine version as the primary.")
    is_cancelled = not lossy and name in TO_CANCEL
    if is_cancelled:
        TO_CANCEL.remove(name)
    found.status = word
    found.failover_state = {
        "Status": "pending",
        "FromDbClusterArn": writer.db_cluster_arn,
        "ToDbClusterArn": target,
        "IsDataLossAllowed": lossy,
    }

    def finish():
        with LOCK:
            if not is_cancelled:
                writer.is_writer, chosen.is_writer = False, True
            found.status, found.failover_state = "available", None

    def begin():
        with LOCK:
            found.failover_state["Status"] = "cancelling" if is_cancelled else word
        later("rds_global", finish)

    if is_cancelled:
        # Even without a delay, the answer to the request says `pending`.
        later("rds_global_pending", begin)
    else:
        then("rds_global_pending", begin)
    return ActionResult({"GlobalCluster": found})


def cancel_next_switchover(id):
    """APIReference/API_FailoverState.html: the clusters are verified while a move is `pending`, and return to their
    previous states while it is `cancelling`. We assume that the global database is `switching-over` during both."""
    TO_CANCEL.add(id)
    return {}


def failover_global_cluster(self):
    """APIReference/API_FailoverGlobalCluster.html: AllowDataLoss and Switchover exclude each other; the
    default is a switchover."""
    yes = {k: str(self.params.get(k, "false")).lower() == "true" for k in ("AllowDataLoss", "Switchover")}
    if all(yes.values()):
        raise InvalidParameterCombination("AllowDataLoss and Switchover exclude each other.")
    return move(
        self,
        self.params["GlobalClusterIdentifier"],
        self.params["TargetDbClusterIdentifier"],
        yes["AllowDataLoss"],
    )


def switchover_global_cluster(self):
    return move(
        self, self.params["GlobalClusterIdentifier"], self.params["TargetDbClusterIdentifier"], False
    )


def describe_global_clusters(self):
    """APIReference/API_DescribeGlobalClusters.html: only the one that is named; error
    GlobalClusterNotFoundFault."""
    name = self.params.get("GlobalClusterIdentifier")
    found = self.global_backend.describe_global_clusters()
    if name:
        found = [c for c in found if c.global_cluster_identifier == name.lower()]
        if not found:
            raise RDSClientError("GlobalClusterNotFoundFault", f"Global cluster {name} not found")
    return ActionResult({"GlobalClusters": found})


def remove_from_global_cluster(self):
    """APIReference/API_RemoveFromGlobalCluster.html: the cluster is named by its ARN, and stands alone afterwards.
    AuroraUserGuide/aurora-global-database-deleting.html: the primary goes last. The error's code is assumed."""
    found, arn = self.global_backend.global_clusters[self.params["GlobalClusterIdentifier"]], self.params["DbClusterIdentifier"]
    cluster = next((c for c in found.members if c.db_cluster_arn == arn), None)
    if cluster is None:
        raise DBClusterNotFoundError(arn)
    if cluster.is_writer and len(found.members) > 1:
        raise RDSClientError("InvalidGlobalClusterStateFault", "Remove the secondary clusters first.")
    cluster.status = "promoting"

    def finish():
        with LOCK:
            found.members.remove(cluster)
            cluster.status, cluster.global_cluster_identifier, cluster.replication_source_identifier = "available", None, None

    later("rds_global", finish)
    return ActionResult({"GlobalCluster": found})


def create_db_cluster(original):
    """APIReference/API_CreateDBCluster.html and API_RestoreDBClusterFromSnapshot.html: DBClusterAlreadyExistsFault."""

    def create(self, kwargs):
        if kwargs["db_cluster_identifier"] in self.clusters:
            raise RDSClientError("DBClusterAlreadyExistsFault", "DB Cluster already exists")
        return original(self, kwargs)

    return create


def modify_db_cluster(original):
    """APIReference/API_ModifyDBCluster.html: DBClusterNotFoundFault. We assume that a limit of
    ServerlessV2ScalingConfiguration that the request leaves out stays, and the code for a range that is reversed."""

    def modify(self, kwargs):
        cluster = self.clusters.get(kwargs["db_cluster_identifier"])
        if cluster is None:
            raise DBClusterNotFoundError(kwargs["db_cluster_identifier"])
        if change := kwargs.get("serverless_v2_scaling_configuration"):
            limits = {**(cluster.serverless_v2_scaling_configuration or {}), **change}
            if limits.get("min_capacity", 0) > limits.get("max_capacity", 0):
                raise InvalidParameterCombination("The minimum capacity must not be above the maximum.")
            kwargs["serverless_v2_scaling_configuration"] = limits
        cluster.iam_auth = kwargs.get("enable_iam_database_authentication", cluster.iam_auth)
        return original(self, kwargs)

    return modify


def delete_db_cluster(original):
    """APIReference/API_DeleteDBCluster.html: its automated backups go with it, and its manual snapshots stay."""

    def delete(self, *args, **kwargs):
        cluster = original(self, *args, **kwargs)
        for name, snapshot in list(self.cluster_snapshots.items()):
            if snapshot.snapshot_type == "automated" and snapshot.db_cluster_identifier == cluster.db_cluster_identifier:
                del self.cluster_snapshots[name]
        return cluster

    return delete


def set_cluster(region, id, status):
    """Puts a cluster into any status."""
    rds_backends[ACCOUNT][region].clusters[id].status = status
    return {}


def rejoin(region, id):
    """AuroraUserGuide/aurora-global-database-disaster-recovery.html: when the old primary's region is available again,
    Aurora takes a system snapshot of the old volume and adds the cluster back as a secondary."""
    backend = rds_backends[ACCOUNT][region]
    backend.clusters[id].status = "available"
    name = f"rds:unplanned-global-failover-{id}-{len(backend.cluster_snapshots)}"
    backend.create_db_cluster_snapshot(id, name, snapshot_type="automated")
    return {}


def set_version(region, id, version):
    """AuroraUserGuide/aurora-global-database-upgrade.html: a minor upgrade is made cluster by cluster."""
    rds_backends[ACCOUNT][region].clusters[id].engine_version = version
    return {}


def install():
    RDSBackend.modify_db_cluster = modify_db_cluster(RDSBackend.modify_db_cluster)
    RDSBackend.delete_db_cluster = delete_db_cluster(RDSBackend.delete_db_cluster)
    RDSBackend.create_db_cluster = create_db_cluster(RDSBackend.create_db_cluster)
    RDSBackend.failover_db_cluster = failover_db_cluster(RDSBackend.failover_db_cluster)
    RDSResponse.failover_global_cluster = failover_global_cluster
    RDSResponse.switchover_global_cluster = switchover_global_cluster
    RDSResponse.describe_global_clusters = describe_global_clusters
    RDSResponse.remove_from_global_cluster = remove_from_global_cluster
