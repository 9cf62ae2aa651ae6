//! Interprets the status of an instance or cluster, and of its replication.

use aws_sdk_rds::types::{DbCluster, DbInstance};

/// The availability of a database in a given status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    Serving,
    /// The database is serving, possibly with interruptions.
    Changing,
    Unavailable,
    /// AWS does not document whether the database serves in this status.
    Undocumented,
}

/// Classifies the status of an instance or cluster.
///
/// Based on the tables in
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/accessing-monitoring.html#Overview.DBInstance.Status> and
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/accessing-monitoring.html#Aurora.Status>.
pub(crate) fn availability(status: &str) -> Availability {
    match status {
        "available"
        | "backing-up"
        | "configuring-enhanced-monitoring"
        | "configuring-iam-database-auth"
        | "configuring-log-exports"
        | "storage-optimization"
        | "update-iam-db-auth" => Availability::Serving,
        "converting-to-vpc"
        | "delete-precheck"
        | "failing-over"
        | "maintenance"
        | "modifying"
        | "moving-to-vpc"
        | "promoting"
        | "renaming"
        | "resetting-master-credentials"
        | "storage-config-upgrade"
        | "storage-initialization"
        | "upgrading" => Availability::Changing,
        "backtracking"
        | "cloning-failed"
        | "creating"
        | "deleting"
        | "failed"
        | "inaccessible-encryption-credentials"
        | "inaccessible-encryption-credentials-recoverable"
        | "incompatible-network"
        | "incompatible-parameters"
        | "incompatible-restore"
        | "insufficient-capacity"
        | "migration-failed"
        | "rebooting"
        | "restore-error"
        | "starting"
        | "stopped"
        | "stopping"
        | "storage-full" => Availability::Unavailable,
        _ => Availability::Undocumented,
    }
}

/// True if the database works normally. That includes `backing-up`, its status during the first full backup after a
/// promotion or restore.
pub(crate) fn is_serving(status: &str) -> bool {
    availability(status) == Availability::Serving
}

/// The state of a read replica's replication. The replica itself stays `available` in all of them.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_ReadRepl.Monitoring.html>
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replication<'a> {
    /// Replication is running, or RDS reports no status.
    Running,
    /// Replication is not running, possibly because of the outage or as part of a recovery to a stop point.
    Interrupted(&'a str),
    /// Replication was stopped or terminated, at a time that RDS does not report.
    Ended(&'a str),
}

impl<'a> Replication<'a> {
    pub(crate) fn from_instance(instance: &'a DbInstance) -> Self {
        let info = instance.status_infos().iter().find(|info| info.status_type() == Some(READ_REPLICATION));
        info.map_or(Self::Running, |info| Self::new(info.status(), info.normal()))
    }

    pub(crate) fn from_cluster(cluster: &'a DbCluster) -> Self {
        let info = cluster.status_infos().iter().find(|info| info.status_type() == Some(READ_REPLICATION));
        info.map_or(Self::Running, |info| Self::new(info.status(), info.normal()))
    }

    fn new(status: Option<&'a str>, is_normal: Option<bool>) -> Self {
        match status.unwrap_or("unknown") {
            "replicating" => Self::Running,
            status @ ("terminated" | "stopped") => Self::Ended(status),
            status @ ("error" | "replication stop point reached") => Self::Interrupted(status),
            _ if is_normal == Some(true) => Self::Running,
            status => Self::Interrupted(status),
        }
    }

    /// Describes the problem with the replica `name`, unless it is replicating.
    pub(crate) fn problem(self, name: &str) -> Option<String> {
        match self {
            Self::Running => None,
            Self::Interrupted(status) | Self::Ended(status) => {
                Some(format!("the replication of {name} has the status `{status}`, so it lacks all writes since then"))
            }
        }
    }

    /// Returns the reason why a run must not promote the replica `name`, if any.
    pub(crate) fn promotion_blocker(self, name: &str) -> Option<String> {
        let problem = self.problem(name).filter(|_| matches!(self, Self::Ended(_)))?;
        Some(format!("{problem}: restart the replication, or promote it yourself and retry the step"))
    }
}

const READ_REPLICATION: &str = "read replication";
