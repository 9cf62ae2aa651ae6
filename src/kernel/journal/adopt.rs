//! What a member wrote without the cluster becomes part of the cluster's journal.

use super::ledger::Ledger;
use super::peers::PAUSED_BY;
use crate::model::{Entry, Record, Term, WallTime};

/// Both sides have acted, or a run does not follow from what the cluster has. That is for a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict;

/// The record that keeps everything from acting until a person has looked.
pub fn pause(behind: u64, at: WallTime) -> Record {
    Record { seq: behind + 1, at, entry: Entry::Paused { by: PAUSED_BY.to_owned() } }
}

/// The records that put `ours` behind `journal`, which replays to `ledger`. Usually they are `ours` as they are.
///
/// # Errors
/// [`Conflict`].
pub fn adopt(mut ledger: Ledger, journal: &[Record], ours: &[Record]) -> Result<Vec<Record>, Conflict> {
    let Some(first) = ours.first() else { return Ok(Vec::new()) };
    let theirs = &journal[journal.partition_point(|record| record.seq < first.seq)..];
    // An earlier try may have written a part.
    let written = theirs.iter().zip(ours).take_while(|(one, other)| one == other).count();
    let (theirs, ours) = (&theirs[written..], &ours[written..]);
    let they = |did: fn(&Entry) -> bool| theirs.iter().any(|record| did(&record.entry));
    let has_acted = ours.iter().any(|record| acts(&record.entry));
    if has_acted && they(acts) {
        return Err(Conflict);
    }
    let is_paused = they(|entry| matches!(entry, Entry::Paused { .. }));
    let has_mode = they(|entry| matches!(entry, Entry::ModeSet { .. }));
    // Then a name may stand for two incidents, and theirs count.
    let has_incidents = they(|entry| matches!(entry, Entry::IncidentOpened { .. } | Entry::IncidentClosed { .. }));

    let mut adopted = Vec::new();
    for record in ours {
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
            entry if is_of_run(entry) => {}
            _ => continue,
        }
        match ledger.apply(&record) {
            Ok(()) => adopted.push(record),
            Err(_) if has_acted && is_of_run(&record.entry) => return Err(Conflict),
            Err(_) => {}
        }
    }
    Ok(adopted)
}

/// The lowest term that the journal still takes.
pub fn next_term(ledger: &Ledger) -> Term {
    Term(ledger.leader.as_ref().map_or(0, |(_, term)| term.0) + 1)
}

fn acts(entry: &Entry) -> bool {
    matches!(entry, Entry::RunStarted { .. } | Entry::StepIntent { .. } | Entry::CompensationIntent { .. })
}

fn is_of_run(entry: &Entry) -> bool {
    acts(entry)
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
