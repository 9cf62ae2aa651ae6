//! Output of `failoverd watch` without a terminal: one line per change.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::run::state_label;
use super::status::{format_cause, format_decision, truth_label};
use crate::cli::render::operate::impact::format_subject;
use crate::cli::render::style::sanitize;
use crate::cli::render::time::{absolute, format_span};
use kernel::model::{Decision, WallTime};
use kernel::report::part_names::step_title;
use kernel::report::view::{RunView, ScenarioView, StatusView, StepStateView, StepView};
use kernel::wording::names::{plan_phrase, run_titles};

/// The progress of a shorter step is not worth a line.
const SLOW_STEP: Duration = Duration::from_secs(5);

/// Returns one line for each difference in `new`. Without `old`, describes the whole initial state.
pub fn render_changes(old: Option<&StatusView>, new: &StatusView) -> Vec<String> {
    let mut lines = Vec::new();
    diff_daemon(old, new, &mut lines);
    for probe in &new.probes {
        let before = old.and_then(|old| old.probe(&probe.name));
        if before.is_none_or(|before| before.health != probe.health) {
            let previous = before.map_or(String::new(), |before| format!(" (was {})", before.health));
            let reason = if probe.why.is_empty() { String::new() } else { format!(": {}", format_cause(probe)) };
            lines.push(format!("probe {} is {}{previous}{reason}", probe.name, probe.health));
        }
    }
    let scenarios: HashMap<_, _> = old.iter().flat_map(|old| &old.scenarios).map(|view| (&view.name, view)).collect();
    for scenario in &new.scenarios {
        diff_scenario(scenarios.get(&scenario.name).copied(), scenario, new, &mut lines);
    }
    let before = old.map_or(&[][..], StatusView::active_runs);
    let previous: HashMap<_, _> = before.iter().map(|run| (&run.id, run)).collect();
    let active: HashSet<_> = new.active_runs().iter().map(|run| &run.id).collect();
    for run in before.iter().filter(|run| !active.contains(&run.id)) {
        lines.push(format!("run {} ended", run.id));
    }
    let is_only_run = new.active_runs().len() < 2 && before.len() < 2;
    for run in new.active_runs() {
        diff_run(previous.get(&run.id).copied(), run, is_only_run, &mut lines);
    }
    with_timestamp(new.at, lines)
}

/// Returns one line for each change between two snapshots of a run.
pub fn render_run_changes(before: &RunView, now: &RunView, at: WallTime) -> Vec<String> {
    let mut lines = Vec::new();
    diff_run(Some(before), now, true, &mut lines);
    if let Some(result) = now.result
        && before.result.is_none()
    {
        lines.push(format!("run {}: {result}", now.id));
    }
    with_timestamp(at, lines)
}

/// Returns a line for each step that takes long and has news, or that has stopped.
pub(crate) fn render_progress(old: Option<&StatusView>, run: &RunView, at: WallTime) -> Vec<String> {
    let before = old.and_then(|old| old.active_runs().iter().find(|before| before.id == run.id));
    let news = run.steps.iter().enumerate().filter(|(index, step)| {
        let previous = before.and_then(|before| before.steps.get(*index));
        let is_slow = !step.state.is_terminal() && step.started.is_some_and(|started| at.since(started) > SLOW_STEP);
        let needs_operator = step.state == StepStateView::Parked || step.stopped_by.is_some();
        (is_slow || needs_operator)
            && !step.detail.is_empty()
            && previous.is_none_or(|previous| (previous.state, &previous.detail) != (step.state, &step.detail))
    });
    with_timestamp(
        at,
        news.map(|(_, step)| format!("step {} {}: {}", label(run, step), state_label(step.state), step.detail))
            .collect(),
    )
}

/// Returns the step's title in quotes, or the name that a user gave it.
fn label(run: &RunView, step: &StepView) -> String {
    match step_title(run, step) {
        title if title == step.name.as_str() => title,
        title => format!("\"{title}\""),
    }
}

fn with_timestamp(at: WallTime, lines: Vec<String>) -> Vec<String> {
    lines.into_iter().map(|line| format!("{}  {}", absolute(at), sanitize(&line))).collect()
}

fn diff_daemon(old: Option<&StatusView>, new: &StatusView, lines: &mut Vec<String>) {
    if old.is_none_or(|old| old.mode != new.mode || old.started != new.started) {
        let by = new.mode_by.as_deref().map_or(String::new(), |by| format!(", set by {by}"));
        lines.push(format!("{} is in mode {}{by}, epoch {}", new.name, new.mode, new.epoch));
    }
    let mut switch = |previous: Option<String>, current: Option<String>, cleared: &str| {
        if previous != current {
            match current {
                Some(text) => lines.push(text),
                None => lines.push(cleared.to_owned()),
            }
        }
    };
    let paused = |view: &StatusView| view.paused_by.as_ref().map(|by| format!("PAUSED by {by}"));
    let doubt = |view: &StatusView| view.in_doubt.as_ref().map(|reason| format!("IN DOUBT: {reason}"));
    let tilt = |view: &StatusView| view.tilt_until.is_some().then(|| "TILT: probing only".to_owned());
    let isolated =
        |view: &StatusView| view.isolated.then(|| format!("ISOLATED: {} do not answer", view.connectivity_sources()));
    switch(old.and_then(paused), paused(new), "resumed");
    switch(old.and_then(doubt), doubt(new), "no longer in doubt");
    switch(old.and_then(tilt), tilt(new), "the tilt is over");
    switch(old.and_then(isolated), isolated(new), &format!("{} answer again", new.connectivity_sources()));
}

