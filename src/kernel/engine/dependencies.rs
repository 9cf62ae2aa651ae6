//! Tracks which scenarios depend on which probes, so that a changed verdict evaluates only its own scenarios.
//!
//! A scenario is *idle* if its condition is false and it has no incident, replication or flapping to follow. Nothing
//! but the verdicts in its condition can then change it: requirements, extent, correlation and service dependencies
//! matter only once there is an incident. Verdicts are compared by value, because votes are not all that changes
//! them: so do windows, anchors, witnesses, tilt and the expiry or renewal of a vote.
//!
//! A service with `regions` that is at rest is idle too. It depends on the probes of all its parts, and on what they
//! report beside their verdicts.

use std::collections::{BTreeMap, BTreeSet};

use crate::detect::monitor::Monitor;
use crate::engine::readers::probes_read_by;
use crate::model::indexes::ScenarioIndex;
use crate::model::{ExpectedState, Health, MonoTime, ProbeName, ServiceName, Settings};
use crate::plan::Parts;

/// The scenarios that an evaluation covers. Each variant includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// The unsettled scenarios of the units whose probes have repeated their results.
    #[default]
    Reported,
    /// All unsettled scenarios, after a record in the journal, a ballot or the outcome of a call.
    Unsettled,
    /// All but the idle scenarios whose verdicts are unchanged, after a changed vote or a timer.
    Affected,
    /// Every scenario, after a command, a reload or a change of leader.
    All,
}

/// A probe that conditions refer to.
#[derive(Debug, Default)]
struct Input {
    scenarios: Vec<ScenarioIndex>,
    /// True if a condition tests whether the probe is degraded.
    tests_degraded: bool,
    /// The verdict at the last refresh, and whether it was degraded.
    last: Option<(Health, bool)>,
    /// The scenarios of the services that the probe watches a part of.
    directions: Vec<ScenarioIndex>,
    /// The time of the probe's newest report at the last refresh, and whether it was in doubt.
    report: (Option<MonoTime>, bool),
}

/// The index from probes to the scenarios whose conditions refer to them.
#[derive(Debug)]
pub(super) struct Dependencies {
    /// By probe index.
    inputs: BTreeMap<usize, Input>,
    is_idle: Vec<bool>,
}

impl Dependencies {
    pub(super) fn new(settings: &Settings, monitor: &Monitor) -> Self {
        let mut inputs = BTreeMap::<_, Input>::new();
        // A watcher is skipped only while it is dormant, and it then ignores its probes.
        for (index, scenario) in
            ScenarioIndex::enumerate(&settings.scenarios).filter(|(_, s)| s.watches_after.is_none())
        {
            for subject in scenario.when.subjects() {
                let Some(probe) = monitor.index_of(&subject.probe) else { continue };
                let input = inputs.entry(probe).or_default();
                input.scenarios.push(index);
                input.tests_degraded |= subject.is == ExpectedState::Degraded;
            }
        }
        for (directions, probes) in services_with_regions(settings).into_values() {
            for probe in probes.iter().filter_map(|probe| monitor.index_of(probe)) {
                inputs.entry(probe).or_default().directions.extend(&directions);
            }
        }
        Self { inputs, is_idle: vec![false; settings.scenarios.len()] }
    }

    /// Reads the current verdicts. Scenarios that depend on a changed one are no longer idle.
    pub(super) fn refresh(&mut self, monitor: &Monitor, now: MonoTime) {
        for (&probe, input) in &mut self.inputs {
            let current =
                (monitor.verdict(probe, now).health(), input.tests_degraded && monitor.is_degraded(probe, now));
            if input.last.replace(current) != Some(current) {
                input.scenarios.iter().chain(&input.directions).for_each(|&scenario| self.is_idle[scenario] = false);
            }
            let detector = monitor.detector_at(probe);
            let report = (detector.facts_at, detector.in_doubt());
            if std::mem::replace(&mut input.report, report) != report {
                input.directions.iter().for_each(|&scenario| self.is_idle[scenario] = false);
            }
        }
    }

    pub(super) fn is_idle(&self, scenario: ScenarioIndex) -> bool {
        self.is_idle[scenario]
    }

    /// A scenario may be marked idle only if it was evaluated against the verdicts of the last [`Self::refresh`].
    pub(super) fn set_idle(&mut self, scenario: ScenarioIndex, is_idle: bool) {
        self.is_idle[scenario] = is_idle;
    }
}

/// Returns the scenarios of each service with `regions`, and the probes of all its parts.
fn services_with_regions(settings: &Settings) -> BTreeMap<&ServiceName, (Vec<ScenarioIndex>, BTreeSet<ProbeName>)> {
    let (parts, mut services) = (Parts::new(settings), BTreeMap::<_, (Vec<_>, BTreeSet<_>)>::new());
    for (index, scenario) in ScenarioIndex::enumerate(&settings.scenarios) {
        if scenario.regions.is_some() {
            let (directions, probes) = services.entry(&scenario.service).or_default();
            directions.push(index);
            probes.extend(probes_read_by(scenario, &parts));
        }
    }
    services
}
