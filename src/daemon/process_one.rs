//! Acts as an init when `failoverd` is process 1, as in its image.
//!
//! Process 1 inherits every orphan, such as the children of a script that has timed out, and must reap them. The daemon
//! cannot do that itself: waiting for any child would take the exit status of a step's program away from that step. So
//! process 1 starts the command as its child, passes signals on, and exits with its code.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep_until};

use super::signals::{RELAYED_FAILOVER, RELAYED_PAUSE, SUPERVISED, SignalAction, Signals};

/// The time that the child gets to install its own handlers. A signal that it does not handle yet would end it.
const START_TIME: Duration = Duration::from_millis(500);

/// Runs this command line in a child, and returns its exit code. Returns `None` unless this is process 1.
///
/// # Errors
/// Fails if the child cannot be started.
#[doc(hidden)]
pub fn supervise_as_process_one() -> Option<io::Result<ExitCode>> {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(supervise());
    getpid().is_init().then(run)
}

async fn supervise() -> io::Result<ExitCode> {
    let (mut signals, mut exits) = (Signals::new()?, signal(SignalKind::child())?);
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let program = std::env::current_exe().unwrap_or_else(|_| name.clone().into());
    // In a group of its own, it gets a terminal's Ctrl-C only once. A second one would cut its shutdown short.
    let mut command = Command::new(program);
    let child = Pid::from_child(&command.arg0(name).args(arguments).env(SUPERVISED, "1").process_group(0).spawn()?);
    let started = Instant::now();
    loop {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == child {
                let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
                return Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from));
            }
        }
        let action = tokio::select! {
            _ = exits.recv() => continue,
            action = signals.next() => action,
        };
        let signal = match action {
            SignalAction::Reload => Signal::HUP,
            // The child refuses it too, if it is still starting.
            SignalAction::Failover | SignalAction::FailoverDuringStart => RELAYED_FAILOVER,
            SignalAction::TogglePause => RELAYED_PAUSE,
            SignalAction::Shutdown => Signal::TERM,
        };
        sleep_until(started + START_TIME).await;
        let _has_exited = kill_process(child, signal);
    }
}
