//! What has failed in the active region, and whether a move can help with that (S18).
//!
//! | the databases | the standby's application | the move |
//! |---|---|---|
//! | are lost | is healthy, or cannot be checked yet | a failover |
//! | work, and feed the standby | is healthy | a switchover, which loses nothing |
//! | work, without proof that they feed it | is healthy | a failover, which fences them first |
//! | work | is not seen to be healthy | one of these two, if an approver says so |
//! | there are none, and the machines answer | did not come up at the last attempt | a failover, if an approver says so |
//!
//! A standby whose application runs and fails its check is a matter for the guard on `requires`.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::parts::machines;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::{Database, Machines};
use crate::decide::policy::{decide_by, plan_duration, time_to_decide};
use crate::decide::regions::stored::{Direction, last_run_end};
use crate::detect::detector::Detector;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::{ScenarioIndex, StepIndex};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{
    AdjustmentKind, Applied, Arguments, EffectKind, Health, MonoTime, Now, Plan, Purpose, Requester, Role,
    ScenarioSettings, StepEnd, Truth, Verdict,
};
use crate::plan::application::{application_probes, grow_beside_promotion};
use crate::wording::placement::UnprovenBenefit;

/// The time by which a switchover may delay the recovery even if the RTO leaves none.
pub(crate) const MIN_SWITCHOVER_TIME: Duration = Duration::from_secs(30);

/// Minimum time that both databases get to settle after a switchover was undone.
const MIN_SETTLING_TIME: Duration = Duration::from_secs(10);

/// Returns the time of the incident's first failed observation, unaffected by wall-clock jumps.
pub(crate) fn outage_start(inputs: Inputs<'_>, now: Now, incident: &Incident) -> MonoTime {
    now.mono.minus(inputs.times.since_outage(&incident.id, now.mono).unwrap_or_default())
}

pub(crate) fn has_given_up_switchover(ledger: &Ledger, incident: &Incident) -> bool {
    incident.run.is_some() && ledger.runs_of(&incident.id).any(RunLedger::is_given_up_switchover)
}

/// Returns the earliest time for the failover after a switchover whose fence was lifted. That may restart the primary
/// and begin a new history, so what was observed before says nothing about the loss.
pub(crate) fn settled_at(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Option<MonoTime> {
    let run = inputs.ledger.newest_run_of(inputs.ledger.open_incident(&scenario.name)?)?;
    let is_lifted = |step: StepIndex| matches!(run.steps[step].state, StepState::Undone(Applied::Accepted { .. }));
    if !run.is_given_up_switchover() || !run.steps_with(EffectKind::Fence).any(is_lifted) {
        return None;
    }
    Some(last_run_end(inputs, now, &scenario.service)? + scenario.confirm_for.get().max(MIN_SETTLING_TIME))
}

/// Returns the earliest time for the next move away from a failed application. That wait ends by itself.
pub(crate) fn next_try_at(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Option<MonoTime> {
    let direction = Direction::at(inputs.settings, index)?;
    let incident = inputs.ledger.open_incident(&direction.scenario.name)?;
    if !is_application_failure(inputs, now, direction, incident) {
        return None;
    }
    end_of_pause(inputs, now, direction, incident).max(end_of_first_start(inputs, now, direction, incident))
}

/// Returns the time until which an application may still come up where its unit has failed over.
///
/// It may only be slow. A further move would interrupt the other members, and begin its start anew. So without a standby
/// that is seen to be healthy, it gets as long as a service alone: until the last moment at which another move, and the
/// caches of resolvers, meet the RTO. A step that has run into its timeout has had its time.
fn end_of_first_start(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, incident: &Incident) -> Option<MonoTime> {
    // People must hear at once that the standby needs a reprotect, which harms no start.
    let awaits_reprotect = inputs.ledger.active_run_of(direction.service()).is_none()
        && Observed::new(inputs, now, direction).target() == Database::Standby
        && !Observed::new(inputs, now, direction).target_follows();
    if is_standby_healthy(inputs, now, direction) || awaits_reprotect {
        return None;
    }
    let has_given_up_start =
        |run: &RunLedger| run.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. }));
    let failover = failed_move(inputs, direction, incident)
        .filter(|run| !run.is_switchover() && run.has_outage() && !has_given_up_start(run))?;
    let last_moment = decide_by(inputs.settings, inputs.ledger, direction.scenario, failover.outage_start);
    Some(now.mono_of(last_moment.minus(inputs.decider.cache_time(direction.scenario.plan.as_ref()?))))
}

