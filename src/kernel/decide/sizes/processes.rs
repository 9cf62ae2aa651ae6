//! Starts and stops processes outside a move. Each change is a resize, which gives way if the service moves.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::parts::{start_of, stopped_processes, stray_process};
use crate::decide::placement::service_state::{ACTIVE, Answer, Application, OutageStage, RegionId, ServiceState};
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::Direction;
use crate::decide::sizes::differences::compare_probed;
use crate::model::{AdjustmentKind, Importance, Mode, Now, Truth};
use crate::wording::ServiceFact;

/// Maximum number of times that a region's processes are stopped within [`STOP_WINDOW`]. Whatever keeps starting them
/// has a reason, or will not stop.
const MAX_STOPS: usize = 3;
const STOP_WINDOW: Duration = Duration::from_hours(1);
/// The key under which a process in two regions pages once.
const DOUBLED: &str = "doubled_process";

/// Starts what is stopped in the active region. `directions` are the service's active directions.
pub(crate) fn start_processes(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let Some(&first) = directions.first().filter(|first| blocking_window(cx.inputs(), first.scenario).is_none()) else {
        return;
    };
    let stopped = stopped_processes(cx.inputs(), now, directions);
    for start in Vec::from_iter(stopped.into_iter().map(|process| start_of(process, &first.pair.from))) {
        compare_probed(cx, now, first, &start);
    }
}

/// True if a process that runs only in this standby would be in the way of the repair.
///
/// After a reboot, a unit may start where it was first installed, and not where the service runs. It cannot serve from
/// a standby's database, and it keeps its twin from being started. Until the outage is confirmed, this may be the first
/// half of a move by hand; and where the standby's application is healthy, a switchover is the way out.
fn is_start_blocked(member: &ServiceState, standby: RegionId) -> bool {
    member.outage.is_some_and(|outage| outage.stage == OutageStage::Confirmed && outage.answer == Answer::None)
        && member[ACTIVE].database.can_serve()
        && member.has_clients(ACTIVE)
        && member[standby].application != Application::Up
}

/// Stops or reports a process that belongs in the active region, and runs in the `standby`.
pub(crate) fn stop_stray_process(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>, standby: RegionId) {
    let (member, direction) = (&assessment.member, assessment.direction(standby));
    let (inputs, service, region) = (cx.inputs(), direction.service(), &direction.pair.to);
    let doubled = stray_process(inputs, now, direction, Truth::True);
    let is_misplaced =
        is_start_blocked(member, standby) && stray_process(inputs, now, direction, Truth::False).is_some();
    let doubled = doubled.and_then(|process| process.probes.get(region)).cloned();
    if doubled.is_none() && !is_misplaced {
        cx.notifier.scenario_mut(direction.index).reasons.remove(DOUBLED);
        return;
    }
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
    } else if let Some(probe) = doubled
        && cx.notifier.scenario_mut(direction.index).reasons.insert(Cow::Borrowed(DOUBLED))
    {
        let fact = ServiceFact::ProcessRunsTwice { probe: &probe, active: &direction.pair.from, region };
        direction.notify(cx, now, Importance::Page, fact.of(service.as_str()));
    }
}
