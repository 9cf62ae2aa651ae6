//! Compensation: an abort before the point of no return undoes the changes in reverse order.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::decide::placement::observe::held_up::is_overdue;
use crate::decide::regions::stored::Direction;
use crate::event::EngineEffect;
use crate::journal::queries::is_paused;
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::StepIndex;
use crate::model::{
    Applied, CallOutcome, EffectKind, JournalEntry, Now, Observed, Phase, RunId, RunResult, StepCall, StepEnd,
};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::drills::lifecycle::finish_drill_compensation;
use crate::run::finish::end_run;
use crate::run::state::activity::CALL_GRACE;
use crate::run::state::driver::{Driver, UndoAttempt};
use crate::run::steps::call::urgency;
use crate::run::steps::call::{APPLY_TIMEOUT, OBSERVE_TIMEOUT};
use crate::run::steps::outcome::drain_calls;
use crate::wording::steps::{CallFailure, StepEvidence};

/// Maximum number of calls to undo one step, including observations.
const MAX_UNDO_CALLS: u32 = 6;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Advances an aborting run. Returns true if more progress is possible immediately.
pub(crate) fn drive_abort(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) -> bool {
    if drain_calls(cx, now, driver, |_| true) {
        return false;
    }
    if driver.undo.current.is_some() {
        return drive_undo(cx, now, driver);
    }
    let run = cx.journal.run(&driver.run);
    let is_unanswered = |step: StepIndex| matches!(run.steps[step].state, StepState::Undone(Applied::Unknown { .. }));
    let is_futile = run.steps_with(EffectKind::Fence).any(is_unanswered) && is_awaited(cx, run);
    let compensate = run.is_undoing() && !is_futile;
    match compensate.then(|| next_to_undo(run, &cx.runs.relied_on)).flatten() {
        Some(index) => {
            let in_doubt = !is_in_effect(&run.steps[index].state);
            driver.undo.current = Some(UndoAttempt { index, tries: 0, in_doubt, call: None, until: now.mono });
            true
        }
        None if run.is_drill() => {
            finish_drill_compensation(cx, now, driver);
            false
        }
        None => {
            end_run(cx, now, driver, RunResult::Aborted);
            false
        }
    }
}

/// True if the clients of a declared service are down while this move is undone. No recovery starts before it has ended.
///
/// Such an undo gets the deadline of every wait between runs. A target that is silent for that long is probably lost with
/// its region, and each further call would keep the clients waiting for minutes. To give up cannot make a second primary:
/// the fence stays recorded, and the decision lifts it if its region returns first.
fn is_awaited(cx: &RunContext<'_>, run: &RunLedger) -> bool {
    let has_fenced = run.steps_with(EffectKind::Fence).any(|step| run.steps[step].attempts > 0);
    !run.is_drill()
        && (has_fenced || cx.journal.ledger().open_incident(&run.scenario).is_some())
        && Direction::named(cx.settings, cx.inputs(), &run.scenario)
            .is_some_and(|direction| direction.active_move(cx.journal.ledger()).is_some())
}

fn drive_undo(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) -> bool {
    let Some(undoing) = driver.undo.current.clone() else { return false };
    if now.mono < undoing.until || cx.status.doubt().is_some() {
        return false;
    }
    // A daemon that shuts down leaves the rest to its next process. A pause holds up an abort that a failed step
    // caused, but not one that an operator requested before or during the pause.
    let paused = is_paused(cx.journal.ledger(), &driver.run) && cx.journal.run(&driver.run).is_aborted_by_failure();
    if undoing.call.is_none() && (cx.status.is_shutting_down() || paused) {
        return false;
    }
    if let Some((call, phase)) = undoing.call {
        if phase == Phase::Observe {
            cx.effects.push(EngineEffect::Cancel(call));
        }
        on_undo_outcome(
            cx,
            now,
            driver,
            CallOutcome::Applied(Applied::Unknown { reason: CallFailure::NoReturn.to_string() }),
        );
        return true;
    }
    let (phase, timeout) =
        if undoing.in_doubt { (Phase::Observe, OBSERVE_TIMEOUT) } else { (Phase::Compensate, APPLY_TIMEOUT) };
    let run = cx.journal.run(&driver.run);
    let (step, attempt) = (run.plan.steps[undoing.index].clone(), run.steps[undoing.index].attempts);
    let urgency = urgency(cx.monitor, run, phase);
    let (run, epoch, before) = (run.id.clone(), run.epoch, run.steps[undoing.index].before.clone());
    let Ok(Some(spec)) = cx.journal.run(&run).resolved_action(undoing.index) else { return false };
    if phase == Phase::Compensate && !record_undo_intent(cx, now, driver, undoing.index) {
        driver.undo.current = None;
        return false;
    }
    let call = cx.runs.next_call_id();
    let estimate = step.estimate.get();
    let effect =
        StepCall { call, run, step: step.name, attempt, epoch, phase, spec, before, timeout, estimate, urgency };
    cx.effects.push(EngineEffect::Call(Box::new(effect)));
    let (call, tries, until) = (Some((call, phase)), undoing.tries + 1, now.mono + timeout + CALL_GRACE);
    driver.undo.current = Some(UndoAttempt { call, tries, until, ..undoing });
    false
}

