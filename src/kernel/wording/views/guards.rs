//! What `failoverd explain` says about a guard that does not block.

use crate::model::response::guard_name::GuardName;

/// The state of a guard that has no hold to show.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum GuardDetail<'a> {
    #[display("{}", passed_check(*guard))]
    Passed { guard: GuardName },
    #[display("does not apply: {why}")]
    NotApplicable { why: NothingToCheck },
    #[display("an approver must decide: {reason}")]
    NeedsApprover { reason: &'a str },
}

/// Why a guard does not apply to a scenario.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum NothingToCheck {
    #[display("flap damping is off")]
    FlapDampingOff,
    #[display("`replica_veto` is off")]
    ReplicaVetoOff,
    #[display("the scenario has no `replication`")]
    NoReplication,
    #[display("the scenario has no `local_failover_first`")]
    NoLocalFailover,
    #[display("the scenario has no `unless`")]
    NoUnless,
    #[display("the scenario has no `requires`")]
    NoRequires,
    #[display("the scenario has no `rpo`, so the loss is not limited")]
    NoRpo,
    #[display("the service has no `after`")]
    NoDependencies,
    #[display("policy.failovers_at_once is not set")]
    NoLimitAtOnce,
    #[display("the condition is not met")]
    ConditionNotMet,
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
