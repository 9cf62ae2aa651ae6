//! The commands that retry, skip, approve or complete a step.

use crate::engine::commands::access::two_person_rule::{ChangeRequest, collect_approval, plan_change};
use crate::engine::commands::incidents::check_note;
use crate::engine::commands::lookup::{find_task_run, require_step};
use crate::engine::commands::runs::for_each_run;
use crate::event::permissions::Authorized;
use crate::event::{Answer, EngineEffect, OperatorCommand, Refusal};
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{JournalEntry, Now, Phase, RunId, StepEnd, StepName, Work};
use crate::notify::context::Emitter;
use crate::plan::router_check::is_router_check;
use crate::run::context::RunContext;
use crate::run::state::activity::{Activity, ActivityState};
use crate::run::steps::end::{done, notify_recovery};
use crate::wording::commands::{Change, LookupRefusal, StepAnswer, StepRefusal};
use crate::wording::views::RecordText;

pub(crate) fn step_retry_all(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    step: &StepName,
) -> Result<Answer, Refusal> {
    let is_stopped = |run: &&RunLedger| {
        run.step_index(step).is_some_and(|index| matches!(run.steps[index].state, StepState::Parked { .. }))
    };
    let run_ids: Vec<RunId> = cx.journal.ledger().active_runs().filter(is_stopped).map(|run| run.id.clone()).collect();
    for_each_run(run_ids, StepRefusal::NoneStopped { step }, |run| step_retry(cx, now, by, Some(run), step))
}

/// Stops a step that is only waiting, so that an operator can retry or skip it. A change in flight is left to
/// finish.
fn interrupt(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    id: &RunId,
    index: StepIndex,
) -> Result<(), Refusal> {
    let run = cx.journal.run(id);
    let (step, is_stopped) =
        (run.plan.steps[index].name.clone(), matches!(run.steps[index].state, StepState::Parked { .. }));
    let objection = match cx.runs.driver(id).map(|driver| &driver.steps[index].state) {
        _ if is_stopped => None,
        _ if run.is_drill() || run.steps[index].is_finished() => Some(StepRefusal::NotStopped { step: &step }),
        Some(ActivityState::Calling { phase: Phase::Apply, .. }) => Some(StepRefusal::ChangeInFlight { step: &step }),
        Some(ActivityState::Calling { .. } | ActivityState::Backoff { .. } | ActivityState::Holding { .. }) => None,
        _ => Some(StepRefusal::NotWaiting { step: &step }),
    };
    if let Some(objection) = objection {
        return Err(Refusal::new(objection));
    }
    if !is_stopped {
        let reason = RecordText::StepInterrupted { by: &by.to_string() }.to_string();
        cx.commit_or_refuse(
            now,
            JournalEntry::StepParked { run: id.clone(), step, reason, guard: None, recheck: None, newer_epoch: None },
        )?;
    }
    let activity = cx.runs.driver_mut(id).map(|driver| &mut driver.steps[index]);
    if let Some(ActivityState::Calling { call, .. }) =
        activity.map(|activity| std::mem::replace(&mut activity.state, ActivityState::Idle))
    {
        cx.effects.push(EngineEffect::Cancel(call));
    }
    Ok(())
}

pub(crate) fn step_retry(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    run: Option<RunId>,
    name: &StepName,
) -> Result<Answer, Refusal> {
    let (id, index) = require_step(cx.journal.ledger(), run, name)?;
    interrupt(cx, now, by, &id, index)?;
    // A pager shows only the newest stop of a run. The checks of the routers change nothing, and are retried together.
    let run = cx.journal.run(&id);
    let is_stopped_check = |step: StepIndex| {
        is_router_check(&run.plan.steps[step]) && matches!(run.steps[step].state, StepState::Parked { .. })
    };
    let retried =
        run.step_indexes().filter(|step| *step == index || (is_stopped_check(index) && is_stopped_check(*step)));
    for index in Vec::from_iter(retried) {
        let step = cx.journal.run(&id).plan.steps[index].name.clone();
        cx.commit_or_refuse(
            now,
            JournalEntry::StepUnparked { run: id.clone(), step, by: by.to_string(), accepted: false },
        )?;
        if let Some(driver) = cx.runs.driver_mut(&id) {
            driver.steps[index] = Activity::idle();
            driver.precheck.expire();
        }
    }
    Ok(Answer::for_run(StepAnswer::Retried { step: name }, &id))
}

