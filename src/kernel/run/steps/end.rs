//! Ends a step, fails it, or stops it for an operator.

use crate::decide::context::Inputs;
use crate::decide::drills::record_drill_verdict;
use crate::decide::placement::advice::{with_alternatives, with_outage};
use crate::decide::placement::observe::control::record_epoch;
use crate::decide::regions::stored::is_standby_run;
use crate::event::EngineEffect;
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::StepIndex;
use crate::model::response::purpose::DAEMON_ACTOR;
use crate::model::text::without_output;
use crate::model::{
    Applied, DrillVerdict, EffectKind, Importance, JournalEntry, NoticeKind, Now, OnError, Outputs, Phase, Repeat,
    RunId, StepEnd, WallTime,
};
use crate::notify::context::Emitter;
use crate::plan::router_check::is_router_check;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::state::activity::{Activity, ActivityState};
use crate::run::state::driver::Driver;
use crate::run::steps::growth::{can_serve_short, page_short_capacity};
use crate::run::steps::retry::{accompanies_recovery, is_optional, may_resume};
use crate::run::title::step_title;
use crate::wording::steps::{StepFailure, with_service_name};
use crate::wording::stops::{Resumption, StepCommands, Stop};
use crate::wording::{RunFact, RunTime};

/// Records the end of a step, so that its successors may start.
pub(crate) fn end_step(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, end: StepEnd) {
    let step = cx.journal.run(&driver.run).plan.steps[index].name.clone();
    let took = now.mono.since(driver.steps[index].started.unwrap_or(now.mono));
    driver.steps[index].state = ActivityState::Idle;
    let was_recovered = cx.journal.run(&driver.run).is_recovered();
    if !cx.commit(now, JournalEntry::StepEnded { run: driver.run.clone(), step, end, took }) {
        return;
    }
    notify_recovery(cx, now, &driver.run, was_recovered);
}

/// Notifies operators that the recovery is complete, if post-recovery steps remain.
pub(crate) fn notify_recovery(cx: &mut RunContext<'_>, now: Now, run: &RunId, was_recovered: bool) {
    let Some(run) = cx.journal.ledger().runs.get(run).filter(|run| !was_recovered && run.is_recovered()) else {
        return;
    };
    let remaining = run.steps.iter().filter(|step| !step.is_finished()).count();
    if remaining == 0 || run.is_drill() || run.is_planned_switchover() || run.purpose.is_upkeep() || run.is_scheduled()
    {
        return;
    }
    let subject = RunFact::Recovered { time: run_time(run, now.wall), remaining_steps: remaining }.of(&run.id);
    let importance = if run.purpose.is_automatic_failback() { Importance::Info } else { Importance::Page };
    let id = run.id.clone();
    cx.notify_run(now, NoticeKind::RunRecovered, importance, &id, subject);
}

/// Formats the time until `end` as the rest of a sentence.
pub(crate) fn run_time(run: &RunLedger, end: WallTime) -> RunTime {
    let has_outage = run.has_outage();
    let took = end.since(if has_outage { run.outage_start } else { run.started });
    RunTime { took, has_outage, rto: run.is_timed().then_some(run.rto) }
}

pub(crate) fn done(evidence: String, already: bool) -> StepEnd {
    StepEnd::Done { evidence, already, outputs: Outputs::new() }
}

/// Handles a failed step according to its plan's error policy.
pub(crate) fn fail_step(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, reason: String) {
    let run = cx.journal.run(&driver.run);
    let is_refused = matches!(run.steps[index].state, StepState::Applied(Applied::Refused { .. }));
    if !run.is_drill()
        && let Some(epoch) = driver.steps[index].newer_epoch()
        && let Some(scenario) = cx.settings.scenario(&run.scenario)
    {
        // No probe may be able to read it, and the next attempt would have a higher epoch.
        record_epoch(&mut cx.decide_context(), now, &scenario.service, epoch);
    }
    if is_refused && cancel_managed_switchover(cx, now, driver, index, &reason) {
        return;
    }
    let is_retried = is_refused && may_refusal_pass(cx, driver, index);
    fail_or_stop(cx, now, driver, index, reason, is_retried.then_some(Phase::Observe));
}

/// True if a step that was refused is observed and tried again after its page, under the same guards.
///
/// A router or a database may refuse for good what it accepts two minutes later, as when a permission is repaired. With
/// nobody on call, the clients would wait for ever (right.toml: "is tried again"). The refusal has changed nothing, so
/// another try risks nothing. What the owner has written about a step's errors is kept, and so is a newer epoch, which
/// means that another run is in charge.
fn may_refusal_pass(cx: &RunContext<'_>, driver: &Driver, index: StepIndex) -> bool {
    let run = cx.journal.run(&driver.run);
    let step = &run.plan.steps[index];
    let is_of_move = |effect| !matches!(effect, EffectKind::Call | EffectKind::Notify) || is_router_check(step);
    (run.restores_service() || accompanies_recovery(cx.journal.ledger(), run))
        && cx.settings.scenario(&run.scenario).is_some_and(|scenario| scenario.declared_direction().is_some())
        && step.work.action().is_some_and(|spec| is_of_move(spec.effect) && spec.repeat != Repeat::Never)
        && step.on_error == OnError::Park
        && step.retry.is_unlimited()
        && driver.steps[index].newer_epoch().is_none()
}

