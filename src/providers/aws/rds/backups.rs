//! Helpers for selecting a backup: snapshot types, restore times, and the time of the data in a snapshot. For a copy,
//! `SnapshotCreateTime` is only the time of copying.

use crate::sdk::failure::Failure;
use aws_sdk_rds::types::{DbClusterSnapshot, DbSnapshot};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use model::parse_time;

/// Maximum number of pages of snapshots that are read, at 100 per page. By default RDS allows 100 manual snapshots.
pub(crate) const MAX_SNAPSHOT_PAGES: usize = 20;

/// Returns the snapshot types to query. `None` lists an instance's manual and automated snapshots. AWS Backup snapshots
/// are listed only on request, and an automated one is found by name only if its type is given.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeDBSnapshots.html>
pub(crate) fn snapshot_types(snapshot: &str, is_newest: bool) -> Vec<Option<&'static str>> {
    match snapshot.rsplit("snapshot:").next().unwrap_or_default() {
        _ if is_newest => vec![None, Some("awsbackup")],
        name if name.starts_with("rds:") => vec![Some("automated")],
        name if name.starts_with("awsbackup:") => vec![Some("awsbackup")],
        _ => vec![None],
    }
}

/// A `restore_time` that is neither a timestamp nor `latest`.
#[derive(Debug, thiserror::Error)]
#[error("{value:?} is not a point in time like 2026-11-01T03:30:00Z")]
pub(crate) struct InvalidRestoreTime {
    value: String,
}

impl From<InvalidRestoreTime> for Failure {
    fn from(error: InvalidRestoreTime) -> Self {
        Self::refused(error.to_string())
    }
}

/// Parses a restore time. `latest` yields `None`.
pub(crate) fn parse_restore_time(text: &str) -> Result<Option<Timestamp>, InvalidRestoreTime> {
    match text {
        "latest" => Ok(None),
        text => parse_time(text).map(Some).map_err(|_| InvalidRestoreTime { value: text.to_owned() }),
    }
}

pub(crate) fn to_timestamp(time: &aws_sdk_rds::primitives::DateTime) -> Option<Timestamp> {
    Timestamp::from_second(time.secs()).ok()
}

/// Returns the earliest time that RDS reports. For a snapshot of a lagging replica, that is the time of the newest
/// transaction. Returns `None` for a copy that reports only the time of copying.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DBSnapshot.html>
pub(crate) fn instance_data_time(snapshot: &DbSnapshot) -> Option<Timestamp> {
    let data_times = [snapshot.snapshot_database_time(), snapshot.original_snapshot_create_time()];
    let is_copy = snapshot.source_db_snapshot_identifier().is_some_and(|source| !source.is_empty());
    if is_copy && data_times == [None, None] {
        return None;
    }
    data_times.into_iter().chain([snapshot.snapshot_create_time()]).flatten().filter_map(to_timestamp).min()
}

/// Returns the time of a cluster snapshot's data. RDS reports no original time, but an automated snapshot has it in its
/// name, which a copy refers to: `rds:shop-2026-11-01-03-30`.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DBClusterSnapshot.html>
pub(crate) fn cluster_data_time(snapshot: &DbClusterSnapshot) -> Option<Timestamp> {
    let time_in_name = snapshot.source_db_cluster_snapshot_arn().and_then(|arn| {
        let (_, name) = arn.split_once(":cluster-snapshot:rds:")?;
        let time = name.get(name.len().checked_sub("2026-11-01-03-30".len())?..)?;
        Offset::UTC.to_timestamp(DateTime::strptime("%Y-%m-%d-%H-%M", time).ok()?).ok()
    });
    time_in_name.into_iter().chain(snapshot.snapshot_create_time().and_then(to_timestamp)).min()
}

#[cfg(test)]
mod tests {
    use aws_sdk_rds::primitives::DateTime;

    use super::*;

    #[test]
    fn copy_is_as_old_as_its_data() {
        let at = DateTime::from_secs;
        let copy = DbSnapshot::builder().snapshot_create_time(at(900)).source_db_snapshot_identifier("original");
        assert_eq!(instance_data_time(&copy.clone().build()), None);
        let copy = copy.original_snapshot_create_time(at(500));
        assert_eq!(instance_data_time(&copy.clone().build()).map(Timestamp::as_second), Some(500));
        assert_eq!(
            instance_data_time(&copy.snapshot_database_time(at(100)).build()).map(Timestamp::as_second),
            Some(100)
        );

        let copy = DbClusterSnapshot::builder().snapshot_create_time(at(900));
        for (name, seconds) in [("rds:shop-1970-01-01-00-02", 120), ("manual-1970-01-01-00-02", 900), ("rds:x", 900)] {
            let copy = copy.clone().source_db_cluster_snapshot_arn(format!("arn:aws:rds:r:1:cluster-snapshot:{name}"));
            assert_eq!(cluster_data_time(&copy.build()).map(Timestamp::as_second), Some(seconds), "{name}");
        }
    }
}
