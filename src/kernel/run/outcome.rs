//! Handles the outcomes of calls.

use crate::decide::decider::Decider;
use crate::journal::state::run::StepState;
use crate::journal::writer::Journal;
use crate::model::{
    Applied, CallId, CallOutcome, Entry, Importance, NoticeKind, Now, Observed, OnError, Phase, Repeat, StepEnd,
    Verified,
};
use crate::run::Runs;
use crate::run::activity::{Activity, ActivityState, ObservedChange};
use crate::run::driver::{Driver, done};
use crate::run::retry::backoff;

impl Runs {
    /// Handles the outcome of a call. A late outcome that no step waits for is dropped.
    pub(crate) fn on_outcome(&mut self, decider: &mut Decider, now: Now, call: CallId, outcome: CallOutcome) {
        let awaits_call =
            |activity: &Activity| matches!(&activity.state, ActivityState::Calling { call: out, .. } if *out == call);
        let mut drivers = std::mem::take(&mut self.drivers);
        let target = drivers.iter_mut().find_map(|driver| {
            let step = driver.steps.iter().position(awaits_call);
            (step.is_some() || driver.undo.awaits_call(call)).then_some((driver, step))
        });
        match target {
            Some((driver, Some(index))) => self.on_step_outcome(decider, now, driver, index, outcome),
            Some((driver, None)) => decider.journal.on_undo_outcome(now, driver, outcome),
            None => {}
        }
        self.drivers = drivers;
    }

    /// Treats a call for which the executor never responded as having an unknown outcome.
    pub(crate) fn on_call_lost(
        &mut self,
        decider: &mut Decider,
        now: Now,
        driver: &mut Driver,
        index: usize,
        call: CallId,
    ) {
        let ActivityState::Calling { phase, .. } = driver.steps[index].state else { return };
        // An apply is left to finish, because cancelling it would make its outcome even less certain.
        if phase != Phase::Apply {
            decider.journal.effects.push(crate::Effect::Cancel(call));
        }
        let reason = "the call did not come back".to_owned();
        let outcome = match phase {
            Phase::Observe => CallOutcome::Observed(Observed::Unknown { reason }),
            Phase::Apply | Phase::Compensate => CallOutcome::Applied(Applied::Unknown { reason }),
            Phase::Verify => CallOutcome::Verified(Verified::NotYet { evidence: reason }),
        };
        self.on_step_outcome(decider, now, driver, index, outcome);
    }

    fn on_step_outcome(
        &mut self,
        decider: &mut Decider,
        now: Now,
        driver: &mut Driver,
        index: usize,
        outcome: CallOutcome,
    ) {
        let ActivityState::Calling { phase, .. } = driver.steps[index].state else { return };
        if let CallOutcome::Progress { evidence } = outcome {
            driver.steps[index].last_error = Some(evidence);
            return;
        }
        driver.steps[index].state = ActivityState::Idle;
        if matches!(decider.journal.ledger.runs[&driver.run].steps[index].state, StepState::Parked { .. }) {
            return decider.on_recheck_outcome(now, driver, index, outcome);
        }
        match (phase, outcome) {
            (Phase::Observe, CallOutcome::Observed(observed)) => {
                self.on_observed(decider, now, driver, index, observed)
            }
            (Phase::Apply, CallOutcome::Applied(applied)) => self.on_applied(decider, now, driver, index, applied),
            (Phase::Apply, CallOutcome::NotPermitted { reason }) => {
                // No call was made. An operator must investigate why calls are no longer permitted.
                let applied = Applied::Refused { reason: format!("not permitted: {reason}"), again: false };
                self.on_applied(decider, now, driver, index, applied);
            }
            (Phase::Verify, CallOutcome::Verified(verified)) => decider.on_verified(now, driver, index, verified),
            (Phase::Apply, _) => {
                let reason = "the executor answered another question".to_owned();
                self.on_applied(decider, now, driver, index, Applied::Unknown { reason });
            }
            (Phase::Observe | Phase::Verify | Phase::Compensate, _) => driver.observe_again(now, index),
        }
    }

