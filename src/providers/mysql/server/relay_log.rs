//! Applies all that a replica has received, and stops its replication.

use std::time::{Duration, Instant};

use super::epoch;
use super::state::MysqlState;
use crate::mysql::client::{Flavor, Session, quote};
use crate::sdk::failure::Failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that is left for reporting a timeout.
const MARGIN: Duration = Duration::from_millis(500);

/// Applies the relay log and stops both threads. The receiver runs until the backlog is applied, so the replica stays
/// intact if that fails.
pub(crate) async fn apply_and_stop(
    context: &ActionContext,
    session: &mut Session,
    state: MysqlState,
) -> ActionResult<()> {
    apply(context, session, state).await?;
    session.execute_and_prefetch(context, "STOP REPLICA IO_THREAD", &[&MysqlState::query(session.flavor)]).await?;
    let state = MysqlState::fetch(session).await?;
    apply(context, session, state).await?;
    session.execute_and_prefetch(context, "STOP REPLICA", &[epoch::QUERY]).await
}

/// Waits until the transactions that the relay log has in this `state` are applied.
async fn apply(context: &ActionContext, session: &mut Session, mut state: MysqlState) -> ActionResult<()> {
    let Some(channel) = state.channel().cloned() else { return Ok(()) };
    if !channel.is_applying() && (!state.backlog().is_empty() || !channel.uses_gtids()) {
        if state.flavor == Flavor::Mariadb && !channel.is_receiver_started() {
            // With GTIDs, MariaDB discards the relay log when a thread starts while both are stopped.
            let (file, position) =
                (quote(channel.status.text("relay_log_file")), channel.status.number("relay_log_pos"));
            let sql =
                format!("CHANGE MASTER TO MASTER_USE_GTID = no, RELAY_LOG_FILE = {file}, RELAY_LOG_POS = {position}");
            session.execute(context, &sql).await?;
        }
        session.execute(context, "START REPLICA SQL_THREAD").await?;
        state = MysqlState::fetch(session).await?;
    }
    loop {
        let Some(current) = state.channel() else { return Ok(()) };
        let backlog = channel.retrieved.missing_from(&state.executed, "").count();
        let is_at_end = current.uses_gtids()
            || (current.is_receiver_started() && current.is_applying())
            || current.status.text("replica_sql_running_state").contains("has read all relay log");
        if backlog == 0 && is_at_end {
            return Ok(());
        }
        if !current.is_applying() {
            let problem = current.problem().unwrap_or_default();
            return Err(ActionError::refused(format!("{backlog} received transactions cannot be applied: {problem}")));
        }
        if Instant::now() + MARGIN >= session.deadline {
            return Err(Failure::retryable(format!("{backlog} received transactions are not applied yet")).into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        state = MysqlState::fetch(session).await?;
    }
}
