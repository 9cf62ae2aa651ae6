//! Speeds up the probes that something is waiting for.

use std::collections::HashSet;

use crate::detect::detector::Pace;
use crate::event::EngineEffect;
use crate::model::ProbeName;
use crate::run::context::RunContext;
use crate::run::state::driver_index::awaited_probes;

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
    let (ledger, name, drivers) = (cx.journal.ledger(), &detector.settings.name, &cx.runs.drivers);
    let is_waiting = |position: usize| awaited_probes(ledger, &drivers[position]).any(|probe| probe == *name);
    let is_fast = detector.in_doubt() || cx.runs.index.update(ledger, drivers).of_probe(name).any(is_waiting);
    apply_pace(cx, index, is_fast);
}

fn apply_pace(cx: &mut RunContext<'_>, index: usize, fast: bool) {
    let pace = if fast { Pace::Fast } else { Pace::Normal };
    if cx.monitor.set_pace(index, pace) {
        let probe = cx.monitor.detector_at(index).settings.name.clone();
        cx.effects.push(EngineEffect::Pace { probe, fast });
    }
}
