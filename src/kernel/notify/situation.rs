//! Summarizes an incident for notices: the known facts and the current response.

use std::time::Duration;

use crate::journal::lookup::Group;
use crate::journal::queries::incident_age;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::text::without_output;
use crate::model::time_format::{format_clock, format_dated};
use crate::model::{EventName, Now, PolicyDecision, RegionName, RunResult, Settings, Situation, Stage};
use crate::notify::inputs::NotifyInputs;
use crate::notify::notifier::Notifier;
use crate::notify::receivers::severity_settings;
use crate::wording::names::plan_phrase;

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
        doing: describe_response(now, incident, run),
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
    let extent = incident.extent.as_ref().map(|extent| format!("; {extent}")).unwrap_or_default();
    match incident.closed {
        Some(at) => format!("over since {}: {description}{extent}", format_clock(now.wall, at)),
        None => format!("since {}: {description}{extent}", format_clock(now.wall, incident.outage_start)),
    }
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

fn describe_response(now: Now, incident: &Incident, run: Option<&RunLedger>) -> String {
    if let Some(run) = run {
        let plan = plan_phrase(&run.scenario, &run.plan.name);
        let stopped = run.steps.iter().zip(&run.plan.steps).find_map(|(step, definition)| match &step.state {
            StepState::Parked { reason } => {
                Some(format!("step {} is stopped and needs you: {}", definition.name, without_output(reason)))
            }
            _ => None,
        });
        return match (run.ended, stopped) {
            (Some((result, at)), _) => {
                format!("{plan} ({}) was {result} at {}", run.id, format_clock(now.wall, at))
            }
            (None, Some(stopped)) => format!("{plan} ({}) is stopped: {stopped}", run.id),
            (None, None) => {
                let finished = run.steps.iter().filter(|step| step.is_finished()).count();
                format!("{plan} ({}) is running, {finished} of {} steps have ended", run.id, run.steps.len())
            }
        };
    }
    match &incident.policy_decision {
        _ if incident.closed.is_some() => "nothing more".to_owned(),
        Some(PolicyDecision::Hold(reason)) => format!("nothing yet: {reason}"),
        Some(PolicyDecision::Alert) => "nothing automatic (alert-only)".to_owned(),
        Some(PolicyDecision::AskApproval { until }) => {
            format!("waiting for approval until {until}", until = format_dated(*until))
        }
        Some(PolicyDecision::Act) => "failing over".to_owned(),
        None if incident.declared.is_some() => "operators are working on it".to_owned(),
        None => "under investigation".to_owned(),
    }
}

/// Returns the incident's age at which its next status update is due.
pub(crate) fn next_update(settings: &Settings, incident: &Incident) -> Option<Duration> {
    let interval = severity_settings(settings, incident)?.update_every.filter(|interval| !interval.get().is_zero())?;
    Some(incident.told.updated.get() + interval.get())
}
