//! Merges the records that a member wrote in standalone mode into the cluster's journal.

use super::peers::PAUSED_BY;
use crate::journal::state::ledger::Ledger;
use crate::model::{Entry, Record, Term, WallTime};

/// Both sides have acted, or a local run is inconsistent with the cluster's journal. An operator must resolve it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict;

/// Returns the record that pauses all automation until an operator has checked the state.
pub fn pause_record(last_seq: u64, at: WallTime) -> Record {
    Record { seq: last_seq + 1, at, entry: Entry::Paused { by: PAUSED_BY.to_owned() } }
}

/// Returns the records that append `local` to `journal`, which replays to `ledger`. Usually they are `local` unchanged.
///
/// # Errors
/// Returns [`Conflict`] if the two cannot be merged.
pub fn adopt(mut ledger: Ledger, journal: &[Record], local: &[Record]) -> Result<Vec<Record>, Conflict> {
    let Some(first) = local.first() else { return Ok(Vec::new()) };
    let remote = &journal[journal.partition_point(|record| record.seq < first.seq)..];
    // An earlier attempt may have written a prefix.
    let common_len =
        remote.iter().zip(local).take_while(|(remote_record, local_record)| remote_record == local_record).count();
    let (remote, local) = (&remote[common_len..], &local[common_len..]);
    let remote_has = |predicate: fn(&Entry) -> bool| remote.iter().any(|record| predicate(&record.entry));
    let has_acted = local.iter().any(|record| is_action(&record.entry));
    if has_acted && remote_has(is_action) {
        return Err(Conflict);
    }
    let is_paused = remote_has(|entry| matches!(entry, Entry::Paused { .. }));
    let has_mode = remote_has(|entry| matches!(entry, Entry::ModeSet { .. }));
    // In that case one id may name two incidents, and the cluster's incidents win.
    let has_incidents =
        remote_has(|entry| matches!(entry, Entry::IncidentOpened { .. } | Entry::IncidentClosed { .. }));

    let mut adopted = Vec::new();
    for record in local {
        let mut record = Record { seq: ledger.seq + 1, ..record.clone() };
        match &mut record.entry {
            Entry::Resumed { .. } if is_paused => continue,
            Entry::ModeSet { .. } if has_mode => continue,
            Entry::LeaderChanged { term, .. } => *term = next_term(&ledger),
            _ if !has_incidents => {}
            Entry::IncidentOpened { incident, .. } => *incident = ledger.next_incident(record.at),
            Entry::RunStarted { incident, scenario, .. } => {
                *incident = ledger.open_incident(scenario).map(|open| open.id.clone())
            }
            Entry::Command { .. } | Entry::Paused { .. } | Entry::Resumed { .. } | Entry::ModeSet { .. } => {}
            entry if is_run_entry(entry) => {}
            _ => continue,
        }
        match ledger.apply(&record) {
            Ok(()) => adopted.push(record),
            Err(_) if has_acted && is_run_entry(&record.entry) => return Err(Conflict),
            Err(_) => {}
        }
    }
    Ok(adopted)
}

/// Returns the lowest term that the journal still accepts.
pub fn next_term(ledger: &Ledger) -> Term {
    Term(ledger.leader.as_ref().map_or(0, |(_, term)| term.0) + 1)
}

fn is_action(entry: &Entry) -> bool {
    matches!(entry, Entry::RunStarted { .. } | Entry::StepIntent { .. } | Entry::CompensationIntent { .. })
}

fn is_run_entry(entry: &Entry) -> bool {
    is_action(entry)
        || matches!(
            entry,
            Entry::StepApplied { .. }
                | Entry::StepParked { .. }
                | Entry::StepUnparked { .. }
                | Entry::StepEnded { .. }
                | Entry::CompensationEnded { .. }
                | Entry::LossMeasured { .. }
                | Entry::DrillJudged { .. }
                | Entry::RunAborting { .. }
                | Entry::RunPaused { .. }
                | Entry::RunResumed { .. }
                | Entry::RunSetAside { .. }
                | Entry::RunTakenUp { .. }
                | Entry::RunEnded { .. }
                | Entry::LeaderChanged { epoch: Some(_), .. }
        )
}
