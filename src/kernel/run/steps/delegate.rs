//! Keeps the runs of a unit in step. The one that starts first *leads*: it makes the changes that they have in common,
//! once the others are ready, and they take its results. All give up together.

use std::collections::{BTreeMap, BTreeSet};

use crate::decide::context::Inputs;
use crate::decide::regions::stored::Direction;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{
    AbortCause, ActionSpec, EffectKind, JournalEntry, Now, RunId, ServiceName, Step, StepEnd, StopReason,
};
use crate::notify::context::Emitter;
use crate::plan::ancestors;
use crate::plan::moves::{effect, gates, interrupts, is_same_move, preparations, steps_before};
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::parameters::ActionFacts;
use crate::run::state::driver::Driver;
use crate::run::state::shared::SharedStep;
use crate::run::steps::end::end_step;
use crate::run::steps::waits::{
    awaits_decision, awaits_only_application, free_steps, is_given_up, is_worth_turning_back, is_yet_to_work,
};
use crate::wording::endings::AbortReason;
use crate::wording::steps::StepEvidence;

/// Returns the steps of an accompanying run that its lead does for it: the fences and promotions of the same servers,
/// the waits for their replication, and the same change of the traffic.
pub(crate) fn delegated_steps(inputs: Inputs<'_>, facts: &ActionFacts, run: &RunLedger) -> Vec<SharedStep> {
    let Some(lead) = inputs.ledger.lead_of(run) else { return Vec::new() };
    let is_covered = inputs.decider.units().covers(&lead.service, &run.service);
    let before_promotion = steps_before(&run.plan, EffectKind::Promote);
    let is_of_database = |spec: &ActionSpec| {
        let mut promotions = run.promotions().filter_map(|step| run.plan.steps[step].work.action());
        promotions.any(|promotion| provider(promotion) == provider(spec))
    };
    let is_same = |step: StepIndex, lead_step: StepIndex| {
        let (own, other) = (&run.plan.steps[step], &lead.plan.steps[lead_step]);
        let Some((spec, lead_spec)) = own.work.action().zip(other.work.action()) else { return false };
        match spec.effect {
            _ if spec.kind != lead_spec.kind || spec.effect != lead_spec.effect => false,
            EffectKind::Fence | EffectKind::Promote if is_of_database(spec) => {
                facts.touches(spec, &run.plan.parameters) == facts.touches(lead_spec, &lead.plan.parameters)
            }
            EffectKind::Fence | EffectKind::Route => spec.params == lead_spec.params,
            EffectKind::Verify if before_promotion.contains(&own.name) && own.name == other.name => {
                spec.params == lead_spec.params || (is_covered && is_of_database(spec))
            }
            _ => false,
        }
    };
    let mut unmatched: Vec<StepIndex> = lead.step_indexes().collect();
    let delegate = |step: StepIndex| {
        let position = unmatched.iter().position(|lead_step| is_same(step, *lead_step))?;
        Some(SharedStep { step, with: (lead.id.clone(), unmatched.remove(position)) })
    };
    run.step_indexes().filter_map(delegate).collect()
}

/// Returns the first part of an action's kind, such as `postgres`.
fn provider(spec: &ActionSpec) -> Option<&str> {
    spec.kind.as_str().split('.').next()
}

/// What the runs of units wait for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Barriers {
    /// The steps for which another service is still preparing, each with the run of that service.
    unprepared: BTreeMap<(RunId, StepIndex), RunId>,
    /// The accompanying runs whose lead has not passed its precheck.
    unconfirmed: BTreeSet<RunId>,
}

