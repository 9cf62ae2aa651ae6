//! Queries over the journal that notifications, decisions and runs share.

use std::time::Duration;

use crate::journal::state::incident::{ApprovalRequest, Incident};
use crate::journal::state::ledger::Ledger;
use crate::journal::times::MonotonicTimes;
use crate::model::{Now, RunId, Settings};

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