/// Returns the end of the pause that follows two moves in vain.
///
/// A switchover interrupts the members that work, and a move whose fence fails interrupts the databases that it did fence.
/// A third would probably fail like the others, so it is neither started nor asked for until half an RTO has passed
/// (right.toml: "again and again"). An order is not held, nor a failover after the loss of a database.
fn end_of_pause(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, incident: &Incident) -> Option<MonoTime> {
    let (service, rto) = (direction.service(), direction.scenario.rto.get());
    // Any wait is over by then, and the runs of all services need not be read.
    last_run_end(inputs, now, service).filter(|at| now.mono < *at + rto / 2)?;
    let recent = inputs.ledger.runs.newest(None).take_while(|run| now.wall.since(run.started) < rto.saturating_mul(3));
    let mut moves = recent.filter(|run| run.service == *service && !run.is_reprotect() && !run.is_reinstatement());
    let (last, earlier) = (moves.next()?, moves.next()?);
    let (_, ended) = last.ended.filter(|_| last.is_superseded())?;
    let has_interrupted_unit = |run: &RunLedger| {
        run.is_outage_switchover() && run.has_begun_move() && !inputs.decider.units().group_of(service).is_empty()
    };
    let has_failed_fence = |run: &RunLedger| {
        let has_failed = |fence: StepIndex| matches!(run.steps[fence].state, StepState::Ended(StepEnd::Failed { .. }));
        run.incident.as_ref() == Some(&incident.id) && run.steps_with(EffectKind::Fence).any(has_failed)
    };
    // A fence that was too slow may take effect after its run. The move is then the only way to take writes again.
    let is_fenced_late = Observed::new(inputs, now, direction).source() == Database::Fenced
        && inputs.ledger.roles.get(service).is_none_or(|roles| roles.fenced_by.is_none());
    let were_in_vain = (has_interrupted_unit(&last) && has_interrupted_unit(&earlier))
        || (!is_fenced_late
            && has_failed_fence(&last)
            && (has_failed_fence(&earlier) || earlier.is_given_up_switchover()));
    // A region that has not had its try is no repetition.
    let is_known = |run: &RunLedger| {
        let way = Direction::named(inputs.settings, inputs, &run.scenario);
        way.is_some_and(|way| [&way.pair.from, &way.pair.to].contains(&&direction.pair.to))
    };
    (were_in_vain && (is_known(&last) || is_known(&earlier))).then(|| now.mono_of(ended) + rto / 2)
}

/// True if every database of the active region has been seen working since the outage began.
pub(crate) fn is_application_failure(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    incident: &Incident,
) -> bool {
    let (observed, began) = (Observed::new(inputs, now, direction), outage_start(inputs, now, incident));
    let is_working = |source: &Detector| {
        let is_up = source.health() == Some(Health::Up) && source.is_fresh(now.mono) && source.facts_at >= Some(began);
        // The fence of an abandoned switchover is ours, and shows until the next probe.
        let takes_writes = !source.is_fenced() || has_given_up_switchover(inputs.ledger, incident);
        // A provider's API may report a lost server as available. Only a probe that reads log positions has logged in.
        let is_proved = !source.log_history.is_empty() || observed.targets().all(is_streaming);
        is_up && source.role() == Some(Role::Primary) && takes_writes && is_proved
    };
    observed.sources().next().is_some() && observed.sources().all(is_working)
}

