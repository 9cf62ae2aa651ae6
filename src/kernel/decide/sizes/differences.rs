//! Compares the parts of a service with their wanted state, and keeps those that may differ in the journal.
//!
//! Processes and names have probes. A size is read only by the steps that set it, and only until one has found it in
//! place: what an autoscaler or a person makes of it later is left alone.

use crate::decide::context::DecideContext;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::regions::all_active::is_drain;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::decide::sizes::wanted;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::AdjustmentKind::{Disconnect, Grow, Promote, Rejoin, Release, Shrink, Start, Stop};
use crate::model::{Adjustment, JournalEntry, Now, PendingResize, PlanName, RunId, RunResult, ServiceName};
use crate::notify::context::Emitter;

/// What is known about a part, beside its wanted state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Seen {
    NothingNew,
    /// Its wanted state is new, so earlier attempts and waits no longer count.
    NotYet,
    OutOfPlace,
    /// A step has failed to put it in place.
    Failed,
    InPlace,
}

fn compare(
    differences: &mut Vec<PendingResize>,
    now: Now,
    wanted: Vec<PendingResize>,
    seen: impl Fn(&Adjustment) -> Seen,
) {
    for part in wanted {
        let known = differences.iter().position(|known| known.sizing == part.sizing);
        match (seen(&part.sizing), known) {
            (Seen::NotYet, Some(index)) => differences[index] = part,
            (Seen::NotYet | Seen::OutOfPlace, None) => differences.push(part),
            (Seen::Failed, Some(index)) => {
                differences[index].failures += 1;
                differences[index].failed_at = Some(now.wall);
            }
            (Seen::InPlace, Some(index)) => drop(differences.remove(index)),
            (Seen::NothingNew, _) | (Seen::OutOfPlace, Some(_)) | (Seen::Failed | Seen::InPlace, None) => {}
        }
    }
}

/// Edits the differences of a service, and records them if they have changed.
fn update(cx: &mut DecideContext<'_>, now: Now, service: &ServiceName, edit: impl FnOnce(&mut Vec<PendingResize>)) {
    let stored = cx.journal.ledger().resizes.get(service).map(Vec::as_slice).unwrap_or_default();
    let mut pending = stored.to_vec();
    edit(&mut pending);
    if pending != stored {
        nothing_depends_on(cx.commit(now, JournalEntry::ResizesChanged { service: service.clone(), pending }));
    }
}

/// Records the attempts and the waits of a known difference.
pub(crate) fn store_progress(cx: &mut DecideContext<'_>, now: Now, service: &ServiceName, resize: PendingResize) {
    update(cx, now, service, |differences| {
        if let Some(known) = differences.iter_mut().find(|known| known.sizing == resize.sizing) {
            *known = resize;
        }
    });
}

pub(crate) fn remove_difference(cx: &mut DecideContext<'_>, now: Now, service: &ServiceName, sizing: &Adjustment) {
    update(cx, now, service, |differences| differences.retain(|known| known.sizing != *sizing));
}

/// The service has moved along `direction`, so all parts of both regions must be read, with the steps of `plan`.
pub(crate) fn compare_after_move(
    cx: &mut DecideContext<'_>,
    now: Now,
    direction: Direction<'_>,
    plan: Option<&PlanName>,
) {
    let inputs = cx.inputs();
    let mut wanted = wanted::with_one_active(inputs, direction, plan);
    // A rejoin that a third region still awaits has another source now.
    let directions = inputs
        .decider
        .directions_of(direction.service())
        .iter()
        .filter_map(|index| Direction::at(inputs.settings, *index));
    for inbound in directions.filter(|other| other.pair.to == direction.pair.to && other.index != direction.index) {
        let rejoin = Rejoin.in_region(&inbound.pair.from);
        if inputs.ledger.resizes.get(direction.service()).into_iter().flatten().any(|known| known.sizing == rejoin) {
            wanted.extend(
                wanted::with_one_active(inputs, inbound, None).into_iter().filter(|part| part.sizing == rejoin),
            );
        }
    }
    update(cx, now, direction.service(), |differences| compare(differences, now, wanted, |_| Seen::NotYet));
}

