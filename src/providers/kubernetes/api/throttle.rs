//! Honours `Retry-After` from an overloaded API server without using up a step's attempts.
//!
//! A short delay is awaited within the request. If it exceeds the request's deadline, the whole phase of the action is
//! repeated afterwards, as long as the step has time left.

use std::cell::Cell;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::sdk::traits::{Action, ActionContext, AnyAction, Denied, ReadyContext};
use model::{Applied, Finding, Observed, Verified};

/// A retry needs this much time before the deadline. A write that is cut off would have an unknown outcome.
const MIN_TIME_LEFT: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The earliest time for the next request, set when a request of the current phase gave up on a 429.
    static RETRY_AT: Cell<Option<Instant>>;
}

/// Sleeps for `delay` and returns true if a retry is then still possible before the deadline.
pub(crate) async fn wait_for_retry(delay: Duration, deadline: Instant) -> bool {
    let retry_at = Instant::now() + delay;
    let slept = sleep_until(retry_at, deadline).await;
    if !slept {
        // Requests outside of an action have no phase to repeat.
        let _ = RETRY_AT.try_with(|earliest| earliest.set(earliest.get().max(Some(retry_at))));
    }
    slept
}

async fn sleep_until(retry_at: Instant, deadline: Instant) -> bool {
    let fits = retry_at + MIN_TIME_LEFT < deadline;
    if fits {
        tokio::time::sleep_until(retry_at.into()).await;
    }
    fits
}

/// Repeats `phase` until none of its requests gives up on a 429, its result is final, or the step's deadline is
/// reached.
async fn retry_phase<T, F: Future<Output = T>>(
    context: &ActionContext,
    phase: impl Fn() -> F,
    is_final: fn(&T) -> bool,
) -> T {
    loop {
        let attempt = async { (phase().await, RETRY_AT.with(Cell::get)) };
        let (result, retry_at) = RETRY_AT.scope(Cell::new(None), attempt).await;
        let Some(retry_at) = retry_at else { return result };
        if is_final(&result) {
            return result;
        }
        if !sleep_until(retry_at, context.deadline).await {
            return result;
        }
    }
}

/// An unknown outcome is never retried. An accepted change is, because it may have skipped a throttled autoscaler;
/// each action reads its target first, and writes only what is missing.
fn is_final_change(applied: &Result<Applied, Denied>) -> bool {
    !matches!(applied, Ok(Applied::Accepted { .. } | Applied::Refused { again: true, .. }))
}

/// Wraps an action so that its throttled phases are repeated.
pub(crate) fn retrying(action: Box<dyn AnyAction>) -> Box<dyn AnyAction> {
    Box::new(RetryThrottled(action))
}

struct RetryThrottled(Box<dyn AnyAction>);

impl Action for RetryThrottled {
    async fn observe(&self, context: &ActionContext) -> Observed {
        retry_phase(context, || self.0.observe(context), |_| false).await
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        retry_phase(context, || self.0.apply(context, before), is_final_change).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        retry_phase(context, || self.0.verify(context), |verified| !matches!(verified, Verified::NotYet { .. })).await
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        retry_phase(context, || self.0.compensate(context, before), is_final_change).await
    }

    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        self.0.ready(context).await
    }

    async fn warm(&self) {
        self.0.warm().await;
    }

    async fn measure(&self) -> Result<(), String> {
        self.0.measure().await
    }

    fn verify_interval(&self) -> Duration {
        self.0.verify_interval()
    }

    fn is_paced(&self) -> bool {
        self.0.is_paced()
    }
}
