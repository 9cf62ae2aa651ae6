//! Why the daemon ends a run early, and why it closes an incident.

use std::fmt;

use super::hazards::{MissingEvidence, SCENARIO_REMOVED};
use super::headline::optional;
use crate::model::detection::extent::format_names;
use crate::model::{Condition, Hold, ProbeName, RegionName, RunId, ServiceName};

/// Names a step whose copy could not be removed.
pub(crate) fn left_copy(step: &str, reason: &str) -> String {
    format!("{step} ({reason})")
}

/// The reason that an `AbortCause` stores as text.
#[derive(Debug)]
pub(crate) enum AbortReason<'a> {
    ActiveIsDown {
        active: &'a RegionName,
    },
    ActiveIsFenced {
        active: &'a RegionName,
    },
    ActiveServesAgain {
        active: &'a RegionName,
    },
    TrafficIsAstray {
        active: &'a RegionName,
    },
    SourceIsLost {
        active: &'a RegionName,
    },
    SourceIsBack {
        active: &'a RegionName,
    },
    Overtaken {
        active: &'a RegionName,
        target: &'a RegionName,
    },
    TargetIsLost {
        target: &'a RegionName,
    },
    /// `error` is what the router has answered.
    RouterFails {
        target: &'a RegionName,
        error: Option<&'a str>,
    },
    CannotFinish {
        target: &'a RegionName,
    },
    TargetRestarted {
        target: &'a RegionName,
    },
    MovedByOthers {
        to: &'a RegionName,
    },
    OutOfTime,
    UnitMoves,
    /// `shared` is `database` or `traffic`.
    SharedMoveAborted {
        run: &'a RunId,
        service: &'a ServiceName,
        shared: &'static str,
    },
    /// The region that the run fences is the target of a move.
    RegionIsToServe {
        service: &'a ServiceName,
        region: &'a RegionName,
    },
    PlacementChanged {
        service: &'a ServiceName,
    },
    NoEvidence(&'a MissingEvidence),
    /// A fence has overtaken the reprotect.
    EpochRaised,
    /// The region that is being reprotected must be fenced again.
    RestartedWritable {
        region: &'a RegionName,
    },
    /// The reprotect is stuck, and keeps that of `region` from starting.
    OtherStandbyFirst {
        region: &'a RegionName,
    },
    /// The run that brings back this service needs the same server or workload.
    RecoveryFirst {
        service: &'a ServiceName,
    },
}

impl fmt::Display for AbortReason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ActiveIsDown { active } => write!(f, "the active region {active} is down"),
            Self::ActiveIsFenced { active } => write!(f, "the database in {active} takes no writes"),
            Self::ActiveServesAgain { active } => write!(f, "{active} serves again"),
            Self::TrafficIsAstray { active } => write!(f, "the clients are not sent to {active}"),
            Self::SourceIsLost { active } => write!(f, "the database in {active} is lost too"),
            Self::SourceIsBack { active } => {
                write!(f, "the database in {active} is back, with the writes whose loss was accepted")
            }
            Self::Overtaken { active, target } => write!(
                f,
                "{active} serves again, still has the traffic, and has more new writes than may be lost; {target} is \
                 given up"
            ),
            Self::TargetIsLost { target } => write!(f, "its target {target} is lost"),
            Self::RouterFails { target, error } => {
                write!(f, "the traffic cannot be moved to {target}{}", optional(": ", *error, ""))
            }
            Self::CannotFinish { target } => write!(f, "the move to {target} cannot finish"),
            Self::TargetRestarted { target } => {
                write!(f, "what it had started in {target} has stopped, so the failover begins anew")
            }
            Self::MovedByOthers { to } => write!(f, "somebody has moved the service to {to}"),
            Self::OutOfTime => f.write_str("only a failover can still meet the RTO"),
            Self::UnitMoves => f.write_str("a service that it must move with is moving"),
            Self::SharedMoveAborted { run, service, shared } => {
                write!(f, "run {run} of {service}, which shares the {shared}, was aborted")
            }
            Self::RegionIsToServe { service, region } => write!(f, "{service} is to serve in {region}"),
            Self::PlacementChanged { service } => write!(f, "the placement of {service} has changed"),
            Self::NoEvidence(MissingEvidence::FreshResults) => {
                f.write_str("nothing was changed, because its probes gave no fresh results")
            }
            Self::NoEvidence(missing) => write!(f, "nothing was changed, because {missing}"),
            Self::EpochRaised => f.write_str("a later fence has raised the epoch, so it starts again"),
            Self::RestartedWritable { region } => {
                write!(f, "the database in {region} has restarted and accepts writes")
            }
            Self::OtherStandbyFirst { region } => write!(f, "{region} is made a standby first"),
            Self::RecoveryFirst { service } => write!(f, "{service} is brought back first"),
        }
    }
}

/// Why the check before a run's first change has failed.
#[derive(Debug, derive_more::Display)]
pub(crate) enum PrecheckFailure {
    #[display("the primary answered the precheck")]
    PrimaryAnswered,
    #[display("the precheck could not confirm that the primary is down")]
    Unconfirmed,
    #[display("{_0}")]
    ReplicaVeto(Hold),
    #[display("the clock jumped or the loop stalled before the first change")]
    Tilt,
    #[display("{SCENARIO_REMOVED}")]
    ScenarioRemoved,
}

/// Why an incident is closed.
#[derive(Debug, derive_more::Display)]
pub(crate) enum Closure<'a> {
    #[display("the condition is no longer met: {_0}")]
    ConditionOver(&'a Condition),
    #[display("{service} passes its checks again")]
    Recovered { service: &'a ServiceName },
    #[display("{service} runs in {to} now")]
    Moved { service: &'a ServiceName, to: RegionName },
    /// The service had recovered, and is down again.
    #[display("the service was brought back, and what is down now is a new outage")]
    NewOutage,
    /// These probes have gone down since its failover was refused.
    #[display("its failover was refused for another fault, and {} went down after that", format_names(_0))]
    NewFaults(&'a [ProbeName]),
    #[display("{SCENARIO_REMOVED}")]
    ScenarioRemoved,
}
