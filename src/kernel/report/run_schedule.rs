//! The planned, actual and expected times of a run's steps.

use std::collections::{HashMap, HashSet};

use crate::model::{StepName, WallTime};
use crate::report::part_names::is_for_former_region;
use crate::report::view::{RunView, StepStateView, StepView};

/// A start and an end.
#[doc(hidden)]
pub type Period = (WallTime, WallTime);

#[doc(hidden)]
pub struct ScheduledStep<'a> {
    pub step: &'a StepView,
    /// The period if every step took as long as estimated.
    pub predicted: Period,
    /// The actual period of a finished step. For any other, its end is a forecast.
    pub expected: Period,
    pub has_begun: bool,
}

/// Returns true if the step's dependencies have finished and it has not. This needs only the journal, so it also works
/// on a follower.
#[doc(hidden)]
pub fn is_due(run: &RunView, step: &StepView) -> bool {
    let mut dependencies = run.steps.iter().filter(|other| step.after.contains(&other.name));
    run.ended.is_none() && !step.state.is_terminal() && dependencies.all(|other| other.state.is_terminal())
}

#[doc(hidden)]
pub fn needs_operator(run: &RunView, step: &StepView) -> bool {
    let is_waiting =
        step.state == StepStateView::Parked || (matches!(&*step.kind, "approval" | "task") && is_due(run, step));
    is_waiting
        && run.ended.is_none()
        && run.set_aside.is_none()
        && (run.aborting_by.is_none() || run.drill_on.is_some())
}

#[doc(hidden)]
pub fn is_stopped(run: &RunView) -> bool {
    run.steps.iter().any(|step| needs_operator(run, step))
}

/// The reason that a run starts no step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Suspension {
    RunPaused,
    DaemonPaused,
    StateInDoubt,
}

impl Suspension {
    /// Returns the one that applies to all runs.
    pub(crate) fn of_daemon(is_paused: bool, is_in_doubt: bool) -> Option<Self> {
        is_in_doubt.then_some(Self::StateInDoubt).or(is_paused.then_some(Self::DaemonPaused))
    }
}

/// What holds a recovery up although no step asks for an operator. The estimates then say nothing about its end, so no time
/// is promised.
pub(crate) enum Standstill<'a> {
    Suspension(Suspension),
    /// The daemon has marked it, by the rule in `run::holdup`.
    Step(&'a StepView),
}

pub(crate) fn standstill(run: &RunView, of_daemon: Option<Suspension>) -> Option<Standstill<'_>> {
    if run.ended.is_some() || run.recovered.is_some() {
        return None;
    }
    if let Some(suspension) = of_daemon.or(run.paused_by.as_ref().map(|_| Suspension::RunPaused)) {
        return Some(Standstill::Suspension(suspension));
    }
    run.steps.iter().find(|step| step.reason_for_holdup().is_some()).map(Standstill::Step)
}

/// Orders steps as declared, but never before a dependency, so that the point of no return divides the list.
fn display_order(steps: &[StepView]) -> Vec<&StepView> {
    let (mut remaining, mut ordered): (Vec<&StepView>, Vec<&StepView>) = (steps.iter().collect(), Vec::new());
    let mut placed = HashSet::new();
    while !remaining.is_empty() {
        let next = remaining
            .remove(remaining.iter().position(|step| step.after.iter().all(|name| placed.contains(name))).unwrap_or(0));
        placed.insert(&next.name);
        ordered.push(next);
    }
    ordered
}

/// Returns the steps in display order. A stopped step is expected as if it were retried now.
#[doc(hidden)]
pub fn schedule(run: &RunView, now: WallTime) -> Vec<ScheduledStep<'_>> {
    let mut ends: HashMap<&StepName, (WallTime, WallTime)> = HashMap::new();
    let mut scheduled = Vec::new();
    for step in display_order(&run.steps) {
        let dependencies = step.after.iter().filter_map(|name| ends.get(name));
        let (planned, ready) = dependencies.fold((run.started, run.started), |(planned, ready), (plan_end, end)| {
            (planned.max(*plan_end), ready.max(*end))
        });
        let estimate = step.estimate.get();
        let has_begun = step.state != StepStateView::Pending || (run.ended.is_none() && ready < now);
        let expected = match (step.ended, step.took) {
            (Some(end), Some(took)) => (end.minus(took.get()), end),
            (Some(end), None) => (end, end),
            _ if step.state.is_terminal() || run.ended.is_some() => (ready, ready),
            _ if needs_operator(run, step) => (step.started.unwrap_or(ready), now + estimate),
            _ => {
                let start = step.started.unwrap_or(ready);
                (start, now.max(start + estimate))
            }
        };
        ends.insert(&step.name, (planned + estimate, expected.1));
        scheduled.push(ScheduledStep { step, predicted: (planned, planned + estimate), expected, has_begun });
    }
    scheduled
}

#[doc(hidden)]
pub fn expected_end(run: &RunView, now: WallTime) -> WallTime {
    run.ended.or_else(|| schedule(run, now).iter().map(|step| step.expected.1).max()).unwrap_or(now)
}

/// True for the fence or the stop that follows a failover. It waits for the lost region for as long as that takes, which is no
/// progress to watch and no fault.
#[doc(hidden)]
pub fn is_clean_up(run: &RunView) -> bool {
    is_for_former_region(run) && !is_stopped(run) && run.paused_by.is_none()
}
