//! Keeps our lines in the local server's configuration to those that have a reason, and the start guard able to start it.

use std::fs;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::Deserialize;

use super::first_standby;
use super::server::{LocalServer, QUERY_TIMEOUT, action_context, to_failure};
use super::state::StateFile;
use crate::postgres::agent::protocol::ServerState;
use crate::postgres::client::Session;
use crate::postgres::configuration::recovery::{self, LIMITS, Limits, NEEDED};
use crate::postgres::configuration::upkeep::{self, NextStart};
use crate::postgres::configuration::{AUTO_CONF, Configuration, SettingLine, alter_system, earlier_release, lines};
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::failure::Failure;

/// To list its settings, the server parses all its files.
const INTERVAL: Duration = Duration::from_secs(1);
/// The daemon writes a line and its record with two statements. A file that has changed within this time may have only one.
const SETTLING_TIME: Duration = Duration::from_secs(1);

const RELOADED: [lines::Line; 6] = [
    lines::STANDBY_NAMES,
    lines::SOURCE,
    lines::SLOT,
    lines::WAL_KEEP_SIZE,
    lines::RESTORE_COMMAND,
    lines::SYNCHRONIZED_SLOTS,
];

#[derive(Deserialize)]
struct LoadedSetting {
    name: String,
    setting: String,
}

pub(super) struct OwnLines<'a> {
    server: &'a LocalServer,
    state: &'a StateFile,
    checked_at: Option<Instant>,
    /// The postmaster of the primary whose loaded settings are known.
    known_primary: Option<i32>,
    /// True if that primary was started with a setting that would stop a recovery of ours.
    has_loaded_obstacle: bool,
}

impl<'a> OwnLines<'a> {
    pub(super) fn new(server: &'a LocalServer, state: &'a StateFile) -> Self {
        Self { server, state, checked_at: None, known_primary: None, has_loaded_obstacle: false }
    }

    /// For a server that answers.
    pub(super) async fn check(&mut self, session: &Session, observed: &ServerState) -> Result<(), Failure> {
        let is_primary = matches!(observed, ServerState::Primary { .. });
        if !is_primary {
            self.known_primary = None;
        } else if self.known_primary != self.server.postmaster() {
            self.read_loaded_settings(session).await?;
        }
        let modified = fs::metadata(self.server.files().auto_conf()).and_then(|file| file.modified());
        let is_changing = modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < SETTLING_TIME));
        if is_changing || self.checked_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return Ok(());
        }
        self.checked_at = Some(Instant::now());
        let context = action_context(0, QUERY_TIMEOUT);
        let mut configuration = alter_system::read(session, context.deadline).await?;
        let before = reloaded_values(&configuration);
        tidy(self.server, self.state, &mut configuration, is_primary);
        if !configuration.has_edits() {
            return Ok(());
        }
        alter_system::save(&context, session, &configuration, context.deadline).await.map_err(to_failure)?;
        log_edits(&configuration);
        // A reload also puts into effect whatever the owner has prepared. So it takes a value that has changed.
        if reloaded_values(&configuration) != before && !has_unloaded_edits(session, context.deadline).await? {
            session.query("SELECT pg_reload_conf()", context.deadline).await?;
        }
        Ok(())
    }

    async fn read_loaded_settings(&mut self, session: &Session) -> Result<(), Failure> {
        let postmaster = self.server.postmaster();
        let names = LIMITS.iter().map(|(line, _)| line).chain(NEEDED.iter().map(|(line, _)| line));
        let names: Vec<String> = names.map(|line| format!("'{}'", line.name())).collect();
        let sql = format!(
            "SELECT name, setting FROM pg_settings WHERE source <> 'command line' AND name IN ({})",
            names.join(", ")
        );
        let loaded: Vec<LoadedSetting> = session.query_all(&sql, Instant::now() + QUERY_TIMEOUT).await?;
        let value = |name: &str| loaded.iter().find(|loaded| loaded.name == name).map(|loaded| loaded.setting.as_str());
        let limit = |(line, _): (lines::Line, u64)| Some((line.name().to_owned(), value(line.name())?.parse().ok()?));
        record_limits(self.server, self.state, LIMITS.into_iter().filter_map(limit).collect());
        self.has_loaded_obstacle =
            NEEDED.iter().any(|(line, needed)| value(line.name()).is_some_and(|value| value != *needed));
        self.known_primary = postmaster;
        Ok(())
    }

    /// Restarts a primary that has failed to recover from the crash of one of its processes because of the start guard.
    ///
    /// The server recovers from such a crash by itself, and with the settings of its last start: those that an old
    /// restore has left behind, too. It then shuts down, or accepts no connection. A new start reads our corrections.
    pub(super) async fn restart_after_failed_recovery(&mut self, observed: &ServerState) -> Result<(), Failure> {
        if !self.has_loaded_obstacle || !self.server.is_guarded() || self.server.is_being_restored() {
            return Ok(());
        }
        let has_failed = if *observed == ServerState::Stopped {
            self.has_loaded_obstacle = false;
            // Any stop by a person leaves another state.
            self.server.run_tool("pg_controldata", &["-D"], READ_TIMEOUT).await?.output.contains("in crash recovery")
        } else {
            self.server.status().as_deref() == Some("standby")
        };
        if !has_failed {
            return Ok(());
        }
        self.has_loaded_obstacle = false;
        tracing::warn!("the server could not recover from a crash with its former settings, and is restarted");
        self.server.restart_held().await
    }
}

