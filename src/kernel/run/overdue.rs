//! Finds that a step keeps failing or puts the RTO at risk, that the RTO is missed, or that a reprotect makes no progress.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::advice::alternatives;
use crate::decide::placement::alert_state::{Deadline, Delay, Pace};
use crate::decide::placement::observe::held_up::overrun_time;
use crate::decide::regions::stored::{active_directions, open_incident};
use crate::journal::queries::is_paused;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::text::without_output;
use crate::model::{Importance, MonoTime, NoticeKind, Now, Purpose, WallTime, Work};
use crate::notify::context::Emitter;
use crate::plan::backup::BackupPlan;
use crate::plan::critical_path;
use crate::run::context::RunContext;
use crate::run::holdup::{Holdup, HoldupCause, PATIENCE, failure_of_check, holdup, is_paged_by_placement};
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::delegate::Barriers;
use crate::run::steps::end::stop_of;
use crate::run::steps::retry::accompanies_recovery;
use crate::run::title::step_title;
use crate::wording::advice::{Advice, Suggestion};
use crate::wording::{Headline, Lateness, RunFact, SlowStep, StepTitle};

/// The time for which a step of a reprotect may report nothing new, also after it has overrun its estimate.
const MAX_SILENCE: Duration = Duration::from_mins(10);
/// The time for which its provider may report it as stalled.
const MAX_STALL: Duration = Duration::from_secs(30);

/// How late a run is, and why.
pub(crate) struct Timing {
    pub(crate) delay: Delay,
    /// The time at which the delay may change without new events.
    wake: Option<MonoTime>,
}

/// Times a run, and pages about any other than those.
///
/// That is at most once for an RTO at risk, and once for a missed RTO. From then on, it pages whenever a run that has got
/// going again stalls anew: that is another fault, and nothing else would report it before the step's timeout.
pub(crate) fn check_overdue(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, barriers: &Barriers) {
    let timing = timing(cx, now, driver);
    driver.overdue.wake = timing.as_ref().and_then(|timing| timing.wake);
    let Some(timing) = timing.filter(|_| !is_paged_by_placement(cx.inputs(), cx.journal.run(&driver.run))) else {
        return;
    };
    let (Delay { deadline, pace, .. }, paged) = (timing.delay.clone(), &mut driver.overdue);
    let has_missed = std::mem::replace(&mut paged.is_ahead, deadline == Deadline::Ahead) && deadline != Deadline::Ahead;
    if pace == Pace::WithinEstimate && deadline != Deadline::Ahead {
        paged.has_warned = false;
    }
    if has_missed || (pace >= Pace::Slow && !paged.has_warned) {
        paged.has_warned |= pace >= Pace::Slow;
        let subject = lateness_subject(cx.inputs(), now, driver, barriers, &timing, has_missed);
        cx.notify_run(now, NoticeKind::RunOverdue, Importance::Page, &driver.run, subject);
    }
}

