//! Records the changes of size that a move, a reprotect, a drain or a restore calls for.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::regions::all_active::{drains, is_drain, is_drained, sized_region};
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::AdjustmentKind::{Disconnect, Grow, Promote, Rejoin, Release, Shrink, Start, Stop};
use crate::model::{Adjustment, JournalEntry, Now, PendingResize, PlanName, RunId, RunResult, ServiceName, Settings};
use crate::notify::context::Emitter;

/// Edits the pending resizes of a service, and records them if they have changed.
fn update_resizes(
    cx: &mut DecideContext<'_>,
    now: Now,
    service: &ServiceName,
    edit: impl FnOnce(&mut Vec<PendingResize>),
) {
    let stored = cx.journal.ledger().resizes.get(service).map(Vec::as_slice).unwrap_or_default();
    let mut pending = stored.to_vec();
    edit(&mut pending);
    if pending != stored {
        nothing_depends_on(cx.commit(now, JournalEntry::ResizesChanged { service: service.clone(), pending }));
    }
}

/// Records resizes, each in the place of an earlier one of the same change and region.
pub(crate) fn store_resizes(
    cx: &mut DecideContext<'_>,
    now: Now,
    service: &ServiceName,
    resizes: impl IntoIterator<Item = PendingResize>,
) {
    update_resizes(cx, now, service, |pending| {
        for resize in resizes {
            match pending.iter_mut().find(|earlier| earlier.sizing == resize.sizing) {
                Some(earlier) => *earlier = resize,
                None => pending.push(resize),
            }
        }
    });
}

/// Records a resize, unless the same change of the same region is pending.
pub(crate) fn request_resize(cx: &mut DecideContext<'_>, now: Now, service: &ServiceName, resize: PendingResize) {
    update_resizes(cx, now, service, |pending| {
        if pending.iter().all(|earlier| earlier.sizing != resize.sizing) {
            pending.push(resize);
        }
    });
}

pub(crate) fn remove_resize(cx: &mut DecideContext<'_>, now: Now, service: &ServiceName, sizing: &Adjustment) {
    update_resizes(cx, now, service, |pending| pending.retain(|resize| resize.sizing != *sizing));
}

/// Returns the resize if the plan has steps for it.
fn from_plan(settings: &Settings, plan: Option<&PlanName>, sizing: Adjustment) -> Option<PendingResize> {
    let plan = settings.plan(plan?)?;
    plan.steps.iter().any(|step| step.terms.is_part_of(&sizing)).then(|| PendingResize::new(sizing, plan.name.clone()))
}

/// Records what a move along `direction` calls for, with the steps of `plan`. The move's own run may have done some of
/// it.
pub(crate) fn resize_after_move(
    cx: &mut DecideContext<'_>,
    now: Now,
    direction: Direction<'_>,
    plan: Option<&PlanName>,
) {
    let (settings, from, to) = (cx.settings, &direction.pair.from, &direction.pair.to);
    let reprotect = direction.reversed(settings, cx.inputs()).and_then(|back| back.pair.reprotect.as_ref());
    let resizes = [
        from_plan(settings, plan, Stop.in_region(from)),
        from_plan(settings, plan, Grow.in_region(to)),
        from_plan(settings, plan, Start.in_region(to)),
        from_plan(settings, reprotect, Shrink.in_region(from)),
        from_plan(settings, reprotect, Release.in_region(to)),
        from_plan(settings, reprotect, Disconnect.in_region(from)),
        from_plan(settings, plan, Promote.in_region(to)),
        from_plan(settings, reprotect, Rejoin.in_region(from)),
    ];
    store_resizes(cx, now, direction.service(), resizes.into_iter().flatten());
}

/// Records that pools must leave the direction's `to`, if the name of a database leads there outside a move. They keep
/// their connections when the name is set right.
pub(crate) fn track_stray_clients(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, pair) = (cx.inputs(), direction.pair);
    if Observed::new(inputs, now, direction).names().is_database_name_astray()
        && direction.active_move(inputs.ledger).is_none()
    {
        let disconnect = from_plan(cx.settings, pair.reprotect.as_ref(), Disconnect.in_region(&pair.to));
        disconnect.into_iter().for_each(|resize| request_resize(cx, now, direction.service(), resize));
    }
}

