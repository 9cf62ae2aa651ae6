//! Suspends the `restore_command` of a standby whose archive is lost together with its primary.
//!
//! A promotion asks the archive for several files, and waits for each without a limit. A command that has begun cannot
//! be ended, because PostgreSQL takes its death by a signal for fatal. So the archive is tested beforehand. One that
//! answers stays in use: it may have WAL that was never streamed.
//! <https://www.postgresql.org/docs/current/runtime-config-wal.html#GUC-RESTORE-COMMAND>

use std::time::{Duration, Instant};

use tokio_util::task::AbortOnDropHandle;

use super::archive::fill_in;
use super::overrides::Setting;
use super::server::LocalServer;
use crate::postgres::client::Session;
use crate::postgres::configuration::lines::{self, Line};
use crate::sdk::failure::Failure;

pub(super) const SETTING: Line = lines::RESTORE_COMMAND;
/// The command is suspended when the first test has taken this long.
const SUSPEND_AFTER: Duration = Duration::from_secs(2);
/// An archive that answers within this time is only slow, and is used again.
const TEST_TIMEOUT: Duration = Duration::from_secs(8);
/// An archive that has answered is tested again after this long.
const TEST_INTERVAL: Duration = Duration::from_secs(30);

/// The test of the archive, during one silence of the primary.
#[derive(Default)]
pub(super) struct ArchiveTest {
    running: Option<(Instant, AbortOnDropHandle<bool>)>,
    answered_at: Option<Instant>,
}

impl ArchiveTest {
    /// Starts or evaluates a test, without waiting for it.
    pub(super) async fn advance(&mut self, server: &LocalServer, session: &Session) -> Result<(), Failure> {
        let setting = Setting::fetch(session, SETTING).await?;
        let Some(setting) = setting.filter(|setting| !setting.owners_value().is_empty()) else { return Ok(()) };
        let is_silent = match &mut self.running {
            Some((_, test)) if test.is_finished() => {
                let has_answered = test.await.unwrap_or(true);
                self.running = None;
                if has_answered {
                    self.answered_at = Some(Instant::now());
                    return setting.restore().await;
                }
                true
            }
            Some((started, _)) => self.answered_at.is_none() && started.elapsed() > SUSPEND_AFTER,
            None if self.answered_at.is_some_and(|at| at.elapsed() < TEST_INTERVAL) => false,
            None => {
                self.running = Some((Instant::now(), request_missing_file(server, setting.owners_value())?));
                false
            }
        };
        if is_silent && !setting.is_overridden {
            tracing::warn!("neither the primary nor the archive answers: restore_command is suspended");
            setting.replace("").await?;
        }
        Ok(())
    }
}

/// Runs the command as the server does when it looks for a newer timeline. The result is true if it ends in time.
fn request_missing_file(server: &LocalServer, command: &str) -> Result<AbortOnDropHandle<bool>, Failure> {
    // `%r` is the oldest segment that the archive must keep.
    let command = fill_in(command, "7FFFFFFF.history", "pg_wal/failoverd_archive_test").replace("%r", &"0".repeat(24));
    let program = server.owners_command(format!("{command}\nrm -f pg_wal/failoverd_archive_test"))?;
    let deadline = Instant::now() + TEST_TIMEOUT;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        let _file_is_missing = program.output(deadline, None).await;
        Instant::now() < deadline
    })))
}
