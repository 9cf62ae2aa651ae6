//! The inputs of a decision: target health, the journal, and the state of each scenario.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use crate::decide::state::ScenarioState;
use crate::detect::monitor::Monitor;
use crate::journal::writer::Journal;
use crate::model::{Arguments, IncidentId, Plan, PlanHash, PlanName, ScenarioName, ScenarioSettings, Settings};
use crate::plan::correlation::{RelatedScenarios, related_scenarios};
use crate::plan::shared_regions;

/// The state from which guards and decisions are computed.
#[derive(Debug)]
pub(crate) struct Decider {
    pub(crate) monitor: Monitor,
    pub(crate) journal: Journal,
    pub(crate) scenarios: Vec<ScenarioState>,
    pub(crate) related: Vec<RelatedScenarios>,
    /// Cached hashes of the configured plans. Every decision needs one, and hashing is expensive.
    pub(crate) plan_hashes: HashMap<PlanName, PlanHash>,
    /// The index of each scenario in the settings.
    scenario_indexes: HashMap<ScenarioName, usize>,
    /// The open incidents found by `find_orphans`.
    pub(crate) orphans: Vec<IncidentId>,
    /// The scenarios that require more approvals than they configure, because another scenario that changes the same
    /// resource does.
    pub(crate) raised_approvals: HashMap<ScenarioName, u32>,
}

impl Decider {
    pub(crate) fn new(monitor: Monitor, journal: Journal) -> Self {
        let settings = Arc::clone(monitor.settings());
        let mut decider = Self {
            scenarios: vec![ScenarioState::default(); settings.scenarios.len()],
            related: related_scenarios(&settings),
            plan_hashes: hash_plans(&settings, None, &HashMap::new()),
            scenario_indexes: index_scenarios(&settings),
            orphans: Vec::new(),
            raised_approvals: HashMap::new(),
            monitor,
            journal,
        };
        decider.find_orphans();
        decider.sync_roles();
        decider
    }

    /// Applies new settings. An unchanged condition keeps its confirmation progress, so a reload during an outage does
    /// not restart the wait.
    pub(crate) fn reconfigure(&mut self, settings: &Arc<Settings>) {
        let old = std::mem::replace(&mut self.journal.settings, Arc::clone(settings));
        self.journal.shared_regions = shared_regions(settings);
        self.monitor.reconfigure(Arc::clone(settings));
        self.plan_hashes = hash_plans(settings, Some(&old), &self.plan_hashes);
        self.related = related_scenarios(settings);
        self.scenario_indexes = index_scenarios(settings);
        let (states, notices) = (std::mem::take(&mut self.scenarios), std::mem::take(&mut self.journal.notices));
        let previous = old.scenarios.iter().zip(states.into_iter().zip(notices));
        let mut previous: HashMap<_, _> =
            previous.map(|(scenario, state)| (&scenario.name, (scenario, state))).collect();
        let carried_over = settings.scenarios.iter().map(|new| match previous.remove(&new.name) {
            Some((old, state)) if old.when == new.when => state,
            _ => Default::default(),
        });
        (self.scenarios, self.journal.notices) = carried_over.unzip();
        self.find_orphans();
    }

    pub(crate) fn scenario_index(&self, scenario: &ScenarioName) -> Option<usize> {
        self.scenario_indexes.get(scenario).copied()
    }

    pub(crate) fn scenario(&self, name: &ScenarioName) -> Option<&ScenarioSettings> {
        self.scenario_index(name).map(|index| &self.monitor.settings().scenarios[index])
    }
}

fn index_scenarios(settings: &Settings) -> HashMap<ScenarioName, usize> {
    settings.scenarios.iter().enumerate().map(|(index, scenario)| (scenario.name.clone(), index)).collect()
}

/// Returns the hash of each plan as it would run now, reusing the hashes of unchanged plans.
fn hash_plans(
    settings: &Settings,
    previous: Option<&Settings>,
    cached: &HashMap<PlanName, PlanHash>,
) -> HashMap<PlanName, PlanHash> {
    let hash = |plan: &Plan| {
        let is_unchanged =
            previous.and_then(|previous| previous.plan(&plan.name)).is_some_and(|previous| previous == plan);
        cached.get(&plan.name).filter(|_| is_unchanged).cloned().unwrap_or_else(|| with_defaults(plan).hash())
    };
    settings.plans.iter().map(|plan| (plan.name.clone(), hash(plan))).collect()
}

/// Returns the plan with the defaults of its parameters filled in. A plan with a parameter that has no default can only
/// be run manually.
fn with_defaults(plan: &Plan) -> Cow<'_, Plan> {
    match plan.bind(&Arguments::new()) {
        Ok(filled) if !plan.parameters.is_empty() => Cow::Owned(filled),
        _ => Cow::Borrowed(plan),
    }
}

impl Decider {
    /// Returns the hash of a scenario's plan as it would run now.
    pub(crate) fn plan_hash(&self, scenario: &ScenarioSettings) -> Option<&PlanHash> {
        self.plan_hashes.get(scenario.plan.as_ref()?)
    }
}
