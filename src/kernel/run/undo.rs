//! Compensation: an abort before the point of no return undoes the changes in reverse order.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::decide::decider::Decider;
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::Journal;
use crate::model::{
    Applied, CallId, CallOutcome, Entry, MonoTime, Now, Observed, Phase, RunId, RunResult, StepCall, StepEnd,
};
use crate::run::Runs;
use crate::run::activity::ActivityState;
use crate::run::drills::lifecycle::may_undo_in_drill;
use crate::run::driver::{Driver, urgency};

/// Maximum number of calls to undo one step, including observations.
const MAX_UNDO_CALLS: u32 = 6;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Grace period after a call's timeout before its outcome is abandoned.
const CALL_GRACE: Duration = Duration::from_secs(5);
/// Timeout of the observation that precedes a compensation.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of one compensation attempt.
const UNDO_TIMEOUT: Duration = Duration::from_secs(30);

/// The compensation in progress, if any.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Undo {
    #[serde(rename = "now")]
    current: Option<UndoAttempt>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct UndoAttempt {
    index: usize,
    tries: u32,
    /// True if it is unknown whether the change is in effect. It is then observed before it is undone (S8).
    #[serde(rename = "unsure")]
    in_doubt: bool,
    /// The in-flight call, which is abandoned at `until`. Without one, `until` is the time of the next call.
    call: Option<(CallId, Phase)>,
    until: MonoTime,
}

impl Undo {
    pub(crate) fn awaits_call(&self, call: CallId) -> bool {
        self.current.as_ref().is_some_and(|undoing| undoing.call.is_some_and(|(in_flight, _)| in_flight == call))
    }

    pub(crate) fn next_wakeup(&self) -> Option<MonoTime> {
        self.current.as_ref().map(|undoing| undoing.until)
    }
}

impl Runs {
    /// Advances an aborting run. Returns true if more progress is possible immediately.
    pub(crate) fn drive_abort(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver) -> bool {
        if self.drain_calls(decider, now, driver, |_| true) {
            return false;
        }
        if driver.undo.current.is_some() {
            return self.drive_undo(decider, now, driver);
        }
        let run = &decider.journal.ledger.runs[&driver.run];
        let compensate = run.aborting.as_ref().is_some_and(|(_, compensate)| *compensate);
        match compensate.then(|| next_to_undo(run, &self.relied_on)).flatten() {
            Some(index) => {
                let in_doubt = !is_in_effect(&run.steps[index].state);
                driver.undo.current = Some(UndoAttempt { index, tries: 0, in_doubt, call: None, until: now.mono });
                true
            }
            None if run.is_drill() => {
                self.finish_drill_compensation(decider, now, driver);
                false
            }
            None => {
                self.end_run(decider, now, driver, RunResult::Aborted);
                false
            }
        }
    }

    /// Drains the in-flight calls of the selected steps, and returns true while any remains. An apply is awaited,
    /// because its effect must be known before it is undone. Observations are cancelled, and so are calls that do the
    /// work themselves, which may take hours.
    pub(crate) fn drain_calls(
        &mut self,
        decider: &mut Decider,
        now: Now,
        driver: &mut Driver,
        is_selected: impl Fn(usize) -> bool,
    ) -> bool {
        let mut waiting = false;
        for index in (0..driver.steps.len()).filter(|index| is_selected(*index)) {
            driver.steps[index].gate = None;
            match driver.steps[index].state {
                ActivityState::Calling { call, phase: Phase::Apply, until } => {
                    let run = &decider.journal.ledger.runs[&driver.run];
                    if run.plan.steps[index].work.action().is_some_and(|spec| spec.works) {
                        decider.journal.effects.push(crate::Effect::Cancel(call));
                        self.on_call_lost(decider, now, driver, index, call);
                    } else if now.mono < until + CALL_GRACE {
                        waiting = true;
                    } else {
                        self.on_call_lost(decider, now, driver, index, call);
                    }
                }
                ActivityState::Calling { call, .. } => {
                    decider.journal.effects.push(crate::Effect::Cancel(call));
                    driver.steps[index].state = ActivityState::Idle;
                }
                _ => driver.steps[index].state = ActivityState::Idle,
            }
        }
        waiting
    }

