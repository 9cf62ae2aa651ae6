//! The list of runs: those that need an operator first, then in start order.

use std::time::Duration;

use serde::Serialize;

use super::builder::{ViewBuilder, service_name};
use super::elements::{Button, MAX_ROWS, Tone};
use kernel::Command;
use kernel::model::RunResult;
use kernel::model::time_format::{format_span, format_whole_seconds};
use kernel::report::view::{RunView, StepStateView, StepView};

/// The time for which a finished run stays on the page.
const SHOW_FINISHED_FOR: Duration = Duration::from_secs(3600);
/// Runs are shown expanded if there are at most this many.
const MAX_EXPANDED_RUNS: usize = 2;

#[derive(Serialize)]
pub(super) struct Run {
    id: String,
    name: String,
    state: String,
    tone: Tone,
    about: String,
    is_open: bool,
    steps: Vec<Step>,
    buttons: Vec<Button>,
}

impl Run {
    pub(super) fn buttons(&self) -> impl Iterator<Item = &Button> {
        self.buttons.iter().chain(self.steps.iter().flat_map(|step| &step.buttons))
    }
}

#[derive(Serialize)]
struct Step {
    name: String,
    state: &'static str,
    tone: Tone,
    time: String,
    /// Details of a step that is in progress or has failed.
    details: Vec<String>,
    is_point_of_no_return: bool,
    buttons: Vec<Button>,
}

/// Returns true if the step's dependencies have finished and it has not. This needs only the journal, so it also works
/// on a follower.
fn is_due(run: &RunView, step: &StepView) -> bool {
    let mut dependencies = run.steps.iter().filter(|other| step.after.contains(&other.name));
    run.ended.is_none() && !step.state.is_terminal() && dependencies.all(|other| other.state.is_terminal())
}

/// Orders steps as declared, but never before a dependency, so that the point of no return divides the list.
fn display_order(steps: &[StepView]) -> Vec<&StepView> {
    let (mut remaining, mut ordered): (Vec<&StepView>, Vec<&StepView>) = (steps.iter().collect(), Vec::new());
    let mut placed = std::collections::BTreeSet::new();
    while !remaining.is_empty() {
        let next = remaining
            .remove(remaining.iter().position(|step| step.after.iter().all(|name| placed.contains(name))).unwrap_or(0));
        placed.insert(&next.name);
        ordered.push(next);
    }
    ordered
}

fn needs_operator(run: &RunView, step: &StepView) -> bool {
    let is_waiting =
        step.state == StepStateView::Parked || (matches!(&*step.kind, "approval" | "task") && is_due(run, step));
    is_waiting
        && run.ended.is_none()
        && run.set_aside.is_none()
        && (run.aborting_by.is_none() || run.drill_on.is_some())
}

