//! Keeps the settings that the agent overrides in line with the server's role.

use std::time::{Duration, Instant};

use super::overrides::Setting;
use super::restore_command::{self, ArchiveTest};
use super::server::LocalServer;
use super::state::{DaemonMode, StateFile};
use super::{synchronized_slots, wal_retention};
use crate::postgres::client::Session;
use crate::postgres::configuration::lines::Line;
use crate::sdk::failure::Failure;

/// To read a setting's source, the server lists all of them.
const INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct RoleSettings<'a> {
    server: &'a LocalServer,
    state: &'a StateFile,
    archive: ArchiveTest,
    checked_at: Option<Instant>,
}

impl<'a> RoleSettings<'a> {
    pub(super) fn new(server: &'a LocalServer, state: &'a StateFile) -> Self {
        Self { server, state, archive: ArchiveTest::default(), checked_at: None }
    }

    /// For a writable primary.
    pub(super) async fn lead(&mut self, session: &Session) -> Result<(), Failure> {
        let state = self.state.get();
        if !self.is_due() && !state.was_standby {
            return Ok(());
        }
        self.archive = ArchiveTest::default();
        if self.may_act() {
            wal_retention::lead(self.server, session, state.was_standby).await?;
            synchronized_slots::lead(&state, session).await?;
        } else {
            restore(session, wal_retention::SETTING).await?;
        }
        self.state.update(|state| state.was_standby = false);
        restore(session, restore_command::SETTING).await
    }

    /// For a standby whose primary answers.
    pub(super) async fn follow(&mut self, session: &Session) -> Result<(), Failure> {
        self.archive = ArchiveTest::default();
        if self.is_due() {
            for name in [restore_command::SETTING, wal_retention::SETTING, synchronized_slots::SETTING] {
                restore(session, name).await?;
            }
        }
        Ok(())
    }

    /// For a standby that may have lost its primary. One that has never streamed has nothing but its archive.
    pub(super) async fn expect_promotion(&mut self, session: &Session) -> Result<(), Failure> {
        if self.may_act() && self.state.get().standby_name.is_some() {
            self.archive.advance(self.server, session).await
        } else {
            self.follow(session).await
        }
    }

    fn may_act(&self) -> bool {
        self.state.get().daemon_modes.into_values().max() == Some(DaemonMode::Acting)
    }

    fn is_due(&mut self) -> bool {
        let is_due = self.checked_at.is_none_or(|at| at.elapsed() > INTERVAL);
        if is_due {
            self.checked_at = Some(Instant::now());
        }
        is_due
    }
}

async fn restore(session: &Session, line: Line) -> Result<(), Failure> {
    match Setting::fetch(session, line).await? {
        Some(setting) => setting.restore().await,
        None => Ok(()),
    }
}
