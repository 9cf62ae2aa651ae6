//! The ledger's state for one incident and the range of its records, so that a report reads only part of the journal.

use std::ops::RangeInclusive;

use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::{IncidentId, JournalEntry, WallTime};
use crate::report::scope::{incident_of, run_of};
use crate::report::slo;

/// The ledger state needed to report on one incident.
#[derive(Clone, Debug, PartialEq)]
pub struct IncidentContext {
    pub incident: Incident,
    /// Its runs, oldest first.
    pub runs: Vec<RunLedger>,
    /// The version of the daemon that opened it.
    pub version: Option<String>,
    /// The service's outages that may count against its objective.
    pub outages: Vec<(WallTime, Option<WallTime>)>,
}

impl IncidentContext {
    /// Collects the state of an incident; `None` if it does not exist.
    pub fn from_ledger(ledger: &Ledger, id: &IncidentId) -> Option<Self> {
        let incident = ledger.incidents.get(id)?.clone();
        let mut runs: Vec<RunLedger> = ledger.runs_of(id).cloned().collect();
        runs.reverse();
        let objective = incident
            .objectives
            .as_ref()
            .and_then(|objectives| Some((&objectives.service, objectives.slo?.window.get())));
        let outages_in_window = |(service, window)| slo::outages(ledger, service, incident.opened.minus(window));
        let outages = objective.map(outages_in_window).unwrap_or_default();
        Some(Self { runs, version: ledger.index.version(incident.records.0).cloned(), outages, incident })
    }

    /// Returns the range of sequence numbers that contains the report's records.
    pub fn records(&self) -> RangeInclusive<u64> {
        let (first, last) = self.incident.records;
        // A command is recorded after its effects.
        first..=last + 1
    }

    /// Returns true if the report needs this record.
    #[doc(hidden)]
    pub fn needs(&self, entry: &JournalEntry) -> bool {
        is_daemon_entry(entry)
            || incident_of(entry) == Some(&self.incident.id)
            || run_of(entry).is_some_and(|id| self.runs.iter().any(|run| run.id == *id))
    }
}

/// Returns true for actions of operators and daemons, which belong to every incident open at the time.
pub(crate) fn is_daemon_entry(entry: &JournalEntry) -> bool {
    matches!(
        entry,
        JournalEntry::Command { .. }
            | JournalEntry::ModeSet { .. }
            | JournalEntry::Paused { .. }
            | JournalEntry::Resumed { .. }
            | JournalEntry::DaemonStarted { .. }
            | JournalEntry::LeaderChanged { .. }
    ) || entry.is_state_change()
}
