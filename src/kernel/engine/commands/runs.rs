//! The commands that pause, resume and abort runs.

use crate::decide::context::Inputs;
use crate::decide::drills::record_drill_verdict;
use crate::decide::placement::observe::assess;
use crate::decide::placement::service_state::{ACTIVE, Database, MoveProgress, MoveStage, Writes};
use crate::decide::regions::stored::{Direction, is_standby_run, store_pending};
use crate::decide::sizes::differences::remove_difference;
use crate::engine::commands::access::orders::cancel_orders;
use crate::engine::commands::lookup::require_active_run;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Refusal};
use crate::journal::state::run::RunLedger;
use crate::journal::writer::require_recorded;
use crate::model::indexes::StepIndex;
use crate::model::response::service_roles::PendingRegion;
use crate::model::{AbortCause, DrillVerdict, JournalEntry, Now, RunId, StepName};
use crate::notify::context::Emitter;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::placement::switchover::cancel_requests;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::retry::time_limit;
use crate::wording::commands::{LookupRefusal, RefusalFact, RunAnswer, RunRefusal, join_refusals};
use crate::wording::views::RecordText;

pub(crate) fn pause(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>) -> Result<Answer, Refusal> {
    if let Some(operator) = &cx.journal.ledger().paused {
        return Ok(Answer::new(RunAnswer::AllAlreadyPaused { by: operator }));
    }
    cx.commit_or_refuse(now, JournalEntry::Paused { by: by.to_string(), after_standalone: false })?;
    Ok(Answer::new(RunAnswer::AllPaused))
}

pub(crate) fn pause_run(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>, run: RunId) -> Result<Answer, Refusal> {
    let run = require_active_run(cx.journal.ledger(), Some(run))?;
    if cx.status.serial_runs_only() {
        return Err(Refusal::new(RunRefusal::PauseUnreadable));
    }
    if let Some(operator) = &cx.journal.run(&run).paused {
        return Ok(Answer::for_run(RunAnswer::AlreadyPaused { run: &run, by: operator }, &run));
    }
    cx.commit_or_refuse(now, JournalEntry::RunPaused { run: run.clone(), by: by.to_string() })?;
    Ok(Answer::for_run(RunAnswer::Paused { run: &run }, &run))
}

pub(crate) fn resume(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>) -> Result<Answer, Refusal> {
    if cx.journal.ledger().paused.is_none() {
        return Ok(Answer::new(RunAnswer::AllNotPaused));
    }
    cx.commit_or_refuse(now, JournalEntry::Resumed { by: by.to_string() })?;
    for driver in cx.runs.drivers_mut() {
        restart_timeouts(now, cx.journal.run(&driver.run), driver);
    }
    Ok(Answer::new(RunAnswer::AllResumed))
}

pub(crate) fn resume_run(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>, run: RunId) -> Result<Answer, Refusal> {
    let run = require_active_run(cx.journal.ledger(), Some(run))?;
    if cx.journal.run(&run).paused.is_none() {
        return Ok(Answer::for_run(RunAnswer::NotPaused { run: &run }, &run));
    }
    cx.commit_or_refuse(now, JournalEntry::RunResumed { run: run.clone(), by: by.to_string() })?;
    if let Some(driver) = cx.runs.driver_mut(&run) {
        restart_timeouts(now, cx.journal.run(&run), driver);
    }
    Ok(Answer::for_run(RunAnswer::Resumed { run: &run }, &run))
}

/// Restarts the timeouts of waiting steps, because a pause does not count against them.
fn restart_timeouts(now: Now, run: &RunLedger, driver: &mut Driver) {
    let is_waiting = |state: &ActivityState| {
        matches!(
            state,
            ActivityState::Unclear { .. }
                | ActivityState::Ready { .. }
                | ActivityState::Backoff { .. }
                | ActivityState::Asking { .. }
                | ActivityState::Holding { .. }
        )
    };
    for (index, _) in StepIndex::enumerate(&run.plan.steps) {
        let activity = &mut driver.steps[index];
        if is_waiting(&activity.state) && activity.deadline.is_some() {
            activity.deadline = Some(now.mono + time_limit(run, index));
        }
    }
}

