//! Output of `failoverd check` for a valid configuration: the recovery budget of each scenario.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;
use std::time::Duration;

use serde::Serialize;

use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::format_span;
use kernel::model::{HumanDuration, LocalFailover, Mode, PlanName, ScenarioName, Settings, Severity, StepName};
use kernel::plan::correlation_budgets;
use kernel::plan::{RecoveryBudget, cache_time_of, detection_budget, precheck_budget};
use kernel::wording::names::{Generated, scenario_title};
use providers::registry::record_ttl;

/// A scenario's worst-case recovery time, compared with its objective.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Objective {
    /// The outage that the recovery starts from.
    pub scenario: ScenarioName,
    /// The scenario's severity.
    pub severity: Severity,
    /// The effective mode.
    pub mode: Mode,
    /// The time from the start of the outage until the condition is met.
    pub detection: HumanDuration,
    /// The time for which the condition must stay met.
    pub confirm_for: HumanDuration,
    /// A local failover that may repair the outage first. Its grace period overlaps `confirm_for`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_failover_first: Option<LocalFailover>,
    /// The maximum additional time to rule out a broader scenario.
    pub correlation: HumanDuration,
    /// The maximum duration of the precheck before the first change.
    pub look: HumanDuration,
    /// The plan's timing. `None` if the scenario only alerts.
    pub plan: Option<PlannedTime>,
    /// The recovery-time objective.
    pub rto: HumanDuration,
}

/// The plan's share of the recovery budget.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PlannedTime {
    /// The plan.
    pub name: PlanName,
    /// The plan's longest chain of steps.
    pub critical_path: Vec<StepName>,
    /// The duration of the critical path, from the estimates of its steps, and the time until resolvers follow.
    pub estimate: HumanDuration,
    /// The duration of the critical path, including the policy's safety factor.
    pub budget: HumanDuration,
    /// The remainder of the objective. In mode `approve`, this is the time that an approver has to respond.
    pub slack: HumanDuration,
}

/// Returns the recovery budget of each scenario, most severe first.
pub fn objectives(settings: &Settings, budgets: &[Option<RecoveryBudget>]) -> Vec<Objective> {
    let to_objective = |((scenario, budget), correlation): (
        (&kernel::model::ScenarioSettings, &Option<RecoveryBudget>),
        std::time::Duration,
    )| Objective {
        scenario: scenario.name.clone(),
        severity: scenario.severity.clone(),
        mode: scenario.mode.max(settings.mode),
        detection: detection_budget(settings, &scenario.when).into(),
        confirm_for: scenario.confirm_for,
        local_failover_first: scenario.local_failover_first.clone(),
        correlation: correlation.into(),
        look: precheck_budget(settings, scenario).into(),
        plan: budget.as_ref().map(|budget| {
            let cached = cache_time_of(settings, scenario, record_ttl);
            PlannedTime {
                name: budget.plan_name.clone(),
                critical_path: budget.plan.steps.clone(),
                estimate: budget.plan.total.saturating_add(cached).into(),
                budget: budget.plan_with_safety.saturating_add(cached).into(),
                slack: scenario.rto.get().saturating_sub(budget.total).saturating_sub(cached).into(),
            }
        }),
        rto: scenario.rto,
    };
    settings.scenarios.iter().zip(budgets).zip(correlation_budgets(settings)).map(to_objective).collect()
}