/// Records what a run that has ended leaves to do, and removes what it has done.
pub(crate) fn resize_after_run(cx: &mut DecideContext<'_>, now: Now, id: &RunId, result: RunResult) {
    let (inputs, run) = (cx.inputs(), cx.journal.run(id));
    if run.is_drill() || run.plan.steps.iter().all(|step| step.terms.adjustment().is_none()) {
        return;
    }
    let mut pending = inputs.ledger.resizes.get(&run.service).cloned().unwrap_or_default();
    let wanted = match (Direction::named(inputs.settings, inputs, &run.scenario), result) {
        (Some(direction), RunResult::Done) if run.is_reprotect() => {
            let changes = [Shrink, Rejoin].map(|change| change.in_region(&direction.pair.to)).into_iter();
            changes.filter_map(|sizing| from_plan(inputs.settings, Some(&run.plan.name), sizing)).collect()
        }
        (Some(direction), RunResult::Aborted) if direction.is_active(inputs.ledger) => {
            after_given_up_move(inputs, direction, run)
        }
        (None, RunResult::Done) if inputs.decider.scenario(&run.scenario).is_some_and(is_drain) => {
            // The shares have changed, so the wait for clients begins again.
            pending.retain(|resize| !resize.sizing.change.is_deferred());
            after_new_shares(inputs, run)
        }
        _ => Vec::new(),
    };
    for resize in wanted {
        if pending.iter().all(|earlier| earlier.sizing != resize.sizing) {
            pending.push(resize);
        }
    }
    pending.retain_mut(|resize| {
        let steps = run.sizing_steps(&resize.sizing);
        if steps.is_empty() || result == RunResult::Aborted {
            return true;
        }
        resize.failures += 1;
        resize.failed_at = Some(now.wall);
        !steps.iter().all(|step| run.is_done(*step))
    });
    let service = run.service.clone();
    update_resizes(cx, now, &service, |stored| *stored = pending);
}

/// Returns what brings the workloads of the active region back, after a move that was not undone.
fn after_given_up_move(inputs: Inputs<'_>, direction: Direction<'_>, run: &RunLedger) -> Vec<PendingResize> {
    let (active, target) = (&direction.pair.from, &direction.pair.to);
    let back = direction.reversed(inputs.settings, inputs).and_then(|back| back.scenario.plan.as_ref());
    let mut resizes = Vec::new();
    if run.may_have_resized(&Start.in_region(target)) {
        resizes.extend(from_plan(inputs.settings, back, Stop.in_region(target)));
    }
    if run.may_have_resized(&Stop.in_region(active)) {
        resizes.extend(from_plan(inputs.settings, back, Start.in_region(active)));
        resizes.extend(from_plan(inputs.settings, direction.pair.reprotect.as_ref(), Release.in_region(active)));
    }
    resizes
}

/// Returns what the serving regions need after a drain or a restore.
fn after_new_shares(inputs: Inputs<'_>, run: &RunLedger) -> Vec<PendingResize> {
    let drains = drains(inputs, &run.service);
    let from_any_restore = |sizing: Adjustment| {
        drains.iter().find_map(|drain| from_plan(inputs.settings, drain.failback.as_ref(), sizing.clone()))
    };
    let serving = drains.iter().filter(|drain| !is_drained(inputs, drain));
    let mut resizes = Vec::new();
    for region in serving.filter_map(|drain| sized_region(inputs, drain)) {
        resizes.extend(from_plan(inputs.settings, Some(&run.plan.name), Grow.in_region(&region)));
        if run.is_failback() {
            resizes.extend(from_any_restore(Shrink.in_region(&region)));
        }
        resizes.extend(from_any_restore(Release.in_region(&region)));
    }
    resizes
}
