//! Ends a run where it stands, without undoing anything.

use crate::journal::roles::DAEMON_ACTOR;
use crate::journal::state::run::StepState;
use crate::model::{Entry, Gate, GuardStop, Now, RunId, StopReason};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;

/// Aborts a run, also past its point of no return. Returns false while its last step is sending its change, or if the
/// journal cannot be written.
#[must_use]
pub(crate) fn abandon(cx: &mut RunContext<'_>, now: Now, id: &RunId, by: String) -> bool {
    let run = cx.journal.run(id);
    let mut entries = Vec::new();
    // Past that point, every release accepts the abort only of a run that a guard has stopped.
    if run.past_no_return() && run.stops.is_empty() && !run.is_drill() {
        let open = run.steps.iter().zip(&run.plan.steps).rfind(|(step, _)| {
            matches!(step.state, StepState::Pending | StepState::Applied(_) | StepState::Parked { .. })
        });
        let Some((progress, definition)) = open else { return false };
        let step = definition.name.clone();
        if matches!(progress.state, StepState::Parked { .. }) {
            let by = DAEMON_ACTOR.to_owned();
            entries.push(Entry::StepUnparked { run: id.clone(), step: step.clone(), by, accepted: false });
        }
        let guard = Some(GuardStop { gate: Gate::BeforeTraffic, reason: StopReason::TargetDown, loss: None });
        let reason = "the move is given up".to_owned();
        entries.push(Entry::StepParked { run: id.clone(), step, reason, guard, recheck: None });
    }
    entries.push(Entry::RunAborting { run: id.clone(), by, compensate: false });
    entries.into_iter().all(|entry| cx.commit(now, entry))
}
