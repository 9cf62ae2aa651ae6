//! Replies to the commands that declare, acknowledge, close and grade incidents, and complete their follow-ups.

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{BadNote, BadText, BadTime, NotFound, NotNow};
use crate::model::text::NoteTooLong;
use crate::model::{DutyName, EventName, Grade, IncidentId, RefusalCode, RunId, WallTime};
use crate::wording::headline::optional;

/// Why a command on an incident is refused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IncidentRefusal<'a> {
    EmptyDescription,
    LongDescription { length: usize, limit: usize },
    StartInFuture { start: WallTime },
    SameDescription { incident: &'a IncidentId },
    ClosesByItself { incident: &'a IncidentId, name: &'a str },
    RunActive { run: &'a RunId },
    LongNote { error: &'a NoteTooLong },
    NothingToGrade { incident: &'a IncidentId },
    OpenAndNotGradable { incident: &'a IncidentId },
    NoFollowUp { incident: &'a IncidentId, duty: &'a DutyName, known: &'a [&'a str] },
    FollowUpAlreadyDone { incident: &'a IncidentId, duty: &'a DutyName, at: WallTime, by: &'a str },
}

impl RefusalFact for IncidentRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::EmptyDescription => (BadText, "describe in a few words what has happened".to_owned()),
            Self::LongDescription { length, limit } => {
                (BadText, format!("it has {length} characters, and the limit is {limit}: shorten it"))
            }
            Self::StartInFuture { start } => (BadTime, format!("{start} is in the future")),
            Self::SameDescription { incident } => (NotNow, format!("{incident} is open, and has the same description")),
            Self::ClosesByItself { incident, name } => {
                (NotNow, format!("{incident} closes automatically when the condition of {name} is no longer met"))
            }
            Self::RunActive { run } => (NotNow, format!("run {run} is active for it: wait for its end, or abort it")),
            Self::LongNote { error } => (BadNote, error.to_string()),
            Self::NothingToGrade { incident } => (
                NotNow,
                format!(
                    "{incident} is not in the scorecard: alert-only mode would not have acted in it, so there is \
                     nothing to grade"
                ),
            ),
            Self::OpenAndNotGradable { incident } => (NotNow, format!("{incident} is open: grade it when it is over")),
            Self::NoFollowUp { incident, duty, known: [] } => {
                (NotFound, format!("{incident} has no follow-up {duty}, nor any other"))
            }
            Self::NoFollowUp { incident, duty, known } => {
                (NotFound, format!("{incident} has no follow-up {duty}; it has: {}", known.join(", ")))
            }
            Self::FollowUpAlreadyDone { incident, duty, at, by } => {
                (NotNow, format!("follow-up {duty} of {incident} was done at {at} by {by}"))
            }
        }
    }
}

/// The result of a command on an incident.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum IncidentAnswer<'a> {
    #[display("{event} acknowledged: {incidents} incident{}", if *incidents == 1 { "" } else { "s" })]
    EventAcknowledged { event: &'a EventName, incidents: usize },
    #[display("{event} is already acknowledged")]
    EventAlreadyAcknowledged { event: &'a EventName },
    #[display(
        "{incident} is open; `failoverd execute PLAN --incident {incident}`, and `failoverd close \
         {incident}` at the end"
    )]
    Declared { incident: &'a IncidentId },
    #[display("{incident} is closed")]
    Closed { incident: &'a IncidentId },
    #[display("{incident} acknowledged")]
    Acknowledged { incident: &'a IncidentId },
    #[display("already acknowledged by {by}")]
    AlreadyAcknowledged { by: &'a str },
    #[display("{incident} is graded {grade}{}", optional(" in place of ", *previous, ""))]
    Graded { incident: &'a IncidentId, grade: Grade, previous: Option<Grade> },
    #[display("follow-up {duty} of {incident} is done")]
    FollowUpDone { incident: &'a IncidentId, duty: &'a DutyName },
}

impl AnswerFact for IncidentAnswer<'_> {}