fn diff_scenario(before: Option<&ScenarioView>, now: &ScenarioView, view: &StatusView, lines: &mut Vec<String>) {
    if before.is_none_or(|before| before.truth != now.truth) {
        let noun = if now.declared_service().is_some() { "outage of" } else { "scenario" };
        lines.push(format!("{noun} {}: {}", format_subject(now), truth_label(now.truth).1));
    }
    match (before.and_then(|before| before.incident.as_ref()), &now.incident) {
        (previous, Some(current)) if previous != Some(current) => {
            lines.push(format!("incident {current} opened ({}, {})", now.label(), now.severity))
        }
        (Some(previous), None) => lines.push(format!("incident {previous} closed")),
        _ => {}
    }
    if decision_kind(before.and_then(|before| before.decision.as_ref())) != decision_kind(now.decision.as_ref()) {
        // A cleared decision needs no line, because the incident's closing is reported.
        if now.decision.is_some() {
            lines.push(format!("decision on {}: {}", now.label(), format_decision(now.decision.as_ref(), view.at)));
        }
    }
}

/// Returns the kind of a decision, so that a moving countdown does not count as a change.
fn decision_kind(decision: Option<&Decision>) -> &'static str {
    match decision {
        None => "",
        Some(Decision::Hold(reason)) => reason.name(),
        Some(Decision::Alert) => "alert",
        Some(Decision::AskApproval { .. }) => "ask_approval",
        Some(Decision::Act) => "act",
    }
}

/// Adds the changes of a run. `is_only_run` is true if its steps need no scenario prefix.
fn diff_run(before: Option<&RunView>, now: &RunView, is_only_run: bool, lines: &mut Vec<String>) {
    if before.is_none() {
        let rto = match now.deadline.since(now.started) {
            _ if now.planned => String::new(),
            left if left.is_zero() => ", past the RTO".to_owned(),
            left => format!(", {} left of the RTO", format_span(left)),
        };
        lines.push(format!("run {} of {} began ({}){rto}", now.id, plan_phrase(&now.scenario, &now.plan), now.trigger));
    }
    if let Some(by) = now.aborting_by.as_ref()
        && before.is_none_or(|before| before.aborting_by.is_none())
    {
        lines.push(format!("run {} is aborted by {by}", now.id));
    }
    for step in &now.steps {
        let previous = before
            .and_then(|before| before.steps.iter().find(|candidate| candidate.name == step.name))
            .map(|previous| previous.state);
        let pending = previous.is_none() && step.attempts == 0 && step.started.is_none();
        if previous == Some(step.state) || pending {
            continue;
        }
        let elapsed = match step.took {
            Some(took) if step.state.is_terminal() => format!(" in {}", format_span(took.get())),
            _ => String::new(),
        };
        let detail = if step.detail.is_empty() { String::new() } else { format!(": {}", step.detail) };
        let prefix = if is_only_run { String::new() } else { format!("{}: ", run_titles(&now.scenario, &now.plan).0) };
        lines.push(format!("{prefix}step {} {}{elapsed}{detail}", label(now, step), state_label(step.state)));
    }
    if now.past_no_return && !before.is_some_and(|before| before.past_no_return) {
        lines.push(format!("run {} is past its point of no return", now.id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{failing_over, from_now, healthy, outage};

    #[test]
    fn reports_only_changes() {
        insta::assert_snapshot!(render_changes(None, &healthy()).join("\n"));
        assert!(render_changes(Some(&healthy()), &healthy()).is_empty());
        insta::assert_snapshot!("into_an_outage", render_changes(Some(&healthy()), &outage()).join("\n"));
        insta::assert_snapshot!("into_a_run", render_changes(Some(&outage()), &failing_over()).join("\n"));
        insta::assert_snapshot!("back_to_quiet", render_changes(Some(&failing_over()), &healthy()).join("\n"));
    }

    #[test]
    fn moving_countdown_is_not_a_change() {
        let mut later = outage();
        later.scenarios[0].decision = Some(Decision::AskApproval { until: from_now(599) });
        assert!(render_changes(Some(&outage()), &later).is_empty());
    }

    #[test]
    fn reports_start_and_end_of_pause_and_doubt() {
        let mut paused = healthy();
        paused.paused_by = Some("alice".into());
        paused.in_doubt = Some("the disk".into());
        let lines = render_changes(Some(&healthy()), &paused).join("\n");
        assert!(lines.contains("PAUSED by alice") && lines.contains("IN DOUBT: the disk"), "{lines}");
        let lines = render_changes(Some(&paused), &healthy()).join("\n");
        assert!(lines.contains("resumed") && lines.contains("no longer in doubt"), "{lines}");
    }
}
