//! How a step or one of its calls has ended.
//!
//! The journal stores these as text, in the same fields as what an action reports. A field named `error` or `evidence`
//! quotes such a report.

use std::fmt;

use super::headline::optional;
use crate::model::response::purpose::DAEMON_ACTOR;
use crate::model::{
    AbortCause, Cause, HumanDuration, ProbeName, RegionName, RunId, RunKind, ServiceName, StepGuard, StepName,
    StepRoles, TargetRole,
};

/// The reason of a step whose target is lost.
pub(crate) const UNREACHABLE: &str = "it has not answered, and no probe reaches it either";

/// What shows that a step is done, or undone, where no action says so.
#[derive(Debug)]
pub(crate) enum StepEvidence<'a> {
    Waited,
    ProbeHeld {
        probe: &'a ProbeName,
        up_for: HumanDuration,
    },
    /// Each role with the address of its server.
    RolesAssigned(&'a [(&'a TargetRole, String)]),
    DoneByLead {
        lead: &'a RunId,
        evidence: &'a str,
    },
    NothingToUndo {
        evidence: &'a str,
    },
}

impl fmt::Display for StepEvidence<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waited => f.write_str("waited"),
            Self::ProbeHeld { probe, up_for } => write!(f, "{probe} has been up for {up_for}"),
            Self::RolesAssigned(servers) => {
                let servers: Vec<String> =
                    servers.iter().map(|(role, address)| format!("{role} is {address}")).collect();
                f.write_str(&servers.join(", "))
            }
            Self::DoneByLead { lead, evidence } => write!(f, "by run {lead}: {evidence}"),
            Self::NothingToUndo { evidence } => write!(f, "nothing to undo: {evidence}"),
        }
    }
}

