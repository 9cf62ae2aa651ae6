//! Holds a step at its gate while a guard objects, stops the run if the objection persists, and resumes it when the
//! objection clears.

use std::time::Duration;

use crate::decide::placement::advice::{with_alternatives, with_outage};
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::control::other_daemon;
use crate::decide::placement::service_state::{ACTIVE, MoveStage, Writes};
use crate::detect::detector::Detector;
use crate::event::EngineEffect;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{Gate, GuardStop, HumanDuration, Importance, JournalEntry, NoticeKind, Now, ProbeName, StopReason};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::guards::evaluate::{CheckContext, Objection, RunGuards};
use crate::run::state::activity::{ActivityState, GateWait};
use crate::run::state::driver::{Driver, PendingChange};
use crate::run::steps::end::{cancel_instead_of_stop, resume_step, unpark};
use crate::run::title::step_title;
use crate::wording::RunFact;
use crate::wording::hazards::{Dilemma, Hazard, MissingEvidence};
use crate::wording::stops::Resumption;

/// Maximum age of an observation that a gate accepts without requesting a new one.
const MAX_OBSERVATION_AGE: Duration = Duration::from_secs(1);
/// Maximum wait for a requested probe result. A recovered server responds sooner, and a dead one must not cost its
/// whole timeout.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// A change of the traffic that has waited for this long, as for a silent router, waits for a whole attempt instead.
const BELATED_AFTER: Duration = Duration::from_secs(10);

/// The result of evaluating a step's gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GateResult {
    Open,
    Waiting,
    Stopped,
}

impl GateWait {
    fn new(guards: &RunGuards<'_>) -> Self {
        let now = guards.now.mono;
        // The precheck, or the command's own guards, have just observed the state before the first change.
        let is_stale = |probe: &ProbeName| match guards.detector(probe) {
            _ if guards.gate == Gate::AfterPromotion && guards.run.steps[guards.step].attempts == 0 => true,
            _ if guards.has_proved_last_write() => false,
            Some(detector) => {
                // The traffic is the last thing to take from a region that may have served all along.
                let may_be_back = guards.gate == Gate::BeforeTraffic && detector.is_out_of_reach();
                let is_old = detector.attempted_at() < Some(now.minus(MAX_OBSERVATION_AGE));
                guards.run.has_changes() && (is_old || may_be_back)
            }
            None => false,
        };
        let unread = guards.unread_record();
        let requested = guards.probes().into_iter().filter(is_stale).chain(unread).collect();
        Self { since: now, wake: now, requested, probes: Vec::new(), why: String::new() }
    }
}

