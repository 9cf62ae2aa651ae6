//! Output of `failoverd incidents`.

use std::fmt::Write as _;

use super::status::format_decision;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::{format_span, relative, table_time, time_of_day, timestamp};
use kernel::model::{Decision, Extent, WallTime};
use kernel::report::view::IncidentView;
use kernel::wording::names::scenario_title;

/// Renders a list of incidents, newest first.
pub fn render_incidents(incidents: &[IncidentView], now: WallTime, style: &Style) -> String {
    if incidents.is_empty() {
        return "There are no incidents yet.\n".into();
    }
    let is_declared = incidents.iter().all(|incident| title(incident) != incident.scenario.as_str());
    let subject = if is_declared { "SERVICE" } else { "SCENARIO" };
    let mut table =
        style.table(&["INCIDENT", "SEV", subject, "EXTENT", "OUTAGE SINCE", "STATE", "ACKNOWLEDGED", "RUN"]);
    for incident in incidents {
        let (tone, state) = match incident.closed {
            Some(closed) => (Tone::Good, format!("closed after {}", format_span(closed.since(incident.outage_start)))),
            None if style.is_narrow() => (Tone::Bad, format!("OPEN{}", brief_decision(incident.decision.as_ref()))),
            None => (Tone::Bad, format!("OPEN: {}", format_decision(incident.decision.as_ref(), now))),
        };
        table.add_row([
            style.cell(Tone::Head, incident.id.as_str()),
            style.cell(Tone::Plain, incident.severity.to_string()),
            style.cell(Tone::Plain, title(incident)),
            style.cell(Tone::Plain, incident.extent.as_ref().map_or("-".into(), Extent::brief)),
            style.cell(Tone::Plain, table_time(style, now, incident.outage_start)),
            style.cell(tone, state),
            style.cell(Tone::Plain, incident.acknowledged_by.as_deref().unwrap_or("-")),
            style.cell(Tone::Plain, incident.run.as_ref().map_or("-", |run| run.as_str())),
        ]);
    }
    style.fit(table, &[6, 3, 7, 4, 1])
}

fn title(incident: &IncidentView) -> String {
    scenario_title(&incident.scenario, incident.service.as_ref())
}

fn brief_decision(decision: Option<&Decision>) -> String {
    match decision {
        None => String::new(),
        Some(Decision::AskApproval { .. }) => ": needs approval".into(),
        Some(Decision::Hold(reason)) => format!(": {}", reason.label()),
        Some(Decision::Alert) => ": alert only".into(),
        Some(Decision::Act) => ": running".into(),
    }
}

/// Renders one incident with its timeline.
pub fn render_incident(incident: &IncidentView, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    let state = match incident.closed {
        Some(closed) => style.paint(Tone::Good, &format!("closed {}", relative(now, closed))),
        None => style.paint(Tone::Bad, "OPEN"),
    };
    let _ = writeln!(
        text,
        "{}  {}  {}  {state}",
        style.paint(Tone::Head, incident.id.as_str()),
        sanitize(&incident.severity.to_string()),
        title(incident)
    );
    let _ = writeln!(text, "  outage       since {}", timestamp(now, incident.outage_start));
    if let Some(extent) = &incident.extent {
        let _ = writeln!(text, "  extent       {}", sanitize(&extent.to_string()));
    }
    let _ = writeln!(text, "  opened       {}", timestamp(now, incident.opened));
    if let Some(closed) = incident.closed {
        let length = format_span(closed.since(incident.outage_start));
        let _ = writeln!(text, "  closed       {}, after {length}", timestamp(now, closed));
    }
    let _ = writeln!(text, "  acknowledged {}", sanitize(incident.acknowledged_by.as_deref().unwrap_or("not yet")));
    if incident.closed.is_none() || incident.run.is_none() {
        let _ = writeln!(text, "  decision     {}", sanitize(&format_decision(incident.decision.as_ref(), now)));
    }
    if let Some(run) = &incident.run {
        let _ = writeln!(text, "  run          {run}: `failoverd runs {run}`");
    }
    if let Some(approval) = &incident.approval {
        let _ = writeln!(
            text,
            "  approval     of plan {} under epoch {}, deadline {}",
            approval.plan_hash.short(),
            approval.epoch,
            timestamp(now, approval.until)
        );
        if approval.needed > 1 {
            let approved_by = match approval.given.as_slice() {
                [] => "none so far".to_owned(),
                approved_by => format!("so far {}", sanitize(&approved_by.join(", "))),
            };
            let _ = writeln!(text, "  approvers    {} are needed; {approved_by}", approval.needed);
        }
        let hint = format!("→ `failoverd approve {0}` or `failoverd deny {0}`", incident.id);
        let _ = writeln!(text, "{}", style.paint(Tone::Bad, &hint));
    }
    if !incident.timeline.is_empty() {
        let _ = writeln!(text, "\n{}", style.paint(Tone::Head, "Timeline (UTC)"));
    }
    for line in &incident.timeline {
        let offset = format_span(line.at.since(incident.outage_start));
        let _ = writeln!(text, "  {}  {:>12}  {}", time_of_day(line.at), format!("+{offset}"), sanitize(&line.text));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, incident};

    #[test]
    fn renders_incident_awaiting_approval() {
        insta::assert_snapshot!(render_incident(&incident(), NOW, &Style::default()));
        let mut two_approvers = incident();
        if let Some(approval) = &mut two_approvers.approval {
            (approval.needed, approval.given) = (2, vec!["alice (uid 1000)".into()]);
        }
        let text = render_incident(&two_approvers, NOW, &Style::default());
        assert!(text.contains("  approvers    2 are needed; so far alice (uid 1000)\n"), "{text}");
    }

    #[test]
    fn renders_incident_list() {
        let mut closed = incident();
        closed.closed = Some(NOW);
        closed.acknowledged_by = Some("alice (uid 1000)".into());
        closed.run = Some("RUN-20260730-001".into());
        insta::assert_snapshot!(render_incidents(&[incident(), closed], NOW, &Style::default()));
        assert_eq!(render_incidents(&[], NOW, &Style::default()), "There are no incidents yet.\n");
    }
}