/// Replaces the directions of a service with one row if their figures are equal. `objectives` is in scenario order.
pub(crate) fn merge_directions(settings: &Settings, objectives: &[Objective]) -> Vec<Objective> {
    let mut by_service = HashMap::<_, Vec<_>>::new();
    let rows = || settings.scenarios.iter().zip(objectives);
    for (scenario, objective) in rows().filter(|(scenario, _)| scenario.regions.is_some()) {
        let mut figures = Objective { scenario: "".into(), ..objective.clone() };
        // Some steps have the region in their name.
        figures.plan.iter_mut().for_each(|plan| (plan.name, plan.critical_path) = ("".into(), Vec::new()));
        by_service.entry(&scenario.service).or_default().push(figures);
    }
    by_service.retain(|_, directions| directions.windows(2).all(|pair| pair[0] == pair[1]));
    let mut shown = HashSet::new();
    let merged = rows().filter_map(|(scenario, objective)| {
        let named = |name: String| Objective { scenario: name.as_str().into(), ..objective.clone() };
        let directions = match by_service.get(&scenario.service) {
            Some(directions) if scenario.regions.is_some() => directions,
            _ => return Some(named(scenario_title(&scenario.name, Some(&scenario.service)))),
        };
        let name = match settings.label(&scenario.name) {
            label if label == scenario.service.as_str() => label.to_owned(),
            _ => format!("{}, {} directions", scenario.service, directions.len()),
        };
        shown.insert(&scenario.service).then(|| named(name))
    });
    merged.collect()
}

/// Renders the table of objectives.
pub fn render_objectives(objectives: &[Objective], style: &Style) -> String {
    if objectives.is_empty() {
        return "There is no scenario: no outage is detected.\n".into();
    }
    // A narrow terminal shows the sum of the terms before the plan.
    let (terms, spare): (&[&str], &[usize]) = match style.is_narrow() {
        true => (&["DECIDE", "PLAN", "SAFETY", "SLACK", "RTO"], &[8, 2, 1, 5, 3]),
        false => (&["DETECT", "+ CONFIRM", "+ PRECHECK", "+ PLAN", "+ SAFETY", "+ SLACK", "= RTO"], &[10, 2, 1]),
    };
    let is_declared = |objective: &Objective| {
        let generated = objective.plan.as_ref().and_then(|plan| Generated::of_plan(&plan.name, |_| true));
        generated.is_some_and(|generated| objective.scenario.as_str().split(' ').next() == Some(generated.service))
    };
    let subject = if objectives.iter().all(is_declared) { "SERVICE" } else { "SCENARIO" };
    let headings = [&[subject, "SEV", "MODE"][..], terms, &["CRITICAL PATH"]].concat();
    let mut table = style.table(&headings);
    for objective in objectives {
        let plan = objective.plan.as_ref();
        let time = |time: Option<HumanDuration>| time.map_or("-".into(), |time| format_span(time.get()));
        let path = plan.map_or("alerts only: no plan".into(), |plan| {
            plan.critical_path.iter().map(StepName::as_str).collect::<Vec<_>>().join(" → ")
        });
        // With so little slack, one slow step would miss the RTO.
        let tight = plan.is_some_and(|plan| plan.slack.get() < objective.rto.get() / 10);
        let mut times = if style.is_narrow() {
            vec![format_detection(time_before_plan(objective))]
        } else {
            vec![
                format_detection(objective.detection.get()),
                format_delay(objective),
                time(plan.map(|_| objective.look)),
            ]
        };
        times.push(time(plan.map(|plan| plan.estimate)));
        times.push(time(plan.map(|plan| plan.budget.get().saturating_sub(plan.estimate.get()).into())));
        let mut cells = vec![
            style.cell(Tone::Head, objective.scenario.as_str()),
            style.cell(Tone::Plain, objective.severity.to_string()),
            style.cell(Tone::Plain, objective.mode.to_string()),
        ];
        cells.extend(times.into_iter().map(|time| style.cell(Tone::Plain, time)));
        cells.extend([
            style.cell(if tight { Tone::Warn } else { Tone::Good }, time(plan.map(|plan| plan.slack))),
            style.cell(Tone::Plain, format_span(objective.rto.get())),
            style.cell(Tone::Dim, path),
        ]);
        table.add_row(cells);
    }
    let mut text = style.fit(table, spare);
    if objectives.iter().any(|objective| objective.plan.is_some()) {
        let note = "PLAN is estimated. `plan` and `status` use measured times once there are any.";
        let _ = writeln!(text, "{}", style.paint(Tone::Dim, note));
    }
    for objective in objectives.iter().filter(|entry| entry.plan.is_some()) {
        if let Some(line) = explain_delay(objective) {
            let _ = writeln!(text, "{}", style.paint(Tone::Dim, &line));
        }
    }
    let needing_approval = objectives.iter().filter(|entry| entry.mode == Mode::Approve && entry.plan.is_some());
    let tightest = needing_approval.filter_map(|entry| Some((entry.plan.as_ref()?.slack.get(), &entry.scenario))).min();
    if let Some((slack, scenario)) = tightest {
        let line = format!("An approver has at most {} to respond ({scenario}).", format_span(slack));
        let _ = writeln!(text, "{}", style.paint(Tone::Dim, &line));
    }
    text
}

