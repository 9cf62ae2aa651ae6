//! Keeps the runs of a unit in step. The one that starts first *leads*: it makes the changes that they have in common,
//! once the others are ready, and they take its results. All give up together.

use std::collections::{BTreeMap, BTreeSet};

use crate::decide::context::Inputs;
use crate::decide::placement::observe::run::overrun_time;
use crate::decide::regions::stored::Direction;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{
    AbortCause, ActionSpec, AdjustmentKind, EffectKind, JournalEntry, Now, RunId, ServiceName, StepEnd, Work,
};
use crate::notify::context::Emitter;
use crate::plan::moves::steps_before;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::parameters::ActionFacts;
use crate::run::state::driver::Driver;
use crate::run::state::shared::SharedStep;
use crate::run::steps::end::end_step;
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
    /// The steps for which another service is still preparing.
    unprepared: BTreeSet<(RunId, StepIndex)>,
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
            if driver.delegated.iter().any(|shared| prechecking.contains(&shared.with.0)) {
                barriers.unconfirmed.insert(run.id.clone());
            }
            let routes = driver.shared.iter().filter(|shared| is_route_of_other_member(ledger, run, shared));
            let mut unready =
                driver.delegated.iter().chain(routes).filter(|own| !run.is_step_ready(own.step)).peekable();
            if unready.peek().is_some()
                && can_advance(ledger, driver, run)
                && !has_only_overdue_checks(inputs, now, driver, run)
            {
                barriers.unprepared.extend(unready.map(|shared| shared.with.clone()));
            }
        }
        let mut units = BTreeMap::<&RunId, Vec<&Driver>>::new();
        for driver in drivers.iter().filter(|driver| ledger.is_active(&driver.run)) {
            let run = &ledger.runs[&driver.run];
            if run.is_switchover() {
                units.entry(&ledger.lead_of(run).unwrap_or(run).id).or_default().push(driver);
            }
        }
        units.values().filter(|unit| unit.len() > 1).for_each(|unit| barriers.hold_interruptions(ledger, unit));
        barriers
    }

    /// Lets no service of a switchover pause before all are ready to.
    ///
    /// The fence of a shared database waits for its users anyway. A database or a process that only one service has would
    /// be stopped at once, and stay so for all the minutes in which another service's standby catches up.
    fn hold_interruptions(&mut self, ledger: &Ledger, unit: &[&Driver]) {
        let runs = || unit.iter().map(|driver| &ledger.runs[&driver.run]);
        let is_preparing = |driver: &&Driver| {
            let run = &ledger.runs[&driver.run];
            let before_fence = steps_before(&run.plan, EffectKind::Fence);
            // A step that waits for another run does not count, because that run may be waiting here.
            free_steps(ledger, driver, run).any(|step| {
                before_fence.contains(&run.plan.steps[step].name)
                    && !interrupts(run, step)
                    && !self.holds(&run.id, step)
            })
        };
        if runs().any(RunLedger::has_begun_move) || !unit.iter().any(is_preparing) {
            return;
        }
        for run in runs() {
            let steps = run.step_indexes().filter(|step| interrupts(run, *step));
            self.unprepared.extend(steps.map(|step| (run.id.clone(), step)));
        }
    }

    pub(crate) fn holds(&self, run: &RunId, step: StepIndex) -> bool {
        self.unconfirmed.contains(run) || self.unprepared.contains(&(run.clone(), step))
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

/// True if a service that is down already only waits for its application to come up, and that is overdue.
///
/// The name that it shares with its lead still leads to the old region. Holding that name back does this service no
/// good, and would keep the others down for as long as one health check fails.
fn has_only_overdue_checks(inputs: Inputs<'_>, now: Now, driver: &Driver, run: &RunLedger) -> bool {
    let is_overdue_check = |step: StepIndex| {
        matches!(run.plan.steps[step].work, Work::VerifyProbe { .. })
            && now.wall.since(run.ready_at(step)) >= overrun_time(inputs, run, step)
    };
    let is_down = run.has_outage() || run.may_have_promoted();
    is_down && !run.is_switchover() && free_steps(inputs.ledger, driver, run).all(is_overdue_check)
}

fn free_steps(ledger: &Ledger, driver: &Driver, run: &RunLedger) -> impl Iterator<Item = StepIndex> {
    run.step_indexes().filter(move |step| {
        !run.steps[*step].is_finished() && run.is_step_ready(*step) && driver.waits_for(ledger, *step).is_none()
    })
}

/// True for a step after which the old region no longer serves.
fn interrupts(run: &RunLedger, step: StepIndex) -> bool {
    let step = &run.plan.steps[step];
    step.work.action().is_some_and(|spec| spec.effect == EffectKind::Fence)
        || step.terms.adjustment().is_some_and(|adjustment| adjustment.change == AdjustmentKind::Stop)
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