/// Aborts each run independently, so that one past its point of no return does not block the others.
pub(crate) fn abort_all(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>) -> Result<Answer, Refusal> {
    let run_ids: Vec<RunId> = cx.journal.ledger().active_runs().map(|run| run.id.clone()).collect();
    let cancelled = cancel_requests(cx, now) + cancel_orders(cx, now, None);
    let aborted = for_each_run(run_ids, LookupRefusal::NoActiveRun, |run| abort(cx, now, by, Some(run)));
    if cancelled == 0 {
        return aborted;
    }
    let text = aborted.map_or_else(|refusal| refusal.message, |answer| answer.text);
    Ok(Answer::new(RunAnswer::SwitchoversCancelled { runs: &text, count: cancelled }))
}

pub(crate) fn abort(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    run: Option<RunId>,
) -> Result<Answer, Refusal> {
    if let Some(answer) = run.as_ref().and_then(|id| give_up_resize(cx, now, by, id)) {
        return answer;
    }
    let id = require_active_run(cx.journal.ledger(), run)?;
    let run = cx.journal.run(&id);
    if run.abort.is_some() {
        return Ok(Answer::for_run(RunAnswer::AlreadyAborting { run: &id }, &id));
    }
    if run.is_drill() {
        return Ok(abort_drill(cx, now, by, id));
    }
    if is_standby_run(cx.inputs(), run) {
        return stop_reprotecting(cx, now, by, id);
    }
    let is_stuck = !run.stops.is_empty() || can_give_up(cx.inputs(), now, run);
    if run.is_reinstatement() || (is_stuck && run.past_no_return()) {
        return abandon_run(cx, now, by, id);
    }
    // This includes a point of no return that was only observed, as after a manual promotion.
    let observed_past =
        run.stops.is_empty() && cx.runs.driver(&id).is_some_and(|driver| driver.observed_past_no_return(run));
    if run.past_no_return() || observed_past {
        let step = run.plan.point_of_no_return.as_ref().map_or("", StepName::as_str);
        return Err(Refusal::new(RunRefusal::PastNoReturn { run: &id, step }));
    }
    cx.commit_or_refuse(now, JournalEntry::RunAborting { run: id.clone(), cause: by_operator(by), compensate: true })?;
    Ok(Answer::for_run(RunAnswer::Aborting { run: &id }, &id))
}

/// True for a move that has not routed the traffic, and that does not advance or can be taken back without a loss.
fn can_give_up(inputs: Inputs<'_>, now: Now, run: &RunLedger) -> bool {
    let Some(assessment) = assess(inputs.settings, inputs, now, &run.service) else { return false };
    let member = &assessment.member;
    member.current_move().filter(|_| !run.has_routed()).is_some_and(|current| {
        let stay = assessment.decision.choice(ACTIVE);
        let is_free = current.stage < MoveStage::Routed && stay.obstacle.is_none() && stay.loss == Writes::None;
        let is_troubled =
            run.is_parked() || !matches!(current.progress, MoveProgress::Advancing | MoveProgress::Halted);
        is_free || is_troubled || member[current.to].database == Database::Down
    })
}

fn by_operator(by: Authorized<'_>) -> AbortCause {
    AbortCause::Operator { by: by.to_string() }
}