/// Returns the values that a reload changes. Limits and recovery targets count only at a start.
fn reloaded_values(configuration: &Configuration) -> Vec<String> {
    let value = |line| configuration.value(line).unwrap_or_default().to_owned();
    let mut values: Vec<String> = RELOADED.into_iter().map(value).collect();
    if value(lines::STANDBY_NAMES).is_empty() {
        values.push(value(lines::SUSPENDED_NAMES));
    }
    values
}

/// Records the limits of the server that writes the WAL.
pub(super) fn record_limits(server: &LocalServer, state: &StateFile, limits: Limits) {
    server.set_limits(limits.clone());
    state.update(|state| state.limits = limits);
}

/// Has a standby record the limits of its primary.
pub(super) async fn learn_limits(server: &LocalServer, state: &StateFile, primary: &Session) -> Result<(), Failure> {
    record_limits(server, state, recovery::fetch_limits(primary, Instant::now() + QUERY_TIMEOUT).await?);
    Ok(())
}

/// Removes the lines that have no reason any more, and adds those that the start guard needs.
///
/// `is_primary` is true only for a server that runs as a primary, or did so a moment ago. On any other, a recovery target
/// may be part of a restore that its owner is preparing.
pub(super) fn tidy(server: &LocalServer, state: &StateFile, configuration: &mut Configuration, is_primary: bool) {
    let next_start = if server.is_being_restored() {
        NextStart::OwnersRecovery
    } else if server.is_guarded() {
        NextStart::HeldPrimary
    } else if server.data_dir.has_standby_signal() {
        NextStart::Standby
    } else if state.get().is_held_by_settings {
        NextStart::ReadOnlyPrimary
    } else {
        NextStart::Primary
    };
    // The owner's later choice also outranks what this server has learnt from its former primary.
    if is_primary && configuration.hides_change(lines::STANDBY_NAMES) {
        state.update(|state| state.inherited_names = None);
    }
    upkeep::tidy(configuration, next_start, &server.limits());
    if is_primary && next_start == NextStart::HeldPrimary && configuration.is_complete() {
        recovery::prepare_hold(configuration, &server.limits());
    }
    // The edits remove the marks by which the lines of an earlier release are found.
    if configuration.has_edits()
        && let Ok((saved, _)) = server.files().read()
    {
        let doubtful = earlier_release::doubtful_lines(&saved, first_standby::may_be_copied);
        state.update(|state| state.doubtful_lines.extend(doubtful));
    }
}

/// Looks once for what an earlier release has left.
pub(super) fn examine(server: &LocalServer, state: &StateFile) {
    if state.get().has_examined_lines {
        return;
    }
    let mut doubtful = earlier_release::DoubtfulLines::new();
    match server.edit(|configuration| doubtful = earlier_release::examine(configuration)) {
        Ok(configuration) => log_edits(&configuration),
        Err(failure) => return tracing::warn!("the lines of an earlier release stay: {failure}"),
    }
    state.update(|state| {
        state.doubtful_lines.extend(doubtful);
        state.has_examined_lines = true;
    });
}

pub(super) fn log_edits(configuration: &Configuration) {
    let names = configuration.edited_names();
    if !names.is_empty() {
        tracing::info!("changed in postgresql.auto.conf: {}", names.join(", "));
    }
}

/// True if the owner has edited a file since the server last read them. When that takes effect is the owner's choice.
async fn has_unloaded_edits(session: &Session, deadline: Instant) -> Result<bool, Failure> {
    let sql = "SELECT ceil(extract(epoch FROM pg_conf_load_time()) * 1000)::bigint::text";
    let loaded = UNIX_EPOCH + Duration::from_millis(session.query_count(sql, deadline).await?);
    let files = session
        .query_column(
            "SELECT concat(sourcefile) FROM pg_file_settings UNION SELECT current_setting('hba_file')",
            deadline,
        )
        .await?;
    let owners = files.iter().filter(|file| !file.ends_with(AUTO_CONF));
    let newest: Option<SystemTime> = owners.filter_map(|file| fs::metadata(file).ok()?.modified().ok()).max();
    Ok(newest > Some(loaded))
}

/// Describes each line of the owner's that one of an earlier release may keep from taking effect.
pub(super) fn hidden_by_earlier_release(server: &LocalServer, state: &StateFile) -> Vec<String> {
    let (doubtful, files) = (state.get().doubtful_lines, server.files());
    let Some((configuration, _)) = files.read().ok().filter(|_| !doubtful.is_empty()) else { return Vec::new() };
    let hidden = earlier_release::hidden_by(&configuration, &doubtful).into_iter();
    let hidden = hidden.filter(|entry| !first_standby::is_from_initdb(entry, &files.main_file()));
    let describe = |entry: &SettingLine| {
        format!(
            "postgresql.auto.conf hides {0} of {1}, and an earlier release may have written that: run ALTER SYSTEM \
             RESET {0}, or delete the hidden line",
            entry.name,
            entry.file.display()
        )
    };
    hidden.map(describe).collect()
}
