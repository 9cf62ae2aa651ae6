//! The durable notification state of an incident: escalations, responses and duties.

use serde::{Deserialize, Serialize};

use crate::journal::state::error::RecordError;
use crate::model::access::display_name;
use crate::model::{Duty, DutyFrom, DutyName, HumanDuration, JournalEntry, Stage, WallTime};
use crate::wording::timeline::NotificationLine;

/// The notifications sent for an incident, and the operators' responses and actions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NotificationState {
    /// The time and author of the first response (acknowledgement, approval or denial).
    pub answered: Option<(WallTime, String)>,
    /// The escalation levels that were notified, identified by their delays.
    pub rungs: Vec<HumanDuration>,
    /// True if nobody responded in time and that was reported.
    pub unanswered: bool,
    /// The number of status updates sent.
    pub updates: u32,
    /// The incident's age at the newest status update.
    pub updated: HumanDuration,
    /// The incident's follow-up duties.
    pub duties: Vec<DutyLedger>,
    /// The time and stage of the newest public status update for this incident.
    pub public: Option<(WallTime, Stage)>,
}

/// A duty of an incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DutyLedger {
    /// The duty's definition.
    pub duty: Duty,
    /// The time of the last reminder.
    pub reminded: Option<WallTime>,
    /// The completion time, and the operator who completed it.
    pub done: Option<(WallTime, String)>,
}

impl DutyLedger {
    /// Returns the due time, or `None` if the period has not started.
    pub fn due(&self, opened: WallTime, closed: Option<WallTime>) -> Option<WallTime> {
        let start = match self.duty.from {
            DutyFrom::Opened => Some(opened),
            DutyFrom::Closed => closed,
        };
        Some(start? + self.duty.after.get())
    }
}

impl NotificationState {
    /// Applies a record. Returns the timeline line if the record is a notification record.
    ///
    /// # Errors
    /// Fails, without changing anything, if the record is invalid in the current state.
    pub(crate) fn apply(&mut self, at: WallTime, entry: &JournalEntry) -> Result<Option<String>, RecordError> {
        Ok(Some(match entry {
            JournalEntry::IncidentAcknowledged { by, .. } | JournalEntry::ApprovalAnswered { by, .. } => {
                self.answered.get_or_insert_with(|| (at, display_name(by).to_owned()));
                return Ok(None);
            }
            JournalEntry::Escalated { after, to, .. } => {
                if self.rungs.contains(after) {
                    return Err(RecordError::AlreadyEscalated(*after));
                }
                self.rungs.push(*after);
                NotificationLine::Escalated { to }.to_string()
            }
            JournalEntry::Unanswered { within, .. } => {
                self.unanswered = true;
                NotificationLine::Unanswered { within: *within }.to_string()
            }
            JournalEntry::CustomersNotified { stage, .. } => {
                self.public = Some((at, *stage));
                NotificationLine::CustomersNotified { stage: *stage }.to_string()
            }
            JournalEntry::StatusUpdated { after, .. } => {
                self.updates += 1;
                self.updated = *after;
                NotificationLine::StatusUpdate { number: self.updates }.to_string()
            }
            JournalEntry::DutiesTaken { duties, .. } => {
                let open = |duty: &Duty| DutyLedger { duty: duty.clone(), reminded: None, done: None };
                self.duties = duties.iter().map(open).collect();
                let names: Vec<&str> = duties.iter().map(|duty| duty.name.as_str()).collect();
                NotificationLine::FollowUps { names: &names }.to_string()
            }
            JournalEntry::DutyReminded { duty, .. } => {
                self.open_duty(duty)?.reminded = Some(at);
                NotificationLine::FollowUpReminded { duty }.to_string()
            }
            JournalEntry::DutyDone { duty, by, note, .. } => {
                self.open_duty(duty)?.done = Some((at, by.clone()));
                NotificationLine::FollowUpDone { duty, by, note: note.as_deref() }.to_string()
            }
            _ => return Ok(None),
        }))
    }

    fn open_duty(&mut self, name: &DutyName) -> Result<&mut DutyLedger, RecordError> {
        let duty = self.duties.iter_mut().find(|tracked| tracked.duty.name == *name);
        duty.filter(|tracked| tracked.done.is_none()).ok_or_else(|| RecordError::NoOpenDuty(name.clone()))
    }
}

/// True if this entry is allowed after its incident has closed.
pub(crate) fn is_allowed_after_close(entry: &JournalEntry) -> bool {
    matches!(
        entry,
        JournalEntry::DutyReminded { .. } | JournalEntry::DutyDone { .. } | JournalEntry::IncidentGraded { .. }
    )
}
