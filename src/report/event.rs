//! Renders the report on a regional event as Markdown: a summary, and then the report on each incident.

use std::fmt::Write as _;

use super::page::{self, TemplateError};
use kernel::model::WallTime;
use kernel::model::time_format::format_span;
use kernel::report::incident::Report;
use kernel::report::request_text::count_services;
use kernel::report::view::{EventView, MemberState};
use providers::sdk::sanitize::escape;

/// Renders the report. `reports` is oldest first.
///
/// # Errors
/// Returns a [`TemplateError`] if an incident's report cannot be rendered.
pub(crate) fn markdown(event: &EventView, reports: &[Report]) -> Result<String, TemplateError> {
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
        let _ = write!(text, "\n---\n\n{}", page::markdown(report)?);
    }
    Ok(text)
}