/// Applies `action` to each run. The command is refused only if it is refused for every run.
pub(crate) fn for_each_run(
    runs: Vec<RunId>,
    if_none: impl RefusalFact,
    mut action: impl FnMut(RunId) -> Result<Answer, Refusal>,
) -> Result<Answer, Refusal> {
    let (mut messages, mut refused) = (Vec::new(), Vec::new());
    for run in runs {
        match action(run) {
            Ok(answer) => messages.push(answer.text),
            Err(refusal) => refused.push(refusal),
        }
    }
    let reasons: Vec<String> = refused.iter().map(|refusal| refusal.message.clone()).collect();
    match (messages.is_empty(), refused.first()) {
        (true, None) => Err(Refusal::new(if_none)),
        (true, Some(first)) => Err(Refusal { code: first.code.clone(), message: join_refusals(&reasons) }),
        (false, _) => Ok(Answer::new(RunAnswer::ForEachRun { answers: &messages, refusals: &reasons })),
    }
}

/// Ends a pending resize for good. `id` may be any of its attempts, because most of the time none is active. Returns
/// `None` for any other run.
fn give_up_resize(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    id: &RunId,
) -> Option<Result<Answer, Refusal>> {
    let ledger = cx.journal.ledger();
    let attempt = ledger.runs.get(id)?;
    let (sizing, service) = (attempt.resize()?, cx.decider.scenario(&attempt.scenario)?.service.clone());
    ledger.resizes.get(&service)?.iter().find(|resize| resize.sizing == sizing)?;
    if let Some(active) = ledger.active_run_of(&attempt.service).filter(|active| active.abort.is_none()) {
        let entry = JournalEntry::RunAborting { run: active.id.clone(), cause: by_operator(by), compensate: false };
        if let Err(refusal) = cx.commit_or_refuse(now, entry) {
            return Some(Err(refusal));
        }
    }
    remove_difference(&mut cx.decide_context(), now, &service, &sizing);
    Some(Ok(Answer::for_run(RunAnswer::ResizeGivenUp { run: id, service: &service, region: &sizing.region }, id)))
}

/// Ends a fence or a reprotect without lifting the fence. The reprotect then waits for `failoverd reprotect`.
fn stop_reprotecting(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>, id: RunId) -> Result<Answer, Refusal> {
    let run = cx.journal.run(&id);
    let direction = cx.decider.scenario_index(&run.scenario).and_then(|index| Direction::at(cx.settings, index));
    if let Some(direction) = direction
        && run.is_reprotect()
    {
        let pending = direction.pending(cx.journal.ledger()).cloned();
        let pending = pending.map(|pending| PendingRegion { consent: pending.consent.after_abort(), ..pending });
        require_recorded(store_pending(&mut cx.decide_context(), now, direction, pending))?;
    }
    cx.commit_or_refuse(now, JournalEntry::RunAborting { run: id.clone(), cause: by_operator(by), compensate: false })?;
    Ok(Answer::for_run(RunAnswer::AbortingFenced { run: &id }, &id))
}

/// Ends a run that cannot be undone.
fn abandon_run(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>, run: RunId) -> Result<Answer, Refusal> {
    if !abandon(cx, now, &run, by_operator(by)) {
        return Err(Refusal::new(RunRefusal::LastChangeInFlight { run: &run }));
    }
    let abandoned = cx.journal.run(&run);
    let answer = match Direction::named(cx.settings, cx.inputs(), &abandoned.scenario) {
        _ if abandoned.is_reinstatement() => RunAnswer::ReturnAbandoned { run: &run },
        Some(Direction { pair, .. }) => RunAnswer::MoveAbandoned { run: &run, from: &pair.from, to: &pair.to },
        None => RunAnswer::PlanAbandoned { run: &run },
    };
    Ok(Answer::for_run(answer, &run))
}

/// Aborts a drill at an operator's request. A drill changes only substitutes, so it has no point of no return.
fn abort_drill(cx: &mut RunContext<'_>, now: Now, by: Authorized<'_>, id: RunId) -> Answer {
    let reason = RecordText::ByOperator { by: &by.to_string(), note: None }.to_string();
    if record_drill_verdict(&mut cx.decide_context(), now, &id, DrillVerdict::Aborted { reason }) {
        return Answer::for_run(RunAnswer::AbortingDrill { run: &id }, &id);
    }
    Answer::for_run(RunAnswer::DrillOver { run: &id }, &id)
}
