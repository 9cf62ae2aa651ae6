//! Handles the outcomes of a step's calls, and checks the target of a stopped step so that it can resume.

use std::time::Duration;

use crate::event::EngineEffect;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::StepState;
use crate::model::indexes::StepIndex;
use crate::model::{
    Applied, Blocker, CallId, CallOutcome, JournalEntry, Now, Observed, Phase, Repeat, StepEnd, Verified, Work,
};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::state::activity::{ActivityState, CALL_GRACE, ObservedChange};
use crate::run::state::driver::Driver;
use crate::run::steps::begin::has_come_up;
use crate::run::steps::call::dispatch_call;
use crate::run::steps::end::{cancel_managed_switchover, done, end_step, fail_step, resume_step, stop_step, time_out};
use crate::run::steps::retry::{backoff, is_out_of_attempts, response_deadline};
use crate::wording::steps::{CallFailure, StepFailure};
use crate::wording::stops::Resumption;

/// Interval between checks of a stopped step's target, and the time limit of each.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval grows with each refusal, up to this.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// An action gives up on a silent target up to this long before its deadline, so that it can still say why.
const EARLY_RETURN: Duration = Duration::from_millis(150);
/// A run older than this resumes only on an operator's command.
const MAX_AUTO_RESUME_AGE: Duration = Duration::from_secs(12 * 3600);

/// Treats a call for which the executor never responded as having an unknown outcome.
pub(crate) fn on_call_lost(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, call: CallId) {
    let ActivityState::Calling { phase, .. } = driver.steps[index].state else { return };
    // An apply is left to finish, because cancelling it would make its outcome even less certain.
    if phase != Phase::Apply {
        cx.effects.push(EngineEffect::Cancel(call));
    }
    let reason = CallFailure::NoReturn.to_string();
    let outcome = match phase {
        Phase::Observe => CallOutcome::Observed(Observed::Unknown { reason }),
        Phase::Apply | Phase::Compensate => CallOutcome::Applied(Applied::Unknown { reason }),
        Phase::Verify => CallOutcome::Verified(Verified::NotYet { evidence: reason }),
    };
    on_step_outcome(cx, now, driver, index, outcome, None);
}

pub(crate) fn on_step_outcome(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    outcome: CallOutcome,
    blocker: Option<Blocker>,
) {
    let ActivityState::Calling { phase, .. } = driver.steps[index].state else { return };
    let was_stalled = driver.steps[index].is_stalled();
    driver.steps[index].blocker = blocker;
    if let CallOutcome::Progress { evidence } = outcome {
        let activity = &mut driver.steps[index];
        let is_still_stalled = was_stalled && activity.is_stalled();
        if !is_still_stalled && activity.last_error.as_ref() != Some(&evidence) {
            activity.progressed = Some(now.mono);
        }
        activity.last_error = Some(evidence);
        return;
    }
    driver.steps[index].state = ActivityState::Idle;
    if matches!(cx.journal.run(&driver.run).steps[index].state, StepState::Parked { .. }) {
        return on_recheck_outcome(cx, now, driver, index, outcome);
    }
    match (phase, outcome) {
        (Phase::Observe, CallOutcome::Observed(observed)) => on_observed(cx, now, driver, index, observed),
        (Phase::Apply, CallOutcome::Applied(applied)) => on_applied(cx, now, driver, index, applied),
        (Phase::Apply, CallOutcome::NotPermitted { reason }) => {
            // No call was made. An operator must investigate why calls are no longer permitted.
            let reason = CallFailure::NotPermitted { error: &reason }.to_string();
            on_applied(cx, now, driver, index, Applied::Refused { reason, again: false });
        }
        (Phase::Verify, CallOutcome::Verified(verified)) => on_verified(cx, now, driver, index, verified),
        (Phase::Apply, _) => {
            let reason = CallFailure::WrongResult.to_string();
            on_applied(cx, now, driver, index, Applied::Unknown { reason });
        }
        (Phase::Observe | Phase::Verify | Phase::Compensate, _) => driver.observe_again(now, index),
    }
}

