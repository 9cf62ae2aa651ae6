//! Pages when a step keeps failing or puts the RTO at risk, when the RTO is missed, and when a reprotect makes no progress.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::advice::alternatives;
use crate::decide::placement::observe::held_up::overrun_time;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::text::without_output;
use crate::model::{Applied, Importance, MonoTime, NoticeKind, Now, Purpose, Work};
use crate::notify::context::Emitter;
use crate::plan::backup::BackupPlan;
use crate::plan::critical_path;
use crate::report::run_schedule::PATIENCE;
use crate::run::context::RunContext;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::delegate::Barriers;
use crate::run::steps::end::stop_of;
use crate::run::steps::retry::is_optional;
use crate::run::title::step_title;
use crate::wording::advice::{Advice, Suggestion};
use crate::wording::{Lateness, RunFact, SlowStep, StepTitle};

/// The time for which a step of a reprotect may report nothing new, unless its estimate is longer.
const MAX_SILENCE: Duration = Duration::from_mins(10);
/// The time for which its provider may report it as stalled.
const MAX_STALL: Duration = Duration::from_secs(30);

/// Pages at most once per run for an RTO at risk, and once for a missed RTO. From then on, it pages whenever a run that
/// has got going again stalls anew: that is another fault, and nothing else would report it before the step's timeout.
pub(crate) fn check_overdue(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, barriers: &Barriers) {
    driver.overdue.wake = None;
    let Some(run) = cx.journal.ledger().runs.get(&driver.run) else { return };
    if run.purpose.is_background() || BackupPlan::of(&run.plan).is_some() {
        // No outage waits for it.
        return;
    }
    if run.is_reprotect() {
        return check_progress(cx, now, driver);
    }
    let is_recovery = !matches!(run.purpose, Purpose::Drill { .. } | Purpose::TwoPrimaries { .. });
    let is_outage = !run.is_planned() || run.has_begun_move() || run.interrupted_at().is_some();
    if !is_recovery || !is_outage || run.ended.is_some() || run.abort.is_some() || run.is_recovered() {
        return;
    }
    // A planned move has no RTO: any overrun after its fence is unplanned downtime.
    let has_rto = !run.is_planned() && !run.lacks_rto();
    let time_left = has_rto.then(|| (run.outage_start + run.rto.get()).since(now.wall));
    let due = time_left.filter(|time_left| !time_left.is_zero()).map(|time_left| now.mono + time_left);
    let has_passed = std::mem::replace(&mut driver.overdue.is_ahead, due.is_some()) && due.is_none();
    let failing = first_failing(run, driver);
    let holding = failing.filter(|(at, _)| *at <= now.mono);
    let slowest = holding.or_else(|| first_overrun(cx.inputs(), run, driver));
    if due.is_none() && slowest.is_some_and(|(at, _)| now.mono < at) {
        driver.overdue.has_warned = false;
    }
    let is_paused = cx.journal.ledger().paused.is_some();
    let slowest = if is_paused { paused_interruption(now, run) } else { slowest };
    let slowest = slowest.filter(|_| !driver.overdue.has_warned);
    let overrun = if cx.is_suspended(&run.id) && !is_paused { None } else { slowest };
    let warn_at = overrun.map(|(at, _)| match due {
        // Warn early enough to leave an operator a quarter of the RTO.
        Some(due) if at <= now.mono && holding.is_none() => {
            at.max(due.minus(remaining_estimate(run) + run.rto.get() / 4))
        }
        _ => at,
    });
    let upcoming = warn_at.into_iter().chain(failing.map(|(at, _)| at)).filter(|at| now.mono < *at);
    driver.overdue.wake = upcoming.chain(due).min();
    let (id, rto) = (run.id.clone(), run.rto.get());
    let (lateness, step) = match slowest {
        _ if has_passed => {
            let open = run.step_indexes().find(|index| !run.steps[*index].is_finished() && run.is_step_ready(*index));
            (Lateness::HasMissed { rto }, slowest.map(|(_, index)| index).or(open))
        }
        Some((_, index)) if warn_at.is_some_and(|at| at <= now.mono) => {
            let lateness = match (time_left, due) {
                (None, _) if !run.is_planned() => Lateness::Stalls,
                (None, _) => Lateness::StallsInPlannedMove,
                (Some(_), Some(_)) if holding.is_some() => Lateness::Stalls,
                (Some(left), Some(_)) => Lateness::MayMiss { rto, left },
                (Some(_), None) => Lateness::StallsPast { rto },
            };
            (lateness, Some(index))
        }
        _ => return,
    };
    let titled = step.map(|index| (index, step_title(run, index)));
    let step = titled.as_ref().map(|(index, name)| {
        let awaited = driver.waits_for(cx.journal.ledger(), *index).map(|(other, _)| &other.id);
        match (slow_step(now, run, driver, *index, name), awaited.or(barriers.awaited(&id, *index))) {
            (SlowStep::NotStarted(_), Some(other)) => SlowStep::WaitsFor { name, run: other },
            (step, _) => step,
        }
    });
    // The page about the stop may have been replaced since, and this one would then be the newest without a command.
    let advice = if is_paused { Advice(vec![Suggestion::EndPause]) } else { alternatives(cx.inputs(), now, run) };
    let stop = titled.as_ref().filter(|_| advice.is_empty()).and_then(|(index, _)| match &run.steps[*index].state {
        StepState::Parked { reason } => Some(stop_of(cx.inputs(), now, run, driver, *index, without_output(reason))),
        _ => None,
    });
    let subject = RunFact::Late { lateness, step, advice: &advice, stop: stop.as_ref() }.of(&id);
    driver.overdue.has_warned |= warn_at.is_some_and(|at| at <= now.mono);
    cx.notify_run(now, NoticeKind::RunOverdue, Importance::Page, &id, subject);
}

