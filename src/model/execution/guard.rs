//! Reasons for which a guard stops a run in progress (S16).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::HumanDuration;

/// A point of a plan at which the guards are evaluated again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Gate {
    /// Before the old side is fenced or drained.
    BeforeFence,
    /// Before a promotion.
    BeforePromotion,
    /// After a promotion, before its step counts as done.
    AfterPromotion,
    /// Before traffic moves.
    BeforeTraffic,
    /// Before a call that follows a promotion, in a plan without a routing step: the call may move the traffic.
    BeforeCall,
}

/// The guard that stopped a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StopReason {
    /// The outage ended, or a veto appeared, before anything was fenced, promoted or rerouted.
    ConditionCleared,
    /// The failover target is down.
    TargetDown,
    /// The target lacks more acknowledged writes than was accepted.
    DataLoss,
    /// The promoted server did not replay all that it had received.
    Shortfall,
    /// The old primary has acknowledged writes that the promoted server lacks, or still accepts writes after a failed
    /// fence.
    StrandedWrites,
    /// The server was already a primary, and there is no evidence that it was promoted during this outage.
    PromotedEarlier,
}

impl StopReason {
    /// True if an operator who overrules the stop accepts a loss of writes.
    #[doc(hidden)]
    pub fn is_loss(self) -> bool {
        !matches!(self, Self::ConditionCleared | Self::TargetDown)
    }
}

/// The journal's record of a stop by a guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardStop {
    /// The gate at which the run stopped.
    pub gate: Gate,
    /// The guard that stopped the run.
    pub reason: StopReason,
    /// The data loss shown to operators, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<HumanDuration>,
}
