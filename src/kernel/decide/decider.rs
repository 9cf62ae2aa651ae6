//! The state of each scenario, and the values derived from the settings that decisions need.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::decide::approval::pending::DueRequest;
use crate::decide::placement::alert_state::Notified;
use crate::decide::placement::decided::DecidedUnits;
use crate::decide::state::ScenarioState;
use crate::journal::state::ledger::Ledger;
use crate::model::indexes::ScenarioIndex;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{
    Arguments, IncidentId, MonoTime, Plan, PlanHash, PlanName, ScenarioName, ScenarioSettings, ServiceName,
    ServiceSettings, Settings, Severity,
};
use crate::notify::notifier::carry_over;
use crate::plan::correlation::{RelatedScenarios, related_scenarios};
use crate::plan::service_index::ServiceIndex;
use crate::plan::{Parts, RecordTtl, Units, cache_time, longest_ttl};

/// The decision state that is not in the journal.
#[derive(Debug)]
pub(crate) struct Decider {
    settings: Arc<Settings>,
    pub(super) scenarios: Vec<ScenarioState>,
    pub(super) related: Vec<RelatedScenarios>,
    /// Cached hashes of the configured plans. Every decision needs one, and hashing is expensive.
    pub(crate) plan_hashes: HashMap<PlanName, PlanHash>,
    /// The index of each scenario in the settings.
    scenario_indexes: FxHashMap<ScenarioName, ScenarioIndex>,
    services: ServiceIndex,
    /// The position of each severity's first scenario.
    severity_ranks: HashMap<Severity, usize>,
    /// The source of the TTLs that predictions include.
    pub(crate) record_ttl: RecordTtl,
    /// The results of [`Decider::cache_time`]. Each status needs them, and a TTL is read by parsing its action.
    cache_times: RefCell<HashMap<PlanName, Duration>>,
    /// The same for [`Decider::declared_ttl`], which each evaluation of a waiting resize needs.
    declared_ttls: RefCell<HashMap<PlanName, Duration>>,
    /// The open incidents found by `find_orphans`.
    pub(super) orphans: Vec<IncidentId>,
    /// The scenarios that require more approvals than they configure, because another scenario that changes the same
    /// resource does.
    raised_approvals: HashMap<ScenarioName, u32>,
    /// The approval requests to send, by event and severity. Empty between evaluations.
    pub(super) due_requests: BTreeMap<(IncidentId, Severity), DueRequest>,
    /// The scenarios with `from` and `to` of each service.
    directions: FxHashMap<ServiceName, Vec<ScenarioIndex>>,
    parts: Parts,
    units: Units,
    pub(super) decided: RefCell<DecidedUnits>,
    /// What the pages have said about each service that is not at rest.
    pub(crate) notified: BTreeMap<ServiceName, Notified>,
    /// True if a service has `after`.
    pub(super) has_dependencies: bool,
    /// The results of `time_for_dependents`, and the time for which they were computed.
    pub(super) times_for_dependents: RefCell<Option<(MonoTime, HashMap<ServiceName, Duration>)>>,
    /// True if an active region or a switchover request has changed since the scenarios were last evaluated.
    pub(super) have_roles_changed: bool,
}

impl Decider {
    pub(crate) fn new(settings: Arc<Settings>, ledger: &Ledger) -> Self {
        let mut decider = Self {
            scenarios: vec![ScenarioState::default(); settings.scenarios.len()],
            related: related_scenarios(&settings),
            plan_hashes: hash_plans(&settings, None, &HashMap::new()),
            scenario_indexes: index_scenarios(&settings),
            services: ServiceIndex::new(&settings),
            severity_ranks: rank_severities(&settings),
            record_ttl: crate::model::execution::action_facts::released_ttl,
            cache_times: RefCell::default(),
            declared_ttls: RefCell::default(),
            orphans: Vec::new(),
            raised_approvals: HashMap::new(),
            due_requests: BTreeMap::new(),
            directions: index_directions(&settings),
            parts: Parts::new(&settings),
            units: Units::default(),
            decided: RefCell::default(),
            notified: BTreeMap::new(),
            has_dependencies: has_dependencies(&settings),
            times_for_dependents: RefCell::default(),
            have_roles_changed: false,
            settings,
        };
        decider.find_orphans(ledger);
        decider
    }