/// Pages once for a reprotect that makes no progress. Its steps may take a day, so their timeouts come too late.
fn check_progress(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) {
    let run = cx.journal.run(&driver.run);
    if driver.overdue.has_warned || run.ended.is_some() || run.abort.is_some() || cx.is_suspended(&run.id) {
        return;
    }
    let due_at = |index: StepIndex| {
        let (step, activity) = (&run.plan.steps[index], &driver.steps[index]);
        let is_running = step.work.action().is_some()
            && matches!(run.steps[index].state, StepState::Pending | StepState::Intended | StepState::Applied(_));
        let patience = if activity.is_stalled() { MAX_STALL } else { step.estimate.get().max(MAX_SILENCE) };
        let silent_since = activity.progressed.or(activity.started)?;
        is_running.then(|| (silent_since + patience, index))
    };
    let Some((due, index)) = run.step_indexes().filter_map(due_at).min() else { return };
    if now.mono < due {
        driver.overdue.wake = Some(due);
        return;
    }
    let id = run.id.clone();
    let advice = &alternatives(cx.inputs(), now, run);
    let subject =
        RunFact::ReprotectStalls { step: slow_step(now, run, driver, index, &step_title(run, index)), advice }.of(&id);
    driver.overdue.has_warned = true;
    cx.notify_run(now, NoticeKind::RunOverdue, Importance::Page, &id, subject);
}

/// Returns the step that has met only errors for the longest, and the time from which that holds the recovery up. Such an
/// error usually needs a person, so the page does not wait until the RTO is at risk. The run does not depend on an
/// optional step.
fn first_failing(run: &RunLedger, driver: &Driver) -> Option<(MonoTime, StepIndex)> {
    let failing = |index: StepIndex| {
        let (step, activity) = (&run.plan.steps[index], &driver.steps[index]);
        let is_unaccepted = matches!(
            run.steps[index].state,
            StepState::Pending
                | StepState::Intended
                | StepState::Applied(Applied::Refused { .. } | Applied::Unknown { .. })
        );
        let has_only_errors = is_unaccepted && activity.last_error.is_some() && activity.progressed.is_none();
        let is_needed = !is_optional(step) && !step.terms.post_recovery;
        let started = activity.started?;
        (has_only_errors && is_needed && !activity.has_resumed).then(|| (started + PATIENCE, index))
    };
    run.step_indexes().filter_map(failing).min()
}

/// Returns the time and index of the running step that overruns first. Steps that wait for an operator have already
/// paged.
fn first_overrun(inputs: Inputs<'_>, run: &RunLedger, driver: &Driver) -> Option<(MonoTime, StepIndex)> {
    let overrun = |index: StepIndex| {
        let (step, activity) = (&run.plan.steps[index], &driver.steps[index]);
        let is_running = matches!(step.work, Work::Action(_) | Work::VerifyProbe { .. })
            && matches!(run.steps[index].state, StepState::Pending | StepState::Intended | StepState::Applied(_))
            && activity.state != ActivityState::Idle
            && !activity.has_resumed
            && !step.terms.post_recovery;
        let started = activity.started?;
        is_running.then(|| (started + overrun_time(inputs, run, index), index))
    };
    run.step_indexes().filter_map(overrun).min()
}

/// Returns the time at which a planned move would have ended, and its next step, if it has interrupted the clients. Whoever
/// has paused the daemon may not know that, and no incident says so.
fn paused_interruption(now: Now, run: &RunLedger) -> Option<(MonoTime, StepIndex)> {
    let since = run.interrupted_at().filter(|_| run.is_planned())?;
    let next = run.step_indexes().find(|index| !run.steps[*index].is_finished() && run.is_step_ready(*index))?;
    Some((now.mono_of(since + remaining_estimate(run)), next))
}

/// Returns the estimated recovery time if every unfinished step started now.
fn remaining_estimate(run: &RunLedger) -> Duration {
    let is_open = |name| run.step_index(name).is_some_and(|index| !run.steps[index].is_finished());
    let open = run.plan.steps.iter().filter(|step| is_open(&step.name) && !step.terms.post_recovery);
    let open: std::collections::BTreeSet<_> = open.map(|step| &step.name).collect();
    critical_path(&run.plan, |step| if open.contains(&step.name) { step.estimate.get() } else { Duration::ZERO }).total
}

fn slow_step<'a>(
    now: Now,
    run: &'a RunLedger,
    driver: &'a Driver,
    index: StepIndex,
    title: &'a StepTitle,
) -> SlowStep<'a> {
    let (step, activity) = (&run.plan.steps[index], &driver.steps[index]);
    match (&run.steps[index].state, activity.started) {
        (StepState::Parked { .. }, _) => SlowStep::Stopped(title),
        (_, Some(started)) => SlowStep::Running {
            name: title,
            taken: now.mono.since(started),
            expected: step.estimate.get(),
            last_error: activity.last_error.as_deref().map(without_output),
        },
        (_, None) => SlowStep::NotStarted(title),
    }
}
