//! The commands that retry, skip, approve or complete a step.

use crate::engine::commands::access::two_person_rule::{ChangeRequest, collect_approval, plan_change};
use crate::engine::commands::lookup::{find_task_run, require_step};
use crate::engine::commands::runs::for_each_run;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, EngineEffect, Refusal, RefusalCode, refuse};
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{JournalEntry, Now, Phase, RunId, StepEnd, StepName, Work};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::state::activity::{Activity, ActivityState};
use crate::run::steps::end::{done, notify_recovery};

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
    let empty_message = format!("no step {step} is stopped");
    for_each_run(run_ids, &empty_message, |run| step_retry(cx, now, by, Some(run), step))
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
        _ if run.is_drill() || run.steps[index].is_finished() => Some("is not stopped"),
        Some(ActivityState::Calling { phase: Phase::Apply, .. }) => {
            Some("is not stopped, and is sending its change: wait for the outcome")
        }
        Some(ActivityState::Calling { .. } | ActivityState::Backoff { .. } | ActivityState::Holding { .. }) => None,
        _ => Some("is not stopped, and does not wait for its target"),
    };
    if let Some(objection) = objection {
        return Err(refuse(RefusalCode::NotNow, format!("step {step} {objection}")));
    }
    if !is_stopped {
        let reason = format!("interrupted by {by}");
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
    cx.commit_or_refuse(
        now,
        JournalEntry::StepUnparked { run: id.clone(), step: name.clone(), by: by.to_string(), accepted: false },
    )?;
    if let Some(driver) = cx.runs.driver_mut(&id) {
        driver.steps[index] = Activity::idle();
    }
    Ok(Answer::for_run(format!("step {name} is retried: it checks the target first"), id))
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
    Ok(Answer::for_run(format!("step {name} skipped; the run continues without it"), id))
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
        return Err(refuse(RefusalCode::NotNow, format!("step {name} does not wait for an approval")));
    }
    end_step_manually(cx, now, &id, index, name, done(format!("approved by {by}"), false))?;
    Ok(Answer::for_run(format!("step {name} approved"), id))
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
        return Err(refuse(RefusalCode::NotFound, format!("run {id} has no step {name}")));
    };
    let is_waiting = matches!(run.steps[index].state, StepState::Pending | StepState::Parked { .. });
    if !matches!(run.plan.steps[index].work, Work::Task { .. }) || !is_waiting || !run.is_step_ready(index) {
        return Err(refuse(RefusalCode::NotNow, format!("step {name} is not an open task")));
    }
    if run.abort.is_some() && !is_caused(Harm::CommandsUnchecked) {
        return Err(refuse(RefusalCode::NotNow, format!("run {id} was aborted, so its task {name} is no longer open")));
    }
    crate::model::text::validate_note(note).map_err(|reason| refuse(RefusalCode::BadNote, reason))?;
    let note = note.map(|note| format!(": {note}")).unwrap_or_default();
    end_step_manually(cx, now, &id, index, name, done(format!("done by {by}{note}"), false))?;
    Ok(Answer::for_run(format!("task {name} of run {id} is done"), id))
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
    let change = ChangeRequest {
        required_approvers: required,
        description: format!("overruling the guard of step {step}"),
        plan: None,
    };
    let command = Command::StepApprove { run: Some(id.clone()), step: step.clone() };
    let by = match collect_approval(cx, now, by, &change, &command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    let text = format!("step {step} continues; its guard is overruled");
    cx.commit_or_refuse(now, JournalEntry::StepUnparked { run: id.clone(), step, by, accepted: true })?;
    if let Some(driver) = cx.runs.driver_mut(id) {
        driver.steps[index] = Activity::idle();
    }
    Ok(Answer::for_run(text, id.clone()))
}
