//! Renders the report on a regional event as Markdown: one screen of facts, and then a few lines for each service.

use std::fmt::Write as _;

use kernel::model::WallTime;
use kernel::model::time_format::format_span;
use kernel::report::incident::Report;
use kernel::report::request_text::{count_services, list_names};
use kernel::report::view::{EventView, MemberState};
use providers::sdk::sanitize::escape;

/// Renders the report. `reports` is oldest first.
pub(crate) fn markdown(event: &EventView, reports: &[Report]) -> String {
    let region = event.region.as_ref().map(|region| format!(" in {region}")).unwrap_or_default();
    let services = count_services(event.services.len());
    let mut text = format!("# Regional event {}: {services}{}\n\n", event.name, escape::markdown(&region));
    let after = |at: WallTime| format!("{at}, after {}", format_span(at.since(event.since)));
    let is_back = event.members.iter().all(|member| member.state == MemberState::Back);
    let mut facts = vec![
        ("Down since", event.since.to_string()),
        ("Acknowledged by", event.acknowledged_by.clone().unwrap_or_else(|| "nobody".to_owned())),
    ];
    facts.extend(event.responses.iter().map(|response| {
        let text = format!("{} by {} at {}", count_services(response.services), response.by, after(response.at));
        (if response.approved { "Approved" } else { "Denied" }, text)
    }));
    let all_back = if is_back { event.all_back } else { None };
    facts.push(("All back", all_back.map_or("not yet".to_owned(), after)));
    facts.push(("Ended", event.ended.map_or("not yet".to_owned(), after)));
    for (name, unknown) in [("RTO", "not known yet"), ("RPO", "not measured")] {
        let with_verdict = |verdict: Option<bool>| {
            let has_it = |report: &&Report| {
                report.objectives.iter().any(|row| row.name == name && row.target.is_some() && row.met == verdict)
            };
            reports.iter().filter(has_it).map(service_of).collect::<Vec<_>>()
        };
        let (missed, open, kept) = (with_verdict(Some(false)), with_verdict(None), with_verdict(Some(true)));
        let parts = [
            (!missed.is_empty()).then(|| format!("MISSED by {}", list_names(missed))),
            (!kept.is_empty()).then(|| format!("met by {}", count_services(kept.len()))),
            (!open.is_empty()).then(|| format!("{unknown} for {}", count_services(open.len()))),
        ];
        facts.extend(parts.into_iter().flatten().reduce(|all, next| format!("{all}; {next}")).map(|text| (name, text)));
    }
    for (label, value) in facts {
        let _ = writeln!(text, "- {label}: {}", escape::markdown(&value));
    }
    text.push_str(
        "\n| Service | Incident | Severity | Down since | State | Downtime | Run |\n|---|---|---|---|---|---|---|\n",
    );
    for member in &event.members {
        let back = if member.state == MemberState::Back { member.back } else { None };
        let cells = [
            member.service.to_string(),
            member.incident.to_string(),
            member.severity.to_string(),
            member.since.to_string(),
            member.state.to_string(),
            back.map_or("–".to_owned(), |at| format_span(at.since(member.since))),
            member.run.as_ref().map_or("–".to_owned(), ToString::to_string),
        ];
        let _ = writeln!(text, "| {} |", cells.map(|cell| escape::markdown(&cell)).join(" | "));
    }
    for report in reports {
        let (service, id) = (escape::markdown(service_of(report)), &report.id);
        let summary: Vec<String> = report.summary.iter().map(|line| escape::markdown(line)).collect();
        let _ = writeln!(text, "\n## {service}\n\n{}\n\nIn full: `failoverd report {id}`", summary.join("\n"));
    }
    text
}

fn service_of(report: &Report) -> &str {
    report.service.as_ref().map_or(report.scenario.as_str(), |service| service.as_str())
}