impl Barriers {
    pub(crate) fn new(inputs: Inputs<'_>, now: Now, drivers: &[Driver]) -> Self {
        let (ledger, mut barriers) = (inputs.ledger, Self::default());
        let prechecking: BTreeSet<&RunId> =
            drivers.iter().filter(|driver| !driver.precheck.is_open()).map(|driver| &driver.run).collect();
        for driver in drivers.iter().filter(|driver| ledger.is_active(&driver.run)) {
            let run = &ledger.runs[&driver.run];
            if ledger.lead_of(run).is_some_and(|lead| prechecking.contains(&lead.id)) {
                barriers.unconfirmed.insert(run.id.clone());
            }
            let routes = driver.shared.iter().filter(|shared| is_route_of_other_member(ledger, run, shared));
            let mut unready =
                driver.delegated.iter().chain(routes).filter(|own| !run.is_step_ready(own.step)).peekable();
            if unready.peek().is_none() {
                continue;
            }
            if !can_advance(ledger, driver, run) {
                let mut routes = unready.filter(|shared| is_route_of_other_member(ledger, run, shared)).peekable();
                if routes.peek().is_some() && awaits_only_lead(inputs, now, drivers, run) {
                    barriers.unprepared.extend(routes.map(|shared| (shared.with.clone(), run.id.clone())));
                }
                continue;
            }
            let is_given_up = is_given_up(inputs, now, driver, run);
            let is_awaited = |own: &&SharedStep| {
                !is_given_up || !(is_route(run, own.step) || awaits_only_application(ledger, driver, run))
            };
            barriers.unprepared.extend(unready.filter(is_awaited).map(|shared| (shared.with.clone(), run.id.clone())));
        }
        let mut units = BTreeMap::<&RunId, Vec<&Driver>>::new();
        for driver in drivers.iter().filter(|driver| ledger.is_active(&driver.run)) {
            let run = &ledger.runs[&driver.run];
            units.entry(&ledger.lead_of(run).unwrap_or(run).id).or_default().push(driver);
        }
        for mut unit in units.into_values().filter(|unit| unit.len() > 1) {
            barriers.hold_routes(inputs, now, &unit);
            barriers.hold_routes_until_all_work(inputs, now, &unit);
            unit.retain(|driver| ledger.runs[&driver.run].is_switchover());
            if unit.len() > 1 {
                barriers.hold_interruptions(inputs, now, &unit);
                barriers.hold_promotions(ledger, &unit);
            }
        }
        barriers
    }

    /// Lets no service send its clients to the target while another has stopped working there, and a region is open in
    /// which all would work.
    ///
    /// The first change of the traffic makes the move final. The unit would leave that member down, and then need a
    /// second move, where one service with the same parts stops at its gate and goes back.
    fn hold_routes(&mut self, inputs: Inputs<'_>, now: Now, unit: &[&Driver]) {
        let runs = || unit.iter().map(|driver| &inputs.ledger.runs[&driver.run]);
        if !runs().any(RunLedger::has_begun_move) || runs().any(RunLedger::has_routed) {
            return;
        }
        let Some(failing) = runs().find(|run| is_worth_turning_back(inputs, now, run)) else { return };
        // Its own gate stops the failing run, and pages.
        for run in runs().filter(|run| run.id != failing.id) {
            let routes = run.steps_with(EffectKind::Route).filter(|step| awaits_decision(inputs, now, run, *step));
            self.unprepared.extend(routes.map(|step| ((run.id.clone(), step), failing.id.clone())));
        }
    }

    /// Lets no service of a planned move send its clients before all have passed their health checks in the target.
    ///
    /// An application that runs in one region at a time cannot be checked before the move. If it does not come up, one
    /// service goes back by itself. A unit can do so only until the first name has moved, and would leave that member down
    /// (right.toml: "a unit goes back for a member that does not come up").
    ///
    /// A member that comes `after` another may need its name to pass, so such a unit does not wait.
    fn hold_routes_until_all_work(&mut self, inputs: Inputs<'_>, now: Now, unit: &[&Driver]) {
        let runs = || unit.iter().map(|driver| &inputs.ledger.runs[&driver.run]);
        let is_planned = |run: &RunLedger| inputs.ledger.lead_of(run).unwrap_or(run).is_planned_switchover();
        let needs_member = |run: &RunLedger| {
            let mut needed = inputs.decider.service(&run.service).into_iter().flat_map(|service| &service.after);
            needed.any(|other| inputs.decider.units().is_same_group(&run.service, other))
        };
        if !runs().all(is_planned)
            || !runs().any(RunLedger::has_begun_move)
            || runs().any(|run| run.has_routed() || needs_member(run))
        {
            return;
        }
        // With two of them, each run has one that is not itself.
        let unproven = Vec::from_iter(runs().filter(|run| is_yet_to_work(inputs, now, run)).take(2));
        for run in runs() {
            let Some(awaited) = unproven.iter().find(|other| other.id != run.id) else { continue };
            // The name of a database comes before another name, and the applications need it.
            let needed = steps_before(&run.plan, EffectKind::Route);
            let routes = run.steps_with(EffectKind::Route).filter(|step| !needed.contains(&run.plan.steps[*step].name));
            self.unprepared.extend(routes.map(|step| ((run.id.clone(), step), awaited.id.clone())));
        }
    }

