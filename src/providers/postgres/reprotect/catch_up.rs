//! `postgres.catch_up`.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::settings::PostgresCatchUp;
use crate::postgres::client::{Session, connect};
use crate::postgres::replication::held::HeldPrimary;
use crate::postgres::replication::synchronous::StandbyNames;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline, refuse_read_only};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use kernel::model::{Applied, Observed, Verified};

/// The time in which a standby that is close reaches its primary's position.
const MAX_LAG: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Selects whether a fenced primary has WAL that is not on disk, and therefore not sent.
const HAS_UNFLUSHED: &str = "SELECT (current_setting('default_transaction_read_only') = 'on' \
                             AND pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn())::text";
/// Flushes the WAL with a commit that leaves nothing in any schema.
const FLUSH: &str = "BEGIN READ WRITE; SET LOCAL synchronous_commit = local; \
                     SELECT pg_logical_emit_message(true, 'failoverd', 'flush'); COMMIT";
const PRIMARY_POSITION: &str = "SELECT (pg_current_wal_flush_lsn() - '0/0'::pg_lsn)::text";
const STANDBY_POSITION: &str = "SELECT (CASE WHEN current_setting('recovery_min_apply_delay') = '0' \
    THEN pg_last_wal_replay_lsn() ELSE greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) END \
    - '0/0'::pg_lsn)::text";

/// Waits until a standby is close behind its primary.
pub(crate) struct CatchUp(pub(crate) PostgresCatchUp);

/// Returns the reason why `standby` does not stream the timeline of `primary`, if there is one.
pub(crate) async fn replication_problem(
    standby: &Session,
    primary: &Session,
    deadline: Instant,
) -> Result<Option<&'static str>, Failure> {
    let on_primary = "SELECT CASE WHEN pg_is_in_recovery() THEN '' ELSE system_identifier || ' ' || \
                      ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END FROM pg_control_system()";
    let on_standby = "SELECT coalesce((SELECT system_identifier || ' ' || received_tli \
                      FROM pg_control_system(), pg_stat_wal_receiver WHERE status = 'streaming'), '')";
    let (expected, actual) =
        tokio::try_join!(primary.query_value(on_primary, deadline), standby.query_value(on_standby, deadline))?;
    Ok(match (expected.as_str(), actual.as_str()) {
        ("", _) => Some("the source is not a primary"),
        (_, "") => Some("it does not stream from any server"),
        _ if expected != actual => Some("it streams another cluster or timeline than that of the primary"),
        _ => None,
    })
}

/// Checks that `standby` reaches the current position of `primary` within [`MAX_LAG`].
pub(crate) async fn wait_for_standby(
    standby: &Session,
    primary: &Session,
    deadline: Instant,
) -> Result<Verified, Failure> {
    if let Some(problem) = replication_problem(standby, primary, deadline).await? {
        return Ok(Verified::NotYet { evidence: problem.into() });
    }
    if primary.query_value(HAS_UNFLUSHED, deadline).await? == "true" {
        primary.query(FLUSH, deadline).await?;
    }
    let goal = primary.query_count(PRIMARY_POSITION, deadline).await?;
    let give_up = Instant::now() + MAX_LAG;
    loop {
        let behind = goal.saturating_sub(standby.query_count(STANDBY_POSITION, deadline).await?);
        if behind == 0 {
            return Ok(Verified::yes(format!("it has reached the primary's position {goal}")));
        }
        if Instant::now() >= give_up {
            return Ok(Verified::NotYet { evidence: format!("it is {behind} bytes behind") });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Checks that `standby` has all the WAL of a primary that was restarted in recovery. The shutdown has sent it, so the
/// standby need not have reconnected.
async fn compare_with_held(
    standby: &Session,
    primary: &Session,
    held: HeldPrimary,
    deadline: Instant,
) -> Result<Verified, Failure> {
    let not_yet = |evidence: String| Ok(Verified::NotYet { evidence });
    if !held.is_fenced {
        return not_yet("the source has restarted, and may take writes again".into());
    }
    let sql = "SELECT concat_ws(' ', pg_is_in_recovery(), system_identifier, \
        (SELECT max(left(name, 8)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$')) FROM pg_control_system()";
    if standby.query_value(sql, deadline).await? != primary.query_value(sql, deadline).await? {
        return not_yet("it is not a standby on the timeline of the primary".into());
    }
    match held.position.saturating_sub(standby.query_count(STANDBY_POSITION, deadline).await?) {
        0 => Ok(Verified::yes(format!("it has reached {}, the end of the fenced primary's WAL", held.position))),
        behind => not_yet(format!("it is {behind} bytes behind")),
    }
}

/// True if a client that asks for `READ WRITE` gets no acknowledgement. Its commit leaves nothing in any schema.
async fn is_commit_held(primary: &Session, client: Session, deadline: Instant) -> Result<bool, Failure> {
    let pid = client.query_count("SELECT pg_backend_pid()::text", deadline).await?;
    let write = "BEGIN READ WRITE; SET LOCAL synchronous_commit = on; \
        SELECT pg_logical_emit_message(true, 'failoverd', 'fence'); COMMIT";
    let waiting = format!("SELECT FROM pg_stat_activity WHERE pid = {pid} AND wait_event = 'SyncRep'");
    let watch = async {
        while primary.query(&waiting, deadline).await?.returned == 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    };
    let is_held = tokio::select! {
        acknowledged = client.query(write, deadline) => acknowledged.map(|_| false),
        is_held = watch => is_held,
    };
    client.cancel(MAX_LAG).await;
    is_held
}

impl TryAction for CatchUp {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the WAL positions".into() })
    }

    async fn try_apply(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(refuse_read_only())
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (deadline, ca_file) = (call_deadline(context, READ_TIMEOUT), self.0.ca_file.as_deref());
        let (primary, standby) =
            tokio::try_join!(connect(&self.0.source, ca_file, deadline), connect(&self.0.url, ca_file, deadline))?;
        if primary.is_in_recovery(deadline).await? {
            if let Some(held) = HeldPrimary::fetch(&primary, deadline).await? {
                return Ok(compare_with_held(&standby, &primary, held, deadline).await?);
            }
        } else if StandbyNames::fetch(&primary, deadline).await?.is_fenced()
            && !is_commit_held(&primary, connect(&self.0.source, ca_file, deadline).await?, deadline).await?
        {
            return Ok(Verified::NotYet { evidence: "the fenced primary still acknowledges commits".into() });
        }
        Ok(wait_for_standby(&standby, &primary, deadline).await?)
    }
}
