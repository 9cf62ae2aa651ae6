//! Ends the waits of one run for another. They all have one deadline: the other run is *held up* once every step that it
//! could work on is overdue (`observe::held_up`).
//!
//! | the run waits for | which is held up | and then |
//! |---|---|---|
//! | a fence, a resize or a rejoin of the same server | (a rejoin need not be) | that run is ended, and stays owed |
//! | a member that still prepares for a common step | and is down in every region | the step begins without it |
//! | a member that is to change a name or to promote a server for both | and is down in every region | this run does so |
//! | a member of a planned move whose health check has yet to pass | for half the RTO | the unit goes back, or the names move |
//! | another service that is to promote a database which both can do without | (it need not be) | the step fails, and a resize takes over |
//! | an aborted move that undoes its steps | at a target that is silent | that run ends (`undo`), and the decision sets right what is left |
//!
//! No step that the service needs is ever skipped for that. A run that goes on makes its own fences, and passes its own gates.

use crate::decide::context::Inputs;
use crate::decide::placement::choices::own_choice;
use crate::decide::placement::decision::can_turn_back;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::held_up::{FIRST_ACCEPTANCE, is_held_up, is_start_failing, open_steps};
use crate::decide::placement::service_state::{ACTIVE, MoveKind, MoveProgress, MoveStage};
use crate::decide::placement::situation::Phase;
use crate::decide::regions::stored::is_standby_run;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::{AbortCause, AdjustmentKind, EffectKind, Gate, Now, StopReason, Work};
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::guards::evaluate::{CheckContext, RunGuards};
use crate::run::state::driver::Driver;
use crate::run::steps::end::fail_step;
use crate::run::steps::retry::{is_optional, time_limit};
use crate::wording::endings::AbortReason;
use crate::wording::steps::StepFailure;

/// Returns the open steps that wait for no other run.
pub(super) fn free_steps(ledger: &Ledger, driver: &Driver, run: &RunLedger) -> impl Iterator<Item = StepIndex> {
    open_steps(run).filter(move |step| driver.waits_for(ledger, *step).is_none())
}

/// Ends the fence, the resize or the rejoin that keeps this step from bringing a service back. Returns true if it did.
///
/// The fence of a dead server tries for minutes, since it has nothing else to do, and the outage would last as long
/// (right.toml: "the way back does not wait"). The step still waits until that run has ended, and with it its
/// calls in flight. What it was for stays in the journal, so it starts again, this time behind the recovery.
pub(crate) fn displace_upkeep(cx: &mut RunContext<'_>, now: Now, driver: &Driver, index: StepIndex) -> bool {
    let (inputs, run) = (cx.inputs(), cx.journal.run(&driver.run));
    let Some((other, _)) = driver.waits_for(inputs.ledger, index) else { return false };
    if !is_standby_run(inputs, other) || other.abort.is_some() || !run.restores_service() {
        return false;
    }
    // A rejoin may take hours without being late.
    if !other.is_reprotect() && !is_held_up(inputs, now, other, open_steps(other)) {
        return false;
    }
    let reason = AbortReason::RecoveryFirst { service: &run.service }.to_string();
    // A resize that is superseded has not failed.
    let cause = if other.is_resize() { AbortCause::Superseded { reason } } else { AbortCause::GaveWay { reason } };
    abandon(cx, now, &other.id.clone(), cause)
}

/// Fails the promotion of an optional database that another service has not got to in time. Returns true if it did.
///
/// That service may have lost a database of its own in the target. This one would stay down for a cache that it can do
/// without (right.toml: "an optional part holds nobody").
pub(crate) fn give_up_optional_part(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let run = cx.journal.run(&driver.run);
    let Some((other, other_step)) = driver.waits_for(cx.journal.ledger(), index) else { return false };
    let terms = &run.plan.steps[index].terms;
    let is_due = terms.adjustment().is_some_and(|own| own.change == AdjustmentKind::Promote)
        && run.has_outage()
        && !run.is_resize()
        && !other.is_step_ready(other_step)
        && now.wall.since(run.ready_at(index)) >= time_limit(run, index);
    if is_due {
        let reason = StepFailure::HeldByRun(&other.id).to_string();
        fail_step(cx, now, driver, index, reason);
    }
    is_due
}

