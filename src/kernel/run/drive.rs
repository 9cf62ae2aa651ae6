//! Drives the steps of each active run, one phase at a time.
//!
//! A step is observe → (journal intent) → apply → (journal outcome) → verify. State that must survive a crash is in the
//! ledger. The state of a driver can be recovered by observing.

use crate::decide::regions::outcome::activate_target;
use crate::decide::regions::stored::is_standby_run;
use crate::journal::state::run::StepState;
use crate::model::indexes::StepIndex;
use crate::model::{Blocker, CallId, CallOutcome, Gate, Hold, JournalEntry, Now, Phase, PolicyDecision, RunResult};
use crate::notify::context::Emitter;
use crate::run::abandon::abandon;
use crate::run::backup::give_way_to_move;
use crate::run::context::RunContext;
use crate::run::drills::lifecycle::drive_drill;
use crate::run::finish::end_run;
use crate::run::guards::evidence::pass_evidence_gate;
use crate::run::guards::gate::{GateResult, pass_gate, watch_guards};
use crate::run::guards::precheck::drive_precheck;
use crate::run::overdue::check_overdue;
use crate::run::resize::outcome::resize_failure;
use crate::run::state::activity::{Activity, ActivityState, CALL_GRACE};
use crate::run::state::driver::{Driver, relied_on};
use crate::run::state::precheck::Precheck;
use crate::run::steps::begin::{begin_step, drive_verify_probe, prompt_operator};
use crate::run::steps::call::{abandon_calls, apply_step, dispatch_call};
use crate::run::steps::delegate::{Barriers, abort_together, take_over_steps, take_result, take_result_of_route};
use crate::run::steps::end::{continue_short, done, end_step, fail_step, time_out};
use crate::run::steps::growth::stall_reason;
use crate::run::steps::lost_fence::give_up_lost_fence;
use crate::run::steps::outcome::{on_call_lost, on_step_outcome, recheck_target};
use crate::run::steps::waits::{displace_upkeep, give_up_optional_part};
use crate::run::undo::{drive_abort, on_undo_outcome};
use crate::wording::steps::{CallFailure, StepEvidence, StepFailure};

/// Maximum number of rounds over all runs. Another follows if a run has changed what an earlier one waits for.
const MAX_ROUNDS: usize = 8;

/// Advances all runs as far as possible. Returns true if any has finished.
pub(crate) fn drive(cx: &mut RunContext<'_>, now: Now) -> bool {
    let mut drivers = std::mem::take(&mut cx.runs.drivers);
    let count_before = drivers.len();
    cx.runs.relied_on = relied_on(cx.journal.ledger(), &drivers);
    let mut barriers = Barriers::new(cx.inputs(), now, &drivers);
    for _ in 0..MAX_ROUNDS {
        take_over_steps(cx.inputs(), now, &mut drivers, &barriers);
        for driver in &mut drivers {
            drive_run(cx, now, driver, &barriers);
        }
        let before = std::mem::replace(&mut barriers, Barriers::new(cx.inputs(), now, &drivers));
        if before == barriers {
            break;
        }
    }
    drivers.retain(|driver| cx.journal.ledger().is_active(&driver.run));
    cx.runs.drivers = drivers;
    cx.runs.drivers.len() < count_before
}

fn drive_run(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, barriers: &Barriers) {
    // Every pass that reports progress has moved a step to a later state. The bound only guards against a bug here.
    for _ in 0..(8 * (driver.steps.len() + 1)) {
        if !drive_once(cx, now, driver, barriers) {
            break;
        }
    }
    check_overdue(cx, now, driver, barriers);
}

