//! Determines which journal records belong to an incident, and the range in which it was active.
//!
//! The range ends when the incident and all its runs have ended. Later records (a completed duty or task, a loss
//! measured when the old primary returns) belong to the incident but lie outside the range. They may come days later,
//! and the engine's inputs in between were not recorded.

use std::collections::BTreeSet;

use crate::model::{Entry, IncidentId, RunId};
use crate::report::chained_record::ChainedRecord;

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
    pub fn from_journal(journal: &[ChainedRecord], id: &IncidentId) -> Option<Self> {
        let incident_run = |chained: &ChainedRecord| match &chained.record.entry {
            Entry::RunStarted { run, incident: Some(owner), .. } if owner == id => Some(run.clone()),
            _ => None,
        };
        let runs = journal.iter().filter_map(incident_run).collect();
        let mut scope = Self { incident: id.clone(), runs, first: 0, last: 0 };
        let records: Vec<&ChainedRecord> = journal.iter().filter(|chained| scope.owns(&chained.record.entry)).collect();
        let ends = |chained: &&ChainedRecord| {
            matches!(chained.record.entry, Entry::IncidentClosed { .. } | Entry::RunEnded { .. })
        };
        let mut ended = records.iter().copied().filter(ends);
        let has_ended = ended.clone().count() == scope.runs.len() + 1;
        let last = if has_ended { ended.next_back() } else { records.last().copied() }?;
        (scope.first, scope.last) = (records.first()?.record.seq, last.record.seq);
        // A command is recorded after its effects, with the same timestamp.
        let next = journal.iter().find(|chained| chained.record.seq == scope.last + 1);
        let is_trailing_command = |chained: &ChainedRecord| {
            chained.record.at == last.record.at && matches!(chained.record.entry, Entry::Command { .. })
        };
        if next.is_some_and(is_trailing_command) {
            scope.last += 1;
        }
        Some(scope)
    }

    /// Returns true if the record belongs to the incident or one of its runs.
    pub fn owns(&self, entry: &Entry) -> bool {
        incident_of(entry) == Some(&self.incident) || run_of(entry).is_some_and(|run| self.runs.contains(run))
    }

    /// Returns true if the record was written while the incident was active.
    pub fn covers(&self, seq: u64) -> bool {
        (self.first..=self.last).contains(&seq)
    }
}

/// Returns the incident that a record belongs to.
pub(crate) fn incident_of(entry: &Entry) -> Option<&IncidentId> {
    match entry {
        Entry::IncidentOpened { incident, .. }
        | Entry::ExtentSeen { incident, .. }
        | Entry::ReplicationSeen { incident, .. }
        | Entry::IncidentAcknowledged { incident, .. }
        | Entry::Decided { incident, .. }
        | Entry::ApprovalAsked { incident, .. }
        | Entry::ApprovalAnswered { incident, .. }
        | Entry::Escalated { incident, .. }
        | Entry::Unanswered { incident, .. }
        | Entry::StatusUpdated { incident, .. }
        | Entry::DutiesTaken { incident, .. }
        | Entry::DutyReminded { incident, .. }
        | Entry::DutyDone { incident, .. }
        | Entry::IncidentClosed { incident, .. } => Some(incident),
        Entry::RunStarted { incident, .. } => incident.as_ref(),
        _ => None,
    }
}

/// Returns the run that a record belongs to.
pub(crate) fn run_of(entry: &Entry) -> Option<&RunId> {
    match entry {
        Entry::RunStarted { run, .. }
        | Entry::RunAborting { run, .. }
        | Entry::LossMeasured { run, .. }
        | Entry::StepIntent { run, .. }
        | Entry::StepApplied { run, .. }
        | Entry::StepParked { run, .. }
        | Entry::StepUnparked { run, .. }
        | Entry::StepEnded { run, .. }
        | Entry::CompensationIntent { run, .. }
        | Entry::CompensationEnded { run, .. }
        | Entry::RunEnded { run, .. } => Some(run),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{HumanDuration, Record, RunKind, RunResult, Severity, Trigger, WallTime};

    /// Builds a journal in which every `per_instant` records share a timestamp.
    fn journal(entries: Vec<Entry>, per_instant: i64) -> Vec<ChainedRecord> {
        let chained = |(number, entry): (usize, Entry)| ChainedRecord {
            record: Record { seq: number as u64 + 1, at: WallTime(number as i64 / per_instant), entry },
            checksum: String::new(),
        };
        entries.into_iter().enumerate().map(chained).collect()
    }

    fn opened(id: &str) -> Entry {
        Entry::IncidentOpened {
            incident: id.into(),
            scenario: "outage".into(),
            severity: Severity("P0".into()),
            outage_start: WallTime(0),
            votes: vec![],
            replication: vec![],
            extent: None,
            objectives: None,
            declared: None,
        }
    }

    fn run(id: &str, incident: &str) -> Entry {
        let plan = crate::model::Plan {
            name: "p".into(),
            steps: vec![],
            point_of_no_return: None,
            parameters: vec![],
            rto: None,
        };
        Entry::RunStarted {
            run: id.into(),
            incident: Some(incident.into()),
            scenario: "outage".into(),
            service: "shop".into(),
            epoch: crate::model::Epoch(1),
            trigger: Trigger::Automatic,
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
        let command = || Entry::Command { by: "ann".into(), command: "{}".into(), result: "done".into() };
        let done =
            |duty: &str| Entry::DutyDone { incident: "INC-1".into(), duty: duty.into(), by: "ann".into(), note: None };
        let mut entries = vec![command(), opened("INC-1"), run("RUN-1", "INC-1")];
        let first = IncidentScope::from_journal(&journal(entries.clone(), 1), &"INC-1".into()).expect("it is there");
        assert_eq!((first.first, first.last), (2, 3), "it goes on");
        entries.push(Entry::RunEnded { run: "RUN-1".into(), result: RunResult::Done });
        entries.push(Entry::IncidentClosed { incident: "INC-1".into(), why: "over".into() });
        entries.extend([command(), opened("INC-2"), command(), done("post-mortem"), command()]);
        let later = IncidentScope::from_journal(&journal(entries.clone(), 1), &"INC-1".into()).expect("it is there");
        assert_eq!(later.last, 5, "a command that came later has nothing to do with it");
        let journal = journal(entries, 6);
        let scope = IncidentScope::from_journal(&journal, &"INC-1".into()).expect("it is there");
        assert_eq!((scope.first, scope.last), (2, 6), "with the command behind it");
        let records: Vec<u64> = journal
            .iter()
            .filter(|chained| scope.owns(&chained.record.entry))
            .map(|chained| chained.record.seq)
            .collect();
        assert_eq!(records, [2, 3, 4, 5, 9]);
        assert_eq!(IncidentScope::from_journal(&journal, &"INC-9".into()), None);
    }
}
