//! Replies to approvals and denials, of an incident or of a regional event.

use std::fmt;

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{Guard, InPart, NotNow};
use crate::model::{Epoch, EventName, IncidentId, PlanHash, PolicyDecision, RefusalCode, RunId, ServiceName};
use crate::wording::approval::PartialApproval;
use crate::wording::worded::Worded;
use crate::wording::{count_services, list_names};

/// Why an approval or a denial is refused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ApprovalRefusal<'a> {
    IncidentDeclared { incident: &'a IncidentId },
    PlanChanged { current: &'a PlanHash, shown: &'a PlanHash },
    EpochOutdated { epoch: Epoch, service: &'a ServiceName },
    RunStarted { run: &'a RunId, incident: &'a IncidentId, is_active: bool },
    EventPlanChanged { event: &'a EventName },
    AlreadyApproved { event: &'a EventName, missing: &'a [String] },
    EventDenied { event: &'a EventName, by: &'a str },
    NothingToApprove { event: &'a EventName },
    NothingToDeny { event: &'a EventName },
    SomeRefused { accepted: ApprovalAnswer<'a>, refused: usize, incident: &'a IncidentId, first: &'a dyn Worded },
}

impl RefusalFact for ApprovalRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::IncidentDeclared { incident } => (
                NotNow,
                format!(
                    "{incident} was declared: nothing waits for approval; `failoverd execute PLAN --incident \
                     {incident}`"
                ),
            ),
            Self::PlanChanged { current, shown } => {
                (Guard, format!("the plan is {} now, not {}: review it again", current.short(), shown.short()))
            }
            Self::EpochOutdated { epoch, service } => {
                (Guard, format!("approval was requested under epoch {epoch}, and a run of {service} was started since"))
            }
            Self::RunStarted { run, incident, is_active } => {
                let hint = if is_active { "; `failoverd abort` stops it" } else { "" };
                (NotNow, format!("run {run} was started for {incident}{hint}"))
            }
            Self::EventPlanChanged { event } => {
                (Guard, format!("a plan of {event} has changed since the request was shown: review it again"))
            }
            Self::AlreadyApproved { event, missing } => {
                (NotNow, format!("you have already approved {event}. {}", missing.join(" ")))
            }
            Self::EventDenied { event, by } => {
                (NotNow, format!("{event} was denied by {by}: review it again to overrule that"))
            }
            Self::NothingToApprove { event } => {
                (NotNow, format!("no service of {event} that was shown waits for an approval"))
            }
            Self::NothingToDeny { event } => {
                (NotNow, format!("no service of {event} waits for an approval; `failoverd abort` stops a run"))
            }
            Self::SomeRefused { accepted, refused, incident, first } => {
                (InPart, format!("{accepted}; {refused} refused, the first is {incident}: {first}"))
            }
        }
    }
}

/// The result of an approval or a denial.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ApprovalAnswer<'a> {
    EventDenied { event: &'a EventName, services: usize },
    EventApproved { event: &'a EventName, services: usize, started: usize, to_follow: usize },
    ServicesBlocked { services: &'a [&'a str], first: &'a dyn Worded },
    ServicesNotCovered { services: &'a [&'a str] },
    ServicesRefused { services: &'a [&'a str], first: &'a dyn Worded },
    RunStarted { run: &'a RunId },
    Queued { incident: &'a IncidentId },
    NeedsMoreApprovers { partial: &'a PartialApproval },
    NotStartedYet { decision: &'a PolicyDecision },
    Approved,
    Denied { incident: &'a IncidentId },
    ManyApproved { count: usize, started: usize },
    ManyDenied { count: usize },
}

impl AnswerFact for ApprovalAnswer<'_> {}

impl fmt::Display for ApprovalAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::EventDenied { event, services } => write!(
                f,
                "denied: {} of {event} will not fail over. To undo this: `failoverd approve {event}`",
                count_services(services)
            ),
            Self::EventApproved { event, services, started, to_follow } => {
                write!(f, "approved {} of {event}: {started} started, {to_follow} to follow", count_services(services))
            }
            Self::ServicesBlocked { services, first } => {
                write!(f, "Blocked: {} ({first})", list_names(services.iter().copied()))
            }
            Self::ServicesNotCovered { services } => {
                write!(f, "Not covered by this approval: {}", list_names(services.iter().copied()))
            }
            Self::ServicesRefused { services, first } => {
                write!(f, "Refused for {}: {first}", list_names(services.iter().copied()))
            }
            Self::RunStarted { run } => write!(f, "approved: run {run} started"),
            Self::Queued { incident } => {
                write!(f, "approved: `failoverd incidents {incident}` shows when its run starts")
            }
            Self::NeedsMoreApprovers { partial } => write!(f, "approved: {partial} to approve"),
            Self::NotStartedYet { decision } => {
                f.write_str("approved, valid for 10 minutes. The run has not started yet: ")?;
                match decision {
                    PolicyDecision::Hold(reason) => reason.fmt(f),
                    other => other.fmt(f),
                }
            }
            Self::Approved => f.write_str("approved"),
            Self::Denied { incident } => {
                write!(f, "denied: nothing is done for {incident} unless it is approved later")
            }
            Self::ManyApproved { count, started } => write!(f, "{count} approved, {started} runs started"),
            Self::ManyDenied { count } => write!(f, "{count} denied"),
        }
    }
}
