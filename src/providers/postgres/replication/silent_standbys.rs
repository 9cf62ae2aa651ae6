//! Disconnects the standbys that would hold up the shutdown of a primary.
//!
//! A clean shutdown waits until each connected standby has confirmed the last WAL. For one that is cut off, that takes
//! until `wal_sender_timeout`, a minute by default, and the server refuses all clients meanwhile.

use std::time::{Duration, Instant};

use crate::postgres::client::Session;
use crate::postgres::quote::quote_literal;
use crate::sdk::traits::{ActionContext, ActionResult};

/// The time in which a standby that lacks WAL must confirm more of it.
const PATIENCE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The standbys that lack WAL, each with a `mark` that changes as it progresses. Other consumers are left out: they
/// confirm rarely, and a logical one could not fetch the rest afterwards.
const BEHIND: &str = "(SELECT pid, pid || ' ' || flush_lsn AS mark FROM pg_stat_replication \
    WHERE replay_lsn IS NOT NULL AND flush_lsn < pg_current_wal_flush_lsn() \
    AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')) behind";

/// Ends the connections of the standbys that lack WAL and make no progress. They reconnect when they can.
pub(crate) async fn disconnect(context: &ActionContext, primary: &Session, deadline: Instant) -> ActionResult<()> {
    let (list, give_up) = (format!("SELECT mark FROM {BEHIND}"), Instant::now() + PATIENCE);
    let mut silent = primary.query_column(&list, deadline).await?;
    while !silent.is_empty() && Instant::now() < give_up {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = primary.query_column(&list, deadline).await?;
        silent.retain(|mark| current.contains(mark));
    }
    if !silent.is_empty() {
        let marks = silent.iter().map(|mark| quote_literal(mark)).collect::<Vec<_>>().join(", ");
        let terminate = format!("SELECT count(pg_terminate_backend(pid))::text FROM {BEHIND} WHERE mark IN ({marks})");
        let permit = context.acquire_permit()?;
        primary.execute_value(permit, &terminate, deadline).await?;
    }
    Ok(())
}
