//! Finds the units that a probe's result concerns, if it has changed no verdict.
//!
//! Such a result still matters to a unit that is in an outage or has a run: it renews a vote, or has a newer log
//! position. Only that unit is evaluated for it, so one outage does not make the probes of all other services costly.
//!
//! A service that shares nothing is a unit of one, whether it is declared or has hand-written scenarios.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use crate::detect::monitor::Monitor;
use crate::model::indexes::ScenarioIndex;
use crate::model::{Condition, ProbeName, ScenarioSettings, Settings};
use crate::plan::{Parts, Units};

/// The index from probes to the units that read them. A unit is known by its first scenario.
#[derive(Debug, Default)]
pub(super) struct Readers {
    /// By scenario.
    units: Vec<ScenarioIndex>,
    /// By probe index.
    by_probe: FxHashMap<usize, BTreeSet<ScenarioIndex>>,
    /// The units that are in an outage, may be in one, or have a run.
    waiting: BTreeSet<ScenarioIndex>,
    /// The waiting units that have had a result since the last evaluation.
    pub(super) reported: BTreeSet<ScenarioIndex>,
}

impl Readers {
    pub(super) fn new(settings: &Settings, monitor: &Monitor, parts: &Parts, units: &Units) -> Self {
        let (mut readers, mut first_scenarios) = (Self::default(), BTreeMap::new());
        for (index, scenario) in ScenarioIndex::enumerate(&settings.scenarios) {
            let first_service = units.group_of(&scenario.service).first().unwrap_or(&scenario.service);
            let unit = *first_scenarios.entry(first_service).or_insert(index);
            readers.units.push(unit);
            for probe in probes_read_by(scenario, parts).iter().filter_map(|probe| monitor.index_of(probe)) {
                readers.by_probe.entry(probe).or_default().insert(unit);
            }
        }
        readers
    }

    /// Sets the scenarios whose units wait for results.
    pub(super) fn set_waiting(&mut self, scenarios: impl Iterator<Item = ScenarioIndex>) {
        self.waiting = scenarios.map(|scenario| self.units[scenario]).collect();
    }

    pub(super) fn is_any_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Notes a result of a probe. Returns true if a unit waits for it.
    pub(super) fn note_result(&mut self, probe: usize) -> bool {
        let Some(units) = self.by_probe.get(&probe) else { return false };
        self.reported.extend(units.intersection(&self.waiting));
        !units.is_disjoint(&self.waiting)
    }

    /// True if the scenario's unit has had a result that it waits for.
    pub(super) fn has_result(&self, scenario: ScenarioIndex) -> bool {
        self.reported.contains(&self.units[scenario])
    }
}

/// Returns the probes of a scenario's conditions, of its databases, and of the parts of its service.
pub(super) fn probes_read_by(scenario: &ScenarioSettings, parts: &Parts) -> BTreeSet<ProbeName> {
    let of_reprotect = scenario.regions.iter().flat_map(|pair| &pair.reprotect_when);
    let conditions = scenario.requires.iter().chain(&scenario.unless).chain(of_reprotect).chain([&scenario.when]);
    let subjects = conditions.flat_map(Condition::subjects).map(|subject| &subject.probe);
    let databases = scenario.replication.iter().flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
    subjects.chain(databases).chain(parts.probes_of(&scenario.service)).cloned().collect()
}