    fn on_observed(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver, index: usize, observed: Observed) {
        let run = &decider.journal.ledger.runs[&driver.run];
        if run.is_stopped(index) {
            return;
        }
        let (attempts, is_suspended) = (run.steps[index].attempts, decider.journal.is_suspended(&driver.run));
        match observed {
            // A change that is observed as done must still be verified: a promoted database may not accept writes (S6).
            Observed::Done { .. } | Observed::InProgress { .. } => {
                (driver.steps[index].observed, driver.steps[index].last_error) = (ObservedChange::Standing, None);
                self.dispatch_call(decider, now, driver, index, Phase::Verify);
            }
            Observed::Impossible { reason } => {
                decider.journal.fail_step(now, driver, index, reason);
            }
            Observed::NotDone { evidence, .. } if run.is_out_of_attempts(index, false) => {
                let last = driver.steps[index].last_error.as_ref().unwrap_or(&evidence);
                let reason = format!("not done after {attempts} attempts: {last}");
                decider.journal.fail_step(now, driver, index, reason);
            }
            Observed::NotDone { before, .. } => decider.journal.prepare_attempt(now, driver, index, before),
            Observed::Unobservable => decider.journal.on_unobservable(now, driver, index),
            Observed::Unknown { reason } => {
                let deadline = run.response_deadline(index, &driver.steps[index]);
                if deadline.is_some_and(|deadline| now.mono >= deadline) && !is_suspended {
                    let reason = format!("it could not be seen in time: {reason}");
                    decider.journal.time_out(now, driver, index, Phase::Observe, reason);
                } else {
                    driver.steps[index].last_error = Some(reason);
                    driver.steps[index].observe_again(now, deadline);
                }
            }
        }
    }

    fn on_applied(&mut self, decider: &mut Decider, now: Now, driver: &mut Driver, index: usize, outcome: Applied) {
        let run = &decider.journal.ledger.runs[&driver.run];
        let (step, attempt) = (&run.plan.steps[index], run.steps[index].attempts);
        let entry =
            Entry::StepApplied { run: run.id.clone(), step: step.name.clone(), attempt, outcome: outcome.clone() };
        let is_exhausted = run.is_out_of_attempts(index, false);
        let stopped = run.is_stopped(index);
        if !decider.journal.commit(now, entry) || stopped {
            return;
        }
        let is_accepted = matches!(outcome, Applied::Accepted { .. });
        driver.steps[index].last_error = (!is_accepted).then(|| reason_of(&outcome).to_owned());
        match outcome {
            Applied::Accepted { .. } => self.dispatch_call(decider, now, driver, index, Phase::Verify),
            Applied::Refused { reason, again: true } if is_exhausted => {
                decider.journal.fail_step(now, driver, index, format!("refused {attempt} times: {reason}"));
            }
            Applied::Refused { again: true, .. } => decider.journal.back_off_before_retry(now, driver, index),
            Applied::Refused { reason, again: false } => {
                decider.journal.fail_step(now, driver, index, reason);
            }
            // Observe immediately, before anything else (S8): the change may have been applied.
            Applied::Unknown { .. } => self.dispatch_call(decider, now, driver, index, Phase::Observe),
        }
    }
}

impl Journal {
    /// Decides from the journal alone, because the action cannot be observed.
    fn on_unobservable(&mut self, now: Now, driver: &mut Driver, index: usize) {
        let run = &self.ledger.runs[&driver.run];
        let repeat = run.plan.steps[index].work.action().map(|spec| spec.repeat);
        match (&run.steps[index].state, repeat) {
            (StepState::Applied(Applied::Accepted { evidence }), _) => {
                let evidence = evidence.clone();
                self.end_step(now, driver, index, done(evidence, false));
            }
            (StepState::Applied(Applied::Unknown { reason }), Some(Repeat::Never)) => {
                let reason = format!("it is not known whether it was done, and it must not be done twice: {reason}");
                self.stop_step(now, driver, index, reason);
            }
            (StepState::Applied(outcome), _)
                if run.is_out_of_attempts(index, matches!(outcome, Applied::Unknown { .. })) =>
            {
                let reason = format!("out of attempts: {}", reason_of(outcome));
                self.fail_step(now, driver, index, reason);
            }
            _ => self.prepare_attempt(now, driver, index, serde_json::Value::Null),
        }
    }

    /// Prepares to apply a change that is not in effect. After a failed attempt, it backs off first.
    fn prepare_attempt(&self, now: Now, driver: &mut Driver, index: usize, before: serde_json::Value) {
        let has_failed = matches!(self.ledger.runs[&driver.run].steps[index].state, StepState::Applied(_));
        if has_failed && driver.steps[index].backed_off_attempt < self.ledger.runs[&driver.run].steps[index].attempts {
            self.back_off_before_retry(now, driver, index);
        } else {
            driver.steps[index].state = ActivityState::Ready { before };
        }
    }

    fn back_off_before_retry(&self, now: Now, driver: &mut Driver, index: usize) {
        let run = &self.ledger.runs[&driver.run];
        let (step, ledger, activity) = (&run.plan.steps[index], &run.steps[index], &mut driver.steps[index]);
        activity.backed_off_attempt = ledger.attempts;
        let wait = backoff(&step.retry, ledger.attempts, run.id.as_str(), step.name.as_str());
        activity.back_off(now, wait, activity.deadline);
    }

