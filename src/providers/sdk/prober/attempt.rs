//! Runs a single attempt of a probe.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;

use crate::sdk::prober::stage::StageTracker;
use crate::sdk::traits::AnyProbe;
use kernel::model::{CauseKind, ProbeObservation};

/// Runs one attempt with a timeout. A timeout is Down (`timeout`), unless the probe was waiting for a local dependency
/// ([`stage`](crate::sdk::prober::stage)). A panic is Unknown (`local_resource`).
#[doc(hidden)]
pub async fn run_attempt(probe: &dyn AnyProbe, timeout: Duration) -> ProbeObservation {
    let tracker = StageTracker::default();
    let guarded = AssertUnwindSafe(tracker.scope(probe.attempt_typed())).catch_unwind();
    match tokio::time::timeout(timeout, guarded).await {
        Ok(Ok(observation)) => observation,
        Ok(Err(_)) => {
            ProbeObservation::unknown(CauseKind::LocalResource, "the probe itself failed (a bug: it panicked)")
        }
        Err(_) => tracker.timed_out(timeout).into(),
    }
}