/// Who skips a step, and why. It follows "skipped by".
#[derive(Debug, derive_more::Display)]
pub(crate) enum Skip<'a> {
    #[display("the drill: it is in `skip`")]
    LeftOutOfDrill,
    /// A step of a drill's cleanup names a server that no longer has its role.
    #[display("the drill: {_0}")]
    CleanupOfWrongServer(&'a WrongServer),
    #[display("the plan: it gets a run of its own, once clients have moved")]
    Deferred,
    /// Its database is optional, and stays with this service.
    #[display("the plan: {_0} uses the same database, which moves once both allow it")]
    UsedByOther(ServiceName),
    #[display("the plan: it is for {only_in} runs, and this one is {kind}")]
    OtherKindOfRun { only_in: RunKind, kind: RunKind },
    #[display("the plan: its `when` is not met: {_0}")]
    ConditionNotMet(&'a StepGuard),
    /// The move has recovered, and must end before its remaining steps.
    #[display("{DAEMON_ACTOR}: {_0}")]
    RunDismissed(&'a AbortCause),
    /// The check of the router protects nobody.
    #[display("{DAEMON_ACTOR}: {active} serves no clients, so a fence cuts nobody off")]
    NoClients { active: &'a RegionName },
}

/// Why the server or the region that a step was loaded for is not the right one now.
#[derive(Debug, derive_more::Display)]
pub(crate) enum WrongServer {
    #[display("{service} has left {region} since this run started")]
    ServiceHasLeft { service: ServiceName, region: RegionName },
    #[display("run {run} is moving {service} away from {region}")]
    ServiceIsLeaving { service: ServiceName, region: RegionName, run: RunId },
    #[display("run {run} has changed {role} to {address} since this run started")]
    RoleChanged { role: TargetRole, address: String, run: RunId },
    /// This earlier step would have given the server its role.
    #[display("step {step} is not done, so the server that this step names has not taken over")]
    NotTakenOver { step: StepName },
}

/// Why a step gets no further.
#[derive(Debug)]
pub(crate) enum StepFailure<'a> {
    StaleServer(&'a WrongServer),
    InvalidAddress(&'a StepRoles),
    /// `timeout` is set once the step has waited that long.
    ConditionUnknown {
        guard: &'a StepGuard,
        timeout: Option<HumanDuration>,
    },
    ProbeRemoved(&'a ProbeName),
    ProbeNotHeld {
        probe: &'a ProbeName,
        cause: Option<&'a Cause>,
    },
    NotApproved,
    NotBegun,
    HeldByRun(&'a RunId),
    NotFinished,
    /// A resize has skipped the step.
    DatabaseNotUp,
    TimedOut {
        error: Option<&'a str>,
    },
    NotObserved {
        error: &'a str,
    },
    OutOfReach {
        error: Option<&'a str>,
    },
    NotVerified {
        evidence: &'a str,
    },
    /// The last call has usually just run out of time, and an earlier one has the target's own reason.
    TimedOutAfterError {
        timeout: &'a str,
        error: &'a str,
    },
    NotDone {
        attempts: u32,
        evidence: &'a str,
    },
    Refused {
        attempts: u32,
        error: &'a str,
    },
    OutOfAttempts {
        error: &'a str,
    },
    /// `evidence` is the outcome of the call, and `error` what was observed afterwards.
    InDoubt {
        evidence: &'a str,
        error: &'a str,
    },
    InDoubtAndUnrepeatable {
        error: &'a str,
    },
    CleanupFailed {
        error: &'a str,
    },
}

impl fmt::Display for StepFailure<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StaleServer(wrong) => write!(f, "{wrong}. End this run, and start the plan again"),
            Self::InvalidAddress(roles) => {
                write!(f, "{}: the address must be a host such as `db.example:5432`", roles.describe())
            }
            Self::ConditionUnknown { guard, timeout } => {
                let waited = optional(", and that has not changed for ", *timeout, "");
                write!(f, "cannot evaluate whether {guard}{waited}")
            }
            Self::ProbeRemoved(probe) => write!(f, "there is no probe {probe} any more"),
            Self::ProbeNotHeld { probe, cause: Some(cause) } => write!(f, "probe {probe}: {cause}"),
            Self::ProbeNotHeld { probe, cause: None } => write!(f, "probe {probe}: it was not up for long enough"),
            Self::NotApproved => f.write_str("not approved in time"),
            Self::HeldByRun(run) => write!(f, "run {run} is to make this change, and has not got to it"),
            Self::NotBegun => f.write_str("it has not begun"),
            Self::NotFinished => f.write_str("it has not finished"),
            Self::DatabaseNotUp => f.write_str("its database is not up"),
            Self::TimedOut { error } => write!(f, "timed out{}", optional(": ", *error, "")),
            Self::NotObserved { error } => write!(f, "it could not be observed in time: {error}"),
            Self::OutOfReach { error } => {
                write!(f, "{UNREACHABLE}{}", optional(": ", *error, ""))
            }
            Self::NotVerified { evidence } => write!(f, "not verified in time: {evidence}"),
            Self::TimedOutAfterError { timeout, error } => write!(f, "{timeout}; before that: {error}"),
            Self::NotDone { attempts, evidence } => write!(f, "not done after {attempts} attempts: {evidence}"),
            Self::Refused { attempts, error } => write!(f, "refused {attempts} times: {error}"),
            Self::OutOfAttempts { error } => write!(f, "out of attempts: {error}"),
            Self::InDoubt { evidence, error } => write!(f, "it is not known whether it was done: {evidence}; {error}"),
            Self::InDoubtAndUnrepeatable { error } => {
                write!(f, "it is not known whether it was done, and it must not be done twice: {error}")
            }
            Self::CleanupFailed { error } => write!(f, "cleaning up after the drill failed: {error}"),
        }
    }
}

/// Why the daemon records a call as refused or unknown, although no action has said so.
#[derive(Debug, derive_more::Display)]
pub(crate) enum CallFailure<'a> {
    #[display("the call did not return")]
    NoReturn,
    #[display("the executor returned the result of another call")]
    WrongResult,
    #[display("the drill was suspended during the call")]
    DrillSuspended,
    #[display("not permitted: {error}")]
    NotPermitted { error: &'a str },
    /// The change remains after the last attempt to undo it.
    #[display("it is still in effect: {evidence}")]
    StillInEffect { evidence: &'a str },
}

/// The values of a plan's parameters, by name, that an action has rejected.
#[derive(Debug)]
pub(crate) struct RejectedArguments<'a> {
    pub(crate) step: &'a StepName,
    pub(crate) arguments: Vec<(String, String)>,
    pub(crate) error: String,
}

impl fmt::Display for RejectedArguments<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { step, arguments, error } = self;
        let arguments: Vec<_> =
            arguments.iter().map(|(name, value)| format!("parameter `{name}` = `{value}`")).collect();
        write!(f, "step {step}, {}: {error}", arguments.join(", "))
    }
}

/// Returns the message of an approval or a task whose values could not be filled in.
pub(crate) fn unrendered_message(template: &str, error: &str) -> String {
    format!("{template} ({error})")
}

/// Completes the command that an action suggests. An action does not know its service.
pub(crate) fn with_service_name(error: &str, service: &ServiceName) -> String {
    error.replace("reprotect SERVICE", &format!("reprotect {service}"))
}

/// The restore of a dump that an approval allows.
pub(crate) struct Restore<'a> {
    pub(crate) target: String,
    /// The evidence of the steps whose outputs it uses.
    pub(crate) sources: Vec<&'a str>,
}

/// Adds to an approval's question what would be restored, which its author could not know.
pub(crate) fn with_sources(question: &str, work: &[Restore<'_>]) -> String {
    work.iter().fold(question.to_owned(), |text, Restore { target, sources }| {
        let sources: String = sources.iter().flat_map(|source| ["; ", source]).collect();
        format!("{text} This restores {target}{sources}")
    })
}