/// Returns the maximum time from the start of an outage to the start of the plan.
fn time_before_plan(objective: &Objective) -> Duration {
    let grace = objective.local_failover_first.as_ref().map(|local| local.grace.get()).unwrap_or_default();
    let precheck = objective.plan.as_ref().map(|_| objective.look.get()).unwrap_or_default();
    let terms = [objective.confirm_for.get().max(grace), objective.correlation.get(), precheck];
    terms.into_iter().fold(objective.detection.get(), Duration::saturating_add)
}

/// Formats the maximum delay between the condition being met and the start of the plan.
fn format_delay(objective: &Objective) -> String {
    let grace =
        objective.local_failover_first.as_ref().map(|local_failover| local_failover.grace.get()).unwrap_or_default();
    let delay = format_span(objective.confirm_for.get().max(grace));
    match objective.correlation.get() {
        Duration::ZERO => delay,
        correlation => format!("{delay} + {}", format_span(correlation)),
    }
}

/// Explains the parts of that delay, if there is more than `confirm_for`.
fn explain_delay(objective: &Objective) -> Option<String> {
    let mut parts = Vec::new();
    if let Some(local_failover) = &objective.local_failover_first {
        let (grace, confirm) = (format_span(local_failover.grace.get()), format_span(objective.confirm_for.get()));
        parts.push(format!(
            "{} has {grace} to recover by itself, in parallel with confirm_for {confirm}",
            sanitize(&local_failover.layer)
        ));
    }
    if !objective.correlation.get().is_zero() {
        let max_delay = format_span(objective.correlation.get());
        parts.push(format!("up to {max_delay} more to rule out a broader scenario"));
    }
    (!parts.is_empty()).then(|| format!("{}: {}.", objective.scenario, parts.join("; ")))
}

fn format_detection(time: Duration) -> String {
    if time == Duration::MAX { "never".into() } else { format!("≤ {}", format_span(time)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objective(mode: Mode, slack: u64) -> Objective {
        Objective {
            scenario: "regional-outage".into(),
            severity: Severity("P0".into()),
            mode,
            detection: HumanDuration::secs(7),
            confirm_for: HumanDuration::secs(30),
            local_failover_first: None,
            correlation: HumanDuration::ZERO,
            look: HumanDuration::secs(1),
            plan: Some(PlannedTime {
                name: "regional-failover".into(),
                critical_path: vec!["promote".into(), "route".into()],
                estimate: HumanDuration::secs(320),
                budget: HumanDuration::secs(400),
                slack: HumanDuration::secs(slack),
            }),
            rto: HumanDuration::secs(900),
        }
    }

    #[test]
    fn renders_budget_of_each_scenario() {
        let mut alerts = objective(Mode::AlertOnly, 0);
        alerts.plan = None;
        alerts.detection = Duration::MAX.into();
        let mut layered = objective(Mode::Auto, 100);
        layered.scenario = "database-failure".into();
        layered.local_failover_first =
            Some(LocalFailover { grace: HumanDuration::secs(90), layer: "RDS Multi-AZ".into() });
        layered.correlation = HumanDuration::secs(7);
        let objectives = [layered, objective(Mode::Approve, 463), objective(Mode::Auto, 10), alerts];
        insta::assert_snapshot!(render_objectives(&objectives, &Style::default()));
        assert!(render_objectives(&[], &Style::default()).contains("no outage is detected"));
    }
}
