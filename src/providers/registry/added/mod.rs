//! The actions, probes and receivers, and the further keys of released ones, that no released type holds.
//!
//! Each is one row here. `examples.rs` shows a new one of each sort, and [`PostgresRecovery`] further keys.

#[cfg(feature = "test-support")]
mod examples;
#[allow(dead_code, reason = "only the examples have rows of some sorts")]
pub(super) mod rows;

use std::sync::LazyLock;

use self::rows::ProbeRow;
use self::rows::{ActionRow, Rows};
use crate::aws::rds::{RdsFenceWithLogin, RdsPointInTimeInDrill, RdsRemoveCopy, RdsRestoreCopy, RdsSnapshotInDrill};
use crate::copies::settings::{PostgresCompareRows, PostgresRemoveCopy, PostgresRestoreCopy, PostgresReturnRows};
use crate::postgres::PostgresRecovery;
use crate::redis::sentinel::AnnouncedProbe;
use crate::sdk::config::additions::Added;
use crate::sdk::config::additions::Addition;

pub(super) static ADDED: LazyLock<Rows> = LazyLock::new(|| {
    let rows = Rows {
        actions: vec![
            ActionRow::keys::<PostgresRecovery>("postgres.restore_point_in_time", &["live", "ca_file"]),
            ActionRow::keys::<RdsFenceWithLogin>("rds.fence", &["url", "ca_file"]),
            ActionRow::keys::<RdsSnapshotInDrill>("rds.restore_snapshot", &["discard"]),
            ActionRow::keys::<RdsPointInTimeInDrill>("rds.restore_point_in_time", &["discard"]),
            ActionRow::new::<RdsRestoreCopy>(
                "rds.restore_copy",
                "Restores a point in time into an instance that belongs to the run.",
                RdsRestoreCopy::OUTPUTS,
                &[],
            ),
            ActionRow::new::<RdsRemoveCopy>("rds.remove_copy", "Deletes such an instance.", &[], &[]),
            ActionRow::new::<PostgresRestoreCopy>(
                "postgres.restore_copy",
                "Restores a point in time with the owner's tool, into a server that belongs to the run.",
                PostgresRestoreCopy::OUTPUTS,
                &[],
            ),
            ActionRow::new::<PostgresCompareRows>(
                "postgres.compare_rows",
                "Counts the rows that are missing, changed and new since such a copy.",
                PostgresCompareRows::OUTPUTS,
                &[],
            ),
            ActionRow::new::<PostgresReturnRows>(
                "postgres.return_rows",
                "Brings rows back from such a copy.",
                PostgresReturnRows::OUTPUTS,
                &[],
            ),
            ActionRow::new::<PostgresRemoveCopy>("postgres.remove_copy", "Stops and deletes such a copy.", &[], &[]),
        ],
        probes: vec![ProbeRow::of::<AnnouncedProbe>("sentinel", Added::Keys(&["master", "sentinels"]))],
        receivers: vec![],
    };
    #[cfg(feature = "test-support")]
    let rows = examples::add_if_requested(rows);
    rows
});

/// Returns the place and the type of each row, for the loader.
#[doc(hidden)]
pub fn additions() -> impl Iterator<Item = &'static Addition> {
    let actions = ADDED.actions.iter().map(|row| &row.addition);
    let probes = ADDED.probes.iter().map(|row| &row.addition);
    actions.chain(probes).chain(ADDED.receivers.iter().map(|row| &row.addition))
}
