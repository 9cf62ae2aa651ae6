//! The first line of a notice, which is all that a lock screen or an SMS shows.

use std::fmt;

use crate::model::text::escape_line;
use crate::model::{RegionName, ScenarioSettings, Severity};

/// The service or the scenario that a notice is about, by the name that its user wrote.
#[derive(Clone, Copy, Debug, derive_more::Display)]
#[display("{} {}", self.severity, self.name)]
pub(crate) struct About<'a> {
    pub(crate) severity: &'a Severity,
    pub(crate) name: &'a str,
}

impl<'a> From<&'a ScenarioSettings> for About<'a> {
    fn from(scenario: &'a ScenarioSettings) -> Self {
        Self { severity: &scenario.severity, name: scenario.label() }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Headline {
    text: String,
    /// False for a sentence about a run, until [`Self::of_owner`] has said whose run it is.
    is_named: bool,
}

impl Headline {
    pub(super) fn new(text: String) -> Self {
        Self { text, is_named: true }
    }

    pub(super) fn of_run(text: String) -> Self {
        Self { text, is_named: false }
    }

    /// Puts the owner of a run before a sentence that names only the run.
    pub(crate) fn of_owner(self, owner: impl fmt::Display, is_drill: bool) -> Self {
        match (self.is_named, is_drill) {
            (true, _) => self,
            (false, true) => Self::new(format!("{owner}: drill: {}", self.text)),
            (false, false) => Self::new(format!("{owner}: {}", self.text)),
        }
    }

    /// Like [`Self::of_owner`], for an owner that is down in this region.
    pub(crate) fn of_outage(self, owner: About<'_>, region: &RegionName) -> Self {
        self.of_owner(format_args!("{owner} is down in {region}"), false)
    }

    pub(crate) fn into_line(self) -> String {
        escape_line(&self.text).into_owned()
    }
}

/// Returns `text` between two others, or nothing.
pub(super) fn optional(before: &str, text: Option<impl fmt::Display>, after: &str) -> String {
    text.map(|text| format!("{before}{text}{after}")).unwrap_or_default()
}

pub(super) fn join(items: &[impl fmt::Display], separator: &str) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

/// Lists the steps whose changes remain.
pub(super) fn not_undone(steps: &[&str]) -> String {
    if steps.is_empty() { String::new() } else { format!("; NOT undone: {}", steps.join(", ")) }
}