    /// Applies new settings. An unchanged condition keeps its confirmation progress, so a reload during an outage does
    /// not restart the wait.
    pub(crate) fn reconfigure(&mut self, settings: Arc<Settings>, ledger: &Ledger) {
        self.plan_hashes = hash_plans(&settings, Some(&self.settings), &self.plan_hashes);
        self.cache_times.take();
        self.declared_ttls.take();
        self.related = related_scenarios(&settings);
        self.scenario_indexes = index_scenarios(&settings);
        self.services = ServiceIndex::new(&settings);
        self.severity_ranks = rank_severities(&settings);
        self.directions = index_directions(&settings);
        self.notified.retain(|service, _| self.directions.contains_key(service));
        self.parts = Parts::new(&settings);
        self.has_dependencies = has_dependencies(&settings);
        self.scenarios = carry_over(&self.settings, &settings, std::mem::take(&mut self.scenarios));
        self.settings = settings;
        self.find_orphans(ledger);
    }

    /// Discards the decision state and retains the observed state, because this member no longer leads.
    pub(crate) fn forget_decisions(&mut self) {
        self.scenarios.iter_mut().for_each(ScenarioState::forget_decisions);
        self.due_requests.clear();
        self.notified.clear();
    }

    /// Restores the state that a checkpoint saved.
    pub(crate) fn restore(&mut self, states: Vec<ScenarioState>, orphans: Vec<IncidentId>) {
        (self.scenarios, self.orphans) = (states, orphans);
    }

    pub(crate) fn scenario_index(&self, scenario: &ScenarioName) -> Option<ScenarioIndex> {
        self.scenario_indexes.get(scenario).copied()
    }

    pub(crate) fn scenario(&self, name: &ScenarioName) -> Option<&ScenarioSettings> {
        self.scenario_index(name).map(|index| &self.settings.scenarios[index])
    }

    pub(crate) fn services(&self) -> &ServiceIndex {
        &self.services
    }

    /// Returns the settings of a service, if it has any.
    pub(crate) fn service(&self, name: &ServiceName) -> Option<&ServiceSettings> {
        self.services.service(&self.settings, name)
    }

    /// Returns a key that sorts the most severe first, or `None` if no scenario has this severity.
    pub(crate) fn severity_rank(&self, severity: &Severity) -> Option<usize> {
        self.severity_ranks.get(severity).copied()
    }