    /// Lets no service of a switchover pause before all are ready to.
    ///
    /// The fence of a shared database waits for its users anyway. A database or a process that only one service has would
    /// be stopped at once, and stay so for all the minutes in which another service's standby catches up.
    ///
    /// A member whose application is down in every region holds nobody (right.toml: "a switchover does not wait for a member
    /// that is down everywhere").
    fn hold_interruptions(&mut self, inputs: Inputs<'_>, now: Now, unit: &[&Driver]) {
        let ledger = inputs.ledger;
        let runs = || unit.iter().map(|driver| &ledger.runs[&driver.run]);
        let is_preparing = |driver: &&Driver| {
            let run = &ledger.runs[&driver.run];
            let preparations = preparations(&run.plan);
            // A step that waits for another run does not count, because that run may be waiting here.
            free_steps(ledger, driver, run)
                .any(|step| preparations.contains(&run.plan.steps[step].name) && !self.holds(&run.id, step))
                && !(awaits_only_application(ledger, driver, run) && is_given_up(inputs, now, driver, run))
        };
        if runs().any(RunLedger::has_begun_move) {
            return;
        }
        let Some(preparing) = unit.iter().copied().find(is_preparing) else { return };
        for run in runs() {
            let steps = run.step_indexes().filter(|step| interrupts(&run.plan, &run.plan.steps[*step]));
            self.unprepared.extend(steps.map(|step| ((run.id.clone(), step), preparing.run.clone())));
        }
    }

    /// Lets no service of a switchover promote before all have fenced their databases, and have their last writes.
    ///
    /// A member whose standby does not catch up gives the move up, and the others go back with it. One that had promoted a
    /// database of its own could not, and would take the shared ones away from that member (right.toml: "a unit promotes
    /// only when all have their last writes"). That also holds in the outage of one member, since the others still serve.
    fn hold_promotions(&mut self, ledger: &Ledger, unit: &[&Driver]) {
        let runs = || unit.iter().map(|driver| &ledger.runs[&driver.run]);
        if runs().any(RunLedger::may_have_promoted) {
            return;
        }
        let is_handing_over = |driver: &&Driver| {
            let run = &ledger.runs[&driver.run];
            let earlier = steps_before(&run.plan, EffectKind::Promote);
            let is_handover = |step: &Step| {
                earlier.contains(&step.name) && matches!(effect(step), Some(EffectKind::Fence | EffectKind::Verify))
            };
            free_steps(ledger, driver, run).any(|step| is_handover(&run.plan.steps[step]) && !self.holds(&run.id, step))
        };
        // With two of them, each run has one that is not itself.
        let handing_over = Vec::from_iter(unit.iter().copied().filter(is_handing_over).take(2));
        for run in runs() {
            let Some(awaited) = handing_over.iter().find(|other| other.run != run.id) else { continue };
            self.unprepared.extend(run.promotions().map(|step| ((run.id.clone(), step), awaited.run.clone())));
        }
    }

    pub(crate) fn holds(&self, run: &RunId, step: StepIndex) -> bool {
        self.unconfirmed.contains(run) || self.awaited(run, step).is_some()
    }

    /// Returns the run that has yet to prepare for this step.
    pub(crate) fn awaited(&self, run: &RunId, step: StepIndex) -> Option<&RunId> {
        self.unprepared.get(&(run.clone(), step))
    }
}

