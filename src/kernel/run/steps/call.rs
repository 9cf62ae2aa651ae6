//! Sends a step's calls to the executor.

use std::time::Duration;

use serde_json::Value;

use crate::detect::monitor::Monitor;
use crate::event::EngineEffect;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Applied, JournalEntry, Now, Phase, RunId, StepCall, Urgency};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::retry::response_deadline;

/// Maximum duration of an observe call. It leaves room for several requests to a slow API. The executor gives up much
/// sooner on a target that is silent.
pub(crate) const OBSERVE_TIMEOUT: Duration = Duration::from_secs(60);

/// An apply that has not responded by then has an unknown outcome, unless the call itself does the work.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(120);

/// Minimum timeout of a call, so that a step past its deadline can observe once more before reporting its outcome.
const MIN_CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Records the intent (S2), then makes the call.
pub(crate) fn apply_step(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    before: Value,
) -> bool {
    let run = cx.journal.run(&driver.run);
    let (step, ledger) = (&run.plan.steps[index], &run.steps[index]);
    let entry = JournalEntry::StepIntent {
        run: run.id.clone(),
        step: step.name.clone(),
        attempt: ledger.attempts + 1,
        epoch: run.epoch,
        promotes: step.work.action().and_then(|spec| spec.service.clone()),
        before,
    };
    if is_broken(Sabotage::IntentOrder) {
        dispatch_call(cx, now, driver, index, Phase::Apply);
        return cx.commit(now, entry);
    }
    if !cx.commit(now, entry) {
        return false;
    }
    dispatch_call(cx, now, driver, index, Phase::Apply);
    true
}

/// Sends one phase of a step to the executor.
pub(crate) fn dispatch_call(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex, phase: Phase) {
    let call = cx.runs.next_call_id();
    let run = cx.journal.run(&driver.run);
    let (step, ledger) = (&run.plan.steps[index], &run.steps[index]);
    // The values were validated when the step started, and the outputs of finished steps do not change.
    let Ok(Some(spec)) = run.resolved_action(index) else { return };
    let activity = &mut driver.steps[index];
    let remaining = activity.deadline.unwrap_or(now.mono).since(now.mono);
    let timeout = match phase {
        Phase::Observe if run.recheck_phase(index).is_some() => OBSERVE_TIMEOUT,
        Phase::Observe => {
            let remaining =
                response_deadline(run, index, activity).map_or(remaining, |deadline| deadline.since(now.mono));
            remaining.clamp(MIN_CALL_TIMEOUT, OBSERVE_TIMEOUT)
        }
        Phase::Apply if spec.works => remaining.max(MIN_CALL_TIMEOUT),
        Phase::Apply | Phase::Compensate => remaining.min(APPLY_TIMEOUT).max(MIN_CALL_TIMEOUT),
        Phase::Verify => remaining.max(MIN_CALL_TIMEOUT),
    };
    let urgency = urgency(cx.monitor, run, phase);
    let effect = StepCall {
        call,
        run: run.id.clone(),
        step: step.name.clone(),
        attempt: ledger.attempts,
        epoch: run.epoch,
        phase,
        spec,
        before: ledger.before.clone(),
        timeout,
        estimate: step.estimate.get(),
        urgency,
    };
    activity.state = ActivityState::Calling { call, phase, until: now.mono + timeout };
    cx.effects.push(EngineEffect::Call(Box::new(effect)));
}

/// Returns the priority of a call where an API is rate-limited.
pub(crate) fn urgency(monitor: &Monitor, run: &RunLedger, phase: Phase) -> Urgency {
    let severity = monitor.settings().scenario_index(&run.scenario);
    Urgency {
        is_waited_for: phase == Phase::Verify,
        due: run.outage_start + run.rto.get(),
        severity: severity.unwrap_or(usize::MAX),
    }
}

/// Records an unknown outcome for each in-flight call of a run, because its result will never be received.
pub(crate) fn abandon_calls(cx: &mut RunContext<'_>, now: Now, id: &RunId, reason: &str) {
    let Some(run) = cx.journal.ledger().runs.get(id) else { return };
    let in_flight: Vec<_> = run
        .steps
        .iter()
        .zip(&run.plan.steps)
        .filter(|(step, _)| step.state == StepState::Intended)
        .map(|(step, definition)| (definition.name.clone(), step.attempts))
        .collect();
    for (step, attempt) in in_flight {
        let outcome = Applied::Unknown { reason: reason.to_owned() };
        if !cx.commit(now, JournalEntry::StepApplied { run: id.clone(), step, attempt, outcome }) {
            return;
        }
    }
}
