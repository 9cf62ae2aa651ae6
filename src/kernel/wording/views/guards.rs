//! What `failoverd explain` says about a guard that does not block.

use std::fmt;

use crate::model::response::guard_name::GuardName;

/// The state of a guard that has no hold to show.
#[derive(Clone, Copy, Debug)]
pub(crate) enum GuardDetail<'a> {
    Passed { guard: GuardName },
    NotApplicable { why: NothingToCheck },
    NeedsApprover { reason: &'a str },
}

impl fmt::Display for GuardDetail<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Passed { guard } => f.write_str(passed_check(guard)),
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

/// Returns what a guard that passes has found.
fn passed_check(guard: GuardName) -> &'static str {
    match guard {
        GuardName::Plan => "there is a plan",
        GuardName::State => "journal and clock are healthy",
        GuardName::RunActive => "no run is active",
        GuardName::Tilt => "the clock and the loop are steady",
        GuardName::Paused => "not paused",
        GuardName::AlreadyRun => "no plan has run for this incident",
        GuardName::Condition => "the condition is met",
        GuardName::StartupGrace => "the start-up grace is over",
        GuardName::Flapping => "its probes are not flapping",
        GuardName::Replicas => "no replica receives from the primary",
        GuardName::Confirming => "the condition has been met for long enough",
        GuardName::LowerLayersFirst => "no local failover has a grace period left",
        GuardName::ExplainedBy => "no other scenario explains the outage better",
        GuardName::Correlating => "no broader scenario's probe is in doubt",
        GuardName::Unless => "no veto",
        GuardName::Standby => "the failover target is healthy",
        GuardName::DataLoss => "the predicted loss is within the RPO, or an approver has accepted it",
        GuardName::CoolDown => "no cool-down",
        GuardName::FailoverLimit => "the failover limit is not reached",
        GuardName::FailoversAtOnce => "policy.failovers_at_once is not reached",
        GuardName::After => "the services that it depends on are up",
        GuardName::Denied => "nobody denied it",
        GuardName::Cluster
        | GuardName::Placement
        | GuardName::Choice
        | GuardName::Maintenance
        | GuardName::Leads
        | GuardName::Quorum
        | GuardName::Benefit => "passes",
    }
}
