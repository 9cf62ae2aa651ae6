//! Tracks where a service runs: in its home region, or where its last failover moved it until it fails back.
//!
//! After a failover, failures in the home region are not outages of the service, but failures in the new region are.

use crate::decide::decider::Decider;
use crate::journal::lookup::Grouping;
use crate::journal::state::ledger::Ledger;
use crate::model::{IncidentId, Now, Objectives, Settings, Severity};
use crate::plan::target_region;
use crate::report::view::MovedView;

/// Assigns a new incident to the regional event that it joins, and to an alert of that event. The alert must be at least
/// as severe, so that a worse incident still pages those who have seen the event.
pub(crate) fn join_event(
    decider: &Decider,
    ledger: &Ledger,
    now: Now,
    id: &IncidentId,
    severity: &Severity,
    objectives: &mut Objectives,
) {
    let Some(region) = &objectives.region else { return };
    let Some(event) = ledger.lookup().joinable(Grouping::Event, region, now.wall).next() else { return };
    let is_as_severe = |alert: &&IncidentId| {
        ledger.incidents.get(alert).is_some_and(|first| {
            first.event_id() == event && decider.severity_rank(&first.severity) <= decider.severity_rank(severity)
        })
    };
    let alert = ledger.lookup().joinable(Grouping::Alert, region, now.wall).find(is_as_severe).unwrap_or(id);
    (objectives.event, objectives.alert) = (Some(event.clone()), (alert != event).then(|| alert.clone()));
}

/// Returns the services that run outside their home region.
pub(crate) fn moved_services(settings: &Settings, ledger: &Ledger) -> Vec<MovedView> {
    let moved = settings.scenarios.iter().filter(|scenario| scenario.plan.is_some()).filter_map(|scenario| {
        let run = ledger.last_failover(&scenario.name)?;
        Some(MovedView {
            service: scenario.service.clone(),
            scenario: scenario.name.clone(),
            region: target_region(settings, scenario),
            since: run.ended.map_or(run.started, |(_, at)| at),
            run: run.id.clone(),
            failback: scenario.failback.is_some(),
        })
    });
    moved.collect()
}
