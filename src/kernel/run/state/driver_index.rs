//! Finds the runs that a probe result or a call outcome concerns, without visiting thousands of others.
//!
//! An evaluation may change every driver, so it discards the index, and the next input rebuilds it. The index lists
//! candidates: the caller checks each against the driver itself.

use std::collections::{BTreeSet, HashMap};

use crate::journal::state::ledger::Ledger;
use crate::model::{CallId, ProbeName, Work};
use crate::run::state::activity::{Activity, ActivityState};
use crate::run::state::driver::Driver;
use crate::run::state::precheck::Precheck;

/// Positions in the list of drivers.
#[derive(Debug, Default)]
pub(crate) struct DriverIndex {
    /// The number of drivers that are indexed. Those of later runs follow them.
    len: usize,
    by_call: HashMap<CallId, usize>,
    by_probe: HashMap<ProbeName, Vec<usize>>,
    /// The prechecks from old recordings, which do not name their probes.
    of_every_probe: Vec<usize>,
}

impl DriverIndex {
    /// Adds the drivers that are not indexed yet.
    pub(crate) fn update(&mut self, ledger: &Ledger, drivers: &[Driver]) -> &Self {
        for (position, driver) in drivers.iter().enumerate().skip(self.len) {
            self.add(ledger, position, driver);
        }
        self.len = drivers.len();
        self
    }

    /// Adds the calls and probes that a new or changed driver waits for.
    pub(crate) fn add(&mut self, ledger: &Ledger, position: usize, driver: &Driver) {
        let calls = driver.steps.iter().filter_map(|activity| match activity.state {
            ActivityState::Calling { call, .. } => Some(call),
            _ => None,
        });
        let undo = driver.undo.current.as_ref().and_then(|attempt| attempt.call).map(|(call, _)| call);
        self.by_call.extend(calls.chain(undo).map(|call| (call, position)));
        let prechecked = match &driver.precheck {
            Precheck::Running(attempt) => {
                if attempt.requested.is_empty() {
                    self.of_every_probe.push(position);
                }
                attempt.requested.as_slice()
            }
            Precheck::Passed { down, .. } => down.as_slice(),
            Precheck::Open | Precheck::Lost => &[],
        };
        for probe in prechecked.iter().cloned().chain(awaited_probes(ledger, driver)) {
            self.by_probe.entry(probe).or_default().push(position);
        }
    }

    pub(crate) fn of_call(&self, call: CallId) -> Option<usize> {
        self.by_call.get(&call).copied()
    }

    /// Returns the drivers that may wait for a probe. One can be listed more than once.
    pub(crate) fn of_probe(&self, probe: &ProbeName) -> impl Iterator<Item = usize> {
        self.by_probe.get(probe).into_iter().flatten().chain(&self.of_every_probe).copied()
    }
}

/// Returns the probes that a step waits for: in a `verify.probe`, a `when`, or a guard.
pub(crate) fn awaited_probes(ledger: &Ledger, driver: &Driver) -> impl Iterator<Item = ProbeName> {
    let is_waiting =
        |activity: &Activity| matches!(activity.state, ActivityState::Unclear { .. } | ActivityState::Holding { .. });
    let run = if driver.steps.iter().any(is_waiting) { ledger.runs.get(&driver.run) } else { None };
    let steps = run.into_iter().flat_map(|run| driver.steps.iter().zip(&run.plan.steps));
    let at_gates = driver.steps.iter().filter_map(|activity| activity.gate.as_ref());
    let step_probes = steps.flat_map(|(activity, step)| match (&activity.state, &step.work) {
        (ActivityState::Unclear { .. }, _) => step.terms.probes(),
        (ActivityState::Holding { .. }, Work::VerifyProbe { probe, .. }) => BTreeSet::from([probe.clone()]),
        _ => BTreeSet::new(),
    });
    step_probes.chain(at_gates.flat_map(|gate| gate.probes.iter().cloned()))
}