/// True if another run of the same move makes this change of the traffic.
///
/// Two members may share a name that their lead does not use. The one that is ready first, such as a service without a
/// database, would send the clients of the other to a standby that has not been promoted.
fn is_route_of_other_member(ledger: &Ledger, run: &RunLedger, shared: &SharedStep) -> bool {
    let (Some(lead), Some(other)) = (ledger.lead_of(run), ledger.runs.get(&shared.with.0)) else { return false };
    let actions = run.plan.steps[shared.step].work.action().zip(other.plan.steps[shared.with.1].work.action());
    ledger.lead_of(other).is_some_and(|own| own.id == lead.id)
        && actions.is_some_and(|(own, other)| own.effect == EffectKind::Route && own.params == other.params)
}

/// True if the run has a step that waits for no other run. Otherwise it and its lead would wait for each other.
fn can_advance(ledger: &Ledger, driver: &Driver, run: &RunLedger) -> bool {
    run.abort.is_none() && free_steps(ledger, driver, run).next().is_some()
}

/// True if a run that cannot advance will do so once its lead has, as while the standby of their database catches up.
///
/// A third member that has only this run's name is no part of that wait, and must not send the clients to the standby
/// meanwhile (right.toml: "a name waits for the database").
fn awaits_only_lead(inputs: Inputs<'_>, now: Now, drivers: &[Driver], run: &RunLedger) -> bool {
    let Some(lead) = inputs.ledger.lead_of(run).filter(|_| run.abort.is_none()) else { return false };
    drivers
        .iter()
        .find(|driver| driver.run == lead.id)
        .is_some_and(|driver| can_advance(inputs.ledger, driver, lead) && !is_given_up(inputs, now, driver, lead))
}

fn is_route(run: &RunLedger, step: StepIndex) -> bool {
    effect(&run.plan.steps[step]) == Some(EffectKind::Route)
}

/// Lets each member change a name or promote a server itself, if the one that was to do so for both is given up.
///
/// The wait is turned around, so that two runs never make the change at once: the other one takes the result when this
/// has finished. The journal need not know. After a restart the other run is still given up, or finds that result.
pub(crate) fn take_over_steps(inputs: Inputs<'_>, now: Now, drivers: &mut [Driver], barriers: &Barriers) {
    for position in 0..drivers.len() {
        let Some((edge, owner)) = abandoned_step(inputs, now, drivers, &drivers[position], barriers) else { continue };
        let (other_step, turned) = (edge.with.1, (drivers[position].run.clone(), edge.step));
        let earlier = drivers[owner].shared.iter().filter(|shared| shared.step == other_step);
        let earlier: Vec<_> = earlier.map(|shared| SharedStep { step: edge.step, with: shared.with.clone() }).collect();
        let driver = &mut drivers[position];
        if driver.delegated.contains(&edge) {
            // The lead has waited for these runs and passed this gate in its place.
            driver.shared.extend(earlier);
            driver.gates[edge.step] = gates(&inputs.ledger.runs[&driver.run].plan)[edge.step];
        }
        driver.delegated.retain(|shared| *shared != edge);
        driver.shared.retain(|shared| *shared != edge);
        drivers[owner].shared.push(SharedStep { step: other_step, with: turned });
    }
}

