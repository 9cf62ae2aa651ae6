//! Merges the records that a member wrote in standalone mode into the cluster's journal.

use super::peers::PAUSED_BY;
use crate::journal::state::ledger::Ledger;
use crate::model::encoding::encode_record;
use crate::model::{JournalEntry, JournalFormat, JournalRecord, Term, WallTime};

#[doc(hidden)]
#[allow(deprecated, reason = "the released path")]
pub use crate::compat::records::{adopt, pause_record};

/// Both sides have acted, or a local run is inconsistent with the cluster's journal. An operator must resolve it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict;

/// Returns the record that follows record `last_seq` and pauses all automation until an operator has checked the state.
#[doc(hidden)]
pub fn standalone_pause(format: JournalFormat, last_seq: u64, at: WallTime) -> JournalRecord {
    let entry = JournalEntry::Paused { by: PAUSED_BY.to_owned(), after_standalone: true };
    encode_record(format, last_seq + 1, at, entry).expect("a pause is plain text")
}

/// Returns the records that append `local` to `journal`, which replays to `ledger`. Usually they are `local` unchanged.
///
/// # Errors
/// Returns [`Conflict`] if the two cannot be merged.
#[doc(hidden)]
pub fn merge(
    mut ledger: Ledger,
    journal: &[JournalRecord],
    local: &[JournalRecord],
) -> Result<Vec<JournalRecord>, Conflict> {
    let Some(first) = local.first() else { return Ok(Vec::new()) };
    let remote = &journal[journal.partition_point(|record| record.seq < first.seq)..];
    // An earlier attempt may have written a prefix.
    let common_len =
        remote.iter().zip(local).take_while(|(remote_record, local_record)| remote_record == local_record).count();
    let (remote, local) = (&remote[common_len..], &local[common_len..]);
    let remote_has = |predicate: fn(&JournalEntry) -> bool| remote.iter().any(|record| predicate(&record.entry));
    let has_acted = local.iter().any(|record| is_action(&record.entry));
    if has_acted && remote_has(is_action) {
        return Err(Conflict);
    }
    let is_paused = remote_has(|entry| matches!(entry, JournalEntry::Paused { .. }));
    let has_mode = remote_has(|entry| matches!(entry, JournalEntry::ModeSet { .. }));
    // In that case one id may name two incidents, and the cluster's incidents win.
    let has_incidents =
        remote_has(|entry| matches!(entry, JournalEntry::IncidentOpened { .. } | JournalEntry::IncidentClosed { .. }));

    let mut adopted = Vec::new();
    for record in local {
        let mut entry = record.entry.clone();
        match &mut entry {
            JournalEntry::Resumed { .. } if is_paused => continue,
            JournalEntry::ModeSet { .. } if has_mode => continue,
            JournalEntry::LeaderChanged { term, .. } => *term = next_term(&ledger),
            _ if !has_incidents => {}
            JournalEntry::IncidentOpened { incident, replaces, .. } => {
                (*incident, *replaces) = (ledger.next_incident(record.at), None)
            }
            JournalEntry::RunStarted { incident, scenario, .. } => {
                *incident = ledger.open_incident(scenario).map(|open| open.id.clone())
            }
            JournalEntry::Command { .. }
            | JournalEntry::Paused { .. }
            | JournalEntry::Resumed { .. }
            | JournalEntry::ModeSet { .. } => {}
            entry if is_run_entry(entry) || entry.is_state_change() => {}
            _ => continue,
        }
        let record = if entry == record.entry {
            JournalRecord { seq: ledger.seq + 1, ..record.clone() }
        } else {
            encode_record(record.format(), ledger.seq + 1, record.at, entry).map_err(|_| Conflict)?
        };
        match ledger.apply_record(&record) {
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

fn is_action(entry: &JournalEntry) -> bool {
    matches!(
        entry,
        JournalEntry::RunStarted { .. } | JournalEntry::StepIntent { .. } | JournalEntry::CompensationIntent { .. }
    )
}

fn is_run_entry(entry: &JournalEntry) -> bool {
    is_action(entry)
        || matches!(
            entry,
            JournalEntry::StepApplied { .. }
                | JournalEntry::StepParked { .. }
                | JournalEntry::StepUnparked { .. }
                | JournalEntry::StepEnded { .. }
                | JournalEntry::CompensationEnded { .. }
                | JournalEntry::LossMeasured { .. }
                | JournalEntry::DrillJudged { .. }
                | JournalEntry::RunAborting { .. }
                | JournalEntry::RunPaused { .. }
                | JournalEntry::RunResumed { .. }
                | JournalEntry::RunSetAside { .. }
                | JournalEntry::RunTakenUp { .. }
                | JournalEntry::RunEnded { .. }
                | JournalEntry::LeaderChanged { epoch: Some(_), .. }
        )
}
