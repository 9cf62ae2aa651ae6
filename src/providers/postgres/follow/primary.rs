//! Reads the state of the new primary that a standby is to follow.

use std::time::{Duration, Instant};

use crate::postgres::PostgresFollow;
use crate::postgres::client::{Session, connect};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// Interval for polling the control file when the role may not request a checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Selects whether the last checkpoint is on the current timeline.
const HAS_CHECKPOINT: &str = "SELECT (timeline_id = ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int)::text \
    FROM pg_control_checkpoint()";

/// The WAL state of the new primary.
pub(super) struct PrimaryState {
    /// The timeline, formatted as in `pg_stat_wal_receiver`.
    pub timeline: String,
    /// The current WAL position, in bytes.
    pub position: u64,
    /// The slot that it used while it was a standby, or empty if it had none.
    pub former_slot: String,
}

impl PrimaryState {
    /// Reads the state from the source server.
    pub(super) async fn fetch(params: &PostgresFollow, deadline: Instant) -> Result<Self, Failure> {
        let session = connect(&params.source, params.ca_file.as_deref(), deadline).await?;
        if session.is_in_recovery(deadline).await? {
            return Err(Failure::refused("the source is in recovery: it is not a primary"));
        }
        let sql = "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int::text, \
                   (pg_current_wal_lsn() - '0/0'::pg_lsn)::text, current_setting('primary_slot_name')";
        let row: Vec<String> = session.query_row(sql, deadline).await?.into_iter().flatten().collect();
        let [timeline, position, former_slot] = row.as_slice() else {
            return Err(Failure::unknown("postgres: the source does not report its WAL position"));
        };
        let position = position.parse().map_err(|_| Failure::unknown("postgres: a position that is not a number"))?;
        Ok(Self { timeline: timeline.clone(), position, former_slot: former_slot.clone() })
    }
}

/// Ensures that the source has had a checkpoint since its promotion. `pg_rewind` reads the source's timeline from its
/// control file, which shows the old timeline until the first checkpoint finishes, possibly minutes later. It would
/// then find no divergence, and the old primary would never stream again.
/// <https://www.postgresql.org/docs/current/app-pgrewind.html> (Warnings)
pub(super) async fn ensure_checkpoint(
    context: &ActionContext,
    session: &Session,
    deadline: Instant,
) -> ActionResult<()> {
    // Another one could recycle WAL that the rewound server needs.
    if session.query_value(HAS_CHECKPOINT, deadline).await? == "true" {
        return Ok(());
    }
    let permit = context.acquire_permit()?;
    match session.execute(permit, "CHECKPOINT", deadline).await.map_err(WriteFailure::preparatory) {
        Ok(_) => Ok(()),
        // CHECKPOINT needs `pg_checkpoint` (PostgreSQL 15 or later) or a superuser. Without it, wait for the automatic
        // one.
        Err(failure) if failure.kind == FailureKind::Denied => Ok(wait_for_checkpoint(session, deadline).await?),
        Err(failure) => Err(failure.into()),
    }
}

/// Waits for a checkpoint on the current timeline.
async fn wait_for_checkpoint(session: &Session, deadline: Instant) -> Result<(), Failure> {
    while session.query_value(HAS_CHECKPOINT, deadline).await? != "true" {
        if Instant::now() + POLL_INTERVAL >= deadline {
            return Err(Failure::retryable(
                "the source has had no checkpoint since it was promoted, without which nothing can be rewound; grant \
                 pg_checkpoint to failoverd's role there",
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the OID and the location of each of the source's tablespaces.
pub(super) async fn tablespaces(params: &PostgresFollow, deadline: Instant) -> Result<Vec<(String, String)>, Failure> {
    let sql = "SELECT coalesce(json_agg(ARRAY[oid::text, pg_tablespace_location(oid)]), '[]') FROM pg_tablespace \
               WHERE pg_tablespace_location(oid) LIKE '/%'";
    let list = connect(&params.source, params.ca_file.as_deref(), deadline).await?.query_value(sql, deadline).await?;
    serde_json::from_str(&list).map_err(|_| Failure::unknown("postgres: the source does not list its tablespaces"))
}
