//! Ends the sessions on standbys that read a database which a restore has replaced.
//!
//! The rename of a database disconnects nobody there.
//! <https://www.postgresql.org/docs/current/hot-standby.html#HOT-STANDBY-ADMIN>

use std::time::{Duration, Instant};

use futures::future::join_all;

use crate::postgres::client::Session;
use crate::postgres::quote::quote_literal;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

/// The time for a standby to accept a connection. The restored service may wait meanwhile.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for it to replay the swap, which follows all the log of the restore.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(30);

/// Selects the addresses of the physical standbys. One is empty for a local socket, or where the login may not see it.
pub(super) const STANDBYS_QUERY: &str = "SELECT concat(host(a.client_addr)) FROM pg_stat_replication JOIN pg_stat_activity a USING (pid) WHERE a.datid IS NULL";

/// Tries each standby with the primary's port and login. Returns false if one was not reached.
pub(super) async fn end_readers(context: &ActionContext, primary: &Session, standbys: &[String], kept: &str) -> bool {
    let attempts = standbys.iter().map(|address| end_on(context, primary, address, kept));
    join_all(attempts).await.iter().all(Result::is_ok)
}

async fn end_on(context: &ActionContext, primary: &Session, address: &str, kept: &str) -> ActionResult<()> {
    let standby = primary.open_host(address, call_deadline(context, CONNECT_TIMEOUT)).await?;
    let (deadline, kept) = (call_deadline(context, REPLAY_TIMEOUT.min(context.remaining() / 2)), quote_literal(kept));
    if !standby.is_in_recovery(deadline).await? {
        return Err(ActionError::refused("it is not the standby"));
    }
    // Before that, a client would connect to the old database again.
    while standby.query(&format!("SELECT FROM pg_database WHERE datname = {kept}"), deadline).await?.returned == 0 {
        if Instant::now() >= deadline {
            return Err(ActionError::refused("it has not replayed the swap"));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let sql = format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = {kept}");
    let permit = context.acquire_permit()?;
    standby.execute(permit, &sql, deadline).await?;
    Ok(())
}
