//! Ends the run of a service, for the reason that the decision or an operator gives.

use std::time::Duration;

use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::choices::Obstacle;
use crate::decide::placement::ending::Ending;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::held_up::open_steps;
use crate::decide::placement::observe::progress::arrived_member;
use crate::decide::placement::service_state::{
    ACTIVE, Control, Database, Machines, MoveKind, MoveProgress, MoveStage, RegionId,
};
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::{Direction, roles_after_move, store_roles};
use crate::decide::sizes::differences::compare_after_move;
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::StepIndex;
use crate::model::text::without_output;
use crate::model::{AbortCause, Applied, EffectKind, JournalEntry, Mode, Now, RunId, StepEnd, Work};
use crate::notify::context::Emitter;
use crate::plan::router_check::is_router_check;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::placement::kept_target::KeptTarget;
use crate::wording::endings::AbortReason;
use crate::wording::steps::Skip;

pub(super) fn end_run(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, ending: Ending) {
    let Some(run) = cx.journal.ledger().active_run_of(assessment.service()) else { return };
    if !may_end(cx, now, assessment, run, ending) {
        return;
    }
    let Some(cause) = cause(assessment, run, ending) else { return };
    let id = run.id.clone();
    if ending == Ending::TargetRestarted || (ending == Ending::FenceFailed && run.may_have_promoted()) {
        end_keeping_target(cx, now, assessment, &id, cause);
    } else if ending == Ending::OnlyDatabasesArrived {
        end_in_target(cx, now, assessment, &id, cause);
    } else if should_undo(assessment, run, ending) {
        nothing_depends_on(cx.commit(now, JournalEntry::RunAborting { run: id, cause, compensate: true }));
    } else {
        dismiss(cx, now, &id, cause);
    }
}

/// Ends a move, so that the next one finds its target as it is.
fn end_keeping_target(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, id: &RunId, cause: AbortCause) {
    let direction = assessment.member.current_move().map(|current| assessment.direction(current.to).index);
    let direction = direction.and_then(|index| Direction::at(cx.settings, index));
    let Some(target) = direction.and_then(|direction| KeptTarget::of_unit(cx, direction)) else { return };
    dismiss(cx, now, id, cause);
    drive(cx, now);
    nothing_depends_on(target.restore(cx, now));
}

/// Ends a move, and makes its target the active region all the same.
fn end_in_target(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, id: &RunId, cause: AbortCause) {
    let Some(direction) = assessment.member.current_move().map(|current| assessment.direction(current.to)) else {
        return;
    };
    let roles = roles_after_move(cx.inputs(), now, direction, Some(cx.journal.run(id)), &[]);
    dismiss(cx, now, id, cause);
    drive(cx, now);
    if !cx.journal.ledger().is_active(id) {
        compare_after_move(&mut cx.decide_context(), now, direction, direction.scenario.plan.as_ref());
        nothing_depends_on(store_roles(&mut cx.decide_context(), now, direction.service(), roles));
    }
}

/// False if what is to follow could not start either.
fn may_end(cx: &RunContext<'_>, now: Now, assessment: &Assessment<'_>, run: &RunLedger, ending: Ending) -> bool {
    let scenario = assessment.direction(ACTIVE).scenario;
    let is_admitted = |occasion| {
        admit(cx.inputs(), now, Request { despite: Some(&run.id), ..Request::new(occasion, scenario) }).is_ok()
    };
    match ending {
        // The end of a fence elsewhere makes the database unknown until its next probe. A rejoin may be the way out.
        Ending::ActiveIsDown if run.is_reprotect() => {
            !evidence(cx.inputs(), now, assessment.direction(ACTIVE)).is_source_about_to_confirm()
        }
        Ending::ActiveIsDown => true,
        // A member with databases of its own needs its run until that has promoted them.
        Ending::UnitMoves => assessment
            .member
            .current_move()
            .is_none_or(|current| arrived_member(cx.inputs(), now, assessment.direction(current.to)).is_some()),
        Ending::ActiveIsFenced => is_admitted(Occasion::LiftFence),
        Ending::TrafficIsAstray => is_admitted(Occasion::RestoreTraffic),
        Ending::SourceIsLost
        | Ending::SourceIsBack
        | Ending::OutOfTime
        | Ending::Overtaken
        | Ending::OtherServes(_) => !cx.is_suspended(&run.id),
        // In another mode, the run is the only thing that sends the clients if the application comes up after all.
        Ending::OnlyDatabasesArrived => {
            !cx.is_suspended(&run.id)
                && effective_mode(cx.settings, cx.journal.ledger(), scenario) == Mode::Auto
                && open_steps(run).all(|step| matches!(run.plan.steps[step].work, Work::VerifyProbe { .. }))
        }
        Ending::FenceFailed | Ending::TargetRestarted | Ending::BetterChoice(_) => {
            !cx.is_suspended(&run.id) && effective_mode(cx.settings, cx.journal.ledger(), scenario) != Mode::AlertOnly
        }
    }
}

