//! Starts and stops processes outside a move. Each change is a resize, which gives way if the service moves.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::observe::parts::{doubled_process, start_of, stopped_processes};
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::Direction;
use crate::decide::sizes::differences::compare_probed;
use crate::model::{AdjustmentKind, Importance, Mode, Now};
use crate::wording::ServiceFact;

/// Maximum number of times that a region's processes are stopped within [`STOP_WINDOW`]. Whatever keeps starting them
/// has a reason, or will not stop.
const MAX_STOPS: usize = 3;
const STOP_WINDOW: Duration = Duration::from_hours(1);
/// The key under which a process in two regions pages once.
const DOUBLED: &str = "doubled_process";

/// Starts what is stopped in the active region. `directions` are the service's active directions.
pub(super) fn start_processes(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let Some(&first) = directions.first().filter(|first| blocking_window(cx.inputs(), first.scenario).is_none()) else {
        return;
    };
    let stopped = stopped_processes(cx.inputs(), now, directions);
    for start in Vec::from_iter(stopped.into_iter().map(|process| start_of(process, &first.pair.from))) {
        compare_probed(cx, now, first, &start);
    }
}

/// Stops or reports a process that runs in the direction's `to` beside the active region.
pub(super) fn stop_doubled_process(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, service, region) = (cx.inputs(), direction.service(), &direction.pair.to);
    let Some(probe) = doubled_process(inputs, now, direction).and_then(|process| process.probes.get(region)).cloned()
    else {
        cx.notifier.scenario_mut(direction.index).reasons.remove(DOUBLED);
        return;
    };
    let stop = AdjustmentKind::Stop.in_region(region);
    let is_handled = inputs.ledger.active_run_of(service).is_some_and(|run| !run.is_reprotect())
        || inputs.ledger.resizes.get(service).into_iter().flatten().any(|resize| resize.sizing == stop);
    if is_handled || blocking_window(inputs, direction.scenario).is_some() {
        return;
    }
    let lane = stop.run_key(service);
    let recent = inputs.ledger.runs.newest(None).take_while(|run| now.wall.since(run.started) < STOP_WINDOW);
    let stops = recent.filter(|run| run.service == lane && run.has_changes()).count();
    if stops < MAX_STOPS && effective_mode(inputs.settings, inputs.ledger, direction.scenario) == Mode::Auto {
        compare_probed(cx, now, direction, &stop);
    } else if cx.notifier.scenario_mut(direction.index).reasons.insert(Cow::Borrowed(DOUBLED)) {
        let fact = ServiceFact::ProcessRunsTwice { probe: &probe, active: &direction.pair.from, region };
        direction.notify(cx, now, Importance::Page, fact.of(service.as_str()));
    }
}