impl ViewBuilder<'_> {
    /// Returns the runs to show, and the number omitted.
    pub(super) fn runs(&self) -> (Vec<Run>, usize) {
        let is_recent = |run: &&RunView| {
            run.ended.is_some_and(|at| self.incident_filter.is_some() || self.now.since(at) < SHOW_FINISHED_FOR)
        };
        let ended: Vec<&RunView> = self.snapshot.runs.iter().filter(is_recent).collect();
        let active = self.status.active_runs().iter().filter(|run| !ended.iter().any(|other| other.id == run.id));
        let mut visible: Vec<&RunView> =
            active.chain(ended.iter().copied()).filter(|run| self.is_shown(run.incident.as_ref())).collect();
        visible.sort_by_cached_key(|run| {
            (!run.steps.iter().any(|step| needs_operator(run, step)), run.ended.is_some(), run.started)
        });
        (
            visible.iter().take(MAX_ROWS).map(|run| self.build_run(run, visible.len() <= MAX_EXPANDED_RUNS)).collect(),
            visible.len().saturating_sub(MAX_ROWS),
        )
    }

    fn build_run(&self, run: &RunView, is_expanded: bool) -> Run {
        let is_waiting = run.steps.iter().any(|step| needs_operator(run, step));
        let finished = run.steps.iter().filter(|step| step.state.is_terminal()).count();
        let (tone, state) = match (run.result, &run.verdict) {
            (Some(_), Some(verdict)) => (Tone::Plain, verdict.to_string()),
            (Some(RunResult::Done), _) => (Tone::Good, "done".into()),
            (Some(RunResult::Aborted), _) => (Tone::Warn, "aborted".into()),
            _ if is_waiting => (Tone::Bad, "stopped, needs you".into()),
            _ if run.aborting_by.is_some() => (Tone::Warn, "aborting".into()),
            _ if run.paused_by.is_some() || self.status.paused_by.is_some() => (Tone::Warn, "paused".into()),
            _ => (Tone::Plain, format!("running, {finished} of {} steps done", run.steps.len())),
        };
        let end = run.ended.unwrap_or(self.now);
        let objective = match run.result {
            Some(RunResult::Aborted) => "Not recovered by this run".into(),
            _ if end > run.deadline => format!("RTO missed by {}", format_whole_seconds(end.since(run.deadline))),
            Some(RunResult::Done) => format!("RTO met with {} to spare", format_whole_seconds(run.deadline.since(end))),
            None => format!("{} left of the RTO", format_whole_seconds(run.deadline.since(end))),
        };
        let scenario = self.status.scenarios.iter().find(|scenario| scenario.name == run.scenario);
        let after: Vec<&str> = scenario.iter().flat_map(|scenario| &scenario.after).map(|name| name.as_str()).collect();
        let after = if after.is_empty() { String::new() } else { format!(" (after {})", after.join(", ")) };
        let drill = if run.drill_on.is_some() { "Drill of " } else { "" };
        Run {
            id: run.id.to_string(),
            name: format!("{drill}{}{after}", scenario.map_or(run.scenario.as_str(), service_name)),
            about: format!("{objective}. {}, plan {}, {}.", run.id, run.plan, run.trigger),
            is_open: is_waiting || is_expanded,
            steps: display_order(&run.steps).into_iter().map(|step| self.build_step(run, step)).collect(),
            buttons: self.run_buttons(run),
            state,
            tone,
        }
    }

    fn run_buttons(&self, run: &RunView) -> Vec<Button> {
        if run.ended.is_some() || run.aborting_by.is_some() {
            return Vec::new();
        }
        let id = || run.id.clone();
        let pause = match &run.paused_by {
            None => self.button("Pause this run", id(), Command::PauseRun { run: id() }),
            Some(by) => {
                self.button("Resume this run", id(), Command::ResumeRun { run: id() }).filter(|_| self.can_resume(by))
            }
        };
        let abort = self.button("Abort", id(), Command::Abort { run: Some(id()), all: false });
        let effect = match !run.past_no_return || run.drill_on.is_some() {
            true => Some("What was done is undone, in the reverse order."),
            false => {
                run.steps.iter().find_map(|step| step.stopped_by).map(|_| "The run ends. A promotion is not undone.")
            }
        };
        pause.into_iter().chain(abort.zip(effect).map(|(abort, effect)| abort.with_warning(effect))).collect()
    }

    fn build_step(&self, run: &RunView, step: &StepView) -> Step {
        let is_waiting = needs_operator(run, step);
        let (tone, state) = match step.state {
            _ if is_waiting => (Tone::Bad, "needs you"),
            StepStateView::Pending if is_due(run, step) => (Tone::Warn, "due"),
            StepStateView::Pending => (Tone::Plain, "not begun"),
            StepStateView::Observing => (Tone::Warn, "checking"),
            StepStateView::Waiting => (Tone::Warn, "waiting"),
            StepStateView::Applying => (Tone::Warn, "applying"),
            StepStateView::Verifying => (Tone::Warn, "verifying"),
            StepStateView::Done => (Tone::Good, "done"),
            StepStateView::AlreadyDone => (Tone::Good, "was done"),
            StepStateView::Parked | StepStateView::Failed => (Tone::Bad, "failed"),
            StepStateView::Skipped => (Tone::Plain, "skipped"),
            StepStateView::Compensated => (Tone::Plain, "undone"),
        };
        let elapsed = step
            .took
            .map(|elapsed| format_span(elapsed.get()))
            .or(step.started.map(|at| format_whole_seconds(self.now.since(at))));
        let details = [format!("{} {}", step.kind, step.target), step.detail.clone()];
        Step {
            name: step.name.to_string(),
            time: format!(
                "{}expected {}",
                elapsed.map(|elapsed| elapsed + ", ").unwrap_or_default(),
                format_span(step.estimate.get())
            ),
            details: details.into_iter().filter(|text| tone <= Tone::Warn && !text.is_empty()).collect(),
            is_point_of_no_return: run.point_of_no_return.as_ref() == Some(&step.name),
            buttons: if is_waiting { self.step_buttons(run, step) } else { Vec::new() },
            state,
            tone,
        }
    }

    fn step_buttons(&self, run: &RunView, view: &StepView) -> Vec<Button> {
        let subject = format!("{}:{}:{}", run.id, view.name, view.attempts);
        let (run, step) = (Some(run.id.clone()), view.name.clone());
        let skip = self.button("Skip", &subject, Command::StepSkip { run: run.clone(), step: step.clone() });
        let skip = skip
            .filter(|_| view.state == StepStateView::Parked && view.stopped_by.is_none())
            .map(|skip| skip.with_warning("The run goes on without this step."));
        let proceed = match view.kind.as_str() {
            _ if view.stopped_by.is_some() => self
                .button("Go on anyway", &subject, Command::StepApprove { run, step })
                .map(|proceed| proceed.with_warning("You accept the cost that is shown above.")),
            "approval" => self.button("Approve this step", &subject, Command::StepApprove { run, step }),
            "task" => self.button("Mark as done", &subject, Command::StepDone { run, step, note: None }),
            _ => self.button("Retry", &subject, Command::StepRetry { run, all: false, step }),
        };
        proceed.into_iter().chain(skip).collect()
    }
}