fn on_observed(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, observed: Observed) {
    let run = cx.journal.run(&driver.run);
    if run.is_stopped(index) {
        return;
    }
    let (attempts, is_suspended) = (run.steps[index].attempts, cx.is_suspended(&driver.run));
    match observed {
        // A change that is observed as done must still be verified: a promoted database may not accept writes (S6).
        Observed::Done { .. } | Observed::InProgress { .. } => {
            (driver.steps[index].observed, driver.steps[index].last_error) = (ObservedChange::Standing, None);
            dispatch_call(cx, now, driver, index, Phase::Verify);
        }
        Observed::Impossible { reason } => fail_step(cx, now, driver, index, reason),
        Observed::NotDone { evidence, .. } if is_out_of_attempts(run, index, false) => {
            let last = driver.steps[index].last_error.as_ref().unwrap_or(&evidence);
            let reason = StepFailure::NotDone { attempts, evidence: last }.to_string();
            fail_step(cx, now, driver, index, reason);
        }
        Observed::NotDone { before, .. } => prepare_attempt(cx.journal.ledger(), now, driver, index, before),
        Observed::Unobservable => on_unobservable(cx, now, driver, index),
        Observed::Unsuccessful { reason, in_doubt } => on_unsuccessful(cx, now, driver, index, reason, in_doubt),
        Observed::Unknown { reason } => {
            let deadline = response_deadline(run, index, &driver.steps[index]);
            if deadline.is_some_and(|deadline| now.mono + EARLY_RETURN >= deadline) && !is_suspended {
                let reason = StepFailure::NotObserved { error: &reason }.to_string();
                time_out(cx, now, driver, index, Phase::Observe, reason);
            } else {
                driver.steps[index].last_error = Some(reason);
                driver.steps[index].observe_again(now, deadline);
            }
        }
    }
}

fn on_applied(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, outcome: Applied) {
    let run = cx.journal.run(&driver.run);
    let (step, attempt) = (&run.plan.steps[index], run.steps[index].attempts);
    let entry =
        JournalEntry::StepApplied { run: run.id.clone(), step: step.name.clone(), attempt, outcome: outcome.clone() };
    let is_exhausted = is_out_of_attempts(run, index, false);
    let stopped = run.is_stopped(index);
    if !cx.commit(now, entry) || stopped {
        return;
    }
    let is_accepted = matches!(outcome, Applied::Accepted { .. });
    driver.steps[index].last_error = (!is_accepted).then(|| reason_of(&outcome).to_owned());
    match outcome {
        Applied::Accepted { .. } => dispatch_call(cx, now, driver, index, Phase::Verify),
        Applied::Refused { reason, again: true } if is_exhausted => {
            fail_step(cx, now, driver, index, StepFailure::Refused { attempts: attempt, error: &reason }.to_string())
        }
        Applied::Refused { again: true, .. } => back_off_before_retry(cx.journal.ledger(), now, driver, index),
        Applied::Refused { reason, again: false } => fail_step(cx, now, driver, index, reason),
        // Observe immediately, before anything else (S8): the change may have been applied.
        Applied::Unknown { .. } => dispatch_call(cx, now, driver, index, Phase::Observe),
    }
}

/// Decides from the journal alone, because the action cannot be observed.
fn on_unobservable(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) {
    let run = cx.journal.run(&driver.run);
    let repeat = run.plan.steps[index].work.action().map(|spec| spec.repeat);
    match (&run.steps[index].state, repeat) {
        (StepState::Applied(Applied::Accepted { evidence }), _) => {
            let evidence = evidence.clone();
            end_step(cx, now, driver, index, done(evidence, false));
        }
        (StepState::Applied(Applied::Unknown { reason }), Some(Repeat::Never)) => {
            let reason = StepFailure::InDoubtAndUnrepeatable { error: reason }.to_string();
            stop_step(cx, now, driver, index, reason);
        }
        (StepState::Applied(outcome), _)
            if is_out_of_attempts(run, index, matches!(outcome, Applied::Unknown { .. })) =>
        {
            let reason = StepFailure::OutOfAttempts { error: reason_of(outcome) }.to_string();
            fail_step(cx, now, driver, index, reason);
        }
        _ => prepare_attempt(cx.journal.ledger(), now, driver, index, serde_json::Value::Null),
    }
}