/// True if the rest of the unit need not wait for this member, because that is of no use to its clients either.
///
/// They are down, its run is held up, and no other region could serve them. If one could, the decision takes the whole
/// unit there, until an RTO is at stake or the move is final. A member that serves is always waited for: the name
/// would take its clients to a region where it does not work (right.toml: "a name is not held").
pub(super) fn is_given_up(inputs: Inputs<'_>, now: Now, driver: &Driver, run: &RunLedger) -> bool {
    if !run.restores_service() || !is_held_up(inputs, now, run, free_steps(inputs.ledger, driver, run)) {
        return false;
    }
    let Some(assessment) = assess(inputs.settings, inputs, now, &run.service) else { return false };
    let member = &assessment.member;
    let Some(current) = member.current_move().filter(|_| !member.serves(ACTIVE)) else { return false };
    let situation = &assessment.unit.situation;
    let is_too_late = situation.members.iter().any(|other| {
        other.outage.is_some_and(|outage| outage.is_late)
            || other
                .current_move()
                .is_some_and(|own| own.progress == MoveProgress::Overdue || own.stage == MoveStage::Routed)
    });
    // The fence of the move only hides the failure of the application for which it was started.
    let has_failed_there = |region| region == ACTIVE && current.kind == MoveKind::Lossless && member.outage.is_some();
    let is_of_no_use = |region| own_choice(member, region).obstacle.is_some() || has_failed_there(region);
    is_too_late
        || situation.ongoing.is_none_or(|ongoing| !matches!(ongoing.phase, Phase::Open(_)))
        || member.all().all(|region| region == current.to || is_of_no_use(region))
}

/// True if the member fails the gate before its traffic or cannot be started, and the decision could take the whole unit elsewhere.
pub(super) fn is_worth_turning_back(inputs: Inputs<'_>, now: Now, run: &RunLedger) -> bool {
    let Some(route) = run.steps_with(EffectKind::Route).last() else { return false };
    let fails = |guards: RunGuards<'_>| {
        guards.target_down(CheckContext::AtGate(now.mono)).is_some() && !guards.is_overruled(StopReason::TargetDown)
    };
    // In an outage, a health check that fails is not enough: the others are down too, and must not wait for it.
    let has_start_failed = run.step_indexes().any(|step| is_start_failing(run, step));
    run.abort.is_none()
        && (has_start_failed || RunGuards::new(inputs, now, run, route, Gate::BeforeTraffic).is_some_and(fails))
        && assess(inputs.settings, inputs, now, &run.service).is_some_and(|own| can_turn_back(&own.unit.situation))
}

/// True if a member of a planned move is not yet known to work in the target, and the unit could still go back.
///
/// The decision gives such a move up after half the RTO. The wait ends a little later in any case.
pub(super) fn is_yet_to_work(inputs: Inputs<'_>, now: Now, run: &RunLedger) -> bool {
    let Some((route, scenario)) = run.steps_with(EffectKind::Route).last().zip(inputs.decider.scenario(&run.scenario))
    else {
        return false;
    };
    let patience = scenario.rto.get() / 2 + FIRST_ACCEPTANCE * 2;
    run.abort.is_none()
        && !run.is_step_ready(route)
        && run.interrupted_at().is_none_or(|since| now.wall.since(since) < patience)
        && assess(inputs.settings, inputs, now, &run.service).is_some_and(|own| can_turn_back(&own.unit.situation))
}

/// True while the decision has not had its time to give up the move, since this step has been ready.
pub(super) fn awaits_decision(inputs: Inputs<'_>, now: Now, run: &RunLedger, step: StepIndex) -> bool {
    let confirm_for = inputs.decider.scenario(&run.scenario).map(|scenario| scenario.confirm_for.get());
    !run.is_step_ready(step)
        || now.wall.since(run.ready_at(step)) < confirm_for.unwrap_or_default() + FIRST_ACCEPTANCE * 2
}

/// True if the steps that hold up the run only bring up its own application, or are stopped because that fails. Any other may
/// be what makes a promotion safe, such as a required fence, so only a name moves without it.
pub(super) fn awaits_only_application(ledger: &Ledger, driver: &Driver, run: &RunLedger) -> bool {
    let is_stopped_for_it = |step: StepIndex| {
        is_optional(&run.plan.steps[step])
            && run.guard_stop(step).is_some_and(|stop| stop.reason == StopReason::TargetDown)
    };
    let others = free_steps(ledger, driver, run).filter(|step| !is_stopped_for_it(*step));
    others.map(|step| &run.plan.steps[step]).all(|step| match &step.work {
        Work::Action(spec) => {
            spec.effect == EffectKind::Scale
                && !step.terms.adjustment().is_some_and(|own| own.change == AdjustmentKind::Stop)
        }
        work => matches!(work, Work::VerifyProbe { .. }),
    })
}
