//! Summarizes a regional event from the ledger alone, without predictions.

use std::collections::BTreeMap;

use crate::journal::queries::{event_incidents, is_explained};
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::StepState;
use crate::model::{EventName, IncidentId, ServiceName};
use crate::report::view::{EventMember, EventView, MemberState};

/// Returns the summary of an event, including its closed incidents; `None` if there is no such event.
pub fn event_summary(ledger: &Ledger, name: &EventName) -> Option<EventView> {
    let id = name.first_incident();
    ledger.incidents.get(&id).filter(|first| *first.event_id() == id)?;
    let newest = ledger.events.get(&id).and_then(|event| event.newest.as_ref());
    let incidents = event_incidents(ledger, &id, newest);
    Some(summarize_event(ledger, &id, &incidents.iter().rev().map(|incident| &**incident).collect::<Vec<_>>()))
}

/// Returns the incident that stands for each service, sorted by service: an open one, then one with a run, then one
/// that no other scenario explains.
pub(crate) fn principal_incidents<'a>(incidents: &[&'a Incident]) -> BTreeMap<&'a ServiceName, &'a Incident> {
    let rank = |incident: &Incident| (incident.closed.is_none(), incident.run.is_some(), !is_explained(incident));
    let mut principals = BTreeMap::new();
    for &incident in incidents {
        let Some(service) = incident.service(None) else { continue };
        let principal = principals.entry(service).or_insert(incident);
        if rank(incident) > rank(principal) {
            *principal = incident;
        }
    }
    principals
}

/// Summarizes these incidents of an event, which are given oldest first.
pub(crate) fn summarize_event(ledger: &Ledger, id: &IncidentId, incidents: &[&Incident]) -> EventView {
    let stored = ledger.events.get(id);
    let principals = principal_incidents(incidents);
    let members: Vec<EventMember> =
        principals.iter().map(|(service, incident)| member(ledger, service, incident)).collect();
    let needs_acknowledgement =
        incidents.iter().any(|incident| incident.closed.is_none() && incident.acknowledged_by.is_none());
    let acknowledged_by = stored.and_then(|event| event.acknowledged_by.clone());
    let acknowledged_by =
        acknowledged_by.or_else(|| incidents.iter().find_map(|incident| incident.acknowledged_by.clone()));
    // Each incident that starts an alert is more severe than those before it.
    let most_severe = incidents.iter().rfind(|incident| *incident.alert_id() == incident.id).or(incidents.first());
    EventView {
        id: id.clone(),
        region: incidents.iter().find_map(|incident| incident.objectives.as_ref()?.region.clone()),
        since: incidents.iter().map(|incident| incident.outage_start).min().unwrap_or_default(),
        services: principals.into_keys().cloned().collect(),
        incidents: incidents.iter().map(|incident| incident.id.clone()).collect(),
        name: EventName::of(id),
        severity: most_severe.map(|incident| incident.severity.clone()),
        ended: latest(incidents.iter().map(|incident| incident.closed)),
        acknowledged_by: if needs_acknowledgement { None } else { acknowledged_by },
        responses: stored.map(|event| event.responses.clone()).unwrap_or_default(),
        all_back: latest(members.iter().map(|member| member.back)),
        members,
    }
}

/// Returns the largest value, or `None` if any is missing.
pub(crate) fn latest<T: Ord>(values: impl Iterator<Item = Option<T>>) -> Option<T> {
    values.collect::<Option<Vec<T>>>()?.into_iter().max()
}

fn member(ledger: &Ledger, service: &ServiceName, incident: &Incident) -> EventMember {
    let run = ledger.newest_run_of(incident);
    let back = incident.recovered_at(run);
    let state = match run.filter(|run| run.ended.is_none()) {
        _ if back.is_some() => MemberState::Back,
        Some(run) if run.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. })) => {
            MemberState::Stopped
        }
        Some(_) => MemberState::Moving,
        None if incident.answered.as_ref().is_some_and(|response| !response.approved) => MemberState::Denied,
        None => MemberState::Down,
    };
    EventMember {
        service: service.clone(),
        scenario: incident.scenario.clone(),
        incident: incident.id.clone(),
        severity: incident.severity.clone(),
        wave: 1,
        state,
        run: incident.run.clone(),
        since: incident.outage_start,
        starts: run.filter(|run| run.counts()).map(|run| run.started),
        back,
    }
}
