//! `postgres.catch_up`.

use std::time::{Duration, Instant};

use super::fence_test::TestClient;
use super::settings::PostgresCatchUp;
use crate::postgres::client::{Session, connect, resume};
use crate::postgres::replication::checkpoint::shorten_restart;
use crate::postgres::replication::held::{FinalPosition, LINEAGE_QUERY, is_guarded};
use crate::postgres::replication::receiver::replication_problem;
use crate::postgres::replication::synchronous::StandbyNames;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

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

/// The time for which the agent's report saves a login to the restarted primary.
const REPORT_TTL: Duration = Duration::from_secs(3);
/// The time for which a checkpoint need not be repeated, if the standby has fallen behind meanwhile.
const CHECKPOINT_TTL: Duration = Duration::from_secs(30);

/// The final position as the agent has reported it, with the evidence of its fence.
pub(super) struct Reported {
    pub(super) end: FinalPosition,
    pub(super) at: Instant,
}

struct CheckpointedAt(Instant);

/// Waits until a standby is close behind its primary.
pub(crate) struct CatchUp(pub(crate) PostgresCatchUp);

/// Checks that `standby` reaches the current position of `primary` within [`MAX_LAG`].
pub(crate) async fn wait_for_standby(
    standby: &Session,
    primary: &Session,
    deadline: Instant,
) -> Result<Verified, Failure> {
    let (problem, has_unflushed, mut goal, mut reached) = tokio::join!(
        replication_problem(standby, primary, deadline),
        primary.query_value(HAS_UNFLUSHED, deadline),
        primary.query_count(PRIMARY_POSITION, deadline),
        standby.query_count(STANDBY_POSITION, deadline),
    );
    if let Some(problem) = problem? {
        return Ok(Verified::NotYet { evidence: problem.into() });
    }
    if has_unflushed? == "true" {
        primary.query(FLUSH, deadline).await?;
        goal = primary.query_count(PRIMARY_POSITION, deadline).await;
    }
    let (goal, give_up) = (goal?, Instant::now() + MAX_LAG);
    loop {
        let behind = goal.saturating_sub(reached?);
        if behind == 0 {
            return Ok(Verified::yes(format!("it has reached the primary's position {goal}")));
        }
        if Instant::now() >= give_up {
            return Ok(Verified::NotYet { evidence: format!("it is {behind} bytes behind") });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        reached = standby.query_count(STANDBY_POSITION, deadline).await;
    }
}

/// Checks that `standby` has all the WAL of a primary that was restarted in recovery. The shutdown has sent it, so the
/// standby need not have reconnected.
async fn compare_with_end(standby: &Session, end: &FinalPosition, deadline: Instant) -> Result<Verified, Failure> {
    let (lineage, reached) =
        tokio::join!(standby.query_value(LINEAGE_QUERY, deadline), standby.query_count(STANDBY_POSITION, deadline));
    if lineage? != end.lineage {
        return Ok(Verified::NotYet { evidence: "it is not a standby on the timeline of the primary".into() });
    }
    Ok(match end.position.saturating_sub(reached?) {
        0 => Verified::yes(format!("it has reached {}, the end of the fenced primary's WAL", end.position)),
        behind => Verified::NotYet { evidence: format!("it is {behind} bytes behind") },
    })
}

impl CatchUp {
    async fn compare(
        &self,
        context: &ActionContext,
        standby: &Session,
        primary: &Session,
    ) -> Result<Verified, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (in_recovery, names) =
            tokio::try_join!(primary.is_in_recovery(deadline), StandbyNames::fetch(primary, deadline))?;
        if in_recovery {
            return match FinalPosition::fetch(primary, deadline).await? {
                Some(end) => compare_with_end(standby, &end, deadline).await,
                None => Ok(Verified::NotYet {
                    evidence: "the source is not a primary, or has restarted and may take writes again".into(),
                }),
            };
        }
        if names.is_fenced() && !self.test_client(context).await?.commit_is_held(primary, deadline).await? {
            return Ok(Verified::NotYet { evidence: "the fenced primary still acknowledges commits".into() });
        }
        let verified = wait_for_standby(standby, primary, deadline).await?;
        if names.is_fenced() || !matches!(verified, Verified::Yes { .. }) {
            return Ok(verified);
        }
        self.prepare_fence(context, primary).await?;
        wait_for_standby(standby, primary, call_deadline(context, READ_TIMEOUT)).await
    }

    /// Does what would otherwise be done while writes are paused.
    async fn prepare_fence(&self, context: &ActionContext, primary: &Session) -> Result<(), Failure> {
        let source = &self.0.source;
        if !is_guarded(primary, call_deadline(context, READ_TIMEOUT)).await {
            context.keep(source, self.test_client(context).await?);
            return Ok(());
        }
        match context.take_kept(source) {
            Some(CheckpointedAt(at)) if at.elapsed() < CHECKPOINT_TTL => context.keep(source, CheckpointedAt(at)),
            _ => {
                shorten_restart(context, primary).await?;
                context.keep(source, CheckpointedAt(Instant::now()));
            }
        }
        Ok(())
    }

    async fn test_client(&self, context: &ActionContext) -> Result<TestClient, Failure> {
        if let Some(client) = context.take_kept(&self.0.source).filter(TestClient::is_open) {
            return Ok(client);
        }
        let deadline = call_deadline(context, READ_TIMEOUT);
        TestClient::new(connect(&self.0.source, self.0.ca_file.as_deref(), deadline).await?, deadline).await
    }
}

impl TryAction for CatchUp {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the WAL positions".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (deadline, ca_file) = (call_deadline(context, READ_TIMEOUT), self.0.ca_file.as_deref());
        let PostgresCatchUp { url, source, .. } = &self.0;
        let standby = resume(context, url, ca_file, deadline).await?;
        let verified = match context.take_kept::<Reported>(source) {
            Some(report) if report.at.elapsed() < REPORT_TTL => {
                let verified = compare_with_end(&standby, &report.end, deadline).await?;
                context.keep(source, report);
                verified
            }
            _ => {
                let primary = resume(context, source, ca_file, deadline).await?;
                let verified = Box::pin(self.compare(context, &standby, &primary)).await?;
                context.keep(source, primary);
                verified
            }
        };
        context.keep(url, standby);
        Ok(verified)
    }
}
