//! Builds the reports on the incidents of a regional event from one pass over the journal. Their records interleave, so
//! a pass for each would read the records of all the others again.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use serde::Deserialize;

use crate::journal::state::ledger::Ledger;
use crate::model::{IncidentId, JournalEntry, PlanName, RunId, ScenarioName};
use crate::report::incident::{ChainLink, Report};
use crate::report::incident_context::{IncidentContext, is_daemon_entry};
use crate::report::scope::{incident_of, run_of};
use crate::report::view::Page;

/// The ledger state needed to report on some of the incidents of one event, newest first.
#[derive(Debug)]
pub struct EventContext {
    parts: Vec<IncidentContext>,
    by_incident: HashMap<IncidentId, usize>,
    by_run: HashMap<RunId, usize>,
    /// The scenarios and plans of the whole event, so that a command for an incident on another page is recognized.
    owners: HashMap<Subject, Vec<IncidentId>>,
}

/// Something that a command can name.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Subject {
    Incident(IncidentId),
    Run(RunId),
    Scenario(ScenarioName),
    Plan(PlanName),
}

/// The keys by which a recorded command names its subject.
#[derive(Deserialize)]
struct CommandKeys {
    incident: Option<IncidentId>,
    run: Option<RunId>,
    scenario: Option<ScenarioName>,
    plan: Option<PlanName>,
}

impl Subject {
    fn of(entry: &JournalEntry) -> Option<Self> {
        let JournalEntry::Command { command, .. } = entry else { return None };
        let CommandKeys { incident, run, scenario, plan } = serde_json::from_str(command).ok()?;
        incident.map(Self::Incident).or(run.map(Self::Run)).or(scenario.map(Self::Scenario)).or(plan.map(Self::Plan))
    }
}

impl EventContext {
    /// Collects one page of the event that `id` belongs to; `None` if there is no such incident.
    pub fn from_ledger(ledger: &Ledger, id: &IncidentId, page: &Page) -> Option<Self> {
        let event = ledger.incidents.get(id)?.event_id();
        let before = page.before.as_deref().map(IncidentId::from);
        let (mut parts, mut owners) = (Vec::new(), HashMap::<_, Vec<_>>::new());
        let since_first = ledger.incidents.newest(None).take_while(|incident| incident.id >= *event);
        for incident in since_first.filter(|incident| incident.event_id() == event) {
            let plan = incident.objectives.as_ref().and_then(|objectives| objectives.plan.clone());
            let subjects = [Subject::Incident(incident.id.clone()), Subject::Scenario(incident.scenario.clone())];
            let runs = incident.runs().cloned().map(Subject::Run);
            for subject in subjects.into_iter().chain(plan.map(Subject::Plan)).chain(runs) {
                owners.entry(subject).or_default().push(incident.id.clone());
            }
            if before.as_ref().is_none_or(|before| incident.id < *before)
                && page.limit.is_none_or(|limit| parts.len() < limit)
            {
                parts.extend(IncidentContext::from_ledger(ledger, &incident.id));
            }
        }
        let numbered = || parts.iter().enumerate();
        let by_incident = numbered().map(|(position, part)| (part.incident.id.clone(), position)).collect();
        let by_run = numbered()
            .flat_map(|(position, part)| part.runs.iter().map(move |run| (run.id.clone(), position)))
            .collect();
        Some(Self { parts, by_incident, by_run, owners })
    }

    /// Returns the range of sequence numbers that contains the records of all reports; `None` for an empty page.
    pub fn records(&self) -> Option<RangeInclusive<u64>> {
        let ranges = self.parts.iter().map(IncidentContext::records);
        ranges.reduce(|all, part| *all.start().min(part.start())..=*all.end().max(part.end()))
    }

    /// Returns true if a report needs this record.
    #[doc(hidden)]
    pub fn needs(&self, entry: &JournalEntry) -> bool {
        is_daemon_entry(entry) || self.owner(entry).is_some()
    }

    fn owner(&self, entry: &JournalEntry) -> Option<usize> {
        let by_incident = incident_of(entry).and_then(|id| self.by_incident.get(id));
        by_incident.or_else(|| self.by_run.get(run_of(entry)?)).copied()
    }

    /// Builds the reports. A command for one service of the event appears only in the report of that service.
    #[doc(hidden)]
    pub fn build_reports(&self, journal: Vec<ChainLink>) -> Vec<Report> {
        let mut journals = vec![Vec::new(); self.parts.len()];
        for chained in journal {
            let entry = &chained.record.entry;
            if let Some(owner) = self.owner(entry) {
                journals[owner].push(chained);
                continue;
            }
            let positions: Vec<usize> = match Subject::of(entry).and_then(|subject| self.owners.get(&subject)) {
                Some(incidents) => incidents.iter().filter_map(|id| self.by_incident.get(id)).copied().collect(),
                None => (0..self.parts.len()).collect(),
            };
            let covering =
                positions.into_iter().filter(|position| self.parts[*position].records().contains(&chained.record.seq));
            covering.for_each(|position| journals[position].push(chained.clone()));
        }
        self.parts.iter().zip(journals).filter_map(|(part, journal)| Report::from_context(part, &journal)).collect()
    }
}
