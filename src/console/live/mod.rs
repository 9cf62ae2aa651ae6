//! Builds the content and buttons of the live page from a snapshot, without I/O.

mod approval;
mod headline;
mod operators;
mod regions;
mod runs;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

pub(super) use self::approval::Loss;
use super::signing::Claim;
use super::snapshot::Snapshot;
use crate::api::auth::caller::Identity;
use kernel::Command;
use kernel::event::permissions::rule_for;
use kernel::model::{IncidentId, WallTime, time_format};
use kernel::report::view::{ScenarioView, StatusView};

/// The event loop publishes its status every second. A status older than this is stale.
const STALE_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of rows shown in a list.
const MAX_ROWS: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Tone {
    Bad,
    Warn,
    Plain,
    Good,
}

#[derive(Serialize)]
pub(super) struct Button {
    label: &'static str,
    /// Identifies the button. It changes whenever the button's meaning does.
    pub(super) key: String,
    /// A description of the consequences, shown before the button is pressed.
    warning: Option<&'static str>,
    #[serde(skip)]
    pub(super) command: Command,
}

impl Button {
    fn with_warning(self, warning: &'static str) -> Self {
        Self { warning: Some(warning), ..self }
    }
}

/// A sentence with an optional button.
#[derive(Serialize)]
struct Line {
    text: String,
    tone: Tone,
    incident: Option<IncidentId>,
    button: Option<Button>,
}

impl Line {
    fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { text: text.into(), tone, incident: None, button: None }
    }
}

/// Truncates a list and adds a line that counts the omitted rows.
fn truncate_lines(mut lines: Vec<Line>) -> Vec<Line> {
    if let omitted @ 1.. = lines.len().saturating_sub(MAX_ROWS) {
        lines.truncate(MAX_ROWS);
        lines.push(Line::new(Tone::Plain, format!("And {omitted} more.")));
    }
    lines
}

#[derive(Serialize)]
pub(super) struct Live {
    pub(super) headline: String,
    tone: Tone,
    is_stale: bool,
    /// True if the requested incident does not exist.
    pub(super) is_missing: bool,
    incident: Option<IncidentId>,
    warnings: Vec<String>,
    pub(super) question: Option<approval::ApprovalRequest>,
    /// The reason that this visitor has no approval request to respond to.
    pub(super) no_question: String,
    runs: Vec<runs::Run>,
    more_runs: usize,
    people: Vec<Line>,
    blocked: Vec<Line>,
    regions: Vec<regions::Region>,
    daemon: Vec<Line>,
    /// Each entry's timestamp, its UTC display form, and its text.
    timeline: Vec<(WallTime, String, String)>,
}

impl Live {
    pub(super) fn buttons(&self) -> impl Iterator<Item = &Button> {
        let line_buttons = self.people.iter().chain(&self.daemon).filter_map(|line| line.button.as_ref());
        line_buttons.chain(self.runs.iter().flat_map(runs::Run::buttons))
    }
}

/// The inputs for building one visitor's live view.
pub(super) struct ViewBuilder<'a> {
    snapshot: &'a Snapshot,
    status: &'a StatusView,
    now: WallTime,
    identity: &'a Identity,
    /// The incident that the page is limited to.
    incident_filter: Option<&'a IncidentId>,
    /// That incident and the others of its regional event.
    event: BTreeSet<&'a IncidentId>,
    link: Option<&'a Claim>,
}