/// Returns `None` if nobody waits for the run.
pub(crate) fn timing(cx: &RunContext<'_>, now: Now, driver: &Driver) -> Option<Timing> {
    let run = cx.journal.ledger().runs.get(&driver.run).filter(|run| run.ended.is_none() && run.abort.is_none())?;
    if run.purpose.is_background() || BackupPlan::of(&run.plan).is_some() {
        return None;
    }
    if run.is_reprotect() {
        return time_reprotect(cx.inputs(), now, run, driver).filter(|_| !cx.is_suspended(&run.id));
    }
    let is_recovery = !matches!(run.purpose, Purpose::Drill { .. } | Purpose::TwoPrimaries { .. });
    let interrupted_at = interruption(cx.inputs(), run);
    let is_outage = !run.is_planned() || run.has_begun_move() || interrupted_at.is_some();
    // The member that is down waits for the others, so its own run shows nothing of a step that hangs in theirs.
    let is_awaited = is_outage || accompanies_recovery(cx.journal.ledger(), run);
    if !is_recovery || !is_awaited || run.is_recovered() {
        return None;
    }
    // A planned move has no RTO: any overrun after its fence is unplanned downtime.
    let (deadline, due) = match time_left(now, run) {
        _ if run.is_planned() || run.lacks_rto() => (Deadline::None, None),
        Duration::ZERO => (Deadline::Passed, None),
        left => (Deadline::Ahead, Some(now.mono + left)),
    };
    let failing = first_holdup(cx.inputs(), now, run, driver);
    let is_paused = is_paused(cx.journal.ledger(), &run.id);
    let holding = failing.filter(|(at, _)| *at <= now.mono && !is_paused);
    let slowest = match is_paused {
        true => paused_interruption(now, run, interrupted_at),
        false if is_outage => holding.or_else(|| first_overrun(cx.inputs(), run, driver)),
        false => holding,
    };
    let warn_at = slowest.filter(|_| is_paused || !cx.is_suspended(&run.id)).map(|(at, _)| match due {
        // Warn early enough to leave an operator a quarter of the RTO.
        Some(due) if at <= now.mono && holding.is_none() => {
            at.max(due.minus(remaining_estimate(run) + run.rto.get() / 4))
        }
        _ => at,
    });
    let pace = match warn_at {
        Some(at) if at <= now.mono && holding.is_some() => Pace::Failing,
        Some(at) if at <= now.mono => Pace::Slow,
        _ if slowest.is_some_and(|(at, _)| now.mono < at) => Pace::WithinEstimate,
        _ => Pace::Unknown,
    };
    let upcoming = warn_at.into_iter().chain(failing.map(|(at, _)| at)).filter(|at| now.mono < *at);
    Some(Timing {
        delay: Delay {
            run: run.id.clone(),
            deadline,
            pace,
            step: slowest.map(|(_, index)| run.plan.steps[index].name.clone()),
        },
        wake: upcoming.chain(due).min(),
    })
}

/// Returns the time at which a move began to interrupt the service's clients. The run that leads its unit fences the
/// databases that they share, and in a pause the service's own run does not learn of that.
fn interruption(inputs: Inputs<'_>, run: &RunLedger) -> Option<WallTime> {
    let shares_database = |lead: &&RunLedger| inputs.decider.units().shares_database(&lead.service, &run.service);
    let lead = inputs.ledger.lead_of(run).filter(|_| is_paused(inputs.ledger, &run.id)).filter(shares_database);
    run.interrupted_at().or_else(|| lead?.interrupted_at())
}

fn time_left(now: Now, run: &RunLedger) -> Duration {
    (run.outage_start + run.rto.get()).since(now.wall)
}

/// The steps of a reprotect may take a day, so their timeouts come too late. It is slow once it reports nothing new.
///
/// In an outage, customers may be waiting for it. A silent step then gets no longer than one of a failover.
fn time_reprotect(inputs: Inputs<'_>, now: Now, run: &RunLedger, driver: &Driver) -> Option<Timing> {
    let is_outage = open_incident(inputs, &active_directions(inputs.settings, inputs, &run.service)).is_some();
    let silence = if is_outage { PATIENCE } else { MAX_SILENCE };
    let due_at = |index: StepIndex| {
        let (step, activity) = (&run.plan.steps[index], &driver.steps[index]);
        let is_running = step.work.action().is_some()
            && matches!(run.steps[index].state, StepState::Pending | StepState::Intended | StepState::Applied(_));
        let patience = if activity.is_stalled() { MAX_STALL } else { overrun_time(inputs, run, index).max(silence) };
        let silent_since = activity.progressed.or(activity.started)?;
        is_running.then(|| (silent_since + patience, index))
    };
    let (due, index) = run.step_indexes().filter_map(due_at).min()?;
    // A copy that keeps stalling for a while pages only once.
    let pace = if now.mono < due { Pace::Unknown } else { Pace::Slow };
    Some(Timing {
        delay: Delay {
            run: run.id.clone(),
            deadline: Deadline::None,
            pace,
            step: Some(run.plan.steps[index].name.clone()),
        },
        wake: Some(due).filter(|due| now.mono < *due),
    })
}