/// Handles work that has not succeeded. It is started again only if an operator has retried the step since, or if the
/// last attempt was refused and so started nothing.
fn on_unsuccessful(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    reason: String,
    in_doubt: bool,
) {
    match &cx.journal.run(&driver.run).steps[index].state {
        StepState::Applied(outcome @ (Applied::Accepted { .. } | Applied::Unknown { .. })) if in_doubt => {
            let reason = StepFailure::InDoubt { evidence: reason_of(outcome), error: &reason }.to_string();
            stop_step(cx, now, driver, index, reason);
        }
        StepState::Applied(Applied::Accepted { .. } | Applied::Unknown { .. }) => {
            fail_step(cx, now, driver, index, reason);
        }
        _ => prepare_attempt(cx.journal.ledger(), now, driver, index, serde_json::Value::Null),
    }
}

/// Prepares to apply a change that is not in effect. After a failed attempt, it backs off first.
fn prepare_attempt(ledger: &Ledger, now: Now, driver: &mut Driver, index: StepIndex, before: serde_json::Value) {
    let has_failed = matches!(ledger.runs[&driver.run].steps[index].state, StepState::Applied(_));
    if has_failed && driver.steps[index].backed_off_attempt < ledger.runs[&driver.run].steps[index].attempts {
        back_off_before_retry(ledger, now, driver, index);
    } else {
        driver.steps[index].state = ActivityState::Ready { before };
    }
}

fn back_off_before_retry(ledger: &Ledger, now: Now, driver: &mut Driver, index: StepIndex) {
    let run = &ledger.runs[&driver.run];
    let (step, ledger, activity) = (&run.plan.steps[index], &run.steps[index], &mut driver.steps[index]);
    activity.backed_off_attempt = ledger.attempts;
    let wait = backoff(&step.retry, ledger.attempts, run.id.as_str(), step.name.as_str());
    activity.back_off(now, wait, activity.deadline);
}

fn on_verified(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, verified: Verified) {
    let run = cx.journal.run(&driver.run);
    if run.is_stopped(index) {
        return;
    }
    let already = run.steps[index].attempts == 0;
    if let Verified::Lost { reason } = &verified
        && cancel_managed_switchover(cx, now, driver, index, reason)
    {
        return;
    }
    let run = cx.journal.run(&driver.run);
    match verified {
        Verified::Yes { evidence, outputs } => {
            let end = StepEnd::Done { evidence, already, outputs };
            if run.promotions().any(|promotion| promotion == index) && !run.is_drill() {
                driver.steps[index].state = ActivityState::Promoted { end };
            } else {
                end_step(cx, now, driver, index, end);
            }
        }
        // A verification that timed out during a pause is repeated afterwards.
        Verified::NotYet { .. } if cx.is_suspended(&driver.run) => driver.observe_again(now, index),
        Verified::NotYet { evidence } => {
            let reason = StepFailure::NotVerified { evidence: &evidence }.to_string();
            time_out(cx, now, driver, index, Phase::Verify, reason);
        }
        Verified::Lost { reason } if driver.steps[index].deadline.is_none_or(|deadline| now.mono < deadline) => {
            // The next observation only finds the goal unmet. If this was the last attempt, the stop must say why.
            driver.steps[index].last_error = Some(reason);
            driver.observe_again(now, index);
        }
        Verified::Lost { reason } => time_out(cx, now, driver, index, Phase::Observe, reason),
        Verified::Failed { reason } => fail_step(cx, now, driver, index, reason),
    }
}

fn reason_of(outcome: &Applied) -> &str {
    match outcome {
        Applied::Accepted { evidence } => evidence,
        Applied::Refused { reason, .. } | Applied::Unknown { reason } => reason,
    }
}