impl<'a> ViewBuilder<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        now: WallTime,
        identity: &'a Identity,
        incident_filter: Option<&'a IncidentId>,
        link: Option<&'a Claim>,
    ) -> Self {
        let status = &*snapshot.status;
        Self {
            snapshot,
            status,
            now,
            identity,
            incident_filter,
            link,
            event: incident_filter.map(|id| event_incidents(status, id)).unwrap_or_default(),
        }
    }

    pub(super) fn build(&self) -> Live {
        let ((tone, headline), (runs, more_runs)) = (self.headline(), self.runs());
        Live {
            headline,
            tone,
            is_stale: self.is_stale(),
            is_missing: self.incident_filter.is_some_and(|id| self.snapshot.incident(id).is_none())
                && self.scenarios().next().is_none(),
            incident: self.incident_filter.cloned(),
            warnings: self.warnings(),
            question: self.approval_request(),
            no_question: self.no_request_reason(),
            runs,
            more_runs,
            people: truncate_lines(self.operator_lines()),
            blocked: truncate_lines(self.blocked()),
            regions: self.regions(),
            daemon: if self.link.is_none() { truncate_lines(self.daemon_lines()) } else { Vec::new() },
            timeline: self.timeline(),
        }
    }

    fn is_stale(&self) -> bool {
        self.now.since(self.status.at) > STALE_AFTER
    }

    fn has_leader(&self) -> bool {
        self.status.members.as_ref().is_none_or(|members| members.leader.is_some())
    }

    fn is_shown(&self, incident: Option<&IncidentId>) -> bool {
        self.incident_filter.is_none() || incident.is_some_and(|id| self.event.contains(id))
    }

    fn scenarios(&self) -> impl Iterator<Item = &'a ScenarioView> {
        self.status.scenarios.iter().filter(|scenario| self.is_shown(scenario.incident.as_ref()))
    }

    fn is_allowed(&self, command: &Command) -> bool {
        self.identity.role >= rule_for(command).least && self.has_leader() && !self.is_stale()
    }

    /// Returns a button, or `None` if its command would be rejected.
    fn button(&self, label: &'static str, subject: impl std::fmt::Display, command: Command) -> Option<Button> {
        self.is_allowed(&command).then(|| Button {
            label,
            key: format!("{}:{subject}", command.name()),
            warning: None,
            command,
        })
    }

    fn format_clock(&self, at: WallTime) -> String {
        time_format::format_clock(self.now, at)
    }

    fn timeline(&self) -> Vec<(WallTime, String, String)> {
        let incidents: Vec<_> =
            self.snapshot.incidents.iter().filter(|incident| self.is_shown(Some(&incident.id))).collect();
        let mut lines: Vec<_> =
            incidents.iter().flat_map(|incident| incident.timeline.iter().map(move |line| (incident, line))).collect();
        lines.sort_by_key(|(_, line)| line.at);
        let newest = lines.into_iter().rev().take(MAX_ROWS).map(|(incident, line)| {
            let text =
                if incidents.len() > 1 { format!("{}: {}", incident.scenario, line.text) } else { line.text.clone() };
            (line.at, time_format::format_clock_seconds(self.now, line.at), text)
        });
        newest.collect()
    }
}

/// Returns an incident and the others of its regional event.
fn event_incidents<'a>(status: &'a StatusView, id: &'a IncidentId) -> BTreeSet<&'a IncidentId> {
    status
        .events
        .iter()
        .filter(|event| event.incidents.contains(id))
        .flat_map(|event| &event.incidents)
        .chain([id])
        .collect()
}

fn service_name(scenario: &ScenarioView) -> &str {
    scenario.service.as_ref().map_or(scenario.name.as_str(), |service| service.as_str())
}

/// Formats a set of services as `shop` or `14 services`.
fn format_services<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: BTreeSet<&str> = names.into_iter().collect();
    match names.first() {
        Some(name) if names.len() == 1 => (*name).to_owned(),
        _ => format!("{} services", names.len()),
    }
}

/// Returns the value if all items have the same one.
fn common_value<T: PartialEq>(mut values: impl Iterator<Item = Option<T>>) -> Option<T> {
    let first = values.next()?;
    if values.all(|other| other == first) { first } else { None }
}

/// Formats a duration in whole seconds, so that counters do not flicker.
fn format_seconds(time: Duration) -> String {
    time_format::format_span(Duration::from_secs(time.as_secs()))
}