/// Words a delay. `has_missed` is true at the end of the RTO.
pub(crate) fn lateness_subject(
    inputs: Inputs<'_>,
    now: Now,
    driver: &Driver,
    barriers: &Barriers,
    timing: &Timing,
    has_missed: bool,
) -> Headline {
    let run = &inputs.ledger.runs[&driver.run];
    let open = || run.step_indexes().find(|index| !run.steps[*index].is_finished() && run.is_step_ready(*index));
    let titled = timing
        .delay
        .step
        .as_ref()
        .and_then(|step| run.step_index(step))
        .or_else(open)
        .map(|index| (index, step_title(run, index)));
    let cause = titled.as_ref().and_then(|(index, _)| failure_of_check(inputs, run, driver, *index));
    let cause = cause.map(ToString::to_string);
    let step = titled.as_ref().map(|(index, name)| {
        let awaited = driver.waits_for(inputs.ledger, *index).map(|(other, _)| &other.id);
        match (
            slow_step(now, run, driver, *index, name, cause.as_deref()),
            awaited.or(barriers.awaited(&run.id, *index)),
        ) {
            (SlowStep::NotStarted(_), Some(other)) => SlowStep::WaitsFor { name, run: other },
            (step, _) => step,
        }
    });
    let advice = match inputs.ledger.paused {
        Some(_) => Advice(vec![Suggestion::EndPause]),
        None if run.paused.is_some() => Advice(vec![Suggestion::ResumeRun(run.id.clone())]),
        // The first command would end a run that is getting on, or order it again.
        None if timing.delay.pace == Pace::WithinEstimate => Advice::default(),
        None => alternatives(inputs, now, run),
    };
    if let Some(step) = step.filter(|_| run.is_reprotect()) {
        return RunFact::ReprotectStalls { step, advice: &advice }.of(&run.id);
    }
    let rto = run.rto.get();
    let lateness = match (timing.delay.deadline, timing.delay.pace) {
        (Deadline::Passed, pace) if has_missed || pace < Pace::Slow => Lateness::HasMissed { rto },
        (Deadline::Passed, _) => Lateness::StallsPast { rto },
        (Deadline::None, _) if run.is_planned() && !inputs.ledger.lead_of(run).is_some_and(RunLedger::has_outage) => {
            Lateness::StallsInPlannedMove
        }
        (Deadline::None, _) | (Deadline::Ahead, Pace::Failing) => Lateness::Stalls,
        (Deadline::Ahead, _) => Lateness::MayMiss { rto, left: time_left(now, run) },
    };
    // The page about the stop may have been replaced since, and this one would then be the newest without a command.
    let stop = titled.as_ref().filter(|_| advice.is_empty()).and_then(|(index, _)| match &run.steps[*index].state {
        StepState::Parked { reason } => Some(stop_of(inputs, now, run, driver, *index, without_output(reason))),
        _ => None,
    });
    RunFact::Late { lateness, step, advice: &advice, stop: stop.as_ref() }.of(&run.id)
}

/// Returns the first holdup that pages, with its time.
///
/// A step that has stopped and resumed has paged already. Nothing says how long the actions of a hand-written plan usually
/// take, so one that only hangs is left to the RTO.
fn first_holdup(inputs: Inputs<'_>, now: Now, run: &RunLedger, driver: &Driver) -> Option<(MonoTime, StepIndex)> {
    let pages_from = |index: StepIndex| {
        let Holdup { from, cause } = holdup(inputs, now, run, driver, index)?;
        let is_timed = cause != HoldupCause::Hanging || is_paged_by_placement(inputs, run);
        (is_timed && !driver.steps[index].has_resumed).then_some((from, index))
    };
    run.step_indexes().filter_map(pages_from).min()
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
/// has paused it may not know that, and no incident says so.
fn paused_interruption(now: Now, run: &RunLedger, interrupted_at: Option<WallTime>) -> Option<(MonoTime, StepIndex)> {
    let since = interrupted_at.filter(|_| run.is_planned())?;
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
    failure_of_check: Option<&'a str>,
) -> SlowStep<'a> {
    let (step, activity) = (&run.plan.steps[index], &driver.steps[index]);
    match (&run.steps[index].state, activity.started) {
        (StepState::Parked { .. }, _) => SlowStep::Stopped(title),
        (_, Some(started)) => SlowStep::Running {
            name: title,
            taken: now.mono.since(started),
            expected: step.estimate.get(),
            last_error: activity.last_error.as_deref().map(without_output).or(failure_of_check),
        },
        (_, None) => SlowStep::NotStarted(title),
    }
}
