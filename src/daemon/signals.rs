//! Signals: HUP reloads, USR1 fails over by hand, USR2 pauses and resumes, TERM and INT end.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// What a signal asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignalAction {
    Reload,
    Failover,
    TogglePause,
    End,
}

/// The signals that are listened to.
pub(super) struct Signals {
    hangup: Signal,
    user1: Signal,
    user2: Signal,
    terminate: Signal,
    interrupt: Signal,
    /// With `daemon.reload_on_change`, an edit is as good as SIGHUP.
    edits: Option<tokio::sync::mpsc::Receiver<()>>,
}

impl Signals {
    pub(super) fn new() -> std::io::Result<Self> {
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            user1: signal(SignalKind::user_defined1())?,
            user2: signal(SignalKind::user_defined2())?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            edits: None,
        })
    }

    pub(super) async fn next(&mut self) -> SignalAction {
        tokio::select! {
            Some(()) = async { self.edits.as_mut()?.recv().await } => SignalAction::Reload,
            _ = self.hangup.recv() => SignalAction::Reload,
            _ = self.user1.recv() => SignalAction::Failover,
            _ = self.user2.recv() => SignalAction::TogglePause,
            _ = self.terminate.recv() => SignalAction::End,
            _ = self.interrupt.recv() => SignalAction::End,
        }
    }

    /// Begins or ends to watch the configuration.
    pub(super) fn watch(&mut self, file: &std::path::Path, wanted: bool) {
        if wanted != self.edits.is_some() {
            self.edits = wanted.then(|| super::edits::watch(file.to_owned()));
        }
    }
}