/// Returns a common step for which this driver is ready, and the position of the driver that will not make it.
fn abandoned_step(
    inputs: Inputs<'_>,
    now: Now,
    drivers: &[Driver],
    driver: &Driver,
    barriers: &Barriers,
) -> Option<(SharedStep, usize)> {
    let ledger = inputs.ledger;
    if !ledger.is_active(&driver.run) {
        return None;
    }
    let run = &ledger.runs[&driver.run];
    let of_members = driver.shared.iter().filter(|shared| is_route_of_other_member(ledger, run, shared));
    driver.delegated.iter().chain(of_members).find_map(|edge| {
        let (other, other_step) = (ledger.runs.get(&edge.with.0)?, edge.with.1);
        let can_take_over = match effect(&run.plan.steps[edge.step]) {
            Some(EffectKind::Route) => {
                let is_at_gate = other.guard_stop(other_step).is_some_and(|stop| stop.reason == StopReason::TargetDown);
                is_at_gate || !other.is_step_ready(other_step)
            }
            Some(EffectKind::Promote) => may_promote_in_place_of(other, other_step),
            _ => false,
        };
        let is_open = can_take_over
            && run.is_step_ready(edge.step)
            && !run.steps[edge.step].is_finished()
            && ledger.is_active(&other.id)
            // A third member may be on its way.
            && !barriers.holds(&other.id, other_step);
        if !is_open || !run.restores_service() {
            return None;
        }
        let owner = drivers.iter().position(|driver| driver.run == other.id)?;
        is_given_up(inputs, now, &drivers[owner], other).then(|| (edge.clone(), owner))
    })
}

/// True if another member may make a promotion that the lead does not get to, or that is refused only to the lead. The lead
/// may have lost a database of its own in the target, or its login may lack a privilege (right.toml: "a member promotes").
///
/// The lead must have nothing left to do that makes the promotion safe, such as a fence or a step of the owner's. And it
/// must have no fence that an abort would lift, because it does not know of the promotion until it gets there itself.
fn may_promote_in_place_of(lead: &RunLedger, step: StepIndex) -> bool {
    let is_refused = lead.refusals(step).is_some() && lead.guard_stop(step).is_none();
    let earlier = ancestors(&lead.plan, &lead.plan.steps[step].name);
    let mut earlier = lead.step_indexes().filter(|other| earlier.contains(&lead.plan.steps[*other].name));
    let is_promotion = |other: StepIndex| effect(&lead.plan.steps[other]) == Some(EffectKind::Promote);
    lead.abort.is_none()
        && (is_refused || !lead.is_step_ready(step))
        && earlier.all(|other| lead.steps[other].is_finished() || is_promotion(other))
        && lead.stops.is_empty()
        && (lead.past_no_return() || !lead.steps_with(EffectKind::Fence).any(|fence| lead.may_have_changed(fence)))
}

/// Ends a step with the result that the lead had. Returns false if it has none yet.
pub(crate) fn take_result(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let Some((lead, step)) = driver.delegate_of(index) else { return false };
    let Some(lead) = cx.journal.ledger().runs.get(lead).filter(|lead| lead.abort.is_none()) else { return false };
    let end = match lead.steps[*step].state.clone() {
        StepState::Ended(StepEnd::Done { evidence, outputs, .. }) => {
            let evidence = StepEvidence::DoneByLead { lead: &lead.id, evidence: &evidence }.to_string();
            StepEnd::Done { evidence, already: true, outputs }
        }
        StepState::Ended(end) => end,
        _ => return false,
    };
    end_step(cx, now, driver, index, end);
    true
}

/// Ends a change of the traffic that a later run of the unit has taken over and finished. The name holds that run's epoch,
/// and would refuse this one. Returns false for any other step.
pub(crate) fn take_result_of_route(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let (ledger, run) = (cx.journal.ledger(), cx.journal.run(&driver.run));
    let Some(spec) = run.plan.steps[index].work.action().filter(|spec| spec.effect == EffectKind::Route) else {
        return false;
    };
    let newest_move = |member: &ServiceName| {
        let moving = ledger.active_run_of(member).filter(|own| !own.is_reprotect());
        moving.or_else(|| ledger.runs.get(ledger.roles.get(member)?.moved_by.as_ref()?))
    };
    let result = |other: &RunLedger| {
        let is_same =
            |step: &StepIndex| other.plan.steps[*step].work.action().is_some_and(|own| is_same_move(own, spec));
        let step = other.steps_with(EffectKind::Route).find(is_same).filter(|step| other.steps[*step].attempts > 0)?;
        let StepState::Ended(StepEnd::Done { evidence, outputs, .. }) = &other.steps[step].state else { return None };
        let evidence = StepEvidence::DoneByLead { lead: &other.id, evidence }.to_string();
        Some(StepEnd::Done { evidence, already: true, outputs: outputs.clone() })
    };
    let members = cx.decider.units().group_of(&run.service).iter().filter_map(newest_move);
    let Some(end) = members.filter(|other| other.epoch > run.epoch && other.abort.is_none()).find_map(result) else {
        return false;
    };
    end_step(cx, now, driver, index, end);
    true
}

