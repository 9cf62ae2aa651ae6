//! Adapter for read-only actions, which wait for a condition.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::cluster::Cluster;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// A condition in a cluster that a read-only action waits for.
pub trait ClusterCheck: Send + Sync {
    /// Returns the cluster that is checked.
    fn cluster(&self) -> &Cluster;

    /// Checks the condition once.
    fn check(&self, deadline: Instant) -> impl Future<Output = Result<Verified, Failure>> + Send;
}

/// Turns a check into an action. An unmet condition is never [`Observed::NotDone`], so nothing is ever applied.
pub struct ReadOnly<L>(pub L);

impl<L: ClusterCheck> Action for ReadOnly<L> {
    async fn warm(&self) {
        self.0.cluster().warm().await;
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.0.check(call_deadline(context, READ_TIMEOUT)).await {
            Ok(Verified::Yes { evidence, .. }) => Observed::Done { evidence },
            Ok(Verified::NotYet { evidence } | Verified::Lost { reason: evidence }) => {
                Observed::InProgress { evidence }
            }
            Ok(Verified::Failed { reason }) => Observed::Impossible { reason },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, _context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        Ok(Applied::Refused { reason: "this action only looks: there is nothing to apply".into(), again: false })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        self.0.check(call_deadline(context, READ_TIMEOUT)).await.unwrap_or_else(Failure::into_verified)
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