    fn drive_undo(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver) -> bool {
        let Some(undoing) = driver.undo.current.clone() else { return false };
        if now.mono < undoing.until || decider.journal.doubt.is_some() {
            return false;
        }
        // A daemon that shuts down leaves the rest to its next process. A pause holds up an abort that a failed step
        // caused, but not one that an operator requested before or during the pause.
        let paused =
            decider.journal.is_paused(&driver.run) && decider.journal.ledger.runs[&driver.run].is_aborted_by_failure();
        if undoing.call.is_none() && (decider.journal.shutting_down || paused) {
            return false;
        }
        if let Some((call, phase)) = undoing.call {
            if phase == Phase::Observe {
                decider.journal.effects.push(crate::Effect::Cancel(call));
            }
            decider.journal.on_undo_outcome(
                now,
                driver,
                CallOutcome::Applied(Applied::Unknown { reason: "the call did not come back".into() }),
            );
            return true;
        }
        let (phase, timeout) =
            if undoing.in_doubt { (Phase::Observe, OBSERVE_TIMEOUT) } else { (Phase::Compensate, UNDO_TIMEOUT) };
        let run = &decider.journal.ledger.runs[&driver.run];
        let (step, attempt) = (run.plan.steps[undoing.index].clone(), run.steps[undoing.index].attempts);
        let urgency = urgency(&decider.monitor, run, phase);
        let (run, epoch, before) = (run.id.clone(), run.epoch, run.steps[undoing.index].before.clone());
        let Ok(Some(spec)) = decider.journal.ledger.runs[&run].resolved_action(undoing.index) else { return false };
        if phase == Phase::Compensate && !decider.journal.record_undo_intent(now, driver, undoing.index) {
            driver.undo.current = None;
            return false;
        }
        let call = self.next_call_id();
        let estimate = step.estimate.get();
        let effect =
            StepCall { call, run, step: step.name, attempt, epoch, phase, spec, before, timeout, estimate, urgency };
        decider.journal.effects.push(crate::Effect::Call(Box::new(effect)));
        let (call, tries, until) = (Some((call, phase)), undoing.tries + 1, now.mono + timeout + CALL_GRACE);
        driver.undo.current = Some(UndoAttempt { call, tries, until, ..undoing });
        false
    }
}

impl Journal {
    /// Records the intent to compensate, unless it is already recorded.
    fn record_undo_intent(&mut self, now: Now, driver: &Driver, index: usize) -> bool {
        let run = &self.ledger.runs[&driver.run];
        let (step, epoch) = (run.plan.steps[index].name.clone(), run.epoch);
        run.steps[index].state == StepState::Undoing
            || self.commit(now, Entry::CompensationIntent { run: driver.run.clone(), step, epoch })
    }

    /// Handles the outcome of a compensation, or of the observation before it.
    pub(crate) fn on_undo_outcome(&mut self, now: Now, driver: &mut Driver, outcome: CallOutcome) {
        let Some(undoing) = driver.undo.current.take() else { return };
        let before = &self.ledger.runs[&driver.run].steps[undoing.index].before;
        let outcome = match outcome {
            CallOutcome::Observed(Observed::NotDone { evidence, before: present }) if present == *before => {
                Applied::Accepted { evidence: format!("nothing to undo: {evidence}") }
            }
            CallOutcome::Observed(Observed::Impossible { reason }) => Applied::Refused { reason, again: false },
            CallOutcome::Observed(Observed::Unknown { reason }) => Applied::Unknown { reason },
            CallOutcome::Observed(Observed::Done { evidence } | Observed::InProgress { evidence })
                if undoing.tries >= MAX_UNDO_CALLS =>
            {
                Applied::Refused { reason: format!("it stands: {evidence}"), again: false }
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
                Applied::Unknown { reason: "the executor answered another question".into() }
            }
        };
        let in_doubt = matches!(outcome, Applied::Unknown { .. });
        if undoing.tries < MAX_UNDO_CALLS && (in_doubt || matches!(outcome, Applied::Refused { again: true, .. })) {
            driver.undo.current = Some(UndoAttempt { call: None, in_doubt, until: now.mono + RETRY_DELAY, ..undoing });
            return;
        }
        if self.record_undo_intent(now, driver, undoing.index) {
            let step = self.ledger.runs[&driver.run].plan.steps[undoing.index].name.clone();
            self.commit(now, Entry::CompensationEnded { run: driver.run.clone(), step, outcome });
        }
    }
}

/// True if the change is known to be in effect.
fn is_in_effect(state: &StepState) -> bool {
    matches!(state, StepState::Ended(StepEnd::Done { .. }) | StepState::Applied(Applied::Accepted { .. }))
}

/// Returns the last step that made a change that can be undone.
fn next_to_undo(run: &RunLedger, relied_on: &BTreeSet<(RunId, usize)>) -> Option<usize> {
    run.intended.iter().rev().copied().find(|index| {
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
        may_be_in_effect && !is_needed && !step.before.is_null() && (!run.is_drill() || may_undo_in_drill(&step.state))
    })
}
