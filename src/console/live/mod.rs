//! What the live page says, and which buttons it has: from a snapshot, without I/O.

mod headline;
mod people;
mod question;
mod regions;
mod runs;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

pub(super) use self::question::Loss;
use super::links::Claim;
use super::snapshot::Snapshot;
use crate::control::caller::Identity;
use kernel::Command;
use kernel::event::rights::rule_of;
use kernel::model::{IncidentId, WallTime, said};
use kernel::report::view::{ScenarioView, StatusView};

/// The loop publishes every second; what is older than this is no longer news.
const STALE: Duration = Duration::from_secs(10);
/// So many rows of a list are shown.
const ROWS: usize = 30;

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
    /// Changes with whatever would make it another button.
    pub(super) key: String,
    /// What it does, where that is to be read before it is pressed.
    warning: Option<&'static str>,
    #[serde(skip)]
    pub(super) command: Command,
}

impl Button {
    fn after(self, warning: &'static str) -> Self {
        Self { warning: Some(warning), ..self }
    }
}

/// A sentence, and what can be done about it.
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

/// The first rows, and a line on the rest.
fn few(mut lines: Vec<Line>) -> Vec<Line> {
    if let more @ 1.. = lines.len().saturating_sub(ROWS) {
        lines.truncate(ROWS);
        lines.push(Line::new(Tone::Plain, format!("And {more} more.")));
    }
    lines
}

#[derive(Serialize)]
pub(super) struct Live {
    pub(super) headline: String,
    tone: Tone,
    is_stale: bool,
    /// The incident that was asked for does not exist.
    pub(super) is_missing: bool,
    incident: Option<IncidentId>,
    warnings: Vec<String>,
    pub(super) question: Option<question::Question>,
    /// Why this visitor has none to answer.
    pub(super) no_question: String,
    runs: Vec<runs::Run>,
    more_runs: usize,
    people: Vec<Line>,
    blocked: Vec<Line>,
    regions: Vec<regions::Region>,
    daemon: Vec<Line>,
    /// When, exactly and in UTC, and what.
    timeline: Vec<(WallTime, String, String)>,
}

impl Live {
    pub(super) fn buttons(&self) -> impl Iterator<Item = &Button> {
        let of_lines = self.people.iter().chain(&self.daemon).filter_map(|line| line.button.as_ref());
        of_lines.chain(self.runs.iter().flat_map(runs::Run::buttons))
    }
}

/// Who looks at what.
pub(super) struct Scene<'a> {
    snapshot: &'a Snapshot,
    status: &'a StatusView,
    now: WallTime,
    who: &'a Identity,
    /// The page is narrowed to this incident,
    only: Option<&'a IncidentId>,
    /// and to those that fell with it.
    event: BTreeSet<&'a IncidentId>,
    link: Option<&'a Claim>,
}

impl<'a> Scene<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        now: WallTime,
        who: &'a Identity,
        only: Option<&'a IncidentId>,
        link: Option<&'a Claim>,
    ) -> Self {
        let status = &*snapshot.status;
        Self { snapshot, status, now, who, only, link, event: only.map(|id| event_of(status, id)).unwrap_or_default() }
    }

    pub(super) fn live(&self) -> Live {
        let ((tone, headline), (runs, more_runs)) = (self.headline(), self.runs());
        Live {
            headline,
            tone,
            is_stale: self.is_stale(),
            is_missing: self.only.is_some_and(|id| self.snapshot.incident(id).is_none())
                && self.scenarios().next().is_none(),
            incident: self.only.cloned(),
            warnings: self.warnings(),
            question: self.question(),
            no_question: self.no_question(),
            runs,
            more_runs,
            people: few(self.people()),
            blocked: few(self.blocked()),
            regions: self.regions(),
            daemon: if self.link.is_none() { few(self.daemon()) } else { Vec::new() },
            timeline: self.timeline(),
        }
    }

    fn is_stale(&self) -> bool {
        self.now.since(self.status.at) > STALE
    }

    fn has_leader(&self) -> bool {
        self.status.members.as_ref().is_none_or(|members| members.leader.is_some())
    }

    fn shows(&self, incident: Option<&IncidentId>) -> bool {
        self.only.is_none() || incident.is_some_and(|id| self.event.contains(id))
    }

    fn scenarios(&self) -> impl Iterator<Item = &'a ScenarioView> {
        self.status.scenarios.iter().filter(|scenario| self.shows(scenario.incident.as_ref()))
    }

    fn may(&self, command: &Command) -> bool {
        self.who.role >= rule_of(command).least && self.has_leader() && !self.is_stale()
    }

    /// `None` where it would be refused.
    fn button(&self, label: &'static str, of: impl std::fmt::Display, command: Command) -> Option<Button> {
        self.may(&command).then(|| Button { label, key: format!("{}:{of}", command.name()), warning: None, command })
    }

    fn clock(&self, at: WallTime) -> String {
        said::clock(self.now, at)
    }

    fn timeline(&self) -> Vec<(WallTime, String, String)> {
        let incidents: Vec<_> =
            self.snapshot.incidents.iter().filter(|incident| self.shows(Some(&incident.id))).collect();
        let mut lines: Vec<_> =
            incidents.iter().flat_map(|of| of.timeline.iter().map(move |line| (of, line))).collect();
        lines.sort_by_key(|(_, line)| line.at);
        let newest = lines.into_iter().rev().take(ROWS).map(|(of, line)| {
            let text = if incidents.len() > 1 { format!("{}: {}", of.scenario, line.text) } else { line.text.clone() };
            (line.at, said::second(self.now, line.at), text)
        });
        newest.collect()
    }
}

/// An incident and those that fell with it.
fn event_of<'a>(status: &'a StatusView, id: &'a IncidentId) -> BTreeSet<&'a IncidentId> {
    status
        .events
        .iter()
        .filter(|event| event.incidents.contains(id))
        .flat_map(|event| &event.incidents)
        .chain([id])
        .collect()
}

fn service(scenario: &ScenarioView) -> &str {
    scenario.service.as_ref().map_or(scenario.name.as_str(), |service| service.as_str())
}

/// `shop`, or `14 services`.
fn services<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: BTreeSet<&str> = names.into_iter().collect();
    match names.first() {
        Some(name) if names.len() == 1 => (*name).to_owned(),
        _ => format!("{} services", names.len()),
    }
}

/// The value that all have.
fn common<T: PartialEq>(mut all: impl Iterator<Item = Option<T>>) -> Option<T> {
    let first = all.next()?;
    if all.all(|other| other == first) { first } else { None }
}

/// In whole seconds: a counter must not flicker.
fn whole(time: Duration) -> String {
    said::span(Duration::from_secs(time.as_secs()))
}