    pub(crate) fn directions_of(&self, service: &ServiceName) -> &[ScenarioIndex] {
        self.directions.get(service).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn set_record_ttl(&mut self, record_ttl: RecordTtl) {
        self.record_ttl = record_ttl;
        self.cache_times.take();
        self.declared_ttls.take();
    }

    /// Returns the [`cache_time`] of the configured plan with this name.
    pub(crate) fn cache_time(&self, name: &PlanName) -> Duration {
        let compute = || self.settings.plan(name).map(|plan| cache_time(plan, self.record_ttl)).unwrap_or_default();
        *self.cache_times.borrow_mut().entry(name.clone()).or_insert_with(compute)
    }

    /// Returns the [`longest_ttl`] of the configured plan with this name.
    pub(crate) fn declared_ttl(&self, name: &PlanName) -> Duration {
        let compute = || self.settings.plan(name).map(|plan| longest_ttl(plan, self.record_ttl)).unwrap_or_default();
        *self.declared_ttls.borrow_mut().entry(name.clone()).or_insert_with(compute)
    }

    pub(crate) fn parts(&self) -> &Parts {
        &self.parts
    }

    pub(crate) fn units(&self) -> &Units {
        &self.units
    }

    pub(crate) fn set_units(&mut self, shared: Units) {
        if !is_caused(Harm::SharedDatabaseIgnored) {
            self.units = shared;
        }
    }

    /// Drops what was derived from many services at once, because an observation or the journal may have changed.
    pub(crate) fn invalidate_caches(&mut self) {
        self.decided.get_mut().clear();
        self.times_for_dependents.take();
    }

    /// Drops the state that was read for a service, because what is remembered about its outage has changed.
    pub(crate) fn invalidate_member(&mut self, service: &ServiceName) {
        self.decided.get_mut().forget_member(service);
    }

    /// Returns true once after a change of roles that other scenarios depend on.
    pub(crate) fn take_roles_changed(&mut self) -> bool {
        std::mem::take(&mut self.have_roles_changed)
    }

    /// Restarts the clock of the conditions that have been unknown only since `from`.
    pub(crate) fn forget_unknown_since(&mut self, from: MonoTime) {
        for state in &mut self.scenarios {
            state.unknown_since = state.unknown_since.filter(|since| *since < from);
        }
    }

    pub(crate) fn states(&self) -> &[ScenarioState] {
        &self.scenarios
    }

    pub(crate) fn state(&self, index: ScenarioIndex) -> &ScenarioState {
        &self.scenarios[index]
    }

    pub(crate) fn state_mut(&mut self, index: ScenarioIndex) -> &mut ScenarioState {
        &mut self.scenarios[index]
    }

    /// Returns the hash of a scenario's plan as it would run now.
    pub(crate) fn plan_hash(&self, scenario: &ScenarioSettings) -> Option<&PlanHash> {
        self.plan_hashes.get(scenario.plan.as_ref()?)
    }

    /// Returns the number of approvals required, at least 1.
    pub(crate) fn required_approvals(&self, scenario: &ScenarioSettings) -> u32 {
        self.raised_approvals.get(&scenario.name).copied().unwrap_or(1).max(scenario.approvals)
    }

    pub(crate) fn set_raised_approvals(&mut self, raised: HashMap<ScenarioName, u32>) {
        self.raised_approvals = raised;
    }

    pub(crate) fn orphans(&self) -> &[IncidentId] {
        &self.orphans
    }

    /// Finds the open incidents whose scenario is no longer configured. Nothing else would close them.
    pub(crate) fn find_orphans(&mut self, ledger: &Ledger) {
        let orphans = ledger
            .open_incidents()
            .filter(|incident| incident.declared.is_none() && self.settings.scenario(&incident.scenario).is_none());
        self.orphans = orphans.map(|incident| incident.id.clone()).collect();
    }
}

fn has_dependencies(settings: &Settings) -> bool {
    settings.services.iter().any(|service| !service.after.is_empty())
}

fn rank_severities(settings: &Settings) -> HashMap<Severity, usize> {
    let mut ranks = HashMap::new();
    for (position, scenario) in settings.scenarios.iter().enumerate() {
        ranks.entry(scenario.severity.clone()).or_insert(position);
    }
    ranks
}

fn index_directions(settings: &Settings) -> FxHashMap<ServiceName, Vec<ScenarioIndex>> {
    let mut directions = FxHashMap::<_, Vec<_>>::default();
    for (index, scenario) in ScenarioIndex::enumerate(&settings.scenarios).filter(|(_, s)| s.regions.is_some()) {
        directions.entry(scenario.service.clone()).or_default().push(index);
    }
    directions
}

fn index_scenarios(settings: &Settings) -> FxHashMap<ScenarioName, ScenarioIndex> {
    ScenarioIndex::enumerate(&settings.scenarios).map(|(index, scenario)| (scenario.name.clone(), index)).collect()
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
        match cached.get(&plan.name) {
            Some(hash) if is_unchanged => hash.clone(),
            _ => with_defaults(plan).hash(),
        }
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
