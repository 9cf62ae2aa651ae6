//! Tracks the current stage of an attempt, so that a timeout is attributed to the right side.
//!
//! A timeout while waiting for the local resolver says nothing about the target. The runner sees only that the deadline
//! passed, so the attempt records its stage each time it starts waiting for something else.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, Ordering};
use std::time::Duration;

use super::classify::ProbeError;
use super::distance;
use model::{CauseKind, HumanDuration};

/// The operation that an attempt is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Stage {
    /// The target's response. This is the default.
    Answer = 0,
    /// Reading a local secret.
    Secret = 1,
    /// Local name resolution.
    Resolver = 2,
    /// Establishing the connection.
    Connect = 3,
    /// The TLS handshake or the login.
    Handshake = 4,
    /// The local rate limit.
    Limit = 5,
    /// An API that reports on the target but is not the target itself.
    ControlPlane = 6,
    /// A local program.
    Program = 7,
}

tokio::task_local! {
    static STAGE: Arc<StageState>;
}

#[derive(Debug, Default)]
struct StageState {
    stage: AtomicU8,
    /// The current step and the total number of steps, one byte each. Zero if there are no steps.
    step: AtomicU16,
    /// See [`record_connection`].
    has_connected: AtomicBool,
}

/// Tracks the stage of one attempt.
#[derive(Clone, Debug, Default)]
pub struct StageTracker(Arc<StageState>);

impl StageTracker {
    /// Runs an attempt with this tracker.
    pub async fn scope<F: Future>(&self, attempt: F) -> F::Output {
        STAGE.scope(Arc::clone(&self.0), attempt).await
    }

    /// Returns the current stage.
    pub fn get(&self) -> Stage {
        match self.0.stage.load(Ordering::Relaxed) {
            1 => Stage::Secret,
            2 => Stage::Resolver,
            3 => Stage::Connect,
            4 => Stage::Handshake,
            5 => Stage::Limit,
            6 => Stage::ControlPlane,
            7 => Stage::Program,
            _ => Stage::Answer,
        }
    }

    /// Returns the error for a timeout in the current stage.
    pub fn timed_out(&self, timeout: Duration) -> ProbeError {
        let within = HumanDuration(timeout);
        let mut error = self.stage_timeout(within);
        let [step, total] = self.0.step.load(Ordering::Relaxed).to_be_bytes();
        if total > 0 {
            error.detail = format!("{}{}", step_prefix(step, total), error.detail);
        }
        error
    }

    /// True if the attempt waits for the answer of an application that has accepted its connection.
    pub(super) fn is_connected(&self) -> bool {
        self.get() == Stage::Answer && self.0.has_connected.load(Ordering::Relaxed)
    }

    fn stage_timeout(&self, within: HumanDuration) -> ProbeError {
        match self.get() {
            Stage::Secret => {
                ProbeError::local(CauseKind::LocalCredentials, format!("a secret was not read within {within}"))
            }
            Stage::Resolver => ProbeError::local(
                CauseKind::LocalResolver,
                format!("the local resolver did not answer within {within}"),
            ),
            Stage::Connect => ProbeError::target(CauseKind::Timeout, format!("no connection within {within}")),
            Stage::Handshake => {
                ProbeError::target(CauseKind::Timeout, format!("connected, but no handshake within {within}"))
            }
            Stage::Program => {
                ProbeError::local(CauseKind::PluginUnknown, format!("it did not end within {within} and was killed"))
            }
            Stage::Answer => ProbeError::target(CauseKind::Timeout, format!("no complete answer within {within}")),
            Stage::Limit => ProbeError::local(
                CauseKind::LocalThrottled,
                format!("failoverd's own rate limit (see `limits`) left no room within {within}"),
            ),
            Stage::ControlPlane => {
                ProbeError::local(CauseKind::ControlPlane, format!("the API did not answer within {within}"))
            }
        }
    }
}

/// Awaits `work` in `stage`, then restores the previous stage. Outside a tracker's scope it only awaits `work`.
pub async fn in_stage<F: Future>(stage: Stage, work: F) -> F::Output {
    let previous = STAGE.try_with(|tracker| tracker.stage.swap(stage as u8, Ordering::Relaxed)).ok();
    let mut work = std::pin::pin!(work);
    let output = if stage == Stage::Handshake { distance::exchanges(&mut work).await } else { work.await };
    if matches!(stage, Stage::Resolver | Stage::Connect) {
        distance::record_answer();
    }
    if let Some(previous) = previous {
        let _ = STAGE.try_with(|tracker| tracker.stage.store(previous, Ordering::Relaxed));
    }
    output
}

/// Records that an application has accepted a new connection. One that is reused says nothing: its peer may be gone.
pub(crate) fn record_connection() {
    let _ = STAGE.try_with(|tracker| tracker.has_connected.store(true, Ordering::Relaxed));
}

/// Records that the attempt is at `step` (from 1) of `total`, which a timeout then reports.
pub fn set_step(step: u8, total: u8) {
    let _ = STAGE.try_with(|tracker| tracker.step.store(u16::from_be_bytes([step, total]), Ordering::Relaxed));
}

/// Returns the prefix for the detail of a cause that occurred in a step.
pub fn step_prefix(step: u8, total: u8) -> String {
    format!("step {step} of {total}: ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn timeout_is_attributed_by_stage() {
        for (stage, is_local) in [
            (Stage::Answer, false),
            (Stage::Connect, false),
            (Stage::Handshake, false),
            (Stage::Secret, true),
            (Stage::Resolver, true),
            (Stage::Limit, true),
            (Stage::ControlPlane, true),
        ] {
            let tracker = StageTracker::default();
            let waiting = tracker.scope(in_stage(stage, std::future::pending::<()>()));
            let _timed_out = tokio::time::timeout(Duration::from_millis(1), waiting).await;
            assert_eq!(tracker.get(), stage);
            assert_eq!(tracker.timed_out(Duration::from_secs(1)).ours, is_local, "{stage:?}");
        }
    }
}
