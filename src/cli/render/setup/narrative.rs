//! Output of `failoverd check --explain`: a prose description of what would happen in each outage.

use super::check::Objective;
use crate::cli::render::style::sanitize;
use crate::cli::render::time::format_span;
use kernel::model::{Condition, Mode, OnNoAnswer, Plan, ScenarioSettings, Settings};

/// Returns one paragraph for each scenario.
pub fn describe_scenarios(settings: &Settings, objectives: &[Objective], receivers: &[&str]) -> Vec<String> {
    let describe = |(scenario, objective): (&ScenarioSettings, &Objective)| {
        let initial_receivers = settings.severity(&scenario.severity).and_then(|severity| {
            let levels =
                severity.escalate.iter().filter(|level| level.after.get().is_zero()).flat_map(|level| &level.routes);
            Some(severity.routes.as_ref()?.iter().chain(levels).map(|receiver| receiver.as_str()).collect::<Vec<_>>())
        });
        let notification = match initial_receivers.as_deref().unwrap_or(receivers) {
            [] => "NOBODY IS NOTIFIED: it has no receiver in [notify].".to_owned(),
            receivers => format!("It notifies {}.", receivers.join(", ")),
        };
        let mut lines = vec![
            format!("{} ({}): {}", scenario.name, scenario.severity, scenario.when),
            format!(
                "failoverd detects it within {} and opens an incident. {notification}",
                format_span(objective.detection.get())
            ),
        ];
        match scenario.plan.as_ref().and_then(|plan| settings.plan(plan)) {
            Some(plan) => {
                lines.extend(describe_decision(scenario, objective).into_iter().chain(describe_steps(plan, objective)))
            }
            None => lines.push("Nothing else happens: the scenario has no plan.".into()),
        }
        lines.iter().map(|line| sanitize(line)).collect::<Vec<_>>().join("\n  ")
    };
    settings.scenarios.iter().zip(objectives).map(describe).collect()
}

fn describe_decision(scenario: &ScenarioSettings, objective: &Objective) -> Vec<String> {
    let join = |conditions: &[Condition], separator| {
        (!conditions.is_empty()).then(|| conditions.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator))
    };
    let slack = format_span(objective.plan.as_ref().map(|plan| plan.slack.get()).unwrap_or_default());
    let approvers =
        if scenario.approvals > 1 { format!("{} approvers", scenario.approvals) } else { "an approver".into() };
    let lines = [
        Some(format!("It waits {} to see whether the outage lasts.", format_span(scenario.confirm_for.get()))),
        scenario.local_failover_first.as_ref().map(|local_failover| {
            format!("{} gets {} to recover first.", local_failover.layer, format_span(local_failover.grace.get()))
        }),
        join(&scenario.requires, " and ").map(|all| format!("It continues only if {all}.")),
        join(&scenario.unless, " or ").map(|any| format!("It does nothing while {any}.")),
        scenario.rpo.map(|rpo| {
            format!("An approver must accept a data loss above {}, or one of unknown size.", format_span(rpo.get()))
        }),
        Some(match (objective.mode, scenario.on_no_answer) {
            (Mode::AlertOnly, _) => {
                "Then it reports that it would fail over, and changes nothing: the mode is alert-only.".into()
            }
            (Mode::Auto, _) => "Then it fails over without asking.".into(),
            (Mode::Approve, OnNoAnswer::Hold) => {
                format!("Then it asks {approvers}. Without a response in about {slack}, nothing is done.")
            }
            (Mode::Approve, OnNoAnswer::Failover) => {
                format!("Then it asks {approvers}. Without a response in about {slack}, it fails over.")
            }
        }),
    ];
    lines.into_iter().flatten().collect()
}

fn describe_steps(plan: &Plan, objective: &Objective) -> Vec<String> {
    let duration = format_span(objective.plan.as_ref().map(|plan| plan.estimate.get()).unwrap_or_default());
    let steps = plan.steps.iter().map(|step| {
        let after: Vec<&str> = step.after.iter().map(|name| name.as_str()).collect();
        let after = if after.is_empty() { String::new() } else { format!(", after {}", after.join(" and ")) };
        let target = step
            .work
            .action()
            .map(|spec| format!(" on {}", step.label().as_ref().unwrap_or(&spec.target)))
            .unwrap_or_default();
        let condition_note =
            if step.terms.when.is_empty() && step.terms.only_in.is_none() { "" } else { ", if its condition is met" };
        let no_return_note =
            if plan.point_of_no_return.as_ref() == Some(&step.name) { " This is the point of no return." } else { "" };
        format!("- {}{after}{condition_note}: {}{target}.{no_return_note}", step.name, step.work.kind())
    });
    [format!("Plan {} takes about {duration}; the RTO is {}.", plan.name, format_span(objective.rto.get()))]
        .into_iter()
        .chain(steps)
        .collect()
}