/// Evaluates the guards for a step that has reached a gate.
pub(crate) fn pass_gate(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    gate: Gate,
) -> GateResult {
    let run = cx.journal.run(&driver.run);
    let Some(guards) = RunGuards::new(cx.inputs(), now, run, index, gate) else { return GateResult::Open };
    let activity = &mut driver.steps[index];
    let is_new = activity.gate.is_none();
    let mut wait = activity.gate.take().unwrap_or_else(|| GateWait::new(&guards));
    let is_lost = |probe: &ProbeName| guards.detector(probe).is_some_and(Detector::is_out_of_reach);
    let mut requests = Vec::new();
    // A lost region is asked again at every gate, also at one that does not wait. The next gate then finds the
    // question under way, and its silence is waited for only once.
    if is_new && driver.asked_lost_at.is_none_or(|at| now.mono.since(at) > MAX_OBSERVATION_AGE) {
        requests.extend(guards.probes().into_iter().filter(is_lost));
        driver.asked_lost_at = (!requests.is_empty()).then_some(now.mono);
    }
    let unread = guards.unread_record();
    // What has brought the router back may also have ended a partition, behind which the old primary has served all the
    // time. An attempt that began before that still hangs, so only the next one can show those writes.
    let is_belated = gate == Gate::BeforeTraffic && now.wall_of(wait.since).since(run.ready_at(index)) > BELATED_AFTER;
    let answer_due = |probe: &ProbeName| {
        let detector = guards.detector(probe)?;
        let asked_at = driver.asked_lost_at.filter(|_| is_lost(probe)).unwrap_or(wait.since);
        let is_record = unread.contains(probe);
        let attempt = detector.settings.timeout.get().max(REFRESH_TIMEOUT);
        let timeout = match (is_belated && is_lost(probe), is_record) {
            (true, _) => attempt * 2 + REFRESH_TIMEOUT,
            (false, true) => attempt,
            (false, false) => REFRESH_TIMEOUT,
        };
        (detector.attempted_at() < Some(wait.since)).then_some(asked_at + timeout)
    };
    let refresh_ends = wait.requested.iter().filter_map(answer_due).max().unwrap_or(now.mono);
    let is_refreshing = now.mono < refresh_ends;
    let objection = guards.unread_target(wait.since).or_else(|| guards.objection(CheckContext::AtGate(wait.since)));
    (wait.wake, wait.why) = match &objection {
        _ if is_refreshing => (refresh_ends, MissingEvidence::FreshResults.to_string()),
        Some(objection) if now.mono >= wait.since + objection.grace => {
            stop_run(cx, now, driver, index, objection);
            return GateResult::Stopped;
        }
        Some(objection) => (wait.since + objection.grace, objection.hazard.to_string()),
        None => {
            // Time spent at the gate does not count against the step's timeout.
            activity.deadline = activity.deadline.map(|deadline| deadline + now.mono.since(wait.since));
            cx.effects.extend(requests.into_iter().map(EngineEffect::ProbeNow));
            return GateResult::Open;
        }
    };
    if is_new {
        wait.probes = if objection.is_some() { guards.probes() } else { wait.requested.clone() };
        requests.retain(|probe| !wait.probes.contains(probe));
        cx.effects.extend(wait.probes.iter().cloned().chain(requests).map(EngineEffect::ProbeNow));
    }
    activity.gate = Some(wait);
    GateResult::Waiting
}

/// Evaluates the guards between gates, and stops the next gated step or resumes a stopped one. Returns true if it
/// did either.
pub(crate) fn watch_guards(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) -> bool {
    let run = cx.journal.run(&driver.run);
    let pending = driver.pending_change.take();
    if cx.is_suspended(&run.id) {
        return false;
    }
    let Some((step, gate, context)) = watched_step(cx.journal.ledger(), run, driver) else { return false };
    let Some(guards) = RunGuards::new(cx.inputs(), now, run, step, gate) else { return false };
    let objection = guards.objection(context);
    let grace = match (&objection, context) {
        (Some(objection), CheckContext::Between) => objection.grace,
        // People have been told that this daemon changes nothing, and the other may be moving the service its own way.
        _ if other_daemon(cx.journal.ledger(), &run.service).is_some() => return false,
        (Some(objection), CheckContext::Stopped(_)) if is_worse_than_shown(run, now, step, objection) => {
            objection.grace
        }
        (None, CheckContext::Stopped(_)) if guards.unread_target(now.mono.minus(guards.grace())).is_none() => {
            guards.grace()
        }
        _ => return false,
    };
    let due = pending.filter(|pending| pending.step == step).map_or(now.mono + grace, |pending| pending.due);
    if now.mono < due {
        driver.pending_change = Some(PendingChange { step, due });
        return false;
    }
    match objection {
        Some(objection) => {
            // The new stop replaces the old one, so that an approval accepts what people were last shown.
            if context != CheckContext::Between && !unpark(cx, now, driver, step) {
                return false;
            }
            stop_run(cx, now, driver, step, &objection);
        }
        None => return resume_step(cx, now, driver, step, Resumption::GuardsPass),
    }
    true
}

