//! Ends the run of a service, for the reason that the decision or an operator gives.

use std::time::Duration;

use crate::decide::placement::operation::Manner;
use crate::decide::regions::stored::{Direction, roles_after_move, store_roles};
use crate::decide::sizes::differences::compare_after_move;
use crate::journal::state::run::StepState;
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::{ScenarioIndex, StepIndex};
use crate::model::{AbortCause, JournalEntry, Now, RegionName, RunId, StepEnd};
use crate::notify::context::Emitter;
use crate::plan::router_check::is_router_check;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::placement::kept_target::KeptTarget;
use crate::wording::steps::Skip;

pub(super) fn end_run(cx: &mut RunContext<'_>, now: Now, id: RunId, cause: AbortCause, manner: Manner) {
    match manner {
        Manner::WhereItStands => dismiss(cx, now, &id, cause),
        Manner::Undoing => {
            nothing_depends_on(cx.commit(now, JournalEntry::RunAborting { run: id, cause, compensate: true }))
        }
        Manner::KeepingTarget(direction) => end_keeping_target(cx, now, direction, &id, cause),
        Manner::InTarget(direction) => end_in_target(cx, now, direction, &id, cause),
    }
}

fn end_keeping_target(cx: &mut RunContext<'_>, now: Now, direction: ScenarioIndex, id: &RunId, cause: AbortCause) {
    let direction = Direction::at(cx.settings, direction);
    let Some(target) = direction.and_then(|direction| KeptTarget::of_unit(cx, direction)) else { return };
    dismiss(cx, now, id, cause);
    drive(cx, now);
    nothing_depends_on(target.restore(cx, now));
}

fn end_in_target(cx: &mut RunContext<'_>, now: Now, direction: ScenarioIndex, id: &RunId, cause: AbortCause) {
    let Some(direction) = Direction::at(cx.settings, direction) else { return };
    let roles = roles_after_move(cx.inputs(), now, direction, Some(cx.journal.run(id)), &[]);
    dismiss(cx, now, id, cause);
    drive(cx, now);
    if !cx.journal.ledger().is_active(id) {
        compare_after_move(&mut cx.decide_context(), now, direction, direction.scenario.plan.as_ref());
        nothing_depends_on(store_roles(&mut cx.decide_context(), now, direction.service(), roles));
    }
}

/// Ends a run where it stands. A move that has recovered cannot be aborted, so its remaining steps are skipped.
pub(crate) fn dismiss(cx: &mut RunContext<'_>, now: Now, id: &RunId, cause: AbortCause) {
    let run = cx.journal.run(id);
    if run.has_moved_roles {
        let steps = run.step_indexes().filter(|step| !run.is_follow_up_task(*step)).collect();
        skip_steps(cx, now, id, steps, &Skip::RunDismissed(&cause));
    } else if run.abort.is_none() {
        nothing_depends_on(abandon(cx, now, id, cause));
    }
}

pub(super) fn skip_router_checks(cx: &mut RunContext<'_>, now: Now, id: &RunId, active: &RegionName) {
    let run = cx.journal.run(id);
    let checks = run.step_indexes().filter(|step| is_router_check(&run.plan.steps[*step])).collect();
    skip_steps(cx, now, id, checks, &Skip::NoClients { active });
}

/// Skips those of the steps that have not ended and are not sending their change.
fn skip_steps(cx: &mut RunContext<'_>, now: Now, id: &RunId, steps: Vec<StepIndex>, reason: &Skip<'_>) {
    for index in steps {
        let run = cx.journal.run(id);
        if !matches!(run.steps[index].state, StepState::Pending | StepState::Applied(_) | StepState::Parked { .. }) {
            continue;
        }
        let (step, end) = (run.plan.steps[index].name.clone(), StepEnd::Skipped { by: reason.to_string() });
        if !cx.commit(now, JournalEntry::StepEnded { run: id.clone(), step, end, took: Duration::ZERO }) {
            return;
        }
    }
}
