//! The lines of an incident's timeline about escalations, status updates and follow-ups.
//!
//! Checkpoints store these lines, and reports recognize them by their text.

use std::fmt;

use super::headline::{join, optional};
use crate::model::{DutyName, HumanDuration, Stage};

/// A notification that was sent for an incident, or the end of a follow-up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NotificationLine<'a> {
    Escalated { to: &'a str },
    Unanswered { within: HumanDuration },
    CustomersNotified { stage: Stage },
    StatusUpdate { number: u32 },
    FollowUps { names: &'a [&'a str] },
    FollowUpReminded { duty: &'a DutyName },
    FollowUpDone { duty: &'a DutyName, by: &'a str, note: Option<&'a str> },
}

impl fmt::Display for NotificationLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Escalated { to } => write!(f, "escalated to {to}"),
            Self::Unanswered { within } => write!(f, "not acknowledged within {within}"),
            Self::CustomersNotified { stage } => write!(f, "customers notified: {}", stage.name()),
            Self::StatusUpdate { number } => write!(f, "status update {number}"),
            Self::FollowUps { names } => write!(f, "follow-ups: {}", join(names, ", ")),
            Self::FollowUpReminded { duty } => write!(f, "follow-up {duty}: reminder sent"),
            Self::FollowUpDone { duty, by, note } => {
                write!(f, "follow-up {duty} done by {by}{}", optional(": ", note, ""))
            }
        }
    }
}
