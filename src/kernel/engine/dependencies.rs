//! Tracks which scenarios depend on which probes, so that a changed verdict evaluates only its own scenarios.
//!
//! A scenario is *idle* if its condition is false and it has no incident, replication or flapping to follow. Nothing
//! but the verdicts in its condition can then change it: requirements, extent, correlation and service dependencies
//! matter only once there is an incident. Verdicts are compared by value, because votes are not all that changes
//! them: so do windows, anchors, witnesses, tilt and the expiry or renewal of a vote.

use std::collections::BTreeMap;

use crate::detect::monitor::Monitor;
use crate::model::indexes::ScenarioIndex;
use crate::model::{ExpectedState, Health, MonoTime, Settings};

/// The scenarios that an evaluation covers. Each variant includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// The unsettled scenarios, after a renewed vote or the outcome of a call.
    #[default]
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
        Self { inputs, is_idle: vec![false; settings.scenarios.len()] }
    }

    /// Reads the current verdicts. Scenarios that depend on a changed one are no longer idle.
    pub(super) fn refresh(&mut self, monitor: &Monitor, now: MonoTime) {
        for (&probe, input) in &mut self.inputs {
            let current =
                (monitor.verdict(probe, now).health(), input.tests_degraded && monitor.is_degraded(probe, now));
            if input.last.replace(current) != Some(current) {
                input.scenarios.iter().for_each(|&scenario| self.is_idle[scenario] = false);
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
