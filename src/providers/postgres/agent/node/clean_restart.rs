//! Lets a guarded primary restart as it would without the agent.
//!
//! A server that starts with a `standby.signal` runs recovery. That empties every unlogged table, and refuses limits that
//! the owner has lowered. So when such a server begins to shut down, the agent replaces that start guard with the settings
//! of a fence. The server comes back without recovery, and still acknowledges no write until its role is confirmed.
//! <https://www.postgresql.org/docs/current/sql-createtable.html#SQL-CREATETABLE-UNLOGGED>

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::own_lines;
use super::server::LocalServer;
use super::state::StateFile;
use crate::postgres::configuration::files::Sources;
use crate::postgres::configuration::standby_names::{self, FENCE_NAME};
use crate::postgres::configuration::{lines, recovery};
use crate::postgres::replication::synchronous::StandbyNames;
use crate::sdk::clients::Failure;
use crate::sdk::sync::lock;

/// `pg_ctl restart` starts the new server no sooner than 100 ms after it has asked the old one to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// The time for which the monitor's last view of a writable primary counts.
const MAX_AGE: Duration = Duration::from_secs(3);

/// A writable primary, as the monitor has last seen it.
struct Primary {
    at: Instant,
    /// True if its standby or a daemon is there to confirm its role after a restart.
    can_be_confirmed: bool,
    /// The loaded value of `synchronous_standby_names`.
    standby_names: String,
    /// The value that waits for a standby to return.
    suspended_names: String,
}

/// A server that is stopping or stopped.
struct Stop {
    /// The primary that has shut down cleanly, if the settings of a fence can hold it.
    can_be_held: Option<Primary>,
    /// The owner may edit the configuration until the server starts again.
    sources: Sources,
}

#[derive(Default)]
pub(super) struct CleanRestart {
    primary: Mutex<Option<Primary>>,
    stop: Mutex<Option<Stop>>,
}

impl CleanRestart {
    /// Records that the server takes writes.
    pub(super) fn record_primary(&self, names: &StandbyNames, can_be_confirmed: bool) {
        *lock(&self.primary) = Some(Primary {
            at: Instant::now(),
            can_be_confirmed,
            standby_names: names.unfenced().to_owned(),
            suspended_names: names.suspended.clone(),
        });
    }

    pub(super) async fn watch(&self, server: &LocalServer, state: &StateFile) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.check(server, state);
        }
    }

    /// Prepares the next start at each stop that the agent has not begun itself, and after each edit during that stop.
    pub(super) fn check(&self, server: &LocalServer, state: &StateFile) {
        let mut stop = lock(&self.stop);
        if server.is_running() && !is_stopping(server) {
            *stop = None;
            return;
        }
        // The monitor may record the primary only after its stop has begun.
        let primary = lock(&self.primary).take().filter(|primary| primary.at.elapsed() < MAX_AGE);
        if primary.is_none() && stop.as_ref().is_some_and(|stop| !stop.sources.have_changed()) {
            return;
        }
        let was_primary = primary.is_some();
        // A server that was killed has left its PID file, and runs recovery anyway.
        let is_shutdown = is_stopping(server) || !server.file("postmaster.pid").exists();
        let earlier = stop.take().and_then(|earlier| earlier.can_be_held);
        let can_be_held = primary.filter(|primary| is_shutdown && primary.can_be_confirmed).or(earlier);
        let current = state.get();
        let is_own_stop = current.fence.is_some() || current.is_resuming || current.is_rejoining();
        // Taken first, so that no edit of the owner's is missed. Ours only cause one more look.
        let sources = server.files().read().map(|(_, sources)| sources).unwrap_or_default();
        if !is_own_stop
            && server.file("global/pg_control").exists()
            && let Err(failure) = prepare_start(server, state, can_be_held.as_ref(), was_primary)
        {
            tracing::error!("this restart may empty the unlogged tables, or miss a changed setting: {failure}");
        }
        *stop = Some(Stop { can_be_held: can_be_held.filter(|_| !is_own_stop), sources });
    }
}

/// True if the postmaster has been asked to stop.
pub(super) fn is_stopping(server: &LocalServer) -> bool {
    server.status().as_deref() == Some("stopping")
}

fn prepare_start(
    server: &LocalServer,
    state: &StateFile,
    can_be_held: Option<&Primary>,
    was_primary: bool,
) -> Result<(), Failure> {
    let tidy = |configuration: &mut _| own_lines::tidy(server, state, configuration, was_primary);
    let Some(primary) = can_be_held.filter(|_| server.is_guarded() && !server.is_being_restored()) else {
        return server.edit(tidy).map(|configuration| own_lines::log_edits(&configuration));
    };
    let lowers_limit =
        server.files().read().is_ok_and(|(configuration, _)| recovery::lowers_limit(&configuration, &server.limits()));
    // After the first look, the directory may hold a restored backup, which has a label.
    let is_same_data = !server.file("backup_label").exists();
    if is_same_data && (lowers_limit || (was_primary && has_unlogged_tables(server.data_dir.path()))) {
        replace_guard(server, state, primary)?;
    }
    server.edit(tidy).map(|configuration| own_lines::log_edits(&configuration))
}

/// The signal goes last, so that the server is guarded by one or the other at any moment.
fn replace_guard(server: &LocalServer, state: &StateFile, primary: &Primary) -> Result<(), Failure> {
    state.update(|state| {
        state.is_held_by_settings = true;
        // The fence has room for one value, which is the empty one now.
        if primary.standby_names.is_empty() && !primary.suspended_names.is_empty() {
            state.inherited_names.get_or_insert_with(|| primary.suspended_names.clone());
        }
    });
    server.edit(|configuration| {
        own_lines::tidy(server, state, configuration, true);
        configuration.set(lines::HELD, "on");
        standby_names::set(configuration, FENCE_NAME, &primary.standby_names);
        configuration.replace(lines::READ_ONLY, "on");
    })?;
    server.remove_signal()?;
    tracing::info!("the server shuts down: it will restart read-only without a recovery, and keep its unlogged tables");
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
