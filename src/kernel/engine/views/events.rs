//! Builds the views of regional events and their approval requests.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::decide::approval::event::{ApprovalState, blocking_reason, candidate, event_requests};
use crate::decide::approval::forecast::forecast;
use crate::decide::context::Inputs;
use crate::decide::policy::effective_mode;
use crate::engine::views::runs::run_view;
use crate::journal::state::incident::Incident;
use crate::model::{EventName, IncidentId, Mode, Now, ServiceName};
use crate::report::event_summary::{event_summary, latest, summarize_event};
use crate::report::run_schedule::{Suspension, standstill};
use crate::report::view::{EventView, MemberState, Page, RequestView};
use crate::run::runs::Runs;

/// The number of events in a page, unless the caller asks for another.
const DEFAULT_PAGE_SIZE: usize = 20;
/// Maximum number of events in a page. Each may have thousands of incidents.
const MAX_PAGE_SIZE: usize = 100;

/// Returns the events in which several services are down, oldest first.
pub(crate) fn open_events(inputs: Inputs<'_>, runs: &Runs, now: Now) -> Vec<EventView> {
    let mut events: BTreeMap<&IncidentId, Vec<&Incident>> = BTreeMap::new();
    for incident in inputs.ledger.open_incidents().filter(|incident| incident.left_by.is_none()) {
        events.entry(incident.event_id()).or_default().push(incident);
    }
    let views = events.into_iter().filter(|(_, incidents)| incidents.len() > 1).map(|(id, mut incidents)| {
        incidents.sort_unstable_by_key(|incident| &incident.id);
        summarize_event(inputs.ledger, id, &incidents)
    });
    views.filter(|view| view.services.len() > 1).map(|view| with_forecast(inputs, runs, now, view)).collect()
}

/// Returns the approval requests of all events: the most urgent first, and denied ones last.
pub(crate) fn open_requests(inputs: Inputs<'_>, now: Now) -> Vec<RequestView> {
    let events: BTreeSet<&IncidentId> = inputs.ledger.open_incidents().map(Incident::event_id).collect();
    let mut requests: Vec<RequestView> = events.into_iter().flat_map(|id| event_requests(inputs, now, id)).collect();
    requests.sort_by_cached_key(|request| {
        (request.denied_by.is_some(), request.services.iter().map(|entry| entry.deadline).min())
    });
    requests
}

/// Returns an open or past event with all of its incidents.
pub(crate) fn event_view(inputs: Inputs<'_>, runs: &Runs, now: Now, name: &EventName) -> Option<EventView> {
    event_summary(inputs.ledger, name).map(|view| with_forecast(inputs, runs, now, view))
}

/// Returns one page of the stored events, newest first and without their members.
pub(crate) fn page_of_events(inputs: Inputs<'_>, runs: &Runs, now: Now, page: &Page) -> Vec<EventView> {
    let before = page.before.as_deref().map(|name| EventName::from(name).first_incident());
    let open: BTreeSet<&IncidentId> = inputs.ledger.open_incidents().map(Incident::event_id).collect();
    let is_wanted =
        |id: &&IncidentId| before.as_ref().is_none_or(|before| *id < before) && (!page.open || open.contains(*id));
    let ids = inputs.ledger.events.keys().rev().filter(is_wanted);
    let ids = ids.take(page.limit.unwrap_or(DEFAULT_PAGE_SIZE).min(MAX_PAGE_SIZE));
    let views = ids.filter_map(|id| event_view(inputs, runs, now, &EventName::of(id)));
    views.map(|view| EventView { members: Vec::new(), ..view }).collect()
}

/// Adds what the ledger does not hold: waves, the state of approvals, and predicted times.
fn with_forecast(inputs: Inputs<'_>, runs: &Runs, now: Now, mut view: EventView) -> EventView {
    let incidents: Vec<&Incident> =
        view.members.iter().map(|member| &inputs.ledger.incidents[&member.incident]).collect();
    let forecasts = forecast(inputs, now, &incidents);
    let rank = |incident: &&&Incident| inputs.decider.severity_rank(&incident.severity).unwrap_or(usize::MAX);
    view.severity = incidents.iter().min_by_key(rank).map(|incident| incident.severity.clone()).or(view.severity);
    for member in &mut view.members {
        member.wave = forecasts.get(&member.service).map_or(1, |predicted| predicted.wave);
    }
    view.members.sort_by_key(|member| member.wave);
    let suspension = Suspension::of_daemon(inputs.ledger.paused.is_some(), inputs.status.doubt().is_some());
    // A service is unpredictable if one that it waits for is, and those come in earlier waves.
    let mut is_predictable: HashMap<ServiceName, bool> = HashMap::new();
    for member in view.members.iter_mut().filter(|member| member.state != MemberState::Back) {
        let incident = &inputs.ledger.incidents[&member.incident];
        member.state = match candidate(inputs, now, incident).map(|candidate| candidate.state) {
            Some(ApprovalState::Open) => MemberState::Asked,
            Some(ApprovalState::Approved) => MemberState::Approved,
            Some(ApprovalState::Denied) | None => member.state,
        };
        let scenario = inputs.decider.scenario(&member.scenario);
        let acts = scenario
            .is_some_and(|scenario| effective_mode(inputs.settings, inputs.ledger, scenario) != Mode::AlertOnly);
        let after = inputs.decider.service(&member.service).map(|service| service.after.as_slice()).unwrap_or_default();
        let will_recover = match member.state {
            MemberState::Moving => inputs
                .ledger
                .newest_run_of(incident)
                .is_none_or(|run| standstill(&run_view(inputs, runs, now, run), suspension).is_none()),
            MemberState::Down | MemberState::Asked | MemberState::Approved => {
                let has_turn = after.iter().all(|service| is_predictable.get(service) != Some(&false));
                acts && has_turn && member.starts.is_none() && blocking_reason(incident).is_none()
            }
            MemberState::Denied | MemberState::Stopped | MemberState::Back => false,
        };
        let predicted = if will_recover { forecasts.get(&member.service) } else { None };
        is_predictable.insert(member.service.clone(), predicted.is_some());
        member.starts = member.starts.or(predicted.map(|predicted| now.wall + predicted.starts_in));
        member.back = predicted.map(|predicted| now.wall + predicted.back_in);
    }
    view.all_back = latest(view.members.iter().map(|member| member.back));
    view
}
