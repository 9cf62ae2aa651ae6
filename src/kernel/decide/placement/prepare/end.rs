//! Prepares the end of a service's run: whether it may end now, with which cause, and what becomes of its changes.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::choices::Obstacle;
use crate::decide::placement::ending::Ending;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::held_up::open_steps;
use crate::decide::placement::observe::progress::arrived_member;
use crate::decide::placement::operation::{Manner, Operation};
use crate::decide::placement::service_state::{
    ACTIVE, Control, Database, Machines, MoveKind, MoveProgress, MoveStage, RegionId,
};
use crate::decide::policy::effective_mode;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::text::without_output;
use crate::model::{AbortCause, Applied, EffectKind, Mode, Now, Work};
use crate::plan::router_check::is_router_check;
use crate::wording::endings::AbortReason;

pub(super) fn end_run(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, ending: Ending) -> Option<Operation> {
    let run = inputs.ledger.active_run_of(assessment.service())?;
    if !may_end(inputs, now, assessment, run, ending) {
        return None;
    }
    let direction = || Some(assessment.direction(assessment.member.current_move()?.to).index);
    let manner = match ending {
        Ending::TargetRestarted => Manner::KeepingTarget(direction()?),
        Ending::FenceFailed if run.may_have_promoted() => Manner::KeepingTarget(direction()?),
        Ending::OnlyDatabasesArrived => Manner::InTarget(direction()?),
        _ if should_undo(assessment, run, ending) => Manner::Undoing,
        _ => Manner::WhereItStands,
    };
    Some(Operation::End { run: run.id.clone(), cause: cause(assessment, run, ending)?, manner })
}

/// False if what is to follow could not start either.
fn may_end(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, run: &RunLedger, ending: Ending) -> bool {
    let scenario = assessment.direction(ACTIVE).scenario;
    let is_admitted =
        |occasion| admit(inputs, now, Request { despite: Some(&run.id), ..Request::new(occasion, scenario) }).is_ok();
    match ending {
        // The end of a fence elsewhere makes the database unknown until its next probe. A rejoin may be the way out.
        Ending::ActiveIsDown if run.is_reprotect() => {
            !evidence(inputs, now, assessment.direction(ACTIVE)).is_source_about_to_confirm()
        }
        Ending::ActiveIsDown => true,
        // A member with databases of its own needs its run until that has promoted them.
        Ending::UnitMoves => assessment
            .member
            .current_move()
            .is_none_or(|current| arrived_member(inputs, now, assessment.direction(current.to)).is_some()),
        Ending::ActiveIsFenced => is_admitted(Occasion::LiftFence),
        Ending::TrafficIsAstray => is_admitted(Occasion::RestoreTraffic),
        Ending::SourceIsLost
        | Ending::SourceIsBack
        | Ending::OutOfTime
        | Ending::Overtaken
        | Ending::OtherServes(_) => !inputs.is_suspended(&run.id),
        // In another mode, the run is the only thing that sends the clients if the application comes up after all.
        Ending::OnlyDatabasesArrived => {
            !inputs.is_suspended(&run.id)
                && effective_mode(inputs.settings, inputs.ledger, scenario) == Mode::Auto
                && open_steps(run).all(|step| matches!(run.plan.steps[step].work, Work::VerifyProbe { .. }))
        }
        Ending::FenceFailed | Ending::TargetRestarted | Ending::BetterChoice(_) => {
            !inputs.is_suspended(&run.id) && effective_mode(inputs.settings, inputs.ledger, scenario) != Mode::AlertOnly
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
