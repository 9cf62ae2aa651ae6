//! Signal handling: HUP reloads, USR1 starts a manual failover, USR2 pauses or resumes, TERM and INT shut down.
//!
//! As process 1 there are two processes called `failoverd`, and `pkill` or `kill $(pidof …)` reaches both. The daemon then
//! gets the signal twice: from the operator, and from process 1. That would pause and resume it. So process 1 passes USR1
//! and USR2 on as other signals, and the daemon counts such a pair once. Two signals to one process still count twice.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures::FutureExt;
use rustix::process::Signal as SignalNumber;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::sync::lock;

/// The commands that are meant to keep running.
const LASTING_COMMANDS: [&str; 3] = ["run", "witness", "agent"];

/// The environment variable that process 1 sets for its child.
pub(super) const SUPERVISED: &str = "FAILOVERD_SUPERVISED";
/// The signals as which process 1 passes on USR1 and USR2. Nothing else in the daemon raises them.
pub(super) const RELAYED_FAILOVER: SignalNumber = SignalNumber::VTALARM;
pub(super) const RELAYED_PAUSE: SignalNumber = SignalNumber::POWER;
/// The longest time between the two copies of one signal.
const PAIR_WINDOW: Duration = Duration::from_secs(2);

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
    /// `None` unless this is the child of process 1.
    relayed: Option<RelayedSignals>,
}

struct RelayedSignals {
    failover: Signal,
    pause: Signal,
}

impl OperatorSignals {
    fn new() -> std::io::Result<Self> {
        let listen = |number: SignalNumber| signal(SignalKind::from_raw(number.as_raw()));
        let relayed = match std::env::var_os(SUPERVISED) {
            Some(_) => Some(RelayedSignals { failover: listen(RELAYED_FAILOVER)?, pause: listen(RELAYED_PAUSE)? }),
            None => None,
        };
        Ok(Self {
            relayed,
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
    pairs: Pairs,
}

/// The way by which a signal has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Direct,
    Relayed,
    /// TERM is passed on as it is, because it must also end a process that is starting.
    Either,
}

/// The recent signals whose copy has not come by the other route.
#[derive(Default)]
struct Pairs(Vec<(SignalAction, Route, Instant)>);

impl Pairs {
    fn expire(&mut self, now: Instant) {
        self.0.retain(|(.., at)| now.duration_since(*at) < PAIR_WINDOW);
    }

    /// Records a signal. Returns true if it is the copy of an earlier one.
    fn is_copy(&mut self, action: SignalAction, route: Route, now: Instant) -> bool {
        let is_other_route = |earlier: Route| earlier != route || route == Route::Either;
        let first = self.0.iter().position(|(earlier, by, _)| *earlier == action && is_other_route(*by));
        if let Some(index) = first {
            self.0.remove(index);
        } else {
            self.0.push((action, route, now));
        }
        first.is_some()
    }
}

impl Signals {
    /// Takes over the signals that have arrived since [`catch_early_signals`].
    pub(crate) fn new() -> std::io::Result<Self> {
        let mut operator = lock(&EARLY).take().map_or_else(OperatorSignals::new, Ok)?;
        let is_pending = |stream: &mut Signal| stream.recv().now_or_never().is_some();
        let was_relayed = operator.relayed.as_mut().is_some_and(|relayed| is_pending(&mut relayed.failover));
        let mut pairs = Pairs::default();
        let was_direct = is_pending(&mut operator.user1);
        // Process 1 delays its copy during the start, and that must not fail over either.
        if was_direct && !was_relayed {
            pairs.is_copy(SignalAction::Failover, Route::Direct, Instant::now());
        }
        Ok(Self {
            has_early_failover: was_direct || was_relayed,
            operator,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            pairs,
        })
    }

    pub(crate) async fn next(&mut self) -> SignalAction {
        if std::mem::take(&mut self.has_early_failover) {
            return SignalAction::FailoverDuringStart;
        }
        loop {
            // A copy that has waited while the daemon was busy is still a copy, however long that took.
            let (action, route) = match self.receive().now_or_never() {
                Some(pending) => pending,
                None => {
                    self.pairs.expire(Instant::now());
                    let received = self.receive().await;
                    self.pairs.expire(Instant::now());
                    received
                }
            };
            // A second reload is harmless, and may follow another edit.
            let may_be_copy = self.operator.relayed.is_some() && action != SignalAction::Reload;
            if !(may_be_copy && self.pairs.is_copy(action, route, Instant::now())) {
                return action;
            }
        }
    }

    async fn receive(&mut self) -> (SignalAction, Route) {
        let OperatorSignals { hangup, user1, user2, relayed } = &mut self.operator;
        let next_relayed = async {
            let Some(RelayedSignals { failover, pause }) = relayed else { return std::future::pending().await };
            tokio::select! {
                _ = failover.recv() => SignalAction::Failover,
                _ = pause.recv() => SignalAction::TogglePause,
            }
        };
        tokio::select! {
            _ = hangup.recv() => (SignalAction::Reload, Route::Either),
            _ = user1.recv() => (SignalAction::Failover, Route::Direct),
            _ = user2.recv() => (SignalAction::TogglePause, Route::Direct),
            action = next_relayed => (action, Route::Relayed),
            _ = self.terminate.recv() => (SignalAction::Shutdown, Route::Either),
            _ = self.interrupt.recv() => (SignalAction::Shutdown, Route::Either),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Route::{Direct, Either, Relayed};
    use super::SignalAction::{Failover, Shutdown, TogglePause};
    use super::*;

    #[test]
    fn signal_to_both_processes_counts_once_and_two_to_one_process_count_twice() {
        let start = Instant::now();
        for (signals, expected) in [
            (vec![(TogglePause, Direct, 0), (TogglePause, Relayed, 0)], 1),
            (vec![(TogglePause, Relayed, 0), (TogglePause, Direct, 1), (TogglePause, Direct, 1)], 2),
            (vec![(TogglePause, Relayed, 0), (TogglePause, Relayed, 0)], 2),
            (vec![(TogglePause, Direct, 0), (TogglePause, Relayed, 3)], 2),
            (vec![(TogglePause, Direct, 0), (Failover, Relayed, 0)], 2),
            (vec![(Shutdown, Either, 0), (Shutdown, Either, 0)], 1),
            (vec![(Shutdown, Either, 0), (Shutdown, Either, 3)], 2),
        ] {
            let mut pairs = Pairs::default();
            let counted = signals.iter().filter(|(action, route, seconds)| {
                let now = start + Duration::from_secs(*seconds);
                pairs.expire(now);
                !pairs.is_copy(*action, *route, now)
            });
            assert_eq!(counted.count(), expected, "{signals:?}");
        }
    }
}
