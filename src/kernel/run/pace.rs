//! Speeds up the probes that something is waiting for.

use std::collections::{BTreeSet, HashSet};

use crate::decide::decider::Decider;
use crate::detect::detector::Pace;
use crate::event::Effect;
use crate::journal::writer::Journal;
use crate::model::{CallId, ProbeName, Work};
use crate::run::Runs;
use crate::run::activity::{Activity, ActivityState};
use crate::run::driver::Driver;

impl Runs {
    pub(crate) fn set_paces(&mut self, decider: &mut Decider) {
        let awaited: HashSet<ProbeName> =
            self.drivers.iter().flat_map(|driver| decider.journal.awaited_probes(driver)).collect();
        for index in 0..decider.monitor.detectors().len() {
            let detector = decider.monitor.detector_at(index);
            let is_fast = detector.in_doubt() || awaited.contains(&detector.settings.name);
            decider.set_pace(index, is_fast);
        }
    }

    /// Runs a probe at its fast interval exactly while it is in doubt or a step waits for it. It also slows down when a
    /// tilt, a reload or the end of a run removes the reason.
    pub(crate) fn set_pace(&mut self, decider: &mut Decider, index: usize) {
        let detector = decider.monitor.detector_at(index);
        let is_waiting =
            |driver: &Driver| decider.journal.awaited_probes(driver).any(|probe| probe == detector.settings.name);
        let is_fast = detector.in_doubt() || self.drivers.iter().any(is_waiting);
        decider.set_pace(index, is_fast);
    }

    pub(crate) fn next_call_id(&mut self) -> CallId {
        self.next_call += 1;
        CallId(self.next_call)
    }
}

impl Decider {
    fn set_pace(&mut self, index: usize, fast: bool) {
        let pace = if fast { Pace::Fast } else { Pace::Normal };
        if self.monitor.set_pace(index, pace) {
            let probe = self.monitor.detector_at(index).settings.name.clone();
            self.journal.effects.push(Effect::Pace { probe, fast });
        }
    }
}

impl Journal {
    /// Returns the probes that a step waits for: in a `verify.probe`, a `when`, or a guard.
    fn awaited_probes(&self, driver: &Driver) -> impl Iterator<Item = ProbeName> {
        let is_waiting = |activity: &Activity| {
            matches!(activity.state, ActivityState::Unclear { .. } | ActivityState::Holding { .. })
        };
        let run = if driver.steps.iter().any(is_waiting) { self.ledger.runs.get(&driver.run) } else { None };
        let steps = run.into_iter().flat_map(|run| driver.steps.iter().zip(&run.plan.steps));
        let at_gates = driver.steps.iter().filter_map(|activity| activity.gate.as_ref());
        let step_probes = steps.flat_map(|(activity, step)| match (&activity.state, &step.work) {
            (ActivityState::Unclear { .. }, _) => step.terms.probes(),
            (ActivityState::Holding { .. }, Work::VerifyProbe { probe, .. }) => BTreeSet::from([probe.clone()]),
            _ => BTreeSet::new(),
        });
        step_probes.chain(at_gates.flat_map(|gate| gate.probes.iter().cloned()))
    }
}
