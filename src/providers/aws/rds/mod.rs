//! Amazon RDS and Aurora.

mod api;
mod backups;
mod cluster;
mod dependents;
mod differences;
mod encryption;
mod events;
pub mod instance;
pub(crate) mod listing;
mod parameters;
mod part;
mod placement;
pub(crate) mod probe;
mod probe_settings;
mod quotas;
mod reconcile;
mod settings;
mod status;
mod tags;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::{AuroraPart, RdsPart};
pub use probe_settings::RdsProbe;
pub use settings::cluster::{RdsPromoteCluster, RdsRestoreCluster};
pub use settings::cluster_failover::{RdsFailoverCluster, RdsFailoverGlobalCluster, RdsSwitchoverGlobalCluster};
pub(crate) use settings::copy::{RdsPointInTimeInDrill, RdsRemoveCopy, RdsRestoreCopy, RdsSnapshotInDrill};
pub use settings::fence::RdsFence;
pub(crate) use settings::fence::RdsFenceWithLogin;
pub use settings::instance::{RdsCreateReadReplica, RdsFailover, RdsStop};
pub use settings::promote::{RdsPromoteReadReplica, RdsSwitchoverReadReplica};
pub use settings::rejoin::{RdsRejoin, RdsRejoinCluster, RdsWaitReplica};
pub use settings::restore::{RdsRestorePointInTime, RdsRestoreSnapshot, RdsRestored};
pub use settings::scale::RdsScaleCluster;
pub use settings::snapshot::RdsSnapshot;

actions! {
    /// Amazon RDS and Aurora.
    RdsAction {
        /// Promotes a read replica to a standalone DB instance.
        PromoteReadReplica(RdsPromoteReadReplica) = "rds.promote_read_replica"
            => [Promotes, SourceInstance("replica_of")],
        /// Fails over a Multi-AZ instance to its standby.
        Failover(RdsFailover) = "rds.failover",
        /// Restores a snapshot into a new instance.
        RestoreSnapshot(RdsRestoreSnapshot) = "rds.restore_snapshot" => [Restores(Backup::Snapshot)],
        /// Restores the state at a point in time into a new instance.
        RestorePointInTime(RdsRestorePointInTime) = "rds.restore_point_in_time" => [Restores(Backup::PointInTime)],
        /// Stops an instance, so that it accepts no writes.
        Stop(RdsStop) = "rds.stop",
        /// Creates a read replica.
        CreateReadReplica(RdsCreateReadReplica) = "rds.create_read_replica"
            => [SourceInstance("source"), NeedsLocalSource],
        /// Makes an instance the writer of its DB cluster.
        FailoverCluster(RdsFailoverCluster) = "rds.failover_cluster" => [NamesCluster],
        /// Promotes a secondary cluster of a global database when the primary is lost. Can lose data.
        FailoverGlobalCluster(RdsFailoverGlobalCluster) = "rds.failover_global_cluster" => [NamesCluster],
        /// Promotes a secondary cluster of a healthy global database. Loses no data.
        SwitchoverGlobalCluster(RdsSwitchoverGlobalCluster) = "rds.switchover_global_cluster" => [NamesCluster],
        /// Detaches a secondary Aurora cluster, or promotes a read-replica cluster. Can lose data.
        PromoteCluster(RdsPromoteCluster) = "rds.promote_cluster" => [Promotes, NamesCluster],
        /// Restores an Aurora cluster from a snapshot or to a point in time.
        RestoreCluster(RdsRestoreCluster) = "rds.restore_cluster" => [Restores(Backup::Cluster), NamesCluster],
        /// Cuts an instance off from its clients, so that it accepts no writes.
        Fence(RdsFence) = "rds.fence" => [Fences],
        /// Swaps the roles of an Oracle read replica and its healthy primary. Loses no data.
        SwitchoverReadReplica(RdsSwitchoverReadReplica) = "rds.switchover_read_replica"
            => [Promotes, SourceInstance("replica_of")],
        /// Adds or resizes instances of an Aurora cluster, or raises its serverless capacity.
        ScaleCluster(RdsScaleCluster) = "rds.scale_cluster" => [NamesCluster],
        /// Saves a former primary in a snapshot, and replaces it by a read replica with the same identifier.
        Rejoin(RdsRejoin) = "rds.rejoin",
        /// Waits until a former primary cluster is a secondary of its global database, and keeps Aurora's snapshot of it.
        RejoinCluster(RdsRejoinCluster) = "rds.rejoin_cluster" => [NamesCluster],
        /// Waits until a read replica has all writes of its source.
        WaitReplica(RdsWaitReplica) = "rds.wait_replica" => [SourceInstance("replica_of")],
        /// Takes a snapshot of an instance, and deletes those that have expired.
        Snapshot(RdsSnapshot) = "rds.snapshot",
    }
}

/// Builds an `rds.*` action.
pub(crate) fn build(action: RdsAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        RdsAction::PromoteReadReplica(params) => Box::new(instance::promote::PromoteReadReplica::new(params, clients)),
        RdsAction::SwitchoverReadReplica(params) => {
            Box::new(instance::promote::PromoteReadReplica::switchover(params, clients))
        }
        RdsAction::Fence(params) => Box::new(instance::fence::Fence { params, clients, login: None }),
        RdsAction::Rejoin(params) => Box::new(instance::rejoin::Rejoin::new(params, clients)),
        RdsAction::RejoinCluster(params) => Box::new(cluster::rejoin::RejoinCluster { params, clients }),
        RdsAction::WaitReplica(params) => {
            Box::new(instance::wait_replica::WaitReplica { params, clients, started: jiff::Timestamp::now() })
        }
        RdsAction::ScaleCluster(params) => {
            params.validate_change().map_err(ParameterError::provider)?;
            Box::new(cluster::scale::ScaleCluster { params, clients })
        }
        RdsAction::Failover(params) => Box::new(instance::failover::Failover::new(params, clients)),
        RdsAction::RestoreSnapshot(params) => Box::new(instance::restore::Restore::snapshot(params, clients)?),
        RdsAction::RestorePointInTime(params) => Box::new(instance::restore::Restore::point_in_time(params, clients)?),
        RdsAction::PromoteCluster(params) => Box::new(cluster::promote::PromoteCluster { params, clients }),
        RdsAction::RestoreCluster(params) => {
            params.validate_capacity().map_err(ParameterError::provider)?;
            Box::new(cluster::restore::RestoreCluster { params, clients })
        }
        RdsAction::Snapshot(params) => Box::new(instance::snapshot::Snapshot { params, clients }),
        RdsAction::Stop(params) => Box::new(instance::stop::Stop::new(params, clients)),
        RdsAction::CreateReadReplica(params) => {
            Box::new(instance::create_replica::CreateReadReplica::new(params, clients))
        }
        RdsAction::FailoverCluster(params) => Box::new(cluster::failover::FailoverCluster::new(params, clients)),
        RdsAction::FailoverGlobalCluster(params) => {
            Box::new(cluster::global::MoveGlobalCluster::failover(params, clients)?)
        }
        RdsAction::SwitchoverGlobalCluster(params) => {
            Box::new(cluster::global::MoveGlobalCluster::switchover(params, clients))
        }
    })
}
