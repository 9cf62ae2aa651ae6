//! Determines which journal records belong to an incident, and the range in which it was active.
//!
//! The range ends when the incident and all its runs have ended. Later records (a completed duty or task, a loss
//! measured when the old primary returns) belong to the incident but lie outside the range. They may come days later,
//! and the engine's inputs in between were not recorded.

use std::collections::BTreeSet;

use crate::model::{IncidentId, JournalEntry, RunId};
use crate::report::chained_record::ChainLink;

/// The records of an incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncidentScope {
    incident: IncidentId,
    runs: BTreeSet<RunId>,
    /// The sequence number of the first record.
    pub first: u64,
    /// The sequence number of the final record, or of the newest while the incident is active.
    pub last: u64,
}

impl IncidentScope {
    /// Returns the scope of an incident, or `None` if the journal has no record of it.
    #[doc(hidden)]
    pub fn from_links(journal: &[ChainLink], id: &IncidentId) -> Option<Self> {
        let incident_run = |chained: &ChainLink| match &chained.record.entry {
            JournalEntry::RunStarted { run, incident: Some(owner), .. } if owner == id => Some(run.clone()),
            _ => None,
        };
        let runs = journal.iter().filter_map(incident_run).collect();
        let mut scope = Self { incident: id.clone(), runs, first: 0, last: 0 };
        let records: Vec<&ChainLink> = journal.iter().filter(|chained| scope.includes(&chained.record.entry)).collect();
        let ends = |chained: &&ChainLink| {
            matches!(chained.record.entry, JournalEntry::IncidentClosed { .. } | JournalEntry::RunEnded { .. })
        };
        let mut ended = records.iter().copied().filter(ends);
        let has_ended = ended.clone().count() == scope.runs.len() + 1;
        let last = if has_ended { ended.next_back() } else { records.last().copied() }?;
        (scope.first, scope.last) = (records.first()?.record.seq, last.record.seq);
        // A command is recorded after its effects, with the same timestamp.
        let next = journal.iter().find(|chained| chained.record.seq == scope.last + 1);
        let is_trailing_command = |chained: &ChainLink| {
            let entry = &chained.record.entry;
            chained.record.at == last.record.at
                && (matches!(entry, JournalEntry::Command { .. }) || entry.is_state_change())
        };
        if next.is_some_and(is_trailing_command) {
            scope.last += 1;
        }
        Some(scope)
    }

    /// Returns true if the record belongs to the incident or one of its runs.
    #[doc(hidden)]
    pub fn includes(&self, entry: &JournalEntry) -> bool {
        incident_of(entry) == Some(&self.incident) || run_of(entry).is_some_and(|run| self.runs.contains(run))
    }

    /// Returns true if the record was written while the incident was active.
    pub fn covers(&self, seq: u64) -> bool {
        (self.first..=self.last).contains(&seq)
    }
}

/// Returns the incident that a record belongs to.
pub(crate) fn incident_of(entry: &JournalEntry) -> Option<&IncidentId> {
    match entry {
        JournalEntry::IncidentOpened { incident, .. }
        | JournalEntry::ExtentSeen { incident, .. }
        | JournalEntry::ReplicationSeen { incident, .. }
        | JournalEntry::IncidentAcknowledged { incident, .. }
        | JournalEntry::Decided { incident, .. }
        | JournalEntry::ApprovalAsked { incident, .. }
        | JournalEntry::ApprovalAnswered { incident, .. }
        | JournalEntry::Escalated { incident, .. }
        | JournalEntry::Unanswered { incident, .. }
        | JournalEntry::StatusUpdated { incident, .. }
        | JournalEntry::CustomersNotified { incident, .. }
        | JournalEntry::DutiesTaken { incident, .. }
        | JournalEntry::DutyReminded { incident, .. }
        | JournalEntry::DutyDone { incident, .. }
        | JournalEntry::IncidentClosed { incident, .. } => Some(incident),
        JournalEntry::RunStarted { incident, .. } => incident.as_ref(),
        _ => None,
    }
}

