//! A service's protection status.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::claims::Claim;
use crate::model::ServiceName;

/// The protection status of a service: whether it could be failed over now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Protection {
    pub service: ServiceName,
    /// The reason that the service is unprotected; `None` if it is protected.
    pub unprotected: Option<Unprotected>,
}

impl Protection {
    /// Records a reason, unless a more important one is already set.
    pub(crate) fn mark_unprotected(&mut self, reason: Reason, detail: impl FnOnce() -> String) {
        if self.reason().is_none_or(|current| reason < current) {
            self.unprotected = Some(Unprotected { reason, detail: detail() });
        }
    }

    /// Returns the reason that the service is unprotected, if it is.
    pub fn reason(&self) -> Option<Reason> {
        self.unprotected.as_ref().map(|unprotected| unprotected.reason)
    }
}

/// The claims of a service that the engine finds broken, each with its most important reason.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct BrokenClaims(Vec<(Claim, Unprotected)>);

#[doc(hidden)]
impl BrokenClaims {
    /// Breaks the claim that the reason speaks against.
    pub(crate) fn mark(&mut self, reason: Reason, detail: impl FnOnce() -> String) {
        self.mark_claim(reason.claim(), reason, detail);
    }

    /// Breaks a claim, unless it is already broken for a reason that is at least as important.
    pub(crate) fn mark_claim(&mut self, claim: Claim, reason: Reason, detail: impl FnOnce() -> String) {
        if self.get(claim).is_none_or(|current| reason < current.reason) {
            self.0.retain(|(other, _)| *other != claim);
            self.0.push((claim, Unprotected { reason, detail: detail() }));
        }
    }

    pub(crate) fn merge(&mut self, other: Self) {
        for (claim, Unprotected { reason, detail }) in other.0 {
            self.mark_claim(claim, reason, || detail);
        }
    }

    /// Returns the most important of all reasons, and of several the first.
    pub(crate) fn worst(&self) -> Option<&Unprotected> {
        self.0.iter().map(|(_, why)| why).min_by_key(|why| why.reason)
    }

    pub fn get(&self, claim: Claim) -> Option<&Unprotected> {
        self.0.iter().find(|(own, _)| *own == claim).map(|(_, why)| why)
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.unprotected {
            None => write!(f, "{} is protected", self.service),
            Some(Unprotected { detail, .. }) => write!(f, "{} is unprotected: {detail}", self.service),
        }
    }
}

/// The reason that a service could not be failed over now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Unprotected {
    /// The most important reason.
    pub reason: Reason,
    /// A human-readable explanation.
    pub detail: String,
}

/// The reasons, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The journal or the lease is in doubt.
    StateInDoubt,
    /// An operator paused the daemon.
    Paused,
    /// The service or one of its probes is in a maintenance window.
    Maintenance,
    /// The databases or the traffic contradict the stored active region.
    RoleConflict,
    /// A run of the service has stopped and needs an operator.
    RunStopped,
    /// A run of the service is in progress.
    RunActive,
    /// The service was failed over and has not been failed back.
    Moved,
    /// The daemon has just started, or has dropped its votes after a stall.
    WarmingUp,
    /// A region has returned, and waits for `failoverd reprotect`.
    NeedsReprotect,
    /// No other region is a standby of the active region.
    NoStandby,
    /// A `requires` condition is not met.
    BackupDown,
    /// An `unless` condition is met.
    Vetoed,
    /// The predicted loss is above the RPO, or unknown.
    DataLoss,
    /// The scenario's condition cannot be evaluated.
    Blind,
    /// The readiness check of a plan failed.
    PlanNotReady,
    /// The readiness of a plan has been unknown for several checks.
    PlanUnknown,
    /// `failover_limit` is reached.
    LimitReached,
    /// The cool-down has not ended.
    CoolDown,
    /// The mode is `alert-only`.
    AlertOnly,
    /// No scenario of the service has a plan.
    NoPlan,
}

impl Reason {
    /// Returns the claim that the reason breaks, unless its source knows better.
    #[doc(hidden)]
    pub fn claim(self) -> Claim {
        match self {
            Self::Blind => Claim::WouldNotice,
            Self::RoleConflict | Self::NeedsReprotect | Self::NoStandby | Self::DataLoss => Claim::HasData,
            Self::StateInDoubt
            | Self::Paused
            | Self::Maintenance
            | Self::RunStopped
            | Self::RunActive
            | Self::Moved
            | Self::WarmingUp
            | Self::BackupDown
            | Self::Vetoed
            | Self::PlanNotReady
            | Self::PlanUnknown
            | Self::LimitReached
            | Self::CoolDown
            | Self::AlertOnly
            | Self::NoPlan => Claim::CouldAct,
        }
    }

    /// Returns the name used in JSON and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::StateInDoubt => "state_in_doubt",
            Self::Paused => "paused",
            Self::Maintenance => "maintenance",
            Self::RoleConflict => "role_conflict",
            Self::NeedsReprotect => "needs_reprotect",
            Self::NoStandby => "no_standby",
            Self::RunStopped => "run_stopped",
            Self::RunActive => "run_active",
            Self::Moved => "moved",
            Self::WarmingUp => "warming_up",
            Self::BackupDown => "backup_down",
            Self::Vetoed => "vetoed",
            Self::DataLoss => "data_loss",
            Self::Blind => "blind",
            Self::PlanNotReady => "plan_not_ready",
            Self::PlanUnknown => "plan_unknown",
            Self::LimitReached => "limit_reached",
            Self::CoolDown => "cool_down",
            Self::AlertOnly => "alert_only",
            Self::NoPlan => "no_plan",
        }
    }
}
