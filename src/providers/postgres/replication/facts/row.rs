//! What the rows of a primary and of a standby have in common.

use std::collections::BTreeMap;

use crate::postgres::configuration::recovery::LIMITS;
use model::WallTime;

/// The values of a row by the names of their columns. A column that is missing reads as null.
pub(crate) type Row<'a> = &'a dyn Fn(&str) -> Option<&'a str>;

/// Returns the columns that both queries have.
///
/// `txid_current_snapshot` allocates no transaction ID and also works on a standby. PostgreSQL 12 lacks its newer name.
pub(super) fn common_columns() -> String {
    let limits = LIMITS.map(|(line, _)| format!("current_setting('{0}') AS {0}", line.name())).join(", ");
    format!(
        "txid_current_snapshot() AS snapshot, pg_last_wal_receive_lsn() AS received, \
         pg_last_wal_replay_lsn() AS replayed, \
         date_part('epoch', pg_last_xact_replay_timestamp()) AS replayed_commit, {limits}"
    )
}

pub(super) fn limits(row: Row<'_>) -> BTreeMap<String, u64> {
    LIMITS.into_iter().filter_map(|(line, _)| Some((line.name().to_owned(), row(line.name())?.parse().ok()?))).collect()
}

/// Returns the next transaction ID, and the number of earlier ones that have not finished.
pub(super) fn parse_snapshot(text: &str) -> Option<(u64, u64)> {
    let mut parts = text.split(':').skip(1);
    let next = parts.next()?.parse().ok()?;
    Some((next, parts.next()?.split_terminator(',').count() as u64))
}

pub(super) fn seconds(row: Row<'_>, column: &str) -> Option<f64> {
    row(column)?.parse().ok()
}

/// Converts seconds since 1970.
pub(super) fn wall_time(seconds: f64) -> WallTime {
    WallTime((seconds * 1000.0).round() as _)
}
