//! Locks several tables of the live database, without a deadlock with its clients.

use std::time::Instant;

use crate::postgres::client::Session;
use crate::sdk::clients::Failure;

/// `lock_not_available` and `deadlock_detected`.
const BLOCKED: [&str; 2] = ["55P03", "40P01"];
/// The wait for a lock while another is held. It is below the default `deadlock_timeout`, so that no client is chosen as
/// the victim.
const SHORT_WAIT: &str = "SET lock_timeout = '700ms'";
const MAX_ATTEMPTS: usize = 12;

/// Makes writes to the tables wait until the transaction ends.
///
/// Clients write to them in an order of their own. If one table cannot be locked soon, its writers may be waiting for one
/// that is locked already. So all are released, and that table goes first in the next attempt.
pub(super) async fn stop_writes(live: &Session, mut tables: Vec<&str>, deadline: Instant) -> Result<(), Failure> {
    let usual_wait = format!("SET lock_timeout = '{}'", live.query_value("SHOW lock_timeout", deadline).await?);
    let mut attempts = 1;
    live.query("SAVEPOINT locks", deadline).await?;
    while let Err((index, failure)) = lock_in_order(live, &tables, deadline).await {
        let is_blocked = failure.code.as_deref().is_some_and(|code| BLOCKED.contains(&code));
        if index == 0 || !is_blocked || attempts == MAX_ATTEMPTS {
            return Err(failure);
        }
        // This also restores `lock_timeout`.
        live.query("ROLLBACK TO locks", deadline).await?;
        tables[..=index].rotate_right(1);
        attempts += 1;
    }
    live.query(&format!("RELEASE locks; {usual_wait}"), deadline).await.map(drop)
}

/// Returns the position of the table that could not be locked.
async fn lock_in_order(live: &Session, tables: &[&str], deadline: Instant) -> Result<(), (usize, Failure)> {
    for (index, table) in tables.iter().enumerate() {
        let sql = format!("LOCK {table} IN SHARE ROW EXCLUSIVE MODE; {SHORT_WAIT}");
        live.query(&sql, deadline).await.map_err(|failure| (index, failure))?;
    }
    Ok(())
}
