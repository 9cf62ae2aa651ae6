//! Ends the sessions of a server that no longer gets new connections.

use std::time::{Duration, Instant};

use super::client::Session;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// The sessions that can write. Physical replication has no database, and autovacuum no user. `rdsadmin` is the login
/// of RDS itself. These columns are visible to every login.
/// <https://www.postgresql.org/docs/current/monitoring-stats.html#MONITORING-PG-STAT-ACTIVITY-VIEW>
const CLIENTS: &str =
    "FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND datname IS NOT NULL AND usename <> 'rdsadmin'";
/// The time without an answer after which the port counts as closed.
const CLOSED_AFTER: Duration = Duration::from_secs(2);
/// The time for which no session may appear. It covers a login that was under way, and the flush of asynchronous
/// commits. The proof that a replica has the last write takes any message of the last 3 s for a later one.
const QUIET_TIME: Duration = Duration::from_secs(4);
/// The number of times that sessions are ended, before it is clear that new ones keep coming.
const ROUNDS: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Ends all other sessions, and proves that none is left and that none can come.
pub(crate) async fn end_others(context: &ActionContext, session: &Session) -> ActionResult<()> {
    if !session.is_port_closed(CLOSED_AFTER).await {
        return Err(Failure::refused("it still accepts new connections").into());
    }
    let deadline = || call_deadline(context, READ_TIMEOUT);
    let (end, count) =
        (format!("SELECT count(pg_terminate_backend(pid)) {CLIENTS}"), format!("SELECT count(*) {CLIENTS}"));
    let is_alone = async || Ok::<_, Failure>(session.query_value(&count, deadline()).await? == "0");
    for _ in 0..ROUNDS {
        let permit = context.acquire_permit()?;
        session.execute_value(permit, &end, deadline()).await?;
        // A session ends at its next check for interrupts, and may commit until then.
        let ended_by = Instant::now() + QUIET_TIME;
        while !is_alone().await? && Instant::now() < ended_by {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let quiet_until = Instant::now() + QUIET_TIME;
        while is_alone().await? {
            if Instant::now() >= quiet_until {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Err(Failure::refused("some of its sessions do not end").into())
}

/// Commits an empty transaction, so that the replicas hear from the server now, and not at its next keepalive.
pub(crate) async fn wake_replicas(context: &ActionContext, session: &Session) -> ActionResult<()> {
    let permit = context.acquire_permit()?;
    session.execute_value(permit, "SELECT txid_current()", call_deadline(context, READ_TIMEOUT)).await?;
    Ok(())
}