/// Returns the step whose guards are evaluated now although it is not at its gate.
fn watched_step(ledger: &Ledger, run: &RunLedger, driver: &Driver) -> Option<(StepIndex, Gate, CheckContext)> {
    if let Some((step, stop)) = run.stops.first() {
        // A stopped planned move must not fence unexpectedly hours later. A member's must, if the rest of its unit waits
        // for it.
        let is_awaited = ledger.lead_of(run).is_some_and(|lead| lead.ended.is_none() && lead.restores_service());
        let is_final = matches!(stop.reason, StopReason::Shortfall | StopReason::PromotedEarlier)
            || (stop.gate == Gate::BeforeFence && run.purpose.is_manual() && !is_awaited);
        // The guard has stopped the steps of all databases with one page, so the approval of one is for all.
        let is_answered = run.accepted.iter().any(|other| is_same_stop(*other, *stop));
        return (!is_final || is_answered).then_some((*step, stop.gate, CheckContext::Stopped(stop.reason)));
    }
    if !run.has_changes() || driver.steps.iter().any(|activity| activity.gate.is_some()) {
        return None;
    }
    StepIndex::enumerate(&driver.gates).find_map(|(step, gate)| {
        let is_idle = run.steps[step].state == StepState::Pending && driver.steps[step].state == ActivityState::Idle;
        let is_certain = !run.plan.steps[step].terms.is_conditional();
        if is_idle && is_certain { gate.map(|gate| (step, gate, CheckContext::Between)) } else { None }
    })
}

fn is_same_stop(first: GuardStop, second: GuardStop) -> bool {
    (first.gate, first.reason) == (second.gate, second.reason)
}

/// True if an approval of the step's stop would accept more than its page has shown: the loss has become unknown, has grown by
/// more than the time since, or is now also that of a database which was out of reach then.
fn is_worse_than_shown(run: &RunLedger, now: Now, step: StepIndex, objection: &Objection) -> bool {
    let shown = run.guard_stop(step).filter(|stop| stop.reason == objection.stop.reason);
    let Some((shown, at)) = shown.zip(run.steps[step].changed) else { return false };
    let has_grown = |shown: HumanDuration| {
        let expected = shown.get().saturating_add(now.wall.since(at)).saturating_add(objection.grace);
        objection.stop.loss.is_none_or(|loss| loss.get() > expected)
    };
    let is_for_several = matches!(objection.hazard, Hazard::InSeveralDatabases { .. });
    shown.loss.is_some_and(has_grown) || (is_for_several && objection.last_return > Some(now.mono_of(at)))
}

/// Stops the step, and pages with both choices and their costs.
fn stop_run(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, objection: &Objection) {
    if cancel_instead_of_stop(cx, now, driver, index, &objection.hazard.to_string()) {
        return;
    }
    let run = driver.run.clone();
    let step = cx.journal.run(&run).plan.steps[index].name.clone();
    let Objection { stop, hazard, .. } = objection;
    let assessment = assess(cx.settings, cx.inputs(), now, &cx.journal.run(&run).service);
    let is_served = assessment.as_ref().is_some_and(|assessment| {
        let member = &assessment.member;
        member.serves(ACTIVE) && member.current_move().is_some_and(|current| current.stage == MoveStage::Preparing)
    });
    let written_target = assessment.and_then(|assessment| {
        let to = assessment.member.current_move()?.to;
        (assessment.member[to].extra != Writes::None).then(|| assessment.name(to))
    });
    let written_target = written_target.filter(|_| stop.reason == StopReason::TargetDown);
    let reason = Dilemma { hazard, run: &run, step: &step, written_target, is_served }.to_string();
    driver.steps[index].state = ActivityState::Idle;
    let choices = with_alternatives(cx.inputs(), now, cx.journal.run(&run), &reason);
    let subject = RunFact::Stopped { step: &step_title(cx.journal.run(&run), index), stop: &choices }.of(&run);
    let subject = with_outage(cx.inputs(), now, cx.journal.run(&run), subject);
    // A guard stops the promotions of all databases at once, and one answer is enough for them.
    let is_same = |(other_step, other): &(StepIndex, GuardStop)| {
        is_same_stop(*other, *stop) && !is_worse_than_shown(cx.journal.run(&run), now, *other_step, objection)
    };
    let importance = if cx.journal.run(&run).stops.iter().any(is_same) { Importance::Info } else { Importance::Page };
    if cx.commit(
        now,
        JournalEntry::StepParked {
            run: run.clone(),
            step,
            reason,
            guard: Some(*stop),
            recheck: None,
            newer_epoch: None,
        },
    ) {
        cx.notify_run(now, NoticeKind::RunParked, importance, &run, subject);
    }
}
