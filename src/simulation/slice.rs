//! Cuts the settings down to a few services, so that the cost of playing one failure does not grow with the others.

use std::collections::{BTreeMap, BTreeSet};

use super::model::Model;
use kernel::model::{Condition, PlanName, ProbeName, ScenarioSettings, ServiceName, Settings, Work};
use kernel::plan::Parts;

/// Returns the settings of the daemon that outlives these places, for these services or else for all.
pub(super) fn settings_for(model: &Model, services: &[ServiceName], lost: &[&str]) -> Settings {
    let slice = (!services.is_empty()).then(|| Slicer::new(&model.settings).slice(&services.iter().collect()));
    let settings = slice.as_ref().unwrap_or(&model.settings);
    // A test in which no daemon survives is rejected when it is read.
    model.surviving_daemon(settings, lost).unwrap_or_else(|_| settings.clone())
}

/// Settings with an index of their scenarios.
pub(super) struct Slicer<'a> {
    all: &'a Settings,
    /// The settings without probes, services, scenarios and plans.
    empty: Settings,
    scenarios: BTreeMap<&'a ServiceName, Vec<usize>>,
    parts: Parts,
}

impl<'a> Slicer<'a> {
    pub(super) fn new(all: &'a Settings) -> Self {
        let mut scenarios: BTreeMap<&ServiceName, Vec<usize>> = BTreeMap::new();
        for (index, scenario) in all.scenarios.iter().enumerate() {
            scenarios.entry(&scenario.service).or_default().push(index);
        }
        let empty = Settings {
            probes: Vec::new(),
            services: Vec::new(),
            scenarios: Vec::new(),
            plans: Vec::new(),
            ..all.clone()
        };
        Self { all, empty, scenarios, parts: Parts::new(all) }
    }

    pub(super) fn scenarios_of(
        &self,
        service: &ServiceName,
    ) -> impl Iterator<Item = &'a ScenarioSettings> + use<'_, 'a> {
        let all = self.all;
        self.scenarios.get(service).into_iter().flatten().map(move |index| &all.scenarios[*index])
    }

    /// Returns the settings of these services, with the plans and the probes that they use.
    pub(super) fn slice(&self, services: &BTreeSet<&ServiceName>) -> Settings {
        let mut slice = self.empty.clone();
        let indexes: BTreeSet<usize> =
            services.iter().filter_map(|service| self.scenarios.get(*service)).flatten().copied().collect();
        slice.scenarios = indexes.into_iter().map(|index| self.all.scenarios[index].clone()).collect();
        slice.services = services.iter().filter_map(|service| self.all.service(service)).cloned().collect();
        slice.services.iter_mut().for_each(|service| service.after.retain(|other| services.contains(other)));
        let plans: BTreeSet<&PlanName> = slice.scenarios.iter().flat_map(plans_of).collect();
        let plans: Vec<_> = plans.into_iter().filter_map(|plan| self.all.plan(plan)).cloned().collect();

        let mut probes: BTreeSet<ProbeName> = slice.scenarios.iter().flat_map(probes_of).collect();
        for step in plans.iter().flat_map(|plan| &plan.steps) {
            probes.extend(step.terms.probes());
            if let Work::VerifyProbe { probe, .. } = &step.work {
                probes.insert(probe.clone());
            }
        }
        probes.extend(services.iter().flat_map(|service| self.parts.probes_of(service)).cloned());
        let windows = probes.iter().filter_map(|probe| self.all.probe(probe)?.window.as_ref());
        let sources: Vec<ProbeName> = windows.flat_map(|window| window.of.clone()).collect();
        probes.extend(sources);
        probes.retain(|probe| !self.all.anchors.contains(probe));
        slice.probes = probes.iter().filter_map(|probe| self.all.probe(probe)).cloned().collect();
        // The anchors are the last probes.
        let anchors = self.all.probes.iter().rev().take(self.all.anchors.len());
        slice.probes.extend(anchors.filter(|probe| self.all.anchors.contains(&probe.name)).cloned());
        slice.plans = plans;
        slice
    }
}

fn plans_of(scenario: &ScenarioSettings) -> Vec<&PlanName> {
    let own = [&scenario.plan, &scenario.failback, &scenario.fence_returned].into_iter().flatten();
    own.chain(scenario.regions.iter().flat_map(|pair| pair.plans())).collect()
}

/// Returns every probe that a scenario refers to.
pub(super) fn probes_of(scenario: &ScenarioSettings) -> Vec<ProbeName> {
    let returned = scenario.regions.iter().filter_map(|pair| pair.reprotect_when.as_ref());
    let conditions = [&scenario.when].into_iter().chain(&scenario.unless).chain(&scenario.requires).chain(returned);
    let pairs = scenario.replication.iter().flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
    conditions.flat_map(Condition::subjects).map(|subject| &subject.probe).chain(pairs).cloned().collect()
}
