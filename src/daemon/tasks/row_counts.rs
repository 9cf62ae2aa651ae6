//! Periodically counts the rows of `[counts]` in the background, because the baseline for verifying a restore must
//! predate the damage.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tokio_util::sync::CancellationToken;

use crate::config::raw::CountsTable;
use providers::postgres::backup::row_counts::{CountSnapshot, append_snapshot, count_rows, newest_snapshot};
use providers::sdk::failure::Failure;

/// Timeout of one count, which reads whole tables.
const COUNT_TIMEOUT: Duration = Duration::from_secs(600);
/// Delay before retrying a failed count, unless the next regular count comes sooner.
const RETRY_DELAY: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
enum CountError {
    #[error("{}", .0.reason)]
    Query(Failure),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: std::io::Error },
}

/// The running count tasks.
pub(crate) struct RowCounter {
    tables: BTreeMap<String, CountsTable>,
    shutdown: CancellationToken,
    /// Cancels the tasks of the current configuration.
    stop: CancellationToken,
}

impl RowCounter {
    /// Starts a task for each configured count.
    pub(crate) fn start(tables: BTreeMap<String, CountsTable>, shutdown: &CancellationToken) -> Self {
        let stop = shutdown.child_token();
        for (name, table) in tables.clone() {
            let stop = stop.clone();
            tokio::spawn(async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = count_loop(&name, &table) => {}
                }
            });
        }
        Self { tables, shutdown: shutdown.clone(), stop }
    }

    /// Restarts the tasks if the configuration changed.
    pub(crate) fn reconfigure(&mut self, tables: &BTreeMap<String, CountsTable>) {
        if self.tables != *tables {
            self.stop.cancel();
            *self = Self::start(tables.clone(), &self.shutdown);
        }
    }
}

async fn count_loop(name: &str, table: &CountsTable) {
    let interval = table.every.get();
    // Resume the schedule from the last stored count, so that a restart does not repeat it.
    let path = table.file.clone();
    let last = tokio::task::spawn_blocking(move || newest_snapshot(&path, None)).await;
    let last = last.ok().and_then(Result::ok).and_then(|snapshot| snapshot.at);
    let age = last.and_then(|at| Duration::try_from(Timestamp::now().duration_since(at)).ok()).unwrap_or(interval);
    let mut wait = interval.saturating_sub(age);
    let mut has_failed = false;
    loop {
        tokio::time::sleep(wait).await;
        match count_and_store(table).await {
            Ok(()) => {
                if std::mem::take(&mut has_failed) {
                    tracing::info!(counts = name, "the rows are counted again");
                }
                wait = interval;
            }
            Err(error) => {
                // Log only the first failure. The probes report an outage, and readiness reports stale counts.
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(counts = name, %error, "the rows could not be counted");
                }
                wait = interval.min(RETRY_DELAY);
            }
        }
    }
}

async fn count_and_store(table: &CountsTable) -> Result<(), CountError> {
    let deadline = Instant::now() + COUNT_TIMEOUT;
    let counts = count_rows(&table.url, table.ca_file.as_deref(), table.tables.iter(), deadline).await;
    let snapshot = CountSnapshot { at: Some(Timestamp::now()), counts: counts.map_err(CountError::Query)? };
    let (path, retention) = (table.file.clone(), table.keep.get());
    let stored = tokio::task::spawn_blocking(move || append_snapshot(&path, snapshot, retention)).await?;
    stored.map_err(|source| CountError::Write { path: table.file.clone(), source })
}
