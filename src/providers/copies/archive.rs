//! Gets the newest WAL of the live server into its archive. A recovery to a time ends only at a commit after that time,
//! and a quiet server may not have one for hours.

use std::time::{Duration, Instant};

use serde::Deserialize;

use crate::postgres::client::Session;
use crate::sdk::action::progress::report;
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// The archiver tries a file three times, and then pauses for a minute.
const ATTEMPTS_PER_ROUND: u64 = 3;
/// The time after which an archiver that neither succeeds nor fails counts as stuck.
const MAX_SILENCE: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Deserialize)]
struct Archiver {
    archived_count: u64,
    failed_count: u64,
    last_archived_wal: Option<String>,
}

async fn read_archiver(live: &Session, deadline: Instant) -> Result<Option<Archiver>, Failure> {
    // Without an archiver, a tool streams the WAL.
    let sql = "SELECT * FROM pg_stat_archiver WHERE current_setting('archive_mode') <> 'off'";
    Ok(live.query_all(sql, deadline).await?.pop())
}

/// Commits, switches the WAL and waits for the archiver. Returns the reason if that is stuck.
pub(super) async fn flush(context: &ActionContext, live: &Session, deadline: Instant) -> ActionResult<Option<String>> {
    let before = read_archiver(live, deadline).await?;
    let permit = context.acquire_permit()?;
    live.execute(permit, "SELECT txid_current()", deadline).await?;
    let permit = context.acquire_permit()?;
    let file = live.execute_value(permit, "SELECT pg_walfile_name(pg_switch_wal())", deadline).await?;
    let Some(mut last) = before else { return Ok(None) };
    let mut progressed = Instant::now();
    report(&format!("waiting until {file} is archived"));
    while let Some(now) = read_archiver(live, deadline).await? {
        // The name of a history file sorts before the segments of its timeline.
        if now.last_archived_wal.as_ref().is_some_and(|archived| *archived >= file) {
            break;
        }
        if now.archived_count != last.archived_count {
            (last, progressed) = (now, Instant::now());
        } else if now.failed_count >= last.failed_count + ATTEMPTS_PER_ROUND {
            return Ok(Some(format!("the server's `archive_command` fails, so {file} is not archived: see its log")));
        } else if progressed.elapsed() > MAX_SILENCE {
            return Ok(Some(format!("the server has archived nothing for 5 min, and {file} waits: see its log")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(None)
}
