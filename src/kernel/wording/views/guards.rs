//! What `failoverd explain` says about a guard that does not block.

use std::fmt;

use crate::wording::worded::Worded;

/// The state of a guard that has no hold to show.
#[derive(Clone, Copy, Debug)]
pub(crate) enum GuardDetail<'a> {
    NotApplicable { why: NothingToCheck },
    NeedsApprover { reason: &'a dyn Worded },
}

impl fmt::Display for GuardDetail<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::NotApplicable { why } => write!(f, "does not apply: {why}"),
            Self::NeedsApprover { reason } => write!(f, "an approver must decide: {reason}"),
        }
    }
}

/// Why a guard does not apply to a scenario.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NothingToCheck {
    FlapDampingOff,
    ReplicaVetoOff,
    NoReplication,
    NoLocalFailover,
    NoUnless,
    NoRequires,
    NoRpo,
    NoDependencies,
    NoLimitAtOnce,
    ConditionNotMet,
}

impl fmt::Display for NothingToCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::FlapDampingOff => f.write_str("flap damping is off"),
            Self::ReplicaVetoOff => f.write_str("`replica_veto` is off"),
            Self::NoReplication => f.write_str("the scenario has no `replication`"),
            Self::NoLocalFailover => f.write_str("the scenario has no `local_failover_first`"),
            Self::NoUnless => f.write_str("the scenario has no `unless`"),
            Self::NoRequires => f.write_str("the scenario has no `requires`"),
            Self::NoRpo => f.write_str("the scenario has no `rpo`, so the loss is not limited"),
            Self::NoDependencies => f.write_str("the service has no `after`"),
            Self::NoLimitAtOnce => f.write_str("policy.failovers_at_once is not set"),
            Self::ConditionNotMet => f.write_str("the condition is not met"),
        }
    }
}

/// What a guard that passes has found.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PassedCheck {
    HasPlan,
    StateHealthy,
    NoActiveRun,
    NoTilt,
    NotPaused,
    NotRunYet,
    ConditionMet,
    GraceOver,
    NotFlapping,
    NoReplicaStreams,
    Confirmed,
    NoLocalFailoverPending,
    NotExplained,
    NoBroaderDoubt,
    NoVeto,
    TargetHealthy,
    LossAccepted,
    NoCoolDown,
    BelowFailoverLimit,
    BelowLimitAtOnce,
    DependenciesUp,
    NotDenied,
    NoObjection,
}

impl fmt::Display for PassedCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::HasPlan => f.write_str("there is a plan"),
            Self::StateHealthy => f.write_str("journal and clock are healthy"),
            Self::NoActiveRun => f.write_str("no run is active"),
            Self::NoTilt => f.write_str("the clock and the loop are steady"),
            Self::NotPaused => f.write_str("not paused"),
            Self::NotRunYet => f.write_str("no plan has run for this incident"),
            Self::ConditionMet => f.write_str("the condition is met"),
            Self::GraceOver => f.write_str("the start-up grace is over"),
            Self::NotFlapping => f.write_str("its probes are not flapping"),
            Self::NoReplicaStreams => f.write_str("no replica receives from the primary"),
            Self::Confirmed => f.write_str("the condition has been met for long enough"),
            Self::NoLocalFailoverPending => f.write_str("no local failover has a grace period left"),
            Self::NotExplained => f.write_str("no other scenario explains the outage better"),
            Self::NoBroaderDoubt => f.write_str("no broader scenario's probe is in doubt"),
            Self::NoVeto => f.write_str("no veto"),
            Self::TargetHealthy => f.write_str("the failover target is healthy"),
            Self::LossAccepted => f.write_str("the predicted loss is within the RPO, or an approver has accepted it"),
            Self::NoCoolDown => f.write_str("no cool-down"),
            Self::BelowFailoverLimit => f.write_str("the failover limit is not reached"),
            Self::BelowLimitAtOnce => f.write_str("policy.failovers_at_once is not reached"),
            Self::DependenciesUp => f.write_str("the services that it depends on are up"),
            Self::NotDenied => f.write_str("nobody denied it"),
            Self::NoObjection => f.write_str("passes"),
        }
    }
}
