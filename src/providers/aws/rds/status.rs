//! Interprets the description of an instance or cluster: its status, its role and its replication.

use aws_sdk_rds::types::{DbCluster, DbInstance};

use crate::sdk::config::values::arn::region_from_arn;

const READ_REPLICATION: &str = "read replication";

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

/// True if RDS is doing something that can interrupt the database, and that ends by itself.
pub(crate) fn is_repairing(status: &str) -> bool {
    match status {
        "backtracking" | "rebooting" | "starting" => true,
        "delete-precheck" | "storage-initialization" => false,
        _ => availability(status) == Availability::Changing,
    }
}

/// True if an instance in this status will never become available.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/accessing-monitoring.html>
pub(crate) fn is_unrecoverable(status: &str) -> bool {
    matches!(status, "deleting" | "failed" | "restore-error" | "inaccessible-encryption-credentials")
        || status.starts_with("incompatible-")
}

pub(crate) fn instance_status(instance: &DbInstance) -> &str {
    instance.db_instance_status().unwrap_or("unknown")
}

pub(crate) fn cluster_status(db_cluster: &DbCluster) -> &str {
    db_cluster.status().unwrap_or("unknown")
}

pub(crate) fn has_writer(db_cluster: &DbCluster) -> bool {
    db_cluster.db_cluster_members().iter().any(|member| member.is_cluster_writer() == Some(true))
}

/// Returns the instance or cluster that a replica replicates from.
pub(crate) fn replication_source(db_instance: &DbInstance) -> Option<&str> {
    let sources = [
        db_instance.read_replica_source_db_instance_identifier(),
        db_instance.read_replica_source_db_cluster_identifier(),
    ];
    sources.into_iter().flatten().find(|source| !source.is_empty())
}

/// Returns the cluster that an instance belongs to: Aurora, or Multi-AZ with readable standbys.
pub(crate) fn parent_cluster(db_instance: &DbInstance) -> Option<&str> {
    db_instance.db_cluster_identifier().filter(|cluster| !cluster.is_empty())
}

/// True if two names refer to the same instance. A source in another region is given as an ARN, one in the same region
/// as an identifier, and identifiers are case-insensitive. `expected` may also be `REGION:IDENTIFIER`.
pub(crate) fn is_same_instance(expected: &str, actual: &str) -> bool {
    if expected.starts_with("arn:") && actual.starts_with("arn:") {
        return expected.eq_ignore_ascii_case(actual);
    }
    if !expected.starts_with("arn:")
        && let Some((region, _)) = expected.split_once(':')
        && region_from_arn(actual, "rds", "db:").is_some_and(|actual| actual != region)
    {
        return false;
    }
    let name = |text: &str| text.rsplit(':').next().unwrap_or_default().to_ascii_lowercase();
    name(expected) == name(actual)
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
        let problem = self.problem(name)?;
        if !matches!(self, Self::Ended(_)) {
            return None;
        }
        Some(format!("{problem}: restart the replication, or promote it yourself and retry the step"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unrecognised_status_is_undocumented() {
        assert_eq!(availability("available"), Availability::Serving);
        assert_eq!(availability("modifying"), Availability::Changing);
        assert_eq!(availability("storage-full"), Availability::Unavailable);
        for status in ["", "incompatible-option-group", "thinking"] {
            assert_eq!(availability(status), Availability::Undocumented, "{status}");
        }
    }

    #[test]
    fn source_matches_by_identifier_or_arn() {
        let arn = "arn:aws:rds:us-east-1:123456789012:db:shop";
        assert!(is_same_instance("shop", "shop"));
        assert!(is_same_instance("Shop", "shop"));
        assert!(is_same_instance("shop", arn));
        assert!(is_same_instance(arn, arn));
        assert!(is_same_instance(arn, "shop"));
        assert!(!is_same_instance("shop", "shop-2"));
        assert!(!is_same_instance("shop", "arn:aws:rds:us-east-1:123456789012:db:shop-2"));
        assert!(!is_same_instance(arn, "arn:aws:rds:eu-west-1:123456789012:db:shop"));
        assert!(!is_same_instance("", arn));
        assert!(is_same_instance("us-east-1:shop", arn) && !is_same_instance("eu-west-1:shop", arn));
    }
}
