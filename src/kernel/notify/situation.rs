//! Summarizes an incident for notices: the known facts and the current response.

use std::time::Duration;

use crate::journal::lookup::Group;
use crate::journal::queries::incident_age;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{EventName, Now, RegionName, RunResult, Settings, Situation, Stage};
use crate::notify::inputs::NotifyInputs;
use crate::notify::notifier::Notifier;
use crate::notify::receivers::severity_settings;
use crate::wording::situation::{KnownOutage, NamedRun, Response};

/// Returns the current summary of an incident.
pub(crate) fn summarize(inputs: NotifyInputs<'_>, now: Now, incident: &Incident) -> Situation {
    let run = inputs.ledger.newest_run_of(incident);
    let age = incident_age(inputs.times, now, incident);
    let due = if incident.closed.is_none() { next_update(inputs.settings, incident) } else { None };
    Situation {
        stage: incident_stage(incident, run),
        outage_start: incident.outage_start,
        opened: incident.opened,
        answered_by: incident.told.answered.as_ref().map(|(_, by)| by.clone()),
        known: describe_outage(inputs.settings, now, incident),
        doing: current_response(now, incident, run).to_string(),
        next_update: due.map(|due| now.wall + due.saturating_sub(age)),
        outage: incident.outage_of.clone(),
        region: shared_region(inputs.notifier, incident),
        event: Some(incident.alert_id()).filter(|alert| **alert != incident.id).cloned(),
        event_goes_on: is_event_ongoing(inputs.ledger, incident),
        is_internal: false,
        is_for_public: false,
        back: None,
    }
}

/// Returns the incident's region if more than one service is monitored there.
fn shared_region(notifier: &Notifier, incident: &Incident) -> Option<RegionName> {
    let region = incident.objectives.as_ref()?.region.as_ref()?;
    notifier.shared_regions.contains(region).then(|| region.clone())
}

/// Returns the incident's event if more than one service is monitored in its region.
pub(crate) fn shared_event(notifier: &Notifier, incident: &Incident) -> Option<EventName> {
    shared_region(notifier, incident).map(|_| EventName::of(incident.event_id()))
}

fn is_event_ongoing(ledger: &Ledger, incident: &Incident) -> bool {
    // Only regions have events.
    if incident.objectives.as_ref().is_none_or(|objectives| objectives.region.is_none()) {
        return false;
    }
    ledger.open_in(&Group::Alert(incident.alert_id().clone())).any(|other| other.id != incident.id)
}

fn describe_outage(settings: &Settings, now: Now, incident: &Incident) -> String {
    let condition = settings.scenario(&incident.scenario).map(|scenario| scenario.when.to_string());
    let declared = incident.declared.as_ref().map(|declared| declared.what.clone());
    let description = declared.or(condition).unwrap_or_else(|| incident.scenario.to_string());
    let (start, end) = (incident.outage_start, incident.closed);
    KnownOutage { description: &description, extent: incident.extent.as_ref(), start, end, now: now.wall }.to_string()
}

/// Returns the incident's status-page stage.
pub(crate) fn incident_stage(incident: &Incident, run: Option<&RunLedger>) -> Stage {
    match run {
        _ if incident.closed.is_some() => Stage::Resolved,
        Some(run) if run.ended.is_some_and(|(result, _)| result == RunResult::Aborted) => Stage::Investigating,
        Some(run) if run.ended.is_some() || run.is_recovered() => Stage::Monitoring,
        Some(_) => Stage::Identified,
        None => Stage::Investigating,
    }
}

fn current_response<'a>(now: Now, incident: &'a Incident, run: Option<&'a RunLedger>) -> Response<'a> {
    match (run, &incident.policy_decision) {
        (Some(run), _) => run_progress(now, run),
        _ if incident.closed.is_some() => Response::Closed,
        (None, Some(decision)) => Response::Decided(decision),
        (None, None) if incident.declared.is_some() => Response::Declared,
        (None, None) => Response::Undecided,
    }
}

fn run_progress(now: Now, ledger: &RunLedger) -> Response<'_> {
    let run = NamedRun { id: &ledger.id, scenario: &ledger.scenario, plan: &ledger.plan.name };
    if let Some((result, at)) = ledger.ended {
        return Response::RunEnded { run, result, at, now: now.wall };
    }
    for (step, definition) in ledger.steps.iter().zip(&ledger.plan.steps) {
        if let StepState::Parked { reason } = &step.state {
            return Response::RunStopped { run, step: &definition.name, reason };
        }
    }
    let finished = ledger.steps.iter().filter(|step| step.is_finished()).count();
    Response::Running { run, finished, steps: ledger.steps.len() }
}

/// Returns the incident's age at which its next status update is due.
pub(crate) fn next_update(settings: &Settings, incident: &Incident) -> Option<Duration> {
    let interval = severity_settings(settings, incident)?.update_every.filter(|interval| !interval.get().is_zero())?;
    Some(incident.told.updated.get() + interval.get())
}
