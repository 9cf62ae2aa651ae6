//! Journal entries for drill verdicts and for abandoned calls.

use crate::journal::state::run::StepState;
use crate::journal::writer::Journal;
use crate::model::{Applied, DrillVerdict, Entry, HumanDuration, Now, RunId};

impl Journal {
    /// Records the verdict once the rehearsed part of a drill has finished. Returns true if a record was committed.
    pub(crate) fn record_drill_verdict(&mut self, now: Now, id: &RunId, verdict: DrillVerdict) -> bool {
        let Some(run) = self.ledger.runs.get(id).filter(|run| run.is_drill() && run.judged.is_none()) else {
            return false;
        };
        let took = run.recovered_at().map(|at| HumanDuration(at.since(run.started)));
        self.commit(now, Entry::DrillJudged { run: id.clone(), verdict, took })
    }

    /// Aborts the active drill because a scenario's condition is met. The drill cleans up while the outage is being
    /// confirmed.
    pub(crate) fn stop_drill(&mut self, now: Now, reason: &str) {
        let drill = self.ledger.active_drill().filter(|run| run.judged.is_none());
        if let Some(id) = drill.map(|run| run.id.clone()) {
            self.record_drill_verdict(now, &id, DrillVerdict::Aborted { reason: reason.to_owned() });
        }
    }

    /// Records an unknown outcome for each in-flight call of a run, because its result will never be received.
    pub(crate) fn abandon_calls(&mut self, now: Now, id: &RunId, reason: &str) {
        let Some(run) = self.ledger.runs.get(id) else { return };
        let in_flight: Vec<_> = run
            .steps
            .iter()
            .zip(&run.plan.steps)
            .filter(|(step, _)| step.state == StepState::Intended)
            .map(|(step, definition)| (definition.name.clone(), step.attempts))
            .collect();
        for (step, attempt) in in_flight {
            let outcome = Applied::Unknown { reason: reason.to_owned() };
            self.commit(now, Entry::StepApplied { run: id.clone(), step, attempt, outcome });
        }
    }
}