fn drive_once(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, barriers: &Barriers) -> bool {
    let Some(run) = cx.journal.ledger().runs.get(&driver.run).filter(|run| run.ended.is_none()) else {
        return false;
    };
    if run.is_drill()
        && let Some(progress) = drive_drill(cx, now, driver)
    {
        return progress;
    }
    if abort_together(cx, now, &driver.run) || give_way_to_move(cx, now, &driver.run) {
        return true;
    }
    let run = cx.journal.run(&driver.run);
    if run.abort.is_some() {
        return drive_abort(cx, now, driver);
    }
    activate_target(&mut cx.decide_context(), now, &driver.run);
    let run = cx.journal.run(&driver.run);
    let has_verdict = run.judged.is_some();
    if run.is_complete() && !run.is_drill() {
        if let Some(cause) = resize_failure(run) {
            return abandon(cx, now, &driver.run, cause);
        }
        // Announce each task to its owner, even if no other step is left.
        let is_unannounced =
            |index: &StepIndex| run.is_follow_up_task(*index) && driver.steps[*index].state == ActivityState::Idle;
        if let Some(index) = run.step_indexes().find(is_unannounced)
            && !cx.is_suspended(&driver.run)
            && begin_step(cx, now, driver, index)
        {
            return true;
        }
        end_run(cx, now, driver, RunResult::Done);
        return false;
    }
    if drive_precheck(cx, now, driver) {
        return true;
    }
    let mut progress = false;
    for index in (0..driver.steps.len()).map(StepIndex) {
        progress |= drive_step(cx, now, driver, index, barriers);
        // That step may have started an abort. Do not drive the others: their records would be illegal and put the
        // state in doubt.
        let run = cx.journal.run(&driver.run);
        if run.abort.is_some() || run.judged.is_some() != has_verdict {
            return true;
        }
    }
    progress || watch_guards(cx, now, driver)
}

fn drive_step(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, barriers: &Barriers) -> bool {
    if stall_reason(cx, now, driver, index).is_some_and(|reason| continue_short(cx, now, driver, index, &reason)) {
        return true;
    }
    if give_up_lost_fence(cx, now, driver, index) {
        return true;
    }
    let run = cx.journal.run(&driver.run);
    match run.steps[index].state {
        StepState::Parked { .. } => {
            driver.steps[index].gate = None;
            recheck_target(cx, now, driver, index);
            return !matches!(cx.journal.run(&driver.run).steps[index].state, StepState::Parked { .. });
        }
        StepState::Ended(_) | StepState::Undoing | StepState::Undone(_) => {
            (driver.steps[index].state, driver.steps[index].gate) = (ActivityState::Idle, None);
            return false;
        }
        StepState::Pending | StepState::Intended | StepState::Applied(_) => {}
    }
    let paused = cx.is_suspended(&driver.run);
    if matches!(driver.steps[index].state, ActivityState::Ready { .. }) && (paused || !driver.precheck.is_open()) {
        // The observations made at the gate will be stale by the time the step continues.
        driver.steps[index].gate = None;
    }
    let activity = &driver.steps[index];
    // `resume` restarts the timeouts of waiting steps.
    let is_expired =
        !paused && activity.gate.is_none() && activity.deadline.is_some_and(|deadline| now.mono >= deadline);
    match &activity.state {
        ActivityState::Idle if paused || !run.is_step_ready(index) => false,
        ActivityState::Idle if driver.waits_for(cx.journal.ledger(), index).is_some() => {
            displace_upkeep(cx, now, driver, index) || give_up_optional_part(cx, now, driver, index)
        }
        ActivityState::Idle if barriers.holds(&run.id, index) => false,
        ActivityState::Idle if driver.delegate_of(index).is_some() => take_result(cx, now, driver, index),
        ActivityState::Idle => take_result_of_route(cx, now, driver, index) || begin_step(cx, now, driver, index),
        ActivityState::Unclear { .. } if paused => false,
        ActivityState::Unclear { .. } => begin_step(cx, now, driver, index),
        ActivityState::Calling { until, .. } if now.mono < *until + CALL_GRACE => false,
        ActivityState::Calling { call, .. } => {
            let call = *call;
            on_call_lost(cx, now, driver, index, call);
            true
        }
        ActivityState::Ready { .. } if paused => false,
        ActivityState::Ready { .. } if is_expired => {
            let reason = StepFailure::TimedOut { error: activity.last_error.as_deref() }.to_string();
            time_out(cx, now, driver, index, Phase::Observe, reason);
            true
        }
        ActivityState::Ready { before } if driver.precheck.is_open() => {
            let (before, gate) = (before.clone(), driver.gates.get(index.0).copied().flatten());
            let result = match gate {
                _ if is_standby_run(cx.inputs(), run) || run.is_own_reinstatement() => {
                    pass_evidence_gate(cx, now, driver, index)
                }
                Some(gate) => pass_gate(cx, now, driver, index, gate),
                None => GateResult::Open,
            };
            match result {
                GateResult::Open => apply_step(cx, now, driver, index, before),
                result => result == GateResult::Stopped,
            }
        }
        ActivityState::Promoted { end } => {
            let end = end.clone();
            let result = pass_gate(cx, now, driver, index, Gate::AfterPromotion);
            if result == GateResult::Open {
                end_step(cx, now, driver, index, end);
            }
            result != GateResult::Waiting
        }
        ActivityState::Backoff { until } if now.mono >= *until && !paused => {
            dispatch_call(cx, now, driver, index, Phase::Observe);
            true
        }
        ActivityState::Waiting { until } if now.mono >= *until => {
            end_step(cx, now, driver, index, done(StepEvidence::Waited.to_string(), false));
            true
        }
        ActivityState::Asking { .. } if is_expired => {
            fail_step(cx, now, driver, index, StepFailure::NotApproved.to_string());
            true
        }
        ActivityState::Asking { remind: Some(at) } if now.mono >= *at => prompt_operator(cx, now, driver, index),
        ActivityState::Holding { from, .. } => {
            let from = *from;
            drive_verify_probe(cx, now, driver, index, from, is_expired)
        }
        ActivityState::Ready { .. }
        | ActivityState::Backoff { .. }
        | ActivityState::Waiting { .. }
        | ActivityState::Asking { .. } => false,
    }
}