/// Records the intent to compensate, unless it is already recorded.
fn record_undo_intent(cx: &mut RunContext<'_>, now: Now, driver: &Driver, index: StepIndex) -> bool {
    let run = cx.journal.run(&driver.run);
    let (step, epoch) = (run.plan.steps[index].name.clone(), run.epoch);
    run.steps[index].state == StepState::Undoing
        || cx.commit(now, JournalEntry::CompensationIntent { run: driver.run.clone(), step, epoch })
}

/// Handles the outcome of a compensation, or of the observation before it.
pub(crate) fn on_undo_outcome(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, outcome: CallOutcome) {
    let Some(undoing) = driver.undo.current.take() else { return };
    let before = &cx.journal.run(&driver.run).steps[undoing.index].before;
    let outcome = match outcome {
        CallOutcome::Observed(Observed::NotDone { evidence, before: present }) if present == *before => {
            Applied::Accepted { evidence: StepEvidence::NothingToUndo { evidence: &evidence }.to_string() }
        }
        CallOutcome::Observed(Observed::Impossible { reason }) => Applied::Refused { reason, again: false },
        CallOutcome::Observed(Observed::Unknown { reason }) => Applied::Unknown { reason },
        CallOutcome::Observed(Observed::Done { evidence } | Observed::InProgress { evidence })
            if undoing.tries >= MAX_UNDO_CALLS =>
        {
            Applied::Refused { reason: CallFailure::StillInEffect { evidence: &evidence }.to_string(), again: false }
        }
        CallOutcome::Observed(_) => {
            // The change is in effect or cannot be observed. Restoring the earlier state is what was requested, and
            // it is idempotent.
            driver.undo.current = Some(UndoAttempt { in_doubt: false, call: None, until: now.mono, ..undoing });
            return;
        }
        CallOutcome::Applied(applied) => applied,
        CallOutcome::NotPermitted { reason } => Applied::Refused { reason, again: false },
        CallOutcome::Verified(_) | CallOutcome::Progress { .. } => {
            Applied::Unknown { reason: CallFailure::WrongResult.to_string() }
        }
    };
    let in_doubt = matches!(outcome, Applied::Unknown { .. });
    let run = cx.journal.run(&driver.run);
    let is_out_of_time = is_awaited(cx, run) && is_overdue(cx.inputs(), now, run, undoing.index);
    let may_help = (in_doubt && !is_out_of_time) || matches!(outcome, Applied::Refused { again: true, .. });
    if undoing.tries < MAX_UNDO_CALLS && may_help {
        driver.undo.current = Some(UndoAttempt { call: None, in_doubt, until: now.mono + RETRY_DELAY, ..undoing });
        return;
    }
    if record_undo_intent(cx, now, driver, undoing.index) {
        let step = cx.journal.run(&driver.run).plan.steps[undoing.index].name.clone();
        nothing_depends_on(cx.commit(now, JournalEntry::CompensationEnded { run: driver.run.clone(), step, outcome }));
    }
}

/// True if the change is known to be in effect.
fn is_in_effect(state: &StepState) -> bool {
    matches!(state, StepState::Ended(StepEnd::Done { .. }) | StepState::Applied(Applied::Accepted { .. }))
}

/// Returns the last step that made a change that can be undone.
fn next_to_undo(run: &RunLedger, relied_on: &BTreeSet<(RunId, StepIndex)>) -> Option<StepIndex> {
    run.intended.iter().rev().copied().map(StepIndex).find(|index| {
        let step = &run.steps[*index];
        let may_be_in_effect = match &step.state {
            StepState::Ended(StepEnd::Done { .. } | StepEnd::Failed { .. } | StepEnd::Skipped { .. })
            | StepState::Parked { .. }
            | StepState::Undoing => true,
            StepState::Applied(Applied::Accepted { .. } | Applied::Unknown { .. }) => true,
            StepState::Applied(Applied::Refused { .. }) => false,
            // An operator retried the step and then aborted the run.
            StepState::Pending => true,
            StepState::Intended | StepState::Undone(_) => false,
        };
        let is_needed = !relied_on.is_empty() && relied_on.contains(&(run.id.clone(), *index));
        let is_needed = is_needed || (run.makes_copy(*index) && run.may_have_sent_clients());
        may_be_in_effect && !is_needed && !step.before.is_null() && (!run.is_drill() || may_undo_in_drill(&step.state))
    })
}

/// True if a drill may compensate a step in this state automatically. Skipped steps stay as they are, and failed
/// compensations wait for an operator.
fn may_undo_in_drill(state: &StepState) -> bool {
    !matches!(state, StepState::Parked { .. } | StepState::Ended(StepEnd::Skipped { .. }))
}
