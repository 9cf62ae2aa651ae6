//! An abort past the point of no return in the earlier formats.

use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::StepState;
use crate::model::response::purpose::DAEMON_ACTOR;
use crate::model::{Gate, GuardStop, JournalEntry, StopReason};

/// Returns the entries that must precede `entry`. Releases up to 0.2.0 accept an abort past the point of no return only
/// of a run that a guard has stopped, so they get a stop that never happened.
pub(crate) fn entries_before(ledger: &Ledger, entry: &JournalEntry) -> Vec<JournalEntry> {
    let JournalEntry::RunAborting { run: id, compensate: false, .. } = entry else { return Vec::new() };
    let Some(run) = ledger.runs.get(id) else { return Vec::new() };
    let needs_stop = run.past_no_return() && run.stops.is_empty() && !run.is_drill();
    let (true, Some(index)) = (needs_stop, run.last_idle_step()) else { return Vec::new() };
    let step = run.plan.steps[index].name.clone();
    let mut entries = Vec::new();
    if matches!(run.steps[index].state, StepState::Parked { .. }) {
        let by = DAEMON_ACTOR.to_owned();
        entries.push(JournalEntry::StepUnparked { run: id.clone(), step: step.clone(), by, accepted: false });
    }
    entries.push(JournalEntry::StepParked {
        run: id.clone(),
        step,
        reason: "the move is given up".to_owned(),
        guard: Some(GuardStop { gate: Gate::BeforeTraffic, reason: StopReason::TargetDown, loss: None }),
        recheck: None,
        newer_epoch: None,
    });
    entries
}
