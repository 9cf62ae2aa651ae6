//! The expected impact of a failover, shown before an operator confirms it.

use std::fmt::Write as _;

use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::{format_span, timestamp};
use kernel::model::{HumanDuration, Truth, WallTime};
use kernel::report::view::{ChoiceView, PlacementView, ScenarioView, VantageView};
use kernel::wording::names::scenario_title;

/// Formats the expected cost and risks of failing over.
pub(crate) fn format_impact(
    scenario: &ScenarioView,
    allowed: Option<HumanDuration>,
    now: WallTime,
    style: &Style,
) -> String {
    let mut text = String::new();
    let plan = scenario.plan.as_ref().map_or("none", |plan| plan.as_str());
    let plan = if scenario.declared_service().is_some() { "the failover" } else { plan };
    let _ = writeln!(text, "  plan         {plan}, takes {}", format_span(scenario.budget.get()));
    if let Some(deadline) = scenario.deadline {
        let _ = writeln!(text, "  RTO          ends {}", timestamp(now, deadline));
    }
    for line in &scenario.stakes {
        let (label, costs) = line.split_once(": ").unwrap_or(("", line));
        let costs =
            if label == "changes" { sanitize(costs).replace("; ", "\n               ") } else { sanitize(costs) };
        let _ = writeln!(text, "  {:<12} {costs}", sanitize(label));
    }
    let is_acceptable = match (scenario.predicted_loss, scenario.rpo) {
        (_, None) => true,
        (Some(loss), Some(rpo)) => loss <= rpo || allowed.is_some_and(|allowed| loss <= allowed),
        (None, Some(_)) => allowed.is_some(),
    };
    if let Some(rpo) = scenario.rpo {
        let loss = scenario.predicted_loss.map_or("UNKNOWN".into(), |loss| format_span(loss.get()));
        let allowed = allowed.map_or(String::new(), |allowed| format!(", you allow {}", format_span(allowed.get())));
        let writes = match scenario.predicted_writes {
            writes if writes.is_unknown() => String::new(),
            writes => format!(" ({writes})"),
        };
        let line = format!("  data loss    {loss}{writes} predicted; the RPO is {}{allowed}", format_span(rpo.get()));
        let _ = writeln!(text, "{}", style.paint(if is_acceptable { Tone::Plain } else { Tone::Bad }, &line));
    }
    if !is_acceptable {
        let _ = writeln!(text, "  It will be refused unless that loss is allowed: --allow-data-loss TIME");
    }
    if scenario.truth != Truth::True {
        let line = "  The scenario's condition is not met now: the service may be healthy.";
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, line));
    }
    for guard in scenario.guards.iter().filter(|guard| !guard.passes) {
        let line = format!("  guard        ✗ {}: {}", sanitize(&guard.name), sanitize(&guard.detail));
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &line));
    }
    text
}

/// Returns a warning if moving the service to `to`, or else anywhere, would undo a move of the last day.
pub(crate) fn format_undoing(placement: &PlacementView, to: Option<&str>, now: WallTime) -> String {
    let is_recent = |since: &WallTime| now.since(*since) < std::time::Duration::from_hours(24);
    match placement.since.filter(|since| is_recent(since) && to != Some(placement.active.as_str())) {
        Some(since) => {
            let (service, active, at) = (&placement.service, &placement.active, timestamp(now, since));
            sanitize(&format!("  last move    {service} was moved to {active} {at}; this undoes that move")) + "\n"
        }
        None => String::new(),
    }
}

/// Returns the sentences on the choices of the scenario's service, the cheapest first.
pub(crate) fn choices_of(scenario: &ScenarioView) -> impl Iterator<Item = String> {
    scenario.stakes.iter().filter_map(|line| line.strip_prefix(ChoiceView::LABEL)).map(sanitize)
}

/// Formats a direction of a declared service as `shop (east → west)`, and any other scenario by its name.
pub(crate) fn format_subject(scenario: &ScenarioView) -> String {
    scenario_title(&scenario.name, scenario.service.as_ref())
}

/// Formats the question that follows the impact.
pub(crate) fn format_question(scenario: &ScenarioView) -> String {
    let to = scenario.fails_over_to.as_ref().map(|region| format!(" to {region}")).unwrap_or_default();
    let loss = match (scenario.predicted_loss, scenario.rpo) {
        (Some(loss), _) => format!(" This loses up to {} of writes.", format_span(loss.get())),
        (None, Some(_)) => " The loss of writes is unknown.".to_owned(),
        (None, None) => String::new(),
    };
    sanitize(&format!("Fail over {}{to} now?{loss}", scenario.label()))
}

/// Names the vantages whose votes the decision rests on, if others are silent.
pub(crate) fn format_voters(vantages: &[VantageView]) -> String {
    let names = |silent| -> Vec<String> {
        vantages
            .iter()
            .filter(|vantage| vantage.silent == silent)
            .map(|vantage| sanitize(vantage.name.as_str()))
            .collect()
    };
    match (names(false), names(true)) {
        (_, silent) if silent.is_empty() => String::new(),
        (responsive, silent) => format!(
            "  voters       {}{}; no response from {}\n",
            responsive.join(", "),
            if responsive.len() == 1 { " alone" } else { "" },
            silent.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, outage};

    #[test]
    fn silent_vantages_are_listed() {
        let vantage = |name: &str, silent: bool| VantageView {
            name: name.into(),
            domain: name.into(),
            own: !silent,
            heard: None,
            silent,
            up: 0,
            down: 0,
            unknown: 0,
        };
        let vantages = ["a", "b", "c"].map(|name| vantage(name, false));
        assert_eq!(format_voters(&vantages), "");
        let last = [vantage("a", true), vantage("b", true), vantage("c", false)];
        assert_eq!(format_voters(&last), "  voters       c alone; no response from a, b\n");
    }

    #[test]
    fn shows_failover_impact() {
        let mut scenario = outage().scenarios.remove(0);
        insta::assert_snapshot!(format_impact(&scenario, None, NOW, &Style::default()));
        scenario.predicted_loss = None;
        let text = format_impact(&scenario, None, NOW, &Style::default());
        assert!(
            text.contains("UNKNOWN (48 kB, 12 transactions) predicted") && text.contains("--allow-data-loss TIME"),
            "{text}"
        );
        let text = format_impact(&scenario, Some(HumanDuration::secs(30)), NOW, &Style::default());
        assert!(text.contains("you allow 30 s") && !text.contains("refused"), "{text}");
    }
}
