//! Keeps a replay in the region that was really active. A simulated failover moves nothing in the recorded history.
//!
//! The time that a service spent in a region is a series like that of a probe, and part of its scenario's condition.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{History, Point, Series};
use kernel::journal::state::ledger::Ledger;
use kernel::model::{
    Condition, ExpectedState, Health, ProbeName, ProbeSettings, RegionName, ServiceName, Settings, Subject,
};

/// A real move, in milliseconds since 1970.
pub(crate) struct Move {
    pub(crate) from: RegionName,
    pub(crate) to: RegionName,
    /// From then on, failures in `from` are no outage.
    pub(crate) left: i64,
    pub(crate) arrived: i64,
}

fn series_name(service: &ServiceName, region: &RegionName) -> ProbeName {
    format!("{service}@{region}").as_str().into()
}

/// Returns the moves that the daemon has made, oldest first.
pub(crate) fn moves(ledger: &Ledger, settings: &Settings) -> BTreeMap<ServiceName, Vec<Move>> {
    let mut moves: BTreeMap<ServiceName, Vec<Move>> = BTreeMap::new();
    for run in ledger.runs.values() {
        let Some(scenario) = settings.scenario(&run.scenario) else { continue };
        let (Some(pair), Some(arrived)) = (&scenario.regions, run.recovered_at()) else { continue };
        if run.counts() && [&scenario.plan, &pair.switchover].into_iter().flatten().any(|plan| *plan == run.plan.name) {
            // Slower settings than the real ones must get to see the outage too.
            let left = if run.incident.is_some() { run.outage_start + scenario.rto.get() } else { run.started };
            let (from, to) = (pair.from.clone(), pair.to.clone());
            moves.entry(run.service.clone()).or_default().push(Move { from, to, left: left.0, arrived: arrived.0 });
        }
    }
    for scenario in &settings.scenarios {
        let Some(initial) = scenario.regions.as_ref().filter(|pair| pair.is_initial) else { continue };
        let Some((active, moved_at)) = ledger.stored_region(&scenario.service) else { continue };
        let own = moves.entry(scenario.service.clone()).or_default();
        own.sort_by_key(|made| made.arrived);
        let from = own.last().map_or(&initial.from, |last| &last.to).clone();
        // Somebody else has made the last one.
        if from != *active {
            let at = moved_at.map_or(0, |at| at.0);
            own.push(Move { from, to: active.clone(), left: at, arrived: at });
        }
    }
    moves
}

/// Adds the series of a service's regions.
pub(crate) fn record(history: &mut History, service: &ServiceName, moves: &[Move]) {
    let regions: BTreeSet<&RegionName> = moves.iter().flat_map(|made| [&made.from, &made.to]).collect();
    let changes = moves.iter().flat_map(|made| [made.left, made.arrived]).chain([history.from]);
    let times: BTreeSet<i64> = changes.map(|at| at.clamp(history.from, history.to)).collect();
    for region in regions {
        let point = |&at: &i64| {
            let is_active = moves.iter().fold(moves[0].from == *region, |was_active, made| {
                (made.to == *region && made.arrived <= at) || (was_active && !(made.from == *region && made.left <= at))
            });
            Point { at, health: if is_active { Health::Up } else { Health::Down }, latency: Some(0), cause: None }
        };
        let probe = series_name(service, region);
        let series =
            Series { probe: probe.clone(), points: times.iter().map(point).collect(), interval: history.span() };
        history.series.insert(probe, series);
    }
}

/// Leaves one plain scenario for each region that was active. Without a series, that is the service's first.
pub(super) fn pin(settings: &mut Settings, history: &History) {
    let Settings { scenarios, probes, services, .. } = settings;
    services.iter_mut().for_each(|service| service.placement = None);
    let mut watched = BTreeSet::new();
    scenarios.retain_mut(|scenario| {
        let Some(pair) = scenario.regions.take() else { return true };
        let name = series_name(&scenario.service, &pair.from);
        if !watched.insert(name.clone()) {
            return false;
        }
        let Some(model) = probes.first().filter(|_| history.series.contains_key(&name)) else { return pair.is_initial };
        let probe = ProbeSettings {
            name: name.clone(),
            region: None,
            zone: None,
            window: None,
            fall: 1,
            rise: 1,
            ..model.clone()
        };
        probes.push(probe);
        let is_active = Condition::Probe(Subject { probe: name, is: ExpectedState::Up });
        scenario.when = Condition::All(vec![scenario.when.clone(), is_active]);
        true
    });
}
