//! Adapter for read-only actions, which wait for a condition.

use std::time::{Duration, Instant};

use super::cluster::Cluster;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

/// A condition in a cluster that a read-only action waits for.
pub(crate) trait ClusterCheck: Send + Sync {
    /// Returns the cluster that is checked.
    fn cluster(&self) -> &Cluster;

    /// Checks the condition once.
    fn check(&self, deadline: Instant) -> impl Future<Output = Result<Verified, Failure>> + Send;
}

/// Turns a check into an action. An unmet condition is never [`Observed::NotDone`], so nothing is ever applied.
pub(crate) struct ReadOnly<L>(pub L);

impl<L: ClusterCheck> TryAction for ReadOnly<L> {
    async fn warm(&self) {
        self.0.cluster().warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        self.try_verify(context).await.map(as_observed)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(self.0.check(call_deadline(context, READ_TIMEOUT)).await?)
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}

/// Converts the result of a check to an observation, for a step that has nothing left to apply.
pub(crate) fn as_observed(verified: Verified) -> Observed {
    match verified {
        Verified::Yes { evidence, .. } => Observed::Done { evidence },
        Verified::NotYet { evidence } | Verified::Lost { reason: evidence } => Observed::InProgress { evidence },
        Verified::Failed { reason } => Observed::Impossible { reason },
    }
}
