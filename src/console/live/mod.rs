//! Builds the content and buttons of the live page from a snapshot, without I/O.

mod approval;
mod builder;
mod elements;
mod headline;
mod operators;
mod regions;
mod runs;
impl ViewBuilder<'_> {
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

#[cfg(test)]
mod tests;

use serde::Serialize;

use self::elements::{Button, Line, MAX_ROWS, truncate_lines};
use kernel::model::{IncidentId, WallTime, time_format};

pub(super) use self::approval::Loss;
pub(super) use self::builder::ViewBuilder;
pub(super) use self::elements::Tone;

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
