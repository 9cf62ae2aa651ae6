//! Signal handling: HUP reloads, USR1 starts a manual failover, USR2 pauses or resumes, TERM and INT shut down.

use std::path::Path;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::reload::config_changes;

/// The action that a signal requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignalAction {
    Reload,
    Failover,
    TogglePause,
    Shutdown,
}

/// The signal streams that the daemon listens to.
pub(crate) struct Signals {
    hangup: Signal,
    user1: Signal,
    user2: Signal,
    terminate: Signal,
    interrupt: Signal,
    /// With `daemon.reload_on_change`, an edit acts like SIGHUP.
    config_changes: Option<tokio::sync::mpsc::Receiver<()>>,
}

impl Signals {
    pub(crate) fn new() -> std::io::Result<Self> {
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            user1: signal(SignalKind::user_defined1())?,
            user2: signal(SignalKind::user_defined2())?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            config_changes: None,
        })
    }

    pub(crate) async fn next(&mut self) -> SignalAction {
        tokio::select! {
            Some(()) = async { self.config_changes.as_mut()?.recv().await } => SignalAction::Reload,
            _ = self.hangup.recv() => SignalAction::Reload,
            _ = self.user1.recv() => SignalAction::Failover,
            _ = self.user2.recv() => SignalAction::TogglePause,
            _ = self.terminate.recv() => SignalAction::Shutdown,
            _ = self.interrupt.recv() => SignalAction::Shutdown,
        }
    }

    /// Starts watching the configuration file, or stops if it is `None`.
    pub(crate) fn watch_config(&mut self, file: Option<&Path>) {
        if file.is_some() != self.config_changes.is_some() {
            self.config_changes = file.map(|file| config_changes::watch(file.to_owned()));
        }
    }
}
