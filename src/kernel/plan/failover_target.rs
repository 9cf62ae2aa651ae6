//! Derives scenarios that monitor a service's failover target, as its home region was monitored before the failover.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{
    Condition, ExpectedState, ProbeName, RegionName, ScenarioSettings, ServiceName, Settings, Subject, Work,
};
use crate::plan::moves::reversed_pairs;

/// The probes whose failure triggers a scenario with an automatic failback, each with its service.
type WatchedProbes<'a> = BTreeSet<(&'a ServiceName, ProbeName)>;

/// Returns the probes of a scenario's failover target: those required to be up, its standbys, and those that its plan
/// verifies.
fn target_probes(settings: &Settings, scenario: &ScenarioSettings) -> Vec<ProbeName> {
    let plan = scenario.plan.as_ref().and_then(|plan| settings.plan(plan));
    let Some(plan) = plan else { return Vec::new() };
    let required =
        scenario.requires.iter().flat_map(Condition::subjects).filter(|subject| subject.is == ExpectedState::Up);
    let verified = plan.steps.iter().filter_map(|step| match &step.work {
        Work::VerifyProbe { probe, .. } => Some(probe),
        _ => None,
    });
    let source_probes = scenario.when.down_probes();
    let standbys = scenario.replication.iter().map(|pair| &pair.standby);
    let candidates = required.map(|subject| &subject.probe).chain(standbys).chain(verified);
    let mut candidates: Vec<ProbeName> = candidates.cloned().collect();
    candidates.retain(|probe| !source_probes.contains(probe) && !settings.anchors.contains(probe));
    candidates.sort_unstable();
    candidates.dedup();
    candidates
}

/// Returns the region that a scenario fails over to, if all target probes are in one region.
pub fn target_region(settings: &Settings, scenario: &ScenarioSettings) -> Option<RegionName> {
    let configured = scenario.regions.as_ref().map(|pair| pair.to.clone());
    configured.or_else(|| only_region(settings, &target_probes(settings, scenario)))
}

/// Returns the region whose outage triggers a scenario, if there is exactly one.
pub fn home_region(settings: &Settings, scenario: &ScenarioSettings) -> Option<RegionName> {
    let configured = scenario.regions.as_ref().map(|pair| pair.from.clone());
    configured.or_else(|| only_region(settings, &scenario.when.down_probes()))
}

/// Returns the region that a scenario's plan takes the service out of. `None` if it repairs the service where it is, or
/// if the probes do not show the regions.
#[doc(hidden)]
pub fn left_region(settings: &Settings, scenario: &ScenarioSettings) -> Option<RegionName> {
    let home = home_region(settings, scenario)?;
    let leaves = scenario.failback_after.is_some() || target_region(settings, scenario)? != home;
    leaves.then_some(home)
}

/// Returns the regions with more than one monitored service. Those services may fail together.
pub fn shared_regions(settings: &Settings) -> BTreeSet<RegionName> {
    let mut services: BTreeMap<RegionName, BTreeSet<&ServiceName>> = BTreeMap::new();
    for scenario in &settings.scenarios {
        if let Some(region) = home_region(settings, scenario) {
            services.entry(region).or_default().insert(&scenario.service);
        }
    }
    services.into_iter().filter(|(_, services)| services.len() > 1).map(|(region, _)| region).collect()
}

fn only_region(settings: &Settings, probes: &[ProbeName]) -> Option<RegionName> {
    let mut regions = probes.iter().filter_map(|probe| settings.probe(probe)?.region.as_ref());
    let first = regions.next()?;
    regions.all(|region| region == first).then(|| first.clone())
}

/// Adds a scenario that monitors the target of each failover scenario. It is active only while the service runs there,
/// and has no plan, because failback is manual.
#[must_use]
pub fn with_target_scenarios(mut settings: Settings) -> Settings {
    let mut scenarios = Vec::with_capacity(settings.scenarios.len() * 2);
    let returning = settings.scenarios.iter().filter(|scenario| scenario.failback_after.is_some());
    let watched: WatchedProbes<'_> = returning
        .flat_map(|scenario| scenario.when.down_probes().into_iter().map(move |probe| (&scenario.service, probe)))
        .collect();
    for scenario in &settings.scenarios {
        let derived = target_scenario(&settings, scenario, &watched);
        scenarios.push(scenario.clone());
        scenarios.extend(derived);
    }
    settings.scenarios = scenarios;
    settings
}

fn target_scenario(
    settings: &Settings,
    scenario: &ScenarioSettings,
    watched: &WatchedProbes<'_>,
) -> Option<ScenarioSettings> {
    // The scenario of the opposite direction monitors the target, or this one does, because its probes follow.
    let steps =
        scenario.plan.as_ref().and_then(|plan| settings.plan(plan)).map_or(&[][..], |plan| plan.steps.as_slice());
    if scenario.regions.is_some() || steps.iter().any(|step| step.terms.roles.moves_primary()) {
        return None;
    }
    let down = |probe: ProbeName| Condition::Probe(Subject { probe, is: ExpectedState::Down });
    let mut probes = target_probes(settings, scenario);
    // A service that is active in all regions has a scenario for each of them.
    probes.retain(|probe| !watched.contains(&(&scenario.service, probe.clone())));
    let mut conditions: Vec<Condition> = probes.into_iter().map(down).collect();
    let when = match conditions.len() {
        0 => return None,
        1 => conditions.remove(0),
        _ => Condition::Any(conditions),
    };
    let region = target_region(settings, scenario);
    let name = format!("{}@{}", scenario.name, region.as_ref().map_or("backup", RegionName::as_str));
    Some(ScenarioSettings {
        name: name.as_str().into(),
        when,
        unless: Vec::new(),
        requires: Vec::new(),
        local_failover_first: None,
        // The loss of a failback is measured too, and its positions are stored when this side fails.
        replication: reversed_pairs(scenario),
        replica_veto: false,
        plan: None,
        failback_after: None,
        failback: None,
        fence_returned: None,
        watches_after: Some(scenario.name.clone()),
        ..scenario.clone()
    })
}
