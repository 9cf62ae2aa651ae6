//! Runs a single attempt of a probe.

use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures::FutureExt;

use super::distance::{self, Allowance};
use crate::sdk::prober::stage::StageTracker;
use crate::sdk::traits::AnyProbe;
use model::{CauseKind, Health, ProbeFacts, ProbeObservation, Symptom};

/// Runs one attempt with a timeout. A timeout is Down (`timeout`), unless the probe was waiting for a local dependency
/// ([`stage`](crate::sdk::prober::stage)). A panic is Unknown (`local_resource`).
#[doc(hidden)]
pub async fn run_attempt(probe: &dyn AnyProbe, timeout: Duration) -> ProbeObservation {
    let tracker = StageTracker::default();
    let guarded = AssertUnwindSafe(tracker.scope(probe.attempt_typed())).catch_unwind();
    match distance::timeout_at(Instant::now() + timeout, guarded).await {
        Ok(Ok(observation)) => observation,
        Ok(Err(_)) => {
            ProbeObservation::unknown(CauseKind::LocalResource, "the probe itself failed (a bug: it panicked)")
        }
        Err(_) => match tracker.timed_out(timeout).into() {
            ProbeObservation::Down { cause, .. } if tracker.is_connected() => {
                let mut facts = ProbeFacts::default();
                facts.set(Symptom::Hangs);
                ProbeObservation::Down { cause, facts: Some(Box::new(facts)) }
            }
            observation => observation,
        },
    }
}

/// What the timeout of a probe limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum TimeLimit {
    /// The whole attempt, as a `timeout` that the user has set does.
    Total,
    /// The attempt without the round trips that were answered.
    WithoutDistance,
}

/// An attempt that has ended.
pub(crate) struct TimedAttempt {
    /// A time before all that the observation states.
    pub(crate) started: Instant,
    pub(crate) finished: Instant,
    /// The time that the attempt has had beyond its timeout.
    pub(crate) allowance: Duration,
    pub(crate) observation: ProbeObservation,
}

/// Runs an attempt that has `started` now, or counts as having started with others.
pub(crate) async fn run_timed(
    probe: &dyn AnyProbe,
    timeout: Duration,
    limit: TimeLimit,
    mut started: Instant,
) -> TimedAttempt {
    let (allowance, attempt) = (Allowance::start(), std::pin::pin!(run_attempt(probe, timeout)));
    let observation = match limit {
        TimeLimit::Total => attempt.await,
        TimeLimit::WithoutDistance => allowance.scope(attempt).await,
    };
    let finished = Instant::now();
    // The kernel takes a position as read, and a primary as dead, within one timeout of the start.
    if finished - started > timeout {
        let has_failed = observation.health() != Health::Up && observation.facts().is_none();
        started += if has_failed { allowance.total() } else { allowance.before_reading() };
    }
    TimedAttempt { started, finished, allowance: allowance.total(), observation }
}
