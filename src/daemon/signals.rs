//! Signal handling: HUP reloads, USR1 starts a manual failover, USR2 pauses or resumes, TERM and INT shut down.

use std::sync::Mutex;

use futures::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::sync::lock;

/// The commands that are meant to keep running.
const LASTING_COMMANDS: [&str; 3] = ["run", "witness", "agent"];

/// The streams that have collected the operators' signals since the process began.
static EARLY: Mutex<Option<OperatorSignals>> = Mutex::new(None);

/// The action that a signal requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignalAction {
    Reload,
    Failover,
    /// The failover was asked of a daemon that had not read its state or its probes yet.
    FailoverDuringStart,
    TogglePause,
    Shutdown,
}

/// The signals that would end a process which does not handle them, although their sender wants something else.
struct OperatorSignals {
    hangup: Signal,
    user1: Signal,
    user2: Signal,
}

impl OperatorSignals {
    fn new() -> std::io::Result<Self> {
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            user1: signal(SignalKind::user_defined1())?,
            user2: signal(SignalKind::user_defined2())?,
        })
    }
}

/// Keeps SIGHUP, SIGUSR1 and SIGUSR2 from ending a daemon, a witness or an agent while it starts.
///
/// It does not wait for the command line to be parsed. A short command that has one of those words as an argument
/// merely outlives its terminal.
#[doc(hidden)]
pub fn catch_early_signals() {
    let is_lasting = std::env::args_os().skip(1).any(|word| LASTING_COMMANDS.iter().any(|command| word == *command));
    // The handlers and their streams belong to the process, and outlive this runtime.
    if is_lasting && let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() {
        let _context = runtime.enter();
        *lock(&EARLY) = OperatorSignals::new().ok();
    }
}

/// The signal streams that the daemon listens to.
pub(crate) struct Signals {
    operator: OperatorSignals,
    terminate: Signal,
    interrupt: Signal,
    has_early_failover: bool,
}

impl Signals {
    /// Takes over the signals that have arrived since [`catch_early_signals`].
    pub(crate) fn new() -> std::io::Result<Self> {
        let mut operator = lock(&EARLY).take().map_or_else(OperatorSignals::new, Ok)?;
        Ok(Self {
            has_early_failover: operator.user1.recv().now_or_never().is_some(),
            operator,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    pub(crate) async fn next(&mut self) -> SignalAction {
        if std::mem::take(&mut self.has_early_failover) {
            return SignalAction::FailoverDuringStart;
        }
        tokio::select! {
            _ = self.operator.hangup.recv() => SignalAction::Reload,
            _ = self.operator.user1.recv() => SignalAction::Failover,
            _ = self.operator.user2.recv() => SignalAction::TogglePause,
            _ = self.terminate.recv() => SignalAction::Shutdown,
            _ = self.interrupt.recv() => SignalAction::Shutdown,
        }
    }
}