    /// Handles a failed step according to its plan's error policy. Always reports progress.
    pub(crate) fn fail_step(&mut self, now: Now, driver: &mut Driver, index: usize, reason: String) -> bool {
        self.fail_or_stop(now, driver, index, reason, None);
        true
    }

    /// Fails or stops a step. `recheck` is the phase to repeat while it is stopped, so that it can resume
    /// automatically.
    pub(crate) fn fail_or_stop(
        &mut self,
        now: Now,
        driver: &mut Driver,
        index: usize,
        reason: String,
        recheck: Option<Phase>,
    ) {
        let is_optional = self.ledger.runs[&driver.run].plan.steps[index].is_optional();
        if !is_optional && self.fail_drill(now, driver, index, &reason) {
            return;
        }
        let run = &self.ledger.runs[&driver.run];
        let step = &run.plan.steps[index];
        if is_optional {
            self.end_step(now, driver, index, StepEnd::Failed { reason });
        } else if step.on_error == OnError::Compensate && !run.past_no_return() && !driver.observed_past_no_return(run)
        {
            let by = run.failure_actor(index, &reason);
            driver.steps[index].state = ActivityState::Idle;
            self.commit(now, Entry::RunAborting { run: driver.run.clone(), by, compensate: true });
        } else {
            self.stop_and_page(now, driver, index, reason, recheck);
        }
    }

    /// Stops the step and pages an operator.
    pub(crate) fn stop_step(&mut self, now: Now, driver: &mut Driver, index: usize, reason: String) {
        self.stop_and_page(now, driver, index, reason, None);
    }

    fn stop_and_page(&mut self, now: Now, driver: &mut Driver, index: usize, reason: String, recheck: Option<Phase>) {
        if self.fail_drill(now, driver, index, &reason) {
            return;
        }
        let step = self.ledger.runs[&driver.run].plan.steps[index].name.clone();
        driver.steps[index].state = ActivityState::Idle;
        let entry = Entry::StepParked {
            run: driver.run.clone(),
            step: step.clone(),
            reason: reason.clone(),
            guard: None,
            recheck,
        };
        if self.commit(now, entry) {
            let id = driver.run.clone();
            let run = &self.ledger.runs[&id];
            let abort = if run.past_no_return() || driver.observed_past_no_return(run) { "" } else { ", or abort" };
            let resume_hint = if recheck.is_some() { "; it goes on by itself if that passes" } else { "" };
            let subject = format!(
                "run {id} is parked at step {step}: {reason} (failoverd step retry {step} --run {id}, or step \
                 skip{abort}){resume_hint}"
            );
            // An API that serves reads but throttles changes would otherwise page at every timeout.
            let is_repeat = recheck.is_some() && driver.steps[index].has_resumed;
            let importance = if is_repeat { Importance::Info } else { Importance::Page };
            self.notify_run(now, NoticeKind::RunParked, importance, &id, subject);
        }
    }
}

impl Decider {
    pub(crate) fn on_verified(&mut self, now: Now, driver: &mut Driver, index: usize, verified: Verified) {
        let run = &self.journal.ledger.runs[&driver.run];
        if run.is_stopped(index) {
            return;
        }
        let already = run.steps[index].attempts == 0;
        match verified {
            Verified::Yes { evidence, outputs } => {
                let end = StepEnd::Done { evidence, already, outputs };
                if run.promotions().any(|promotion| promotion == index) && !run.is_drill() {
                    driver.steps[index].state = ActivityState::Promoted { end };
                } else {
                    self.journal.end_step(now, driver, index, end);
                }
            }
            // A verification that timed out during a pause is repeated afterwards.
            Verified::NotYet { .. } if self.journal.is_suspended(&driver.run) => driver.observe_again(now, index),
            Verified::NotYet { evidence } => {
                let reason = format!("not seen from outside in time: {evidence}");
                self.journal.time_out(now, driver, index, Phase::Verify, reason);
            }
            Verified::Lost { .. } if driver.steps[index].deadline.is_none_or(|deadline| now.mono < deadline) => {
                driver.observe_again(now, index);
            }
            Verified::Lost { reason } => self.journal.time_out(now, driver, index, Phase::Observe, reason),
            Verified::Failed { reason } => {
                self.journal.fail_step(now, driver, index, reason);
            }
        }
    }
}

impl Driver {
    fn observe_again(&mut self, now: Now, index: usize) {
        let deadline = self.steps[index].deadline;
        self.steps[index].observe_again(now, deadline);
    }
}

fn reason_of(outcome: &Applied) -> &str {
    match outcome {
        Applied::Accepted { evidence } => evidence,
        Applied::Refused { reason, .. } | Applied::Unknown { reason } => reason,
    }
}
