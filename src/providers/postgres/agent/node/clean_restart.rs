//! Keeps unlogged tables through a clean restart of a guarded primary.
//!
//! A server that starts with a `standby.signal` runs recovery, which empties every unlogged table. So when a server
//! with such tables begins to shut down, the agent replaces that start guard with the settings of a fence. The server
//! comes back without recovery, and still acknowledges no write until its role is confirmed.
//! <https://www.postgresql.org/docs/current/sql-createtable.html#SQL-CREATETABLE-UNLOGGED>

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::server::Server;
use super::state::StateFile;
use crate::postgres::replication::held::HELD_SETTING;
use crate::postgres::replication::synchronous::{FENCE_NAME, SETTING, SUSPENDED, StandbyNames};
use crate::sdk::clients::Failure;
use crate::sdk::sync::lock;

/// `pg_ctl restart` starts the new server no sooner than 100 ms after it has asked the old one to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// The time for which the monitor's last view of a writable primary counts.
const MAX_AGE: Duration = Duration::from_secs(3);

/// A writable primary whose standby or daemon could confirm its role.
struct Confirmable {
    at: Instant,
    /// The value of `synchronous_standby_names` to restore.
    standby_names: String,
}

#[derive(Default)]
pub(super) struct CleanRestart(Mutex<Option<Confirmable>>);

impl CleanRestart {
    /// Records that the server takes writes, and that somebody is there to confirm its role after a restart.
    pub(super) fn allow(&self, names: &StandbyNames) {
        // The fence has room for one value, and would lose the owner's while that is suspended.
        let is_suspended = names.current.is_empty() && !names.suspended.is_empty();
        *lock(&self.0) =
            (!is_suspended).then(|| Confirmable { at: Instant::now(), standby_names: names.unfenced().to_owned() });
    }

    /// Replaces the start guard at each shutdown that the agent has not begun itself.
    pub(super) async fn watch(&self, server: &Server, state: &StateFile) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Some(primary) = lock(&self.0).take_if(|_| !server.is_running() || is_stopping(server)) else {
                continue;
            };
            let current = state.get();
            let is_own_stop = current.fence.is_some() || current.is_resuming || current.is_rejoining();
            if primary.at.elapsed() > MAX_AGE || is_own_stop || !server.is_guarded() {
                continue;
            }
            // A server that was killed has left its PID file, and loses these tables anyway.
            let is_shutdown = is_stopping(server) || !server.file("postmaster.pid").exists();
            if is_shutdown
                && has_unlogged_tables(server.data_dir.path())
                && let Err(failure) = replace_guard(server, state, &primary)
            {
                tracing::error!("this restart may empty the unlogged tables: {failure}");
            }
        }
    }
}

/// True if the postmaster has been asked to stop. The eighth line of its PID file holds its status.
pub(super) fn is_stopping(server: &Server) -> bool {
    let text = fs::read_to_string(server.file("postmaster.pid")).unwrap_or_default();
    text.lines().nth(7).is_some_and(|status| status.trim() == "stopping")
}

/// The signal goes last, so that the server is guarded by one or the other at any moment.
fn replace_guard(server: &Server, state: &StateFile, primary: &Confirmable) -> Result<(), Failure> {
    state.update(|state| state.is_held_by_settings = true);
    server.configure_all(&[
        (HELD_SETTING, "on"),
        (SUSPENDED, &primary.standby_names),
        (SETTING, FENCE_NAME),
        ("default_transaction_read_only", "on"),
    ])?;
    server.remove_signal()?;
    tracing::info!("the server shuts down: it will restart read-only, and keep its unlogged tables");
    Ok(())
}

/// True if any database has an initialization fork, which only unlogged relations have.
/// <https://www.postgresql.org/docs/current/storage-init.html>
fn has_unlogged_tables(data_directory: &Path) -> bool {
    let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    let tablespaces = entries(data_directory.join("pg_tblspc")).flat_map(|link| entries(link.path()));
    let parents = std::iter::once(data_directory.join("base")).chain(tablespaces.map(|version| version.path()));
    let mut files = parents.flat_map(entries).flat_map(|database| entries(database.path()));
    files.any(|file| file.file_name().as_encoded_bytes().ends_with(b"_init"))
}