pub(crate) fn step_skip(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    run: Option<RunId>,
    name: &StepName,
) -> Result<Answer, Refusal> {
    let (id, index) = require_step(cx.journal.ledger(), run, name)?;
    interrupt(cx, now, by, &id, index)?;
    let end = StepEnd::Skipped { by: by.to_string() };
    end_step_manually(cx, now, &id, index, name, end)?;
    Ok(Answer::for_run(StepAnswer::Skipped { step: name }, &id))
}

pub(crate) fn step_approve(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    run: Option<RunId>,
    name: &StepName,
) -> Result<Answer, Refusal> {
    let (id, index) = require_step(cx.journal.ledger(), run, name)?;
    let run = cx.journal.run(&id);
    let is_approval = matches!(run.plan.steps[index].work, Work::Approval { .. });
    let is_waiting = matches!(run.steps[index].state, StepState::Pending | StepState::Parked { .. });
    if !is_approval || !is_waiting || !run.is_step_ready(index) {
        return Err(Refusal::new(StepRefusal::NoApprovalNeeded { step: name }));
    }
    let evidence = RecordText::StepApproved { by: &by.to_string() }.to_string();
    end_step_manually(cx, now, &id, index, name, done(evidence, false))?;
    Ok(Answer::for_run(StepAnswer::Approved { step: name }, &id))
}

/// Marks a task as done, also if its run has finished.
pub(crate) fn step_done(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    run: Option<RunId>,
    name: &StepName,
    note: Option<&str>,
) -> Result<Answer, Refusal> {
    let id = find_task_run(cx.journal.ledger(), run, name)?;
    let run = cx.journal.run(&id);
    let Some(index) = run.step_index(name) else {
        return Err(Refusal::new(LookupRefusal::NoStep { run: &id, step: name }));
    };
    let is_waiting = matches!(run.steps[index].state, StepState::Pending | StepState::Parked { .. });
    if !matches!(run.plan.steps[index].work, Work::Task { .. }) || !is_waiting || !run.is_step_ready(index) {
        return Err(Refusal::new(StepRefusal::NotAnOpenTask { step: name }));
    }
    if run.abort.is_some() && !is_caused(Harm::CommandsUnchecked) {
        return Err(Refusal::new(StepRefusal::TaskAborted { run: &id, step: name }));
    }
    check_note(note)?;
    let evidence = RecordText::TaskDone { by: &by.to_string(), note }.to_string();
    end_step_manually(cx, now, &id, index, name, done(evidence, false))?;
    Ok(Answer::for_run(StepAnswer::TaskDone { run: &id, step: name }, &id))
}

fn end_step_manually(
    cx: &mut RunContext<'_>,
    now: Now,
    run: &RunId,
    index: StepIndex,
    step: &StepName,
    end: StepEnd,
) -> Result<(), Refusal> {
    let started = cx.runs.driver(run).and_then(|driver| driver.steps[index].started);
    let took = now.mono.since(started.unwrap_or(now.mono));
    let was_recovered = cx.journal.run(run).is_recovered();
    cx.commit_or_refuse(now, JournalEntry::StepEnded { run: run.clone(), step: step.clone(), end, took })?;
    notify_recovery(cx, now, run, was_recovered);
    Ok(())
}

/// Overrules the guard's objection for the rest of the run. It needs as many approvers as the run itself.
pub(crate) fn overrule_guard(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    id: &RunId,
    index: StepIndex,
) -> Result<Answer, Refusal> {
    let run = cx.journal.run(id);
    let step = run.plan.steps[index].name.clone();
    let required = cx
        .decider
        .scenario(&run.scenario)
        .map_or(1, |scenario| plan_change(cx.decider, cx.runs, scenario, &run.plan).required_approvers);
    let change =
        ChangeRequest { required_approvers: required, what: Change::OverruleGuard { step: &step }, plan: None };
    let command = OperatorCommand::StepApprove { run: Some(id.clone()), step: step.clone() };
    let by = match collect_approval(cx, now, by, &change, &command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    let answer = Answer::for_run(StepAnswer::GuardOverruled { step: &step }, id);
    cx.commit_or_refuse(now, JournalEntry::StepUnparked { run: id.clone(), step, by, accepted: true })?;
    if let Some(driver) = cx.runs.driver_mut(id) {
        driver.steps[index] = Activity::idle();
    }
    Ok(answer)
}