/// Returns the run that a record belongs to.
pub(crate) fn run_of(entry: &JournalEntry) -> Option<&RunId> {
    match entry {
        JournalEntry::RunStarted { run, .. }
        | JournalEntry::RunAborting { run, .. }
        | JournalEntry::LossMeasured { run, .. }
        | JournalEntry::StepIntent { run, .. }
        | JournalEntry::StepApplied { run, .. }
        | JournalEntry::StepParked { run, .. }
        | JournalEntry::StepUnparked { run, .. }
        | JournalEntry::StepEnded { run, .. }
        | JournalEntry::CompensationIntent { run, .. }
        | JournalEntry::CompensationEnded { run, .. }
        | JournalEntry::RunEnded { run, .. } => Some(run),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{HumanDuration, JournalRecord, Purpose, RunKind, RunResult, Severity, WallTime};

    /// Builds a journal in which every `per_instant` records share a timestamp.
    fn journal(entries: Vec<JournalEntry>, per_instant: i64) -> Vec<ChainLink> {
        let chained = |(number, entry): (usize, JournalEntry)| ChainLink {
            record: JournalRecord::new(number as u64 + 1, WallTime(number as i64 / per_instant), entry),
            checksum: String::new(),
        };
        entries.into_iter().enumerate().map(chained).collect()
    }

    fn opened(id: &str) -> JournalEntry {
        JournalEntry::IncidentOpened {
            incident: id.into(),
            scenario: "outage".into(),
            severity: Severity("P0".into()),
            outage_start: WallTime(0),
            votes: vec![],
            replication: vec![],
            extent: None,
            objectives: None,
            declared: None,
            replaces: None,
        }
    }

    fn run(id: &str, incident: &str) -> JournalEntry {
        let plan = crate::model::Plan {
            name: "p".into(),
            steps: vec![],
            point_of_no_return: None,
            parameters: vec![],
            rto: None,
        };
        JournalEntry::RunStarted {
            run: id.into(),
            incident: Some(incident.into()),
            scenario: "outage".into(),
            service: "shop".into(),
            epoch: crate::model::Epoch(1),
            purpose: Purpose::Automatic,
            votes: vec![],
            outage_start: WallTime(0),
            rto: HumanDuration::ZERO,
            predicted_loss: None,
            predicted_writes: Default::default(),
            replication: Vec::new(),
            plan_hash: plan.hash(),
            plan: Box::new(plan),
            run_kind: RunKind::Ungraceful,
        }
    }

    #[test]
    fn late_records_are_owned_but_outside_range() {
        let command = || JournalEntry::Command {
            by: "ann".into(),
            command: "{}".into(),
            result: "done".into(),
            orders: Vec::new(),
        };
        let done = |duty: &str| JournalEntry::DutyDone {
            incident: "INC-1".into(),
            duty: duty.into(),
            by: "ann".into(),
            note: None,
        };
        let mut entries = vec![command(), opened("INC-1"), run("RUN-1", "INC-1")];
        let first = IncidentScope::from_links(&journal(entries.clone(), 1), &"INC-1".into()).expect("it is there");
        assert_eq!((first.first, first.last), (2, 3), "it goes on");
        entries.push(JournalEntry::RunEnded { run: "RUN-1".into(), result: RunResult::Done });
        entries.push(JournalEntry::IncidentClosed { incident: "INC-1".into(), why: "over".into() });
        entries.extend([command(), opened("INC-2"), command(), done("post-mortem"), command()]);
        let later = IncidentScope::from_links(&journal(entries.clone(), 1), &"INC-1".into()).expect("it is there");
        assert_eq!(later.last, 5, "a command that came later has nothing to do with it");
        let journal = journal(entries, 6);
        let scope = IncidentScope::from_links(&journal, &"INC-1".into()).expect("it is there");
        assert_eq!((scope.first, scope.last), (2, 6), "with the command behind it");
        let records: Vec<u64> = journal
            .iter()
            .filter(|chained| scope.includes(&chained.record.entry))
            .map(|chained| chained.record.seq)
            .collect();
        assert_eq!(records, [2, 3, 4, 5, 9]);
        assert_eq!(IncidentScope::from_links(&journal, &"INC-9".into()), None);
    }
}