/// Handles the outcome of a call. A late outcome that no step waits for is dropped.
pub(crate) fn on_outcome(
    cx: &mut RunContext<'_>,
    now: Now,
    call: CallId,
    outcome: CallOutcome,
    blocker: Option<Blocker>,
) {
    let awaits_call =
        |activity: &Activity| matches!(&activity.state, ActivityState::Calling { call: out, .. } if *out == call);
    let Some(position) = cx.runs.index.update(cx.journal.ledger(), &cx.runs.drivers).of_call(call) else { return };
    let mut drivers = std::mem::take(&mut cx.runs.drivers);
    let driver = &mut drivers[position];
    match driver.steps.iter().position(awaits_call) {
        Some(index) => on_step_outcome(cx, now, driver, StepIndex(index), outcome, blocker),
        None if driver.undo.awaits_call(call) => on_undo_outcome(cx, now, driver, outcome),
        None => {}
    }
    cx.runs.index.add(cx.journal.ledger(), position, driver);
    cx.runs.drivers = drivers;
}

/// Resumes a preempted drill once no other run may be about to start. The epoch that it is granted would invalidate
/// a pending approval request.
pub(crate) fn resume_drill(cx: &mut RunContext<'_>, now: Now) {
    if cx.journal.ledger().active_runs().next().is_some()
        || cx.journal.ledger().paused.is_some()
        || cx.status.doubt().is_some()
        || cx.status.is_shutting_down()
        || cx.monitor.tilt_until().is_some()
    {
        return;
    }
    let Some(id) = cx.journal.ledger().waiting_drill().map(|run| run.id.clone()) else { return };
    let is_settled = |decision: &Option<PolicyDecision>| {
        matches!(decision, Some(PolicyDecision::Alert | PolicyDecision::Hold(Hold::AlreadyRun { .. } | Hold::NoPlan)))
    };
    if cx.journal.ledger().open_incidents().any(|incident| !is_settled(&incident.policy_decision)) {
        return;
    }
    let epoch = cx.journal.ledger().epoch.next();
    if !cx.commit(now, JournalEntry::RunTakenUp { run: id.clone(), epoch }) {
        return;
    }
    abandon_calls(cx, now, &id, &CallFailure::DrillSuspended.to_string());
    let count = cx.journal.run(&id).steps.len();
    cx.runs.drivers.push(Driver::new(id, Precheck::Open, vec![Activity::idle(); count]));
    drive(cx, now);
}