fn cause(assessment: &Assessment<'_>, run: &RunLedger, ending: Ending) -> Option<AbortCause> {
    let active = assessment.name(ACTIVE);
    let to = assessment.member.current_move().map(|current| current.to);
    let gave_way = |reason: AbortReason<'_>| Some(AbortCause::GaveWay { reason: reason.to_string() });
    let given_up = |reason: AbortReason<'_>| {
        let step = run.step_indexes().filter(|step| run.is_step_ready(*step) && !run.steps[*step].is_finished()).last();
        Some(run.given_up_at(step?, reason.to_string()))
    };
    match ending {
        Ending::ActiveIsDown => gave_way(AbortReason::ActiveIsDown { active }),
        Ending::ActiveIsFenced => gave_way(AbortReason::ActiveIsFenced { active }),
        Ending::TrafficIsAstray => gave_way(AbortReason::TrafficIsAstray { active }),
        Ending::UnitMoves | Ending::OnlyDatabasesArrived if to.is_some() => Some(AbortCause::Superseded {
            reason: AbortReason::CannotFinish { target: assessment.name(to?) }.to_string(),
        }),
        Ending::UnitMoves | Ending::OnlyDatabasesArrived => gave_way(AbortReason::UnitMoves),
        Ending::Overtaken => gave_way(AbortReason::Overtaken { active, target: assessment.name(to?) }),
        Ending::OtherServes(region) => gave_way(AbortReason::MovedByOthers { to: assessment.name(region) }),
        Ending::SourceIsLost => given_up(AbortReason::SourceIsLost { active }),
        Ending::OutOfTime => given_up(AbortReason::OutOfTime),
        Ending::SourceIsBack => {
            Some(AbortCause::Superseded { reason: AbortReason::SourceIsBack { active }.to_string() })
        }
        Ending::TargetRestarted => Some(AbortCause::Superseded {
            reason: AbortReason::TargetRestarted { target: assessment.name(to?) }.to_string(),
        }),
        Ending::FenceFailed | Ending::BetterChoice(_) => {
            Some(AbortCause::Superseded { reason: obstacle(assessment, run, to?).to_string() })
        }
    }
}

fn obstacle<'a>(assessment: &'a Assessment<'_>, run: &'a RunLedger, to: RegionId) -> AbortReason<'a> {
    let (member, target) = (&assessment.member, assessment.name(to));
    match assessment.decision.choice(to).obstacle {
        _ if member[to].database == Database::Down => AbortReason::TargetIsLost { target },
        Some(Obstacle::Router) => AbortReason::RouterFails { target, error: router_error(run) },
        _ if member.serves(ACTIVE) => AbortReason::ActiveServesAgain { active: assessment.name(ACTIVE) },
        _ => AbortReason::CannotFinish { target },
    }
}

/// Returns what the router has answered to the run's last call.
fn router_error(run: &RunLedger) -> Option<&str> {
    let checks = run.step_indexes().filter(|step| is_router_check(&run.plan.steps[*step]));
    checks.chain(run.steps_with(EffectKind::Route)).find_map(|step| match &run.steps[step].state {
        StepState::Applied(Applied::Refused { reason, .. } | Applied::Unknown { reason })
        | StepState::Parked { reason } => Some(without_output(reason)),
        _ => None,
    })
}

/// Undoing a step in a lost region takes minutes, which only a service that serves can afford. A switchover undoes its
/// fence first.
fn should_undo(assessment: &Assessment<'_>, run: &RunLedger, ending: Ending) -> bool {
    let member = &assessment.member;
    let Some(current) = member.current_move().filter(|current| current.stage < MoveStage::Promoted) else {
        return false;
    };
    let is_planned = current.kind == MoveKind::Planned;
    run.can_be_undone()
        && member.control == Control::Ours
        && match ending {
            // The decision lifts the fence if that server returns.
            Ending::SourceIsLost if current.progress == MoveProgress::SourceLost => false,
            // The fence is lifted, in case the failover is blocked. Growth alone stays, because the failover needs it.
            Ending::SourceIsLost | Ending::OutOfTime => run.has_begun_move(),
            Ending::ActiveIsDown => is_planned,
            // A process that it has started would keep the one in the active region from being started.
            _ if member[ACTIVE].machines == Machines::Answer && !member[current.to].is_silent() => true,
            _ => member.serves(ACTIVE) || (is_planned && member[ACTIVE].database.answers()),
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

pub(super) fn skip_router_checks(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let run = cx.journal.ledger().active_run_of(assessment.service());
    let Some(run) = run.filter(|run| run.abort.is_none()) else { return };
    let checks = run.step_indexes().filter(|step| is_router_check(&run.plan.steps[*step])).collect();
    let reason = Skip::NoClients { active: assessment.name(ACTIVE) };
    skip_steps(cx, now, &run.id.clone(), checks, &reason);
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
