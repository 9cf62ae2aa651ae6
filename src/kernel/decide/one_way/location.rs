//! Tracks where a service runs: in its home region, or where its last failover moved it until it fails back.
//!
//! After a failover, failures in the home region are not outages of the service, but failures in the new region are.

use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::{EffectKind, ScenarioSettings, Settings};
use crate::plan::target_region;
use crate::report::view::MovedView;

/// Returns the run since which the watcher's side has been serving: the last failover, or an active run that has
/// started to move traffic.
pub(crate) fn serving_since<'a>(ledger: &'a Ledger, watcher: &ScenarioSettings) -> Option<&'a RunLedger> {
    let watched = watcher.watches_after.as_ref()?;
    let has_moved = |run: &&RunLedger| {
        let is_routed = run.steps_with(EffectKind::Route).any(|index| run.may_have_changed(index));
        let is_drain = run.promotions().any(|index| !run.steps[index].is_finished());
        let is_away = run.scenario == *watched && !run.is_failback() && run.abort.is_none();
        is_away && ((is_routed && !is_drain) || (run.is_recovered() && run.moves()))
    };
    ledger.last_failover(watched).or_else(|| ledger.active_run_of(&watcher.service).filter(has_moved))
}

/// True for a watcher whose side does not serve.
pub(crate) fn is_dormant_watcher(ledger: &Ledger, scenario: &ScenarioSettings) -> bool {
    scenario.watches_after.is_some() && serving_since(ledger, scenario).is_none()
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
