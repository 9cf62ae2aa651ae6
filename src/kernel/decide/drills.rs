//! Records the verdict of a drill, which an incident aborts.

use crate::decide::context::DecideContext;
use crate::journal::writer::nothing_depends_on;
use crate::model::{DrillVerdict, HumanDuration, JournalEntry, Now, RunId};
use crate::notify::context::Emitter;
use crate::wording::drills::DrillInterruption;

/// Records the verdict once the rehearsed part of a drill has finished. Returns true if a record was committed.
#[must_use]
pub(crate) fn record_drill_verdict(cx: &mut DecideContext<'_>, now: Now, id: &RunId, verdict: DrillVerdict) -> bool {
    let Some(run) = cx.journal.ledger().runs.get(id).filter(|run| run.is_drill() && run.judged.is_none()) else {
        return false;
    };
    let took = run.recovered_at().map(|at| HumanDuration(at.since(run.started)));
    cx.commit(now, JournalEntry::DrillJudged { run: id.clone(), verdict, took })
}

/// Aborts the active drill because a scenario's condition is met. The drill cleans up while the outage is being
/// confirmed.
pub(crate) fn stop_drill(cx: &mut DecideContext<'_>, now: Now, reason: DrillInterruption<'_>) {
    let drill = cx.journal.ledger().active_drill().filter(|run| run.judged.is_none());
    if let Some(id) = drill.map(|run| run.id.clone()) {
        nothing_depends_on(record_drill_verdict(cx, now, &id, DrillVerdict::Aborted { reason: reason.to_string() }));
    }
}
