//! Replies to the commands that declare, acknowledge, close and grade incidents, and complete their follow-ups.

use std::fmt;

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
#[derive(Clone, Copy, Debug)]
pub(crate) enum IncidentAnswer<'a> {
    EventAcknowledged { event: &'a EventName, incidents: usize },
    EventAlreadyAcknowledged { event: &'a EventName },
    Declared { incident: &'a IncidentId },
    Closed { incident: &'a IncidentId },
    Acknowledged { incident: &'a IncidentId },
    AlreadyAcknowledged { by: &'a str },
    Graded { incident: &'a IncidentId, grade: Grade, previous: Option<Grade> },
    FollowUpDone { incident: &'a IncidentId, duty: &'a DutyName },
}

impl AnswerFact for IncidentAnswer<'_> {}

impl fmt::Display for IncidentAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::EventAcknowledged { event, incidents } => {
                write!(f, "{event} acknowledged: {incidents} incident{}", if incidents == 1 { "" } else { "s" })
            }
            Self::EventAlreadyAcknowledged { event } => write!(f, "{event} is already acknowledged"),
            Self::Declared { incident } => write!(
                f,
                "{incident} is open; `failoverd execute PLAN --incident {incident}`, and `failoverd close \
                 {incident}` at the end"
            ),
            Self::Closed { incident } => write!(f, "{incident} is closed"),
            Self::Acknowledged { incident } => write!(f, "{incident} acknowledged"),
            Self::AlreadyAcknowledged { by } => write!(f, "already acknowledged by {by}"),
            Self::Graded { incident, grade, previous } => {
                write!(f, "{incident} is graded {grade}{}", optional(" in place of ", previous, ""))
            }
            Self::FollowUpDone { incident, duty } => write!(f, "follow-up {duty} of {incident} is done"),
        }
    }
}
