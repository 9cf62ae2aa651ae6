//! The lines of an incident's timeline about escalations, status updates and follow-ups.
//!
//! Checkpoints store these lines, and reports recognize them by their text.

use super::headline::{join, optional};
use crate::model::{DutyName, HumanDuration, Stage};

/// A notification that was sent for an incident, or the end of a follow-up.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum NotificationLine<'a> {
    #[display("escalated to {to}")]
    Escalated { to: &'a str },
    #[display("not acknowledged within {within}")]
    Unanswered { within: HumanDuration },
    #[display("customers notified: {}", stage.name())]
    CustomersNotified { stage: Stage },
    #[display("status update {number}")]
    StatusUpdate { number: u32 },
    #[display("follow-ups: {}", join(names, ", "))]
    FollowUps { names: &'a [&'a str] },
    #[display("follow-up {duty}: reminder sent")]
    FollowUpReminded { duty: &'a DutyName },
    #[display("follow-up {duty} done by {by}{}", optional(": ", *note, ""))]
    FollowUpDone { duty: &'a DutyName, by: &'a str, note: Option<&'a str> },
}
