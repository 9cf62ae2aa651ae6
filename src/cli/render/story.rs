//! `failoverd check --explain`: what would happen in each outage, in sentences.

use super::check::Objective;
use super::style::clean;
use super::time::span;
use kernel::model::{Condition, Mode, OnNoAnswer, Plan, ScenarioSettings, Settings};

/// One paragraph for each scenario.
pub fn stories(settings: &Settings, objectives: &[Objective], routes: &[&str]) -> Vec<String> {
    let one = |(scenario, objective): (&ScenarioSettings, &Objective)| {
        let first = settings.severity(&scenario.severity).and_then(|severity| {
            let rungs =
                severity.escalate.iter().filter(|rung| rung.after.get().is_zero()).flat_map(|rung| &rung.routes);
            Some(severity.routes.as_ref()?.iter().chain(rungs).map(|route| route.as_str()).collect::<Vec<_>>())
        });
        let told = match first.as_deref().unwrap_or(routes) {
            [] => "NOBODY IS TOLD: it has no route in [notify].".to_owned(),
            routes => format!("It tells {}.", routes.join(", ")),
        };
        let mut lines = vec![
            format!("{} ({}): {}", scenario.name, scenario.severity, scenario.when),
            format!("failoverd notices within {} and opens an incident. {told}", span(objective.detection.get())),
        ];
        match scenario.plan.as_ref().and_then(|plan| settings.plan(plan)) {
            Some(plan) => lines.extend(decision(scenario, objective).into_iter().chain(steps(plan, objective))),
            None => lines.push("Nothing else happens: the scenario has no plan.".into()),
        }
        lines.iter().map(|line| clean(line)).collect::<Vec<_>>().join("\n  ")
    };
    settings.scenarios.iter().zip(objectives).map(one).collect()
}

fn decision(scenario: &ScenarioSettings, objective: &Objective) -> Vec<String> {
    let all = |conditions: &[Condition], word| {
        (!conditions.is_empty()).then(|| conditions.iter().map(ToString::to_string).collect::<Vec<_>>().join(word))
    };
    let slack = span(objective.plan.as_ref().map(|plan| plan.slack.get()).unwrap_or_default());
    let who = if scenario.approvals > 1 { format!("{} persons", scenario.approvals) } else { "a person".into() };
    let lines = [
        Some(format!("It waits {} to see whether the outage lasts.", span(scenario.confirm_for.get()))),
        scenario
            .local_failover_first
            .as_ref()
            .map(|lower| format!("{} gets {} to mend it first.", lower.layer, span(lower.grace.get()))),
        all(&scenario.requires, " and ").map(|all| format!("It goes on only if {all}.")),
        all(&scenario.unless, " or ").map(|any| format!("It does nothing while {any}.")),
        scenario.rpo.map(|rpo| {
            format!("A data loss above {}, or of unknown size, has to be accepted by a person.", span(rpo.get()))
        }),
        Some(match (objective.mode, scenario.on_no_answer) {
            (Mode::AlertOnly, _) => {
                "Then it says that it would fail over, and changes nothing: the mode is alert-only.".into()
            }
            (Mode::Auto, _) => "Then it fails over without asking.".into(),
            (Mode::Approve, OnNoAnswer::Hold) => {
                format!("Then it asks {who}. Without an answer in about {slack}, nothing is done.")
            }
            (Mode::Approve, OnNoAnswer::Failover) => {
                format!("Then it asks {who}. Without an answer in about {slack}, it fails over.")
            }
        }),
    ];
    lines.into_iter().flatten().collect()
}

fn steps(plan: &Plan, objective: &Objective) -> Vec<String> {
    let takes = span(objective.plan.as_ref().map(|plan| plan.budget.get()).unwrap_or_default());
    let steps = plan.steps.iter().map(|step| {
        let after: Vec<&str> = step.after.iter().map(|name| name.as_str()).collect();
        let after = if after.is_empty() { String::new() } else { format!(", after {}", after.join(" and ")) };
        let target = step.work.action().map(|spec| format!(" on {}", spec.target)).unwrap_or_default();
        let maybe =
            if step.terms.when.is_empty() && step.terms.only_in.is_none() { "" } else { ", if its condition is met" };
        let last = if plan.point_of_no_return.as_ref() == Some(&step.name) {
            " From here on there is no way back."
        } else {
            ""
        };
        format!("- {}{after}{maybe}: {}{target}.{last}", step.name, step.work.kind())
    });
    [format!("Plan {} takes about {takes}; the RTO is {}.", plan.name, span(objective.rto.get()))]
        .into_iter()
        .chain(steps)
        .collect()
}
