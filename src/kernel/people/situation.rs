//! How an incident stands, in words that people are told: what is known, and what is done about it.

use crate::journal::book::Journal;
use crate::journal::incident::Incident;
use crate::journal::run::{RunLedger, StepState};
use crate::model::said::clock;
use crate::model::said::dated;
use crate::model::{Decision, Now, RegionName, RunResult, Situation, Stage};

impl Journal {
    /// How an incident stands now.
    pub(crate) fn situation(&self, now: Now, incident: &Incident) -> Situation {
        let run = incident.run.as_ref().and_then(|run| self.ledger.runs.get(run));
        let age = self.age(now, incident);
        let due = self.next_update(incident).filter(|_| incident.closed.is_none());
        Situation {
            stage: stage(incident, run),
            outage_start: incident.outage_start,
            opened: incident.opened,
            answered_by: incident.told.answered.as_ref().map(|(_, by)| by.clone()),
            known: self.known(now, incident),
            doing: doing(now, incident, run),
            next_update: due.map(|due| now.wall + due.saturating_sub(age)),
            outage: incident.outage_of.clone(),
            region: self.shared_region(incident),
            event: incident.objectives.as_ref().and_then(|objectives| objectives.event.clone()),
            event_goes_on: self.event_goes_on(incident),
            is_internal: false,
            is_for_public: false,
            back: None,
        }
    }

    /// Its region, where more than one service is watched there.
    fn shared_region(&self, incident: &Incident) -> Option<RegionName> {
        let region = incident.objectives.as_ref()?.region.as_ref()?;
        self.shared_regions.contains(region).then(|| region.clone())
    }

    fn event_goes_on(&self, incident: &Incident) -> bool {
        // An event is of a region: a thousand services without one need not be looked through for each message.
        if incident.objectives.as_ref().is_none_or(|objectives| objectives.region.is_none()) {
            return false;
        }
        let mut open = self.ledger.open_incidents().filter(|other| other.id != incident.id);
        open.any(|other| other.event_id() == incident.event_id())
    }

    fn known(&self, now: Now, incident: &Incident) -> String {
        let condition = self.settings.scenario(&incident.scenario).map(|scenario| scenario.when.to_string());
        let declared = incident.declared.as_ref().map(|declared| declared.what.clone());
        let what = declared.or(condition).unwrap_or_else(|| incident.scenario.to_string());
        let extent = incident.extent.as_ref().map(|extent| format!("; {extent}")).unwrap_or_default();
        match incident.closed {
            Some(at) => format!("over since {}: {what}{extent}", clock(now.wall, at)),
            None => format!("since {}: {what}{extent}", clock(now.wall, incident.outage_start)),
        }
    }
}

/// How far it has come.
pub(super) fn stage(incident: &Incident, run: Option<&RunLedger>) -> Stage {
    match run {
        _ if incident.closed.is_some() => Stage::Resolved,
        Some(run) if run.ended.is_some_and(|(result, _)| result == RunResult::Aborted) => Stage::Investigating,
        Some(run) if run.ended.is_some() || run.is_recovered() => Stage::Monitoring,
        Some(_) => Stage::Identified,
        None => Stage::Investigating,
    }
}

fn doing(now: Now, incident: &Incident, run: Option<&RunLedger>) -> String {
    if let Some(run) = run {
        let plan = &run.plan.name;
        let parked = run.steps.iter().zip(&run.plan.steps).find_map(|(step, definition)| match &step.state {
            StepState::Parked { reason } => Some(format!("step {} waits for a person: {reason}", definition.name)),
            _ => None,
        });
        return match (run.ended, parked) {
            (Some((result, at)), _) => format!("plan {plan} ({}) was {result} at {}", run.id, clock(now.wall, at)),
            (None, Some(parked)) => format!("plan {plan} ({}) stands still: {parked}", run.id),
            (None, None) => {
                let over = run.steps.iter().filter(|step| step.is_over()).count();
                format!("plan {plan} ({}) is being carried out, {over} of {} steps are over", run.id, run.steps.len())
            }
        };
    }
    match &incident.decision {
        _ if incident.closed.is_some() => "nothing more".to_owned(),
        Some(Decision::Hold(reason)) => format!("nothing yet: {reason}"),
        Some(Decision::Alert) => "nothing by itself (alert-only)".to_owned(),
        Some(Decision::AskApproval { until }) => format!("a person is asked until {until}", until = dated(*until)),
        Some(Decision::Act) => "it acts".to_owned(),
        None if incident.declared.is_some() => "people work on it".to_owned(),
        None => "it is looked at".to_owned(),
    }
}