/// Checks the target of a stopped step, without changing it.
pub(crate) fn recheck_target(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) {
    let run = cx.journal.run(&driver.run);
    let is_due = !cx.is_suspended(&run.id) && now.wall.since(run.started) < MAX_AUTO_RESUME_AGE;
    let recheck = if is_due { run.recheck_phase(index) } else { None };
    if let (Some(_), Work::VerifyProbe { probe, .. }) = (recheck, &run.plan.steps[index].work) {
        let is_up = has_come_up(cx, now, probe, run.steps[index].changed);
        if is_up && !run.is_stopped(index) && resume_step(cx, now, driver, index, Resumption::TargetAnswers) {
            driver.steps[index].has_resumed = true;
        }
        return;
    }
    let activity = &mut driver.steps[index];
    match (recheck, &activity.state) {
        (None, _) => activity.state = ActivityState::Idle,
        (Some(_), ActivityState::Calling { until, .. }) if now.mono < *until + CALL_GRACE => {}
        (Some(_), ActivityState::Backoff { until }) if now.mono < *until => {}
        (Some(phase), ActivityState::Backoff { .. }) => {
            activity.deadline = Some(now.mono + RECHECK_INTERVAL + run.plan.steps[index].estimate.get());
            dispatch_call(cx, now, driver, index, phase);
        }
        (Some(_), _) => {
            let wait = RECHECK_INTERVAL.saturating_mul(run.refusals(index).unwrap_or(1)).min(MAX_RETRY_INTERVAL);
            activity.state = ActivityState::Backoff { until: now.mono + wait };
        }
    }
}

/// Handles the outcome of a recheck. The guards are evaluated again before the step changes anything.
fn on_recheck_outcome(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, outcome: CallOutcome) {
    let action = cx.journal.run(&driver.run).plan.steps[index].work.action();
    let is_once = action.is_some_and(|spec| spec.repeat == Repeat::Never);
    let is_responding = match &outcome {
        // Resuming counts as a retry, which would start the work again.
        CallOutcome::Verified(Verified::Lost { .. }) if is_once => false,
        CallOutcome::Observed(observed) => {
            !matches!(observed, Observed::Unknown { .. } | Observed::Unsuccessful { .. })
        }
        CallOutcome::Verified(verified) => !matches!(verified, Verified::NotYet { .. } | Verified::Failed { .. }),
        _ => false,
    };
    if !is_responding || cx.is_suspended(&driver.run) || cx.journal.run(&driver.run).is_stopped(index) {
        return;
    }
    let started = driver.steps[index].started;
    if !resume_step(cx, now, driver, index, Resumption::TargetAnswers) {
        return;
    }
    (driver.steps[index].started, driver.steps[index].has_resumed) = (started, true);
    if let CallOutcome::Verified(verified @ Verified::Yes { .. }) = outcome {
        on_verified(cx, now, driver, index, verified);
    }
}

/// Drains the in-flight calls of the selected steps, and returns true while any remains. An apply is awaited,
/// because its effect must be known before it is undone. Observations are cancelled, and so are calls that do the
/// work themselves, which may take hours.
pub(crate) fn drain_calls(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    is_selected: impl Fn(StepIndex) -> bool,
) -> bool {
    let mut waiting = false;
    for index in (0..driver.steps.len()).map(StepIndex).filter(|index| is_selected(*index)) {
        driver.steps[index].gate = None;
        match driver.steps[index].state {
            ActivityState::Calling { call, phase: Phase::Apply, until } => {
                let run = cx.journal.run(&driver.run);
                if run.plan.steps[index].work.action().is_some_and(|spec| spec.works) {
                    cx.effects.push(EngineEffect::Cancel(call));
                    on_call_lost(cx, now, driver, index, call);
                } else if now.mono < until + CALL_GRACE {
                    waiting = true;
                } else {
                    on_call_lost(cx, now, driver, index, call);
                }
            }
            ActivityState::Calling { call, .. } => {
                cx.effects.push(EngineEffect::Cancel(call));
                driver.steps[index].state = ActivityState::Idle;
            }
            _ => driver.steps[index].state = ActivityState::Idle,
        }
    }
    waiting
}
