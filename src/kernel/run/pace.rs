//! Speeds up the probes that something is waiting for.

use std::collections::{BTreeSet, HashSet};

use crate::detect::detector::Pace;
use crate::event::Effect;
use crate::journal::state::ledger::Ledger;
use crate::model::{ProbeName, Work};
use crate::run::context::RunContext;
use crate::run::state::activity::{Activity, ActivityState};
use crate::run::state::driver::Driver;

pub(crate) fn set_paces(cx: &mut RunContext<'_>) {
    let awaited: HashSet<ProbeName> =
        cx.runs.drivers.iter().flat_map(|driver| awaited_probes(cx.journal.ledger(), driver)).collect();
    for index in 0..cx.monitor.detectors().len() {
        let detector = cx.monitor.detector_at(index);
        let is_fast = detector.in_doubt() || awaited.contains(&detector.settings.name);
        apply_pace(cx, index, is_fast);
    }
}

/// Runs a probe at its fast interval exactly while it is in doubt or a step waits for it. It also slows down when a
/// tilt, a reload or the end of a run removes the reason.
pub(crate) fn set_pace(cx: &mut RunContext<'_>, index: usize) {
    let detector = cx.monitor.detector_at(index);
    let is_waiting =
        |driver: &Driver| awaited_probes(cx.journal.ledger(), driver).any(|probe| probe == detector.settings.name);
    let is_fast = detector.in_doubt() || cx.runs.drivers.iter().any(is_waiting);
    apply_pace(cx, index, is_fast);
}

fn apply_pace(cx: &mut RunContext<'_>, index: usize, fast: bool) {
    let pace = if fast { Pace::Fast } else { Pace::Normal };
    if cx.monitor.set_pace(index, pace) {
        let probe = cx.monitor.detector_at(index).settings.name.clone();
        cx.effects.push(Effect::Pace { probe, fast });
    }
}

/// Returns the probes that a step waits for: in a `verify.probe`, a `when`, or a guard.
fn awaited_probes(ledger: &Ledger, driver: &Driver) -> impl Iterator<Item = ProbeName> {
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