fn is_streaming(standby: &Detector) -> bool {
    standby.facts.as_ref().is_some_and(|facts| facts.streaming != Some(false))
}

/// True if the standby's application passes its health check, or else the check that the active region fails.
fn is_standby_healthy(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    if is_caused(Harm::SameFaultIgnored) {
        return true;
    }
    let probes = application_probes(inputs.settings, direction.scenario);
    if probes.is_empty() {
        let back = direction.reversed(inputs.settings, inputs);
        return back.is_some_and(|back| inputs.monitor.truth(&back.scenario.when, now.mono) == Truth::False);
    }
    let mut indexes = probes.into_iter().map(|probe| inputs.monitor.index_of(probe));
    indexes.all(|index| index.is_some_and(|index| inputs.monitor.verdict(index, now.mono) == Verdict::Up))
}

/// Returns why only an approver may move the service: its region is there, and nothing speaks for the standby.
pub(crate) fn unproven_benefit(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Option<UnprovenBenefit> {
    let direction = Direction::at(inputs.settings, index)?;
    let incident = inputs.ledger.open_incident(&direction.scenario.name)?;
    let (active, standby) = (direction.pair.from.clone(), direction.pair.to.clone());
    let doubt = if is_application_failure(inputs, now, direction, incident) {
        UnprovenBenefit::DatabaseWorks { active, standby }
    } else if has_failed_in_target(inputs, now, direction, incident) {
        UnprovenBenefit::HasFailedThere { active, standby }
    } else {
        return None;
    };
    (!is_standby_healthy(inputs, now, direction) && failed_move(inputs, direction, incident).is_none()).then_some(doubt)
}

/// True if a move of this outage has started the application in the direction's `to`, and was given up before it got to the
/// traffic. Each further attempt would stop the application in `from` again, where it may serve in spite of its health check.
///
/// The machines in `from` must answer. Only a process has a probe for that. For other compute, that move's stop shows it,
/// for as long as the health check there still gets an answer.
fn has_failed_in_target(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, incident: &Incident) -> bool {
    if incident.run.is_none() || !direction.scenario.replication.is_empty() {
        return false;
    }
    let (from, to) = (&direction.pair.from, &direction.pair.to);
    let has_failed = |run: &RunLedger| {
        let was_sent = |step: StepIndex| run.steps[step].attempts > 0;
        let do_machines_answer = match machines(inputs, now, direction, from) {
            Machines::Answer => true,
            Machines::Silent => false,
            Machines::Unobserved => {
                run.has_resized(&AdjustmentKind::Stop.in_region(from))
                    && !Observed::new(inputs, now, direction).names().is_application_out_of_reach(from)
            }
        };
        run.is_superseded()
            && do_machines_answer
            && run.sizing_steps(&AdjustmentKind::Start.in_region(to)).into_iter().any(was_sent)
            && !run.steps_with(EffectKind::Route).any(was_sent)
    };
    inputs.ledger.runs_of(&incident.id).any(has_failed)
}

/// True for the switchover of an outage, and for the run of a member that has gone along with one.
pub(super) fn is_for_application(inputs: Inputs<'_>, run: &RunLedger) -> bool {
    let Purpose::Switchover { by: Requester::SharedDatabase { service } } = &run.purpose else {
        return run.is_outage_switchover();
    };
    let mut earlier = inputs.ledger.runs.newest(Some(run.id.clone()));
    earlier.find(|lead| lead.service == *service).is_some_and(|lead| lead.is_outage_switchover())
}

/// Returns the move that has left this outage behind. The rest of the unit has arrived, so that move could not be given up
/// for another region, as that of one service would have been.
///
/// After a planned move, the application worked in the old region until we stopped it, which speaks for the way back.
/// Not so if another member's application had failed there: the unit would go back and forth between two outages.
/// After a failover, it has never worked here, and each other region gets its one try.
fn failed_move<'a>(inputs: Inputs<'a>, direction: Direction<'_>, incident: &Incident) -> Option<Cow<'a, RunLedger>> {
    let way_here = |run: &RunLedger| {
        Direction::named(inputs.settings, inputs, &run.scenario)
            .filter(|way| way.service() == direction.service() && way.pair.to == direction.pair.from)
    };
    let runs = inputs.ledger.runs.newest(None);
    let mut recent = runs.take_while(|run| incident.opened.since(run.started) <= direction.scenario.rto.get());
    recent.find(|run| !run.is_reinstatement() && run.may_have_promoted() && way_here(run).is_some()).filter(|run| {
        let is_way_back = way_here(run).is_some_and(|way| way.pair.from == direction.pair.to);
        run.is_superseded()
            && if run.is_switchover() { is_way_back && !is_for_application(inputs, run) } else { !is_way_back }
    })
}

/// Returns the time at which the standby's application recovered, if it failed during the same outage and the databases
/// work. What repaired it there may be about to reach the active region.
pub(crate) fn standby_recovered_at(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Option<MonoTime> {
    let direction = Direction::at(inputs.settings, index)?;
    let incident = inputs.ledger.open_incident(&direction.scenario.name)?;
    if !is_application_failure(inputs, now, direction, incident) {
        return None;
    }
    let began = outage_start(inputs, now, incident);
    let has_recovered = |probe: &&Detector| {
        probe.health() == Some(Health::Up) && probe.last_bad.is_some_and(|bad| began <= bad && bad < probe.since())
    };
    let probes = application_probes(inputs.settings, direction.scenario).into_iter();
    probes.filter_map(|probe| inputs.monitor.detector(probe)).filter(has_recovered).map(Detector::since).max()
}

/// Returns the switchover that takes the place of the failover, if the outage allows one that loses nothing.
pub(crate) fn lossless_plan(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Option<Plan> {
    let direction = Direction::at(inputs.settings, index)?;
    let incident = inputs.ledger.open_incident(&direction.scenario.name)?;
    let is_possible = is_application_failure(inputs, now, direction, incident)
        && !has_given_up_switchover(inputs.ledger, incident)
        && is_standby_fed(inputs, now, direction, incident)
        && direction.members_with_other_databases(inputs).all(|other| is_standby_fed(inputs, now, other, incident));
    if !is_possible {
        return None;
    }
    let failover = inputs.settings.plan(direction.scenario.plan.as_ref()?)?;
    let switchover = inputs.settings.plan(direction.pair.switchover.as_ref()?)?.bind(&Arguments::new()).ok()?;
    let switchover = grow_beside_promotion(switchover, failover);
    let delay = plan_duration(inputs.ledger, &switchover).saturating_sub(plan_duration(inputs.ledger, failover));
    let affordable = time_to_decide(inputs, now, direction.scenario, incident).max(MIN_SWITCHOVER_TIME);
    (delay <= affordable).then_some(switchover)
}

/// True if the standby has everything up to a moment after the outage began. Its status alone is no proof, because
/// that outlasts a silent link.
fn is_standby_fed(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, incident: &Incident) -> bool {
    let outage = now.mono.since(outage_start(inputs, now, incident));
    let loss = inputs.monitor.predicted_loss(direction.scenario, now.mono);
    let follows = |standby: &Detector| standby.role() == Some(Role::Replica) && is_streaming(standby);
    // A standby that has not caught up for one switchover, and lags still, would stall the next one too.
    let was_tried = incident.run.is_some() && inputs.ledger.runs_of(&incident.id).any(RunLedger::is_outage_switchover);
    let limit = direction.scenario.rpo.filter(|_| was_tried).map_or(outage, |rpo| outage.min(rpo.get()));
    Observed::new(inputs, now, direction).targets().all(follows)
        && matches!(loss, Ok(Some((loss, _))) if loss.get() <= limit)
}
