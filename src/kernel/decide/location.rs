//! Tracks where a service runs: in its home region, or where its last failover moved it until it fails back.
//!
//! After a failover, failures in the home region are not outages of the service, but failures in the new region are.

use crate::decide::context::Inputs;
use crate::journal::lookup::Grouping;
use crate::journal::state::ledger::Ledger;
use crate::model::{IncidentId, Now, Objectives, ScenarioSettings, Settings};
use crate::plan::target_region;
use crate::report::view::MovedView;

/// Assigns a new incident to the regional event that it joins, and to an alert of that event. It gets an alert of its
/// own if it is more severe, or if it is a second outage, which nobody would look for behind the old page.
pub(crate) fn join_event(
    inputs: Inputs<'_>,
    now: Now,
    id: &IncidentId,
    scenario: &ScenarioSettings,
    objectives: &mut Objectives,
) {
    let Inputs { decider, ledger, monitor, .. } = inputs;
    let Some(region) = &objectives.region else { return };
    let Some(event) = ledger.lookup().joinable(Grouping::Event, region, now.wall).next() else { return };
    let last_up = monitor.last_up_before_outage(&scenario.when, now.mono).map(|at| now.wall_of(at));
    let covers = |alert: &&IncidentId| {
        ledger.incidents.get(alert).zip(ledger.incidents.get(event)).is_some_and(|(first, of_event)| {
            // Each alert covers twice the time of the one before, so a region that fails slowly pages only a few times.
            let span = scenario.confirm_for.get().max(first.opened.since(of_event.opened));
            first.event_id() == event
                && decider.severity_rank(&first.severity) <= decider.severity_rank(&scenario.severity)
                && last_up.is_none_or(|at| at.since(first.opened) <= span)
        })
    };
    let alert = ledger.lookup().joinable(Grouping::Alert, region, now.wall).find(covers).unwrap_or(id);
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
