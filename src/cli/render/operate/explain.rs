//! Output of `failoverd explain`: why the daemon does not act now, what would make it act, and when.

use std::fmt::Write as _;

use super::status::{format_decision, truth_label};
use crate::cli::render::operate::impact::{choices_of, format_subject};
use crate::cli::render::style::{Style, Tone, render_table, sanitize};
use crate::cli::render::time::{format_span, relative, timestamp};
use kernel::model::{Decision, HoldReason, Mode, Truth, WallTime};
use kernel::report::view::{GuardView, ScenarioView};
use kernel::wording::names::run_titles;

/// On a terminal, more scenarios than this are shown as a table.
const MAX_SCENARIOS_IN_FULL: usize = 3;

/// Renders each scenario with its decision, the guards that block it and its next action.
pub fn render_explain(scenarios: &[ScenarioView], now: WallTime, style: &Style) -> String {
    if style.width.is_some() && scenarios.len() > MAX_SCENARIOS_IN_FULL {
        return render_overview(scenarios, style);
    }
    render_scenarios(scenarios, false, now, style)
}

/// Renders each scenario in full. With `all_guards`, also the guards that pass or do not apply.
pub(crate) fn render_scenarios(scenarios: &[ScenarioView], all_guards: bool, now: WallTime, style: &Style) -> String {
    if scenarios.is_empty() {
        return "The configuration has no scenario.
"
        .into();
    }
    scenarios.iter().map(|scenario| render_scenario(scenario, all_guards, now, style)).collect::<Vec<_>>().join(
        "
",
    )
}

fn render_overview(scenarios: &[ScenarioView], style: &Style) -> String {
    let mut table = style.table(&["SCENARIO", "CONDITION", "WAITS FOR"]);
    for scenario in scenarios {
        let (tone, condition) = truth_label(scenario.truth);
        let mut names: Vec<&str> = blocking_guards(scenario).iter().map(|guard| guard.name.as_str()).collect();
        if matches!(scenario.decision, Some(Decision::AskApproval { .. })) {
            names.push("approval");
        }
        table.add_row([
            style.cell(Tone::Head, format_subject(scenario)),
            style.cell(tone, condition),
            style.cell(Tone::Plain, if names.is_empty() { "-".to_owned() } else { names.join(", ") }),
        ]);
    }
    render_table(&table)
        + "Details: `failoverd explain SCENARIO`
"
}

/// Returns the guards that do not pass. While the condition is not met, those that only repeat that are left out.
fn blocking_guards(scenario: &ScenarioView) -> Vec<&GuardView> {
    let is_redundant =
        |guard: &GuardView| scenario.truth != Truth::True && ["condition", "confirming"].contains(&&*guard.name);
    scenario.guards.iter().filter(|guard| !guard.passes && !is_redundant(guard)).collect()
}

fn render_scenario(scenario: &ScenarioView, all_guards: bool, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    let (tone, condition_label) = truth_label(scenario.truth);
    let _ = writeln!(
        text,
        "{}  {}, mode {}: {}",
        style.paint(Tone::Head, &format_subject(scenario)),
        sanitize(&scenario.severity.to_string()),
        scenario.mode,
        style.paint(tone, condition_label)
    );
    let _ = writeln!(text, "  condition  {}", sanitize(&scenario.condition));
    let _ = writeln!(text, "  decision   {}", sanitize(&format_decision(scenario.decision.as_ref(), now)));
    if let Some(incident) = &scenario.incident {
        let _ = writeln!(text, "  incident   {incident}");
    }
    if let Some(extent) = &scenario.extent {
        let _ = writeln!(text, "  extent     {}", sanitize(&extent.to_string()));
    }
    if let Some(choice) = &scenario.choice {
        let _ = writeln!(text, "  chosen     {}", sanitize(&choice.to_string()));
    }
    if let Some(start) = scenario.outage_start {
        let _ = writeln!(text, "  outage     since {}", timestamp(now, start));
    }
    match scenario.deadline {
        Some(deadline) => {
            let _ =
                writeln!(text, "  RTO        {}, ends {}", format_span(scenario.rto.get()), timestamp(now, deadline));
        }
        None => {
            let _ = writeln!(text, "  RTO        {}", format_span(scenario.rto.get()));
        }
    }
    if let Some(plan) = &scenario.plan {
        let (_, plan) = run_titles(&scenario.name, plan);
        let _ = writeln!(text, "  plan       {plan}, takes {}", format_span(scenario.budget.get()));
    }
    if let Some(at) = scenario.decide_by {
        let _ = writeln!(text, "  decide by  {}", timestamp(now, at));
    }
    if let Some(rpo) = scenario.rpo {
        let loss = scenario.predicted_loss.map_or("an unknown amount".into(), |loss| format_span(loss.get()));
        let _ =
            writeln!(text, "  loss       {loss} of data if it fails over now; the RPO is {}", format_span(rpo.get()));
    }
    for choice in choices_of(scenario) {
        let _ = writeln!(text, "  choice     {choice}");
    }
    let shown: Vec<&GuardView> = scenario.guards.iter().filter(|guard| all_guards || !guard.passes).collect();
    if !scenario.guards.is_empty() {
        let passing = scenario.guards.iter().filter(|guard| guard.passes && !guard.not_applicable).count();
        let note = if all_guards { String::new() } else { format!("     {passing} pass (--all lists them)") };
        let _ = writeln!(text, "  guards{note}");
    }
    let width = shown.iter().map(|guard| guard.name.chars().count()).max().unwrap_or(0);
    for guard in shown {
        let _ = writeln!(text, "    {}", guard_line(guard, width, now, style));
    }
    let _ = writeln!(text, "  {}", style.paint(Tone::Head, &next_action(scenario, now)));
    text
}