/// Ends a switchover that consists of one call, which the provider has refused or dropped. Both sides are as they were,
/// although that call is the point of no return. Returns `false` for any other step.
pub(crate) fn cancel_managed_switchover(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    reason: &str,
) -> bool {
    let run = cx.journal.run(&driver.run);
    let is_only_change = run.promotions().any(|step| step == index)
        && run.promotions().all(|step| step == index || !run.may_have_changed(step))
        && run.steps_with(EffectKind::Fence).next().is_none();
    let cause = run.step_failure(index, reason);
    let is_cancelled = run.is_switchover() && is_only_change && abandon(cx, now, &driver.run, cause);
    if is_cancelled {
        end_step(cx, now, driver, index, StepEnd::Failed { reason: reason.to_owned() });
    }
    is_cancelled
}

/// Fails or stops a step. `recheck` is the phase to repeat while it is stopped, so that it can resume
/// automatically.
fn fail_or_stop(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    reason: String,
    recheck: Option<Phase>,
) {
    let is_optional = is_optional(&cx.journal.run(&driver.run).plan.steps[index]);
    if !is_optional && fail_drill(cx, now, driver, index, &reason) {
        return;
    }
    if continue_short(cx, now, driver, index, &reason) {
        return;
    }
    let run = cx.journal.run(&driver.run);
    let step = &run.plan.steps[index];
    if is_optional {
        end_step(cx, now, driver, index, StepEnd::Failed { reason });
    } else if step.on_error == OnError::Compensate
        && !is_standby_run(cx.inputs(), run)
        && !run.is_reinstatement()
        && !run.past_no_return()
        && !driver.observed_past_no_return(run)
    {
        let cause = run.step_failure(index, &reason);
        driver.steps[index].state = ActivityState::Idle;
        nothing_depends_on(
            cx.commit(now, JournalEntry::RunAborting { run: driver.run.clone(), cause, compensate: true }),
        );
    } else {
        stop_and_page(cx, now, driver, index, reason, recheck);
    }
}

/// Ends a growth that cannot finish, and pages, if the target serves with what it has. Returns `false` otherwise.
pub(crate) fn continue_short(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    reason: &str,
) -> bool {
    if !can_serve_short(cx, now, driver, index) {
        return false;
    }
    if let ActivityState::Calling { call, .. } = driver.steps[index].state {
        cx.effects.push(EngineEffect::Cancel(call));
    }
    page_short_capacity(cx, now, driver, index, reason);
    end_step(cx, now, driver, index, StepEnd::Failed { reason: reason.to_owned() });
    true
}

/// Stops the step and pages an operator.
pub(crate) fn stop_step(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, reason: String) {
    stop_and_page(cx, now, driver, index, reason, None);
}

fn stop_and_page(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    reason: String,
    recheck: Option<Phase>,
) {
    if fail_drill(cx, now, driver, index, &reason) || cancel_instead_of_stop(cx, now, driver, index, &reason) {
        return;
    }
    let step = cx.journal.run(&driver.run).plan.steps[index].name.clone();
    driver.steps[index].state = ActivityState::Idle;
    let reason = with_service_name(&reason, &cx.journal.run(&driver.run).service);
    let newer_epoch = driver.steps[index].newer_epoch();
    let entry = JournalEntry::StepParked {
        run: driver.run.clone(),
        step: step.clone(),
        reason: reason.clone(),
        guard: None,
        recheck,
        newer_epoch,
    };
    if cx.commit(now, entry) {
        let id = driver.run.clone();
        let run = cx.journal.run(&id);
        if driver.steps[index].has_resumed && run.refusals(index) > Some(1) {
            // The first refusal has paged, and the journal has each.
            return;
        }
        let stop = stop_of(cx.inputs(), now, run, driver, index, without_output(&reason));
        let subject =
            RunFact::Stopped { step: &step_title(run, index), stop: &Stop { may_resume: recheck.is_some(), ..stop } }
                .of(&id);
        let subject = with_outage(cx.inputs(), now, run, subject);
        // An API that serves reads but throttles changes would otherwise page at every timeout.
        let is_repeat = recheck.is_some() && driver.steps[index].has_resumed;
        let importance = if is_repeat { Importance::Info } else { Importance::Page };
        cx.notify_run(now, NoticeKind::RunParked, importance, &id, subject);
    }
}