/// True if a service with the same database has arrived at the target of this move, and is leaving that again. If the
/// move went on, it would send its clients to a former primary.
fn is_left_behind(inputs: Inputs<'_>, run: &RunLedger) -> bool {
    let (ledger, units) = (inputs.ledger, inputs.decider.units());
    // A large unit has many runs, so only a stopped lead looks at all members. The others end with it.
    let others = match ledger.lead_of(run) {
        None if run.is_parked() => units.group_of(&run.service),
        Some(lead) if lead.ended.is_some() => std::slice::from_ref(&lead.service),
        _ => return false,
    };
    let Some(direction) = Direction::named(inputs.settings, inputs, &run.scenario) else { return false };
    let is_leaving = |other: &ServiceName| {
        let Some(roles) = ledger.roles.get(other).filter(|roles| roles.moved_by.is_some()) else { return false };
        let is_moving_on = |next: &RunLedger| next.counts() && next.may_have_promoted() && !next.has_moved_roles;
        roles.moved_at > Some(run.started)
            && (roles.active != direction.pair.to || ledger.active_run_of(other).is_some_and(is_moving_on))
            && !units.shares_only_traffic(other, &run.service)
    };
    run.abort.is_none()
        && direction.active_move(ledger).is_some_and(|own| own.id == run.id)
        && others.iter().any(is_leaving)
}

/// Aborts an accompanying run whose lead is aborted, and a switchover that one of the services cannot accompany.
/// Returns true if it aborted a run.
pub(crate) fn abort_together(cx: &mut RunContext<'_>, now: Now, id: &RunId) -> bool {
    let run = cx.journal.run(id);
    if is_left_behind(cx.inputs(), run) {
        return abandon(cx, now, id, AbortCause::Superseded { reason: AbortReason::UnitMoves.to_string() });
    }
    let Some(lead) = cx.journal.ledger().lead_of(run) else { return false };
    let has_promoted = lead.may_have_promoted() || lead.past_no_return();
    // The traffic would take the clients of this service to a standby.
    let would_strand = !lead.may_have_sent_writers()
        && !lead.has_routed()
        && cx.decider.units().shares_only_traffic(&lead.service, &run.service)
        && !run.promotions().all(|step| run.is_done(step));
    let is_reversible = lead.is_switchover() && lead.ended.is_none() && (!has_promoted || would_strand);
    let is_taken_back = !run.is_recovered()
        && cx.journal.ledger().active_run_of(&lead.service).is_some_and(RunLedger::is_reinstatement);
    let (aborted, affected) = match (&lead.abort, &run.abort) {
        (Some(_), None) if !run.has_routed() || is_taken_back || run.is_reinstatement() => (lead, run),
        (None, Some(_)) if is_reversible => (run, lead),
        _ => return false,
    };
    let is_open = |step: &StepIndex| !affected.steps[*step].is_finished();
    let Some(step) = affected.step_indexes().filter(is_open).last() else { return false };
    let shared = cx.decider.units().what_is_shared(&aborted.service, &affected.service);
    let reason = AbortReason::SharedMoveAborted { run: &aborted.id, service: &aborted.service, shared }.to_string();
    let cause = if aborted.is_superseded() {
        AbortCause::Superseded { reason }
    } else if aborted.is_aborted_by_failure() {
        affected.given_up_at(step, reason)
    } else {
        AbortCause::SharedMoveAborted { reason }
    };
    let is_urgent = affected.is_reinstatement() || (aborted.is_superseded() && aborted.is_abandoned());
    let run = affected.id.clone();
    if !affected.past_no_return() && !is_urgent && (affected.has_changes() || aborted.counts()) {
        cx.commit(now, JournalEntry::RunAborting { run, cause, compensate: true })
    } else {
        abandon(cx, now, &run, cause)
    }
}