/// A probe shows that a part in one of the regions of this active direction needs a change.
pub(crate) fn compare_probed(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>, needed: &Adjustment) {
    let Some(inbound) = direction.reversed(cx.settings, cx.inputs()) else { return };
    let wanted = wanted::with_one_active(cx.inputs(), inbound, inbound.pair.switchover.as_ref());
    let seen = |part: &Adjustment| if part == needed { Seen::OutOfPlace } else { Seen::NothingNew };
    update(cx, now, direction.service(), |differences| compare(differences, now, wanted, seen));
}

/// Pools must leave the direction's `to` if the name of a database leads there outside a move. They keep their
/// connections when the name is set right.
pub(crate) fn track_stray_clients(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let inputs = cx.inputs();
    if evidence(inputs, now, direction).is_database_name_astray && direction.active_move(inputs.ledger).is_none() {
        compare_probed(cx, now, direction, &Disconnect.in_region(&direction.pair.to));
    }
}

/// Takes in what the steps of a run that has ended have seen and changed.
pub(crate) fn compare_after_run(cx: &mut DecideContext<'_>, now: Now, id: &RunId, result: RunResult) {
    let (inputs, run) = (cx.inputs(), cx.journal.run(id));
    if run.is_drill() || run.plan.steps.iter().all(|step| step.terms.adjustment().is_none()) {
        return;
    }
    let mut differences = inputs.ledger.resizes.get(&run.service).cloned().unwrap_or_default();
    if result == RunResult::Done && inputs.decider.scenario(&run.scenario).is_some_and(is_drain) {
        // The shares have changed, so the wait for clients begins again.
        differences.retain(|known| !known.sizing.change.is_deferred());
        compare(&mut differences, now, wanted::with_all_active(inputs, run), |_| Seen::OutOfPlace);
    }
    let mut parts = differences.clone();
    for direction in active_directions(inputs.settings, inputs, &run.service) {
        let Some(inbound) = direction.reversed(inputs.settings, inputs) else { continue };
        let mut wanted = wanted::with_one_active(inputs, inbound, inbound.scenario.plan.as_ref());
        wanted.retain(|part| parts.iter().all(|known| known.sizing != part.sizing));
        parts.extend(wanted);
    }
    compare(&mut differences, now, parts, |part| seen_by(run, result, part));
    update(cx, now, &run.service.clone(), |stored| *stored = differences);
}

fn seen_by(run: &RunLedger, result: RunResult, part: &Adjustment) -> Seen {
    let steps = run.sizing_steps(part);
    // A region that has rejoined may have come back in any state.
    let has_rejoined = run.is_reprotect()
        && matches!(part.change, Shrink | Rejoin)
        && run.plan.steps.iter().any(|step| step.terms.is_part_of(part));
    match result {
        RunResult::Aborted if opposite(part).is_some_and(|opposite| run.may_have_resized(&opposite)) => {
            Seen::OutOfPlace
        }
        RunResult::Aborted => Seen::NothingNew,
        RunResult::Done if has_rejoined => Seen::OutOfPlace,
        RunResult::Done if steps.is_empty() => Seen::NothingNew,
        RunResult::Done if steps.iter().all(|step| run.is_done(*step)) => Seen::InPlace,
        RunResult::Done => Seen::Failed,
    }
}

/// Returns the change with which a move takes a part out of this state.
fn opposite(part: &Adjustment) -> Option<Adjustment> {
    let change = match part.change {
        // The start that follows raises the autoscaler's limits.
        Start | Release => Stop,
        Stop => Start,
        Shrink => Grow,
        Grow | Disconnect | Promote | Rejoin => return None,
    };
    Some(change.in_region(&part.region))
}