/// Returns why a step is stopped, with the commands that lead on. The reason of a guard's stop names its own two.
pub(crate) fn stop_of<'a>(
    inputs: Inputs<'_>,
    now: Now,
    run: &'a RunLedger,
    driver: &Driver,
    index: StepIndex,
    reason: &'a str,
) -> Stop<'a> {
    let stop = with_alternatives(inputs, now, run, reason);
    if run.guard_stop(index).is_some() {
        return stop;
    }
    let can_abort = !run.past_no_return() && !driver.observed_past_no_return(run);
    Stop { commands: Some(StepCommands { run: &run.id, step: &run.plan.steps[index].name, can_abort }), ..stop }
}

/// Aborts a run that must not wait for an operator at a failed step: a switchover, which is undone while that is
/// possible, or a fence, its lifting or a scheduled run, which is started again. Returns `false` for any other run.
pub(crate) fn cancel_instead_of_stop(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    reason: &str,
) -> bool {
    let run = cx.journal.run(&driver.run);
    let is_reversible = !run.past_no_return() && !driver.observed_past_no_return(run) && !run.is_recovered();
    let is_lifting = run.is_own_reinstatement() && !run.promotions().all(|step| run.is_done(step));
    let is_fence = is_lifting || (is_standby_run(cx.inputs(), run) && !run.purpose.is_upkeep());
    // In an outage, the failover in its place would need the router too.
    let is_for_outage = run.is_outage_switchover() || accompanies_recovery(cx.journal.ledger(), run);
    let awaits_router = is_for_outage && is_router_check(&run.plan.steps[index]);
    let is_switchover = run.is_switchover() && !run.may_have_promoted() && !awaits_router;
    let is_cancelled = is_reversible && (is_switchover || is_fence);
    (is_cancelled || run.is_scheduled()) && abort_at(cx, now, driver, index, reason)
}

/// Aborts the run because of this step. Only a switchover is undone.
fn abort_at(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, reason: &str) -> bool {
    let run = cx.journal.run(&driver.run);
    let cause = run.step_failure(index, reason);
    driver.steps[index].state = ActivityState::Idle;
    if run.is_switchover() {
        cx.commit(now, JournalEntry::RunAborting { run: driver.run.clone(), cause, compensate: true })
    } else {
        abandon(cx, now, &driver.run, cause)
    }
}

/// Fails a step that timed out on transient errors. If it stops, `phase` is repeated until it succeeds.
pub(crate) fn time_out(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    phase: Phase,
    reason: String,
) {
    let run = cx.journal.run(&driver.run);
    // The last call usually just ran out of time. An earlier one has the target's own reason.
    let earlier = match &run.steps[index].state {
        StepState::Applied(Applied::Refused { reason, .. } | Applied::Unknown { reason }) => Some(reason),
        _ if phase == Phase::Observe => driver.steps[index].last_error.as_ref(),
        _ => None,
    };
    let reason = match earlier.filter(|earlier| !reason.contains(earlier.as_str())) {
        Some(error) => StepFailure::TimedOutAfterError { timeout: without_output(&reason), error }.to_string(),
        None => reason,
    };
    // The region may be down again. A new run starts from the fence when it is back.
    if run.purpose.is_upkeep() && !is_optional(&run.plan.steps[index]) && abort_at(cx, now, driver, index, &reason) {
        return;
    }
    let recheck =
        Some(phase).filter(|phase| may_resume(cx.journal.ledger(), cx.journal.run(&driver.run), index, *phase));
    fail_or_stop(cx, now, driver, index, reason, recheck);
}

/// Fails the drill, instead of waiting for an operator, because a rehearsed step cannot be done. Returns `false` if
/// the step is not a rehearsed step of a drill.
fn fail_drill(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, reason: &str) -> bool {
    let run = cx.journal.run(&driver.run);
    if !run.is_drill() || run.judged.is_some() {
        return false;
    }
    driver.steps[index].state = ActivityState::Idle;
    let reason = run.step_failure(index, reason).to_string();
    record_drill_verdict(&mut cx.decide_context(), now, &driver.run, DrillVerdict::Failed { reason })
}

/// Ends the stop of a step, and accepts nothing. Returns false if that could not be recorded.
pub(crate) fn unpark(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let (run, by) = (driver.run.clone(), DAEMON_ACTOR.to_owned());
    let step = cx.journal.run(&run).plan.steps[index].name.clone();
    let is_recorded = cx.commit(now, JournalEntry::StepUnparked { run, step, by, accepted: false });
    if is_recorded {
        driver.steps[index] = Activity::idle();
    }
    is_recorded
}

/// Resumes a stopped step automatically. Returns false if that could not be recorded.
pub(crate) fn resume_step(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    reason: Resumption,
) -> bool {
    let run = driver.run.clone();
    // To try again after a refusal is no news until it works.
    let is_news = cx.journal.run(&run).refusals(index).is_none();
    let subject = RunFact::Continues { step: &step_title(cx.journal.run(&run), index), reason }.of(&run);
    if !unpark(cx, now, driver, index) {
        return false;
    }
    driver.precheck.expire();
    if is_news {
        cx.notify_run(now, NoticeKind::RunStarted, Importance::Info, &run, subject);
    }
    true
}
