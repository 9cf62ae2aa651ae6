//! Starts the resizes that are due, and ends those that the placement no longer allows.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, admit_beside};
use crate::decide::regions::all_active::{Share, bind_load};
use crate::decide::sizes::differences::{remove_difference, store_progress};
use crate::decide::sizes::region::{RegionState, observe_region};
use crate::decide::sizes::turn::{Turn, due_at, has_returned_since_failure, turn};
use crate::journal::state::ledger::Ledger;
use crate::journal::writer::nothing_depends_on;
use crate::model::{
    AbortCause, AdjustmentKind, Arguments, EffectKind, MonoTime, Now, OnError, PendingResize, Plan, Purpose, RunKind,
    ScenarioSettings, ServiceName, Truth,
};
use crate::plan::edit::remove_steps;
use crate::plan::moves::effect;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::resize::outcome::has_disconnected;
use crate::run::runs::Runs;
use crate::run::start::{NewRun, start_plan};
use crate::run::steps::optional::{awaited_user, awaits_part};
use crate::wording::endings::AbortReason;

/// The interval at which missing probe results are looked for. An unchanged result causes no evaluation.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// False if the pending resizes need no visit while no verdict changes: there is no new record, and none of them waits
/// for a probe result or is about to be due.
pub(crate) fn may_resize_proceed(runs: &Runs, ledger: &Ledger, now: Now) -> bool {
    runs.resizes_seen_at != ledger.seq || runs.next_resize.is_some_and(|at| at <= now.mono + POLL_INTERVAL)
}

/// Reconciles all pending resizes.
pub(crate) fn supervise_resizes(cx: &mut RunContext<'_>, now: Now) {
    (cx.runs.next_resize, cx.runs.resizes_seen_at) = (None, cx.journal.ledger().seq);
    if cx.status.is_shutting_down() || cx.status.is_standalone() || cx.status.doubt().is_some() {
        return;
    }
    for (service, pending) in cx.journal.ledger().resizes.clone() {
        for resize in pending {
            let wake = supervise(cx, now, &service, resize);
            cx.runs.next_resize = cx.runs.next_resize.into_iter().chain(wake).min();
        }
    }
}

/// Returns the time at which the resize must be looked at again without an event.
fn supervise(cx: &mut RunContext<'_>, now: Now, service: &ServiceName, mut resize: PendingResize) -> Option<MonoTime> {
    let region = observe_region(cx.inputs(), now, service, &resize.sizing.region);
    let turn = region.as_ref().map_or(Turn::Obsolete, |region| turn(cx.inputs(), now, service, &resize.sizing, region));
    if let Some(run) = cx.journal.ledger().active_run_of(&resize.sizing.run_key(service)) {
        if matches!(turn, Turn::Held | Turn::Obsolete) && run.abort.is_none() {
            let cause = AbortCause::Superseded { reason: AbortReason::PlacementChanged { service }.to_string() };
            nothing_depends_on(abandon(cx, now, &run.id.clone(), cause));
        }
        return None;
    }
    let region = match region {
        Some(region) if turn != Turn::Obsolete => region,
        _ => {
            remove_difference(&mut cx.decide_context(), now, service, &resize.sizing);
            // Another resize may have waited for this one.
            return Some(now.mono + POLL_INTERVAL);
        }
    };
    if track_region(now, &mut resize, &region) {
        store_progress(&mut cx.decide_context(), now, service, resize.clone());
    }
    if turn != Turn::Allowed {
        return (turn == Turn::Unknown).then(|| now.mono + POLL_INTERVAL);
    }
    let due = due_at(cx.inputs(), now, &resize, &region);
    if now.mono < due {
        return Some(due);
    }
    let scenario = &cx.settings.scenarios[region.scenario];
    let Some(plan) = derive_plan(cx.inputs(), now, scenario, &resize) else {
        remove_difference(&mut cx.decide_context(), now, service, &resize.sizing);
        return None;
    };
    if plan.steps.iter().all(|step| awaits_part(cx.inputs(), now, step))
        || plan.steps.iter().any(|step| awaited_user(cx, now, &scenario.name, &plan, step).is_some())
    {
        return Some(now.mono + POLL_INTERVAL);
    }
    start(cx, now, scenario, &resize, plan);
    None
}

/// Starts or resets the wait for clients, and ends the backoff of a region that has returned. Returns true on a change.
fn track_region(now: Now, resize: &mut PendingResize, region: &RegionState) -> bool {
    let before = (resize.routed_since, resize.failures);
    match region.is_routed {
        Truth::True if resize.sizing.change.is_deferred() => resize.routed_since = before.0.or(Some(now.wall)),
        Truth::Unknown if resize.sizing.change == AdjustmentKind::Disconnect => {
            resize.routed_since = before.0.or(Some(now.wall))
        }
        Truth::False => resize.routed_since = None,
        Truth::True | Truth::Unknown => {}
    }
    if has_returned_since_failure(now, resize, region) {
        resize.failures = 0;
    }
    before != (resize.routed_since, resize.failures)
}

fn start(cx: &mut RunContext<'_>, now: Now, scenario: &ScenarioSettings, resize: &PendingResize, plan: Plan) {
    // Any run preempts a drill, and saving money is no reason for that.
    if resize.sizing.change.only_saves_money() && cx.journal.ledger().active_drill().is_some() {
        return;
    }
    let Some(admitted) = admit_beside(cx.inputs(), now, Occasion::Resize, scenario) else { return };
    let service = resize.sizing.run_key(&scenario.service);
    let scenario = &ScenarioSettings { service, replication: Vec::new(), ..scenario.clone() };
    let new = NewRun { scenario, incident: None, purpose: Purpose::Resize, plan, kind: RunKind::Graceful };
    start_plan(cx, now, admitted, new);
}

/// Returns the steps of the resize as a plan of their own; `None` if the configuration no longer has any.
fn derive_plan(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, resize: &PendingResize) -> Option<Plan> {
    let configured = inputs.settings.plan(&resize.plan)?;
    let mut plan = bind_load(inputs, now, scenario, Share::Serving, configured)
        .or_else(|| configured.bind(&Arguments::new()).ok())?;
    remove_steps(&mut plan, |step| !step.terms.is_part_of(&resize.sizing));
    let lane = resize.sizing.run_key(&scenario.service);
    let last_attempt = || inputs.ledger.runs.newest(None).find(|run| run.service == lane);
    if resize.has_paged && last_attempt().is_some_and(|run| has_disconnected(&run)) {
        // Clients that have come back would do so again, and those who mean to read there would be disturbed each time.
        remove_steps(&mut plan, |step| effect(step) == Some(EffectKind::Call));
    }
    for step in &mut plan.steps {
        // One workload that fails must not hold up the others.
        step.on_error = OnError::Continue;
        step.terms.post_recovery = false;
    }
    plan.name = lane.as_str().into();
    plan.point_of_no_return = None;
    (!plan.steps.is_empty()).then_some(plan)
}
