//! The elements that the sections of the live page are made of.

use serde::Serialize;

use kernel::Command;
use kernel::model::IncidentId;

/// Maximum number of rows shown in a list.
pub(super) const MAX_ROWS: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::console) enum Tone {
    Bad,
    Warn,
    Plain,
    Good,
}

#[derive(Serialize)]
pub(in crate::console) struct Button {
    pub(super) label: &'static str,
    /// Identifies the button. It changes whenever the button's meaning does.
    pub(in crate::console) key: String,
    /// A description of the consequences, shown before the button is pressed.
    pub(super) warning: Option<&'static str>,
    #[serde(skip)]
    pub(in crate::console) command: Command,
}

impl Button {
    pub(super) fn with_warning(self, warning: &'static str) -> Self {
        Self { warning: Some(warning), ..self }
    }
}

/// A sentence with an optional button.
#[derive(Serialize)]
pub(super) struct Line {
    pub(super) text: String,
    pub(super) tone: Tone,
    pub(super) incident: Option<IncidentId>,
    pub(super) button: Option<Button>,
}

impl Line {
    pub(super) fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { text: text.into(), tone, incident: None, button: None }
    }
}

/// Truncates a list and adds a line that counts the omitted rows.
pub(super) fn truncate_lines(mut lines: Vec<Line>) -> Vec<Line> {
    if let omitted @ 1.. = lines.len().saturating_sub(MAX_ROWS) {
        lines.truncate(MAX_ROWS);
        lines.push(Line::new(Tone::Plain, format!("And {omitted} more.")));
    }
    lines
}
