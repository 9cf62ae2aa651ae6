//! Queries over the journal that notifications, decisions and runs share.

use std::borrow::Cow;
use std::time::Duration;

use crate::journal::lookup::Group;
use crate::journal::state::incident::{ApprovalRequest, Incident};
use crate::journal::state::ledger::Ledger;
use crate::journal::times::MonotonicTimes;
use crate::model::{EventName, Hold, IncidentId, Now, PolicyDecision, RunId, Settings};

/// Returns the age of an open incident, unaffected by wall-clock jumps.
pub(crate) fn incident_age(times: &MonotonicTimes, now: Now, incident: &Incident) -> Duration {
    let detection_delay = incident.opened.since(incident.outage_start);
    let outage = times.since_outage(&incident.id, now.mono);
    outage.map_or_else(|| now.wall.since(incident.opened), |outage| outage.saturating_sub(detection_delay))
}

/// True if the incident has a current approval request. A change of mode does not answer it.
pub(crate) fn has_approval_request(settings: &Settings, ledger: &Ledger, incident: &Incident) -> bool {
    let service = settings.scenario(&incident.scenario).map(|scenario| &scenario.service);
    let is_current =
        |request: &ApprovalRequest| service.is_some_and(|service| ledger.is_epoch_current(service, request.epoch));
    incident.asked.as_ref().is_some_and(|request| !request.for_quorum && is_current(request))
}

pub(crate) fn has_active_run(ledger: &Ledger, incident: &Incident) -> bool {
    incident.run.as_ref().is_some_and(|run| ledger.is_active(run))
}

/// True if the run or the whole daemon is paused.
pub(crate) fn is_paused(ledger: &Ledger, run: &RunId) -> bool {
    ledger.paused.is_some() || ledger.runs.get(run).is_some_and(|run| run.paused.is_some())
}

/// True if another scenario's incident explains this one, and is handled in its place.
pub(crate) fn is_explained(incident: &Incident) -> bool {
    matches!(incident.policy_decision, Some(PolicyDecision::Hold(Hold::ExplainedBy { .. })))
}

/// True if the incident's event has an open incident of another service.
pub(crate) fn shares_event(ledger: &Ledger, incident: &Incident) -> bool {
    ledger
        .open_in(&Group::Event(incident.event_id().clone()))
        .any(|other| other.service(None) != incident.service(None))
}

/// Returns the name to give to `ack`, `approve` and `deny`: the event's if several services are down, else the
/// incident's.
pub(crate) fn name_to_answer(ledger: &Ledger, incident: &Incident) -> String {
    match shares_event(ledger, incident) {
        true => EventName::of(incident.event_id()).to_string(),
        false => incident.id.to_string(),
    }
}

/// Returns the open and closed incidents of an event, newest first. `newest` limits them, and thus the search.
pub(crate) fn event_incidents<'a>(
    ledger: &'a Ledger,
    event: &IncidentId,
    newest: Option<&IncidentId>,
) -> Vec<Cow<'a, Incident>> {
    let last = newest.and_then(|id| ledger.incidents.get(id)).map(Cow::Borrowed);
    let earlier = ledger.incidents.newest(newest.cloned()).take_while(|incident| incident.id >= *event);
    last.into_iter().chain(earlier).filter(|incident| incident.event_id() == event).collect()
}
