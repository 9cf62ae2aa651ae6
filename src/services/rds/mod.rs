//! Amazon RDS and Aurora.

mod aurora;
mod aurora_settings;
mod cluster_settings;
mod failover;
mod fence;
mod fence_settings;
mod inherited;
mod instance_settings;
mod look;
pub(crate) mod probe;
mod probe_settings;
mod promote;
mod promote_cluster;
mod replica;
mod restore;
mod restore_cluster;
mod restore_settings;
mod scale_cluster;
mod scale_settings;
mod settings;
mod snapshot_age;
mod status;
mod stop;

use std::sync::Arc;

use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::action::family::actions;

pub use aurora_settings::{RdsFailoverCluster, RdsFailoverGlobalCluster, RdsSwitchoverGlobalCluster};
pub use cluster_settings::{RdsPromoteCluster, RdsRestoreCluster};
pub use fence_settings::RdsFence;
pub use instance_settings::{RdsCreateReadReplica, RdsFailover, RdsStop};
pub use probe_settings::RdsProbe;
pub use restore_settings::{RdsRestorePointInTime, RdsRestoreSnapshot, RdsRestored};
pub use scale_settings::RdsScaleCluster;
pub use settings::{RdsPromoteReadReplica, RdsSwitchoverReadReplica};

actions! {
    /// Amazon RDS and Aurora.
    RdsAction {
        /// Promotes a read replica to a standalone DB instance.
        PromoteReadReplica(RdsPromoteReadReplica) = "rds.promote_read_replica",
        /// Fails over a Multi-AZ instance to its standby.
        Failover(RdsFailover) = "rds.failover",
        /// Restores a snapshot into a new instance.
        RestoreSnapshot(RdsRestoreSnapshot) = "rds.restore_snapshot",
        /// Restores the state at a point in time into a new instance.
        RestorePointInTime(RdsRestorePointInTime) = "rds.restore_point_in_time",
        /// Stops an instance, so that it accepts no writes.
        Stop(RdsStop) = "rds.stop",
        /// Creates a read replica.
        CreateReadReplica(RdsCreateReadReplica) = "rds.create_read_replica",
        /// Makes an instance the writer of its DB cluster.
        FailoverCluster(RdsFailoverCluster) = "rds.failover_cluster",
        /// Promotes a secondary cluster of a global database when the primary is lost. Can lose data.
        FailoverGlobalCluster(RdsFailoverGlobalCluster) = "rds.failover_global_cluster",
        /// Promotes a secondary cluster of a healthy global database. Loses no data.
        SwitchoverGlobalCluster(RdsSwitchoverGlobalCluster) = "rds.switchover_global_cluster",
        /// Detaches a secondary Aurora cluster, or promotes a read-replica cluster. Can lose data.
        PromoteCluster(RdsPromoteCluster) = "rds.promote_cluster",
        /// Restores an Aurora cluster from a snapshot or to a point in time.
        RestoreCluster(RdsRestoreCluster) = "rds.restore_cluster",
        /// Cuts an instance off from its clients, so that it accepts no writes.
        Fence(RdsFence) = "rds.fence",
        /// Swaps the roles of an Oracle read replica and its healthy primary. Loses no data.
        SwitchoverReadReplica(RdsSwitchoverReadReplica) = "rds.switchover_read_replica",
        /// Adds or resizes instances of an Aurora cluster, or raises its serverless capacity.
        ScaleCluster(RdsScaleCluster) = "rds.scale_cluster",
    }
}

/// Builds an `rds.*` action.
pub fn build(action: RdsAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    Ok(match action {
        RdsAction::PromoteReadReplica(params) => Box::new(promote::PromoteReadReplica::new(params, clients)),
        RdsAction::SwitchoverReadReplica(params) => Box::new(promote::PromoteReadReplica::switchover(params, clients)),
        RdsAction::Fence(params) => Box::new(fence::Fence { params, clients }),
        RdsAction::ScaleCluster(params) => match params.validation_error() {
            Some((_, problem, fix)) => return Err(format!("{problem}: {fix}")),
            None => Box::new(scale_cluster::ScaleCluster { params, clients }),
        },
        RdsAction::Failover(params) => Box::new(failover::Failover::new(params, clients)),
        RdsAction::RestoreSnapshot(params) => Box::new(restore::Restore::snapshot(params, clients)?),
        RdsAction::RestorePointInTime(params) => Box::new(restore::Restore::point_in_time(params, clients)?),
        RdsAction::PromoteCluster(params) => Box::new(promote_cluster::PromoteCluster { params, clients }),
        RdsAction::RestoreCluster(params) => match params.capacity_error() {
            Some((_, _, problem, fix)) => return Err(format!("{problem}: {fix}")),
            None => Box::new(restore_cluster::RestoreCluster { params, clients }),
        },
        RdsAction::Stop(params) => Box::new(stop::Stop::new(params, clients)),
        RdsAction::CreateReadReplica(params) => Box::new(replica::CreateReadReplica::new(params, clients)),
        RdsAction::FailoverCluster(params) => Box::new(aurora::FailoverCluster::new(params, clients)),
        RdsAction::FailoverGlobalCluster(params) => Box::new(aurora::MoveGlobalCluster::failover(params, clients)?),
        RdsAction::SwitchoverGlobalCluster(params) => Box::new(aurora::MoveGlobalCluster::switchover(params, clients)),
    })
}