fn guard_line(guard: &GuardView, width: usize, now: WallTime, style: &Style) -> String {
    let sign = match (guard.passes, guard.not_applicable) {
        (false, _) => style.paint(Tone::Bad, "✗"),
        (true, false) => style.paint(Tone::Good, "✓"),
        (true, true) => style.paint(Tone::Dim, "–"),
    };
    let until = match guard.until {
        Some(at) if !guard.passes => format!(", passes {}", timestamp(now, at)),
        _ => String::new(),
    };
    format!("{sign} {:width$}  {}{until}", sanitize(&guard.name), sanitize(&guard.detail))
}

/// Describes what would make the daemon act, and when.
fn next_action(scenario: &ScenarioView, now: WallTime) -> String {
    let failing = blocking_guards(scenario);
    let names = || failing.iter().map(|guard| sanitize(&guard.name)).collect::<Vec<_>>().join(", ");
    if let Some(remedy) = scenario.remedy() {
        return format!("→ {remedy}");
    }
    match (&scenario.decision, scenario.truth) {
        (Some(Decision::Act), _) => "→ It fails over now.".into(),
        (Some(Decision::AskApproval { until }), _) => {
            let incident = scenario.incident.as_ref().map_or("INCIDENT", |incident| incident.as_str());
            format!("→ It acts after `failoverd approve {incident}`; the deadline is {}.", timestamp(now, *until))
        }
        (Some(Decision::Hold(HoldReason::RunActive { run })), _) => {
            format!("→ It has acted: `failoverd runs {run}` shows the active run.")
        }
        (Some(Decision::Hold(HoldReason::AlreadyRun { run, left: true })), _) => format!(
            "→ {run} has already failed the service over. If it was moved back manually: `failoverd failover {}`.",
            sanitize(scenario.label())
        ),
        (Some(Decision::Hold(HoldReason::AlreadyRun { run, left: false })), _) => {
            format!("→ It has acted for this incident and will not act again: `failoverd runs {run}`.")
        }
        _ if scenario.plan.is_none() => "→ It never acts: the scenario names no plan.".into(),
        _ if scenario.mode == Mode::AlertOnly => "→ It never acts in mode alert-only.".into(),
        (_, Truth::False | Truth::Unknown) if failing.is_empty() => {
            format!("→ It would {} once the condition is met and confirmed.", mode_action(scenario.mode))
        }
        (_, Truth::False | Truth::Unknown) => {
            format!("→ Even if the condition were met now, it would wait for: {}.", names())
        }
        (_, Truth::True) if failing.is_empty() => format!("→ It is about to {}.", mode_action(scenario.mode)),
        (_, Truth::True) => match failing.iter().map(|guard| guard.until).max().flatten() {
            // `None` sorts first, so the maximum is only meaningful if every guard has an end time.
            Some(last) if failing.iter().all(|guard| guard.until.is_some()) => {
                format!(
                    "→ It will {} {} if nothing changes, at the earliest.",
                    mode_action(scenario.mode),
                    relative(now, last)
                )
            }
            _ => format!("→ It will {} once these pass: {}.", mode_action(scenario.mode), names()),
        },
    }
}

fn mode_action(mode: Mode) -> &'static str {
    match mode {
        Mode::Auto => "act",
        Mode::Approve => "ask for approval",
        Mode::AlertOnly => "alert",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, from_now, guard, healthy, outage};

    #[test]
    fn renders_waiting_and_quiet_scenarios() {
        insta::assert_snapshot!(render_explain(
            &[outage().scenarios.remove(0), healthy().scenarios.remove(0)],
            NOW,
            &Style::default()
        ));
    }

    #[test]
    fn passing_guards_are_shown_on_request_and_only_those_that_apply_are_ticked() {
        let mut scenarios = outage().scenarios;
        scenarios[0].guards.push(GuardView { not_applicable: true, ..guard("unless", true, "does not apply", None) });
        let brief = render_explain(&scenarios, NOW, &Style::default());
        assert!(brief.contains("✗ cool-down") && !brief.contains('✓') && !brief.contains("unless"), "{brief}");
        let full = render_scenarios(&scenarios, true, NOW, &Style::default());
        assert!(full.contains("✓ confirmed") && full.contains("– unless"), "{full}");
    }

    #[test]
    fn describes_next_action() {
        let mut scenario = outage().scenarios.remove(0);
        scenario.mode = Mode::Auto;
        scenario.decision = Some(Decision::Hold(HoldReason::StartupGrace { until: from_now(120) }));
        scenario.guards =
            vec![guard("cool-down", false, "", Some(from_now(120))), guard("grace", false, "", Some(from_now(60)))];
        assert_eq!(next_action(&scenario, NOW), "→ It will act in 2 min if nothing changes, at the earliest.");
        scenario.guards.push(guard("standby", false, "standby is down", None));
        assert_eq!(next_action(&scenario, NOW), "→ It will act once these pass: cool-down, grace, standby.");
        scenario.truth = Truth::False;
        assert!(
            next_action(&scenario, NOW)
                .starts_with("→ Even if the condition were met now, it would wait for: cool-down")
        );
        scenario.guards = vec![guard("condition", false, "the condition is not met", None)];
        assert_eq!(next_action(&scenario, NOW), "→ It would act once the condition is met and confirmed.");
        scenario.decision = Some(Decision::Hold(HoldReason::RunActive { run: "RUN-1".into() }));
        assert!(next_action(&scenario, NOW).contains("`failoverd runs RUN-1`"));
        scenario.decision = None;
        scenario.mode = Mode::AlertOnly;
        assert_eq!(next_action(&scenario, NOW), "→ It never acts in mode alert-only.");
        scenario.plan = None;
        assert!(next_action(&scenario, NOW).contains("names no plan"));
    }
}
