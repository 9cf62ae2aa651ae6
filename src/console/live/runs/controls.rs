//! The buttons of runs and steps, and one line for all runs that have stopped for the same reason.

use std::collections::HashMap;

use crate::console::live::elements::{Button, Line, Tone, fingerprint, format_names, truncate_lines};
use crate::console::live::inputs::Inputs;
use kernel::OperatorCommand;
use kernel::model::{RunId, StepRef};
use kernel::report::part_names::step_title;
use kernel::report::view::{RunView, StepStateView, StepView, StopKind};

pub(super) fn run_buttons(cx: &Inputs<'_>, run: &RunView) -> Vec<Button> {
    if run.ended.is_some() || run.aborting_by.is_some() {
        return Vec::new();
    }
    let id = || run.id.clone();
    let pause = match &run.paused_by {
        None => cx.button("Pause this run", &run.id, OperatorCommand::PauseRun { run: id() }),
        Some(by) => {
            if cx.can_resume(by) {
                cx.button("Resume this run", &run.id, OperatorCommand::ResumeRun { run: id() })
            } else {
                None
            }
        }
    };
    let abort = cx.button("Abort", &run.id, OperatorCommand::Abort { run: Some(id()), all: false });
    let effect = match !run.past_no_return || run.drill_on.is_some() {
        true => Some("What was done is undone, in the reverse order."),
        false => run.steps.iter().find_map(|step| step.stopped_by).map(|_| "The run ends. A promotion is not undone."),
    };
    pause.into_iter().chain(abort.zip(effect).map(|(abort, effect)| abort.with_warning(effect))).collect()
}

pub(super) fn step_buttons(cx: &Inputs<'_>, run: &RunView, view: &StepView) -> Vec<Button> {
    let subject = format!("{}:{}:{}", run.id, view.name, view.attempts);
    let (run, step) = (Some(run.id.clone()), view.name.clone());
    let skip = cx.button("Skip", &subject, OperatorCommand::StepSkip { run: run.clone(), step: step.clone() });
    let may_skip = view.state == StepStateView::Parked && view.stopped_by.is_none();
    let skip = if may_skip { skip.map(|skip| skip.with_warning("The run goes on without this step.")) } else { None };
    let proceed = match view.kind.as_str() {
        _ if view.stopped_by.is_some() => cx
            .button("Go on anyway", &subject, OperatorCommand::StepApprove { run, step })
            .map(|proceed| proceed.with_warning("You accept the cost that is shown above.")),
        "approval" => cx.button("Approve this step", &subject, OperatorCommand::StepApprove { run, step }),
        "task" => cx.button("Mark as done", &subject, OperatorCommand::StepDone { run, step, note: None }),
        _ => cx.button("Retry", &subject, OperatorCommand::StepRetry { run, all: false, step }),
    };
    proceed.into_iter().chain(skip).collect()
}

/// Returns the step that waits for an operator, if the page has only one. Its buttons are at the top.
pub(super) fn only_stopped_step<'a>(cx: &Inputs<'a>) -> Option<(&'a RunView, &'a StepView)> {
    let runs = cx.status.active_runs().iter().filter(|run| cx.shows_run(run));
    let steps = runs.flat_map(|run| run.steps.iter().map(move |step| (run, step)));
    let mut stopped = steps.filter(|(_, step)| step.state == StepStateView::Parked);
    match (stopped.next(), stopped.next()) {
        (only, None) => only,
        _ => None,
    }
}

fn only_stopped_line(cx: &Inputs<'_>) -> Option<Line> {
    let (run, step) = only_stopped_step(cx)?;
    let name = cx.fleet.of_scenario(&run.scenario).map_or(run.scenario.as_str(), |service| service.name);
    let reason = step.detail.trim_end_matches('.');
    let text = format!("{name} is stopped at {}: {reason}.{}", step_title(run, step), cx.describe_dependents(name));
    Some(Line::new(Tone::Bad, text).with_buttons(step_buttons(cx, run, step)))
}

/// Returns the lines for the stopped and the paused runs.
pub(in crate::console::live) fn stopped_lines(cx: &Inputs<'_>) -> Vec<Line> {
    let active = cx.status.active_runs().iter().filter(|run| cx.shows_run(run));
    let shown: HashMap<&RunId, &RunView> = active.clone().map(|run| (&run.id, run)).collect();
    let mut groups = cx.status.stopped_groups();
    groups.iter_mut().for_each(|group| group.steps.retain(|step| shown.contains_key(&step.run)));
    groups.retain(|group| !group.steps.is_empty());
    let mut lines = Vec::new();
    if groups.iter().map(|group| group.steps.len()).sum::<usize>() < 2 {
        groups.clear();
        lines.extend(only_stopped_line(cx));
    }
    let retryable = || groups.iter().filter(|group| group.kind != StopKind::Approval);
    if retryable().count() > 1 {
        let steps: Vec<StepRef> = retryable().flat_map(|group| group.steps.iter().cloned()).collect();
        let text = format!("{} steps have stopped, for {} reasons.", steps.len(), retryable().count());
        let retry = cx.button(&format!("Retry all {}", steps.len()), &"", OperatorCommand::RetrySteps { steps });
        lines.push(Line::new(Tone::Bad, text).with_buttons(retry));
    }
    for group in &groups {
        let runs = group.steps.iter().filter_map(|step| shown.get(&step.run));
        let name_of = |run: &&RunView| cx.fleet.of_scenario(&run.scenario).map(|service| service.name);
        let services: Vec<&str> = runs.filter_map(name_of).collect();
        let (count, steps) = (group.steps.len(), || group.steps.clone());
        let label = |verb: &str| if count > 1 { format!("{verb} all {count}") } else { verb.to_owned() };
        // A retry observes first, so it may include runs that have stopped since the page was read. The others may not.
        let exact = fingerprint(group.steps.iter().map(|step| (&step.run, &step.step)).collect::<Vec<_>>());
        let similar = fingerprint((&group.step, &group.reason));
        let retry = || cx.button(&label("Retry"), &similar, OperatorCommand::RetrySteps { steps: steps() });
        let buttons = match group.kind {
            StopKind::Failed => {
                let skip = cx.button(&label("Skip"), &exact, OperatorCommand::SkipSteps { steps: steps() });
                [retry(), skip.map(|skip| skip.with_warning("The runs go on without this step."))]
            }
            StopKind::Guard => [retry(), None],
            StopKind::Approval => {
                [cx.button(&label("Continue"), &exact, OperatorCommand::ApproveSteps { steps: steps() }), None]
            }
        };
        let reason = group.reason.trim_end_matches('.');
        let text = format!("{count} stopped at {} ({}): {reason}.", group.step, format_names(&services));
        lines.push(Line::new(Tone::Bad, text).with_buttons(buttons.into_iter().flatten()));
    }
    let paused = active.filter(|run| run.paused_by.as_ref().is_some_and(|by| cx.can_resume(by)));
    let runs: Vec<RunId> = paused.map(|run| run.id.clone()).collect();
    if let count @ 2.. = runs.len() {
        let resume =
            cx.button(&format!("Resume all {count}"), &fingerprint(&runs), OperatorCommand::ResumeRuns { runs });
        lines.insert(0, Line::new(Tone::Warn, format!("{count} runs are paused.")).with_buttons(resume));
    }
    truncate_lines(lines)
}
