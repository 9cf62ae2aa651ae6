//! Retries writes that conflict with other writers of the same object.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::cluster::Cluster;
use crate::sdk::traits::partial;
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use model::{Applied, Finding, Observed, Verified};

/// Maximum number of write attempts in one call.
const MAX_ATTEMPTS: u32 = 4;
/// Delay before the first retry. It grows linearly with each attempt.
const BASE_BACKOFF: Duration = Duration::from_millis(50);

/// An action that reads each object before it writes, and makes the write conditional on the version that it read.
pub trait Versioned: Action {
    /// Returns the cluster that the action changes.
    fn cluster(&self) -> &Cluster;
}

/// Wraps an action so that it rereads and retries after a write conflict. The status of a rollout or a node is updated
/// constantly, which must not use up the step's attempts.
///
/// Concurrent writes are never overwritten: each attempt rereads the object and its epoch, and takes its own permit.
pub struct RetryOnConflict<A>(pub A);

impl<A: Versioned> RetryOnConflict<A> {
    async fn write_with_retry(&self, context: &ActionContext, before: &Value, undo: bool) -> Result<Applied, Denied> {
        let mut attempt = 1;
        loop {
            let _stale_conflict = self.0.cluster().take_conflict();
            let applied = match undo {
                false => self.0.apply(context, before).await?,
                true => self.0.compensate(context, before).await?,
            };
            let should_retry =
                matches!(applied, Applied::Refused { again: true, .. }) && self.0.cluster().take_conflict();
            let backoff = BASE_BACKOFF * attempt;
            if !should_retry || attempt == MAX_ATTEMPTS || Instant::now() + 2 * backoff >= context.deadline {
                return Ok(applied);
            }
            tokio::time::sleep(backoff).await;
            attempt += 1;
        }
    }
}

impl<A: Versioned> Action for RetryOnConflict<A> {
    async fn observe(&self, context: &ActionContext) -> Observed {
        self.0.observe(context).await
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        partial::track(self.write_with_retry(context, before, false)).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        self.0.verify(context).await
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        self.write_with_retry(context, before, true).await
    }

    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        self.0.ready(context).await
    }

    async fn warm(&self) {
        self.0.warm().await;
    }

    fn is_paced(&self) -> bool {
        self.0.is_paced()
    }

    fn verify_interval(&self) -> Duration {
        self.0.verify_interval()
    }
}
