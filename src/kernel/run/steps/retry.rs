//! The retry limits and backoff of a step.

use std::time::Duration;

use crate::journal::hash::fnv1a;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{Applied, EffectKind, MonoTime, OnError, Phase, Repeat, Retry, Step};
use crate::plan::critical_path_total;
use crate::plan::moves::effect;
use crate::run::state::activity::Activity;

/// Minimum time that a step waits for a target that may be in the lost region.
const MIN_WAIT: Duration = Duration::from_secs(5);
/// The time that a best-effort fence waits for a first response at most, and that it gets to finish at least.
const FENCE_WAIT: Duration = Duration::from_secs(10);
/// The time that a move waits for a database that its service can do without. A resize then takes over.
const OPTIONAL_PART_WAIT: Duration = Duration::from_secs(10);

/// True if the run continues when this step fails. Promotions and traffic changes are never optional, because later
/// steps rely on them.
pub(crate) fn is_optional(step: &Step) -> bool {
    match step.work.action().map(|spec| spec.effect) {
        Some(EffectKind::Notify) => true,
        Some(EffectKind::Promote | EffectKind::Route) => false,
        _ => step.on_error == OnError::Continue,
    }
}

/// True if the step may not send its change again. A change that cannot be observed always has a small attempt
/// limit.
pub(crate) fn is_out_of_attempts(run: &RunLedger, index: StepIndex, is_unobservable: bool) -> bool {
    let (step, ledger) = (&run.plan.steps[index], &run.steps[index]);
    // A rejoin that was accepted and then lost may have copied the whole database.
    let is_expensive = run.purpose.is_upkeep()
        && effect(step) != Some(EffectKind::Fence)
        && matches!(ledger.state, StepState::Applied(Applied::Accepted { .. }));
    let is_bounded = step.retry.is_unlimited() && (is_unobservable || is_optional(step) || is_expensive);
    ledger.attempts - ledger.forgiven >= if is_bounded { Retry::FALLBACK_ATTEMPTS } else { step.retry.attempts }
}

pub(super) fn is_best_effort_fence(run: &RunLedger, index: StepIndex) -> bool {
    let step = &run.plan.steps[index];
    effect(step) == Some(EffectKind::Fence) && is_optional(step) && run.has_outage() && !step.terms.post_recovery
}

/// Returns the time for which a recovery waits for a step that it can do without: its estimate, and half of the slack
/// that the RTO had when the run started.
pub(crate) fn share_of_rto(run: &RunLedger, index: StepIndex) -> Duration {
    let planned = run.started.since(run.outage_start) + critical_path_total(&run.plan, |step| step.estimate.get());
    run.plan.steps[index].estimate.get() + run.rto.get().saturating_sub(planned) / 2
}

/// Returns the time after which the step fails: its timeout, or less for a best-effort fence that would cost the RTO.
pub(crate) fn time_limit(run: &RunLedger, index: StepIndex) -> Duration {
    let timeout = run.plan.steps[index].timeout.get();
    if is_best_effort_fence(run, index) && !run.lacks_rto() {
        return timeout.min(share_of_rto(run, index).max(FENCE_WAIT));
    }
    if run.plan.steps[index].terms.is_of_optional_part() && !run.is_resize() {
        return timeout.min(OPTIONAL_PART_WAIT);
    }
    timeout
}

/// Returns the time at which the step stops waiting for an unresponsive target. Fences and optional steps usually
/// address the lost region, so they get only their estimate, which is what the recovery budget assumes.
pub(crate) fn response_deadline(run: &RunLedger, index: StepIndex, activity: &Activity) -> Option<MonoTime> {
    let step = &run.plan.steps[index];
    let is_fence = step.work.action().is_some_and(|spec| spec.effect == EffectKind::Fence);
    let is_brief = (is_fence || is_optional(step))
        && step.retry.is_unlimited()
        && !run.is_planned()
        && run.steps[index].attempts == 0;
    let mut wait = step.estimate.get().max(MIN_WAIT);
    if is_best_effort_fence(run, index) {
        wait = wait.min(FENCE_WAIT);
    }
    let shorter_by = time_limit(run, index).saturating_sub(wait);
    activity.deadline.map(|deadline| if is_brief { deadline.minus(shorter_by) } else { deadline })
}

/// True if the run goes along with a move that is to end another member's outage. It looks planned, because its own
/// service works. But if it gave up or waited for a person where its lead tries again, the whole unit would.
pub(crate) fn accompanies_recovery(ledger: &Ledger, run: &RunLedger) -> bool {
    ledger.lead_of(run).is_some_and(|lead| lead.has_outage() && lead.restores_service())
}

/// True if the step may resume automatically after timing out in this phase.
pub(crate) fn may_resume(ledger: &Ledger, run: &RunLedger, index: StepIndex, phase: Phase) -> bool {
    let is_awaited = !run.is_planned() || run.has_begun_move() || accompanies_recovery(ledger, run);
    let (step, ledger) = (&run.plan.steps[index], &run.steps[index]);
    let is_once = step.work.action().is_some_and(|spec| spec.repeat == Repeat::Never);
    let was_refused = matches!(ledger.state, StepState::Applied(Applied::Refused { .. }));
    let may_send = ledger.attempts == 0 || (step.retry.is_unlimited() && (!is_once || was_refused));
    // A planned move must not start unexpectedly hours later.
    (phase == Phase::Verify || may_send) && is_awaited && !run.is_drill()
}

/// Returns an exponential, capped backoff with jitter between 50% and 100%, so that runs that were throttled together
/// do not retry together. The jitter is a hash of the names, because the kernel has no randomness.
pub(crate) fn backoff(retry: &Retry, attempt: u32, run: &str, step: &str) -> Duration {
    let doubled = retry.backoff.get().saturating_mul(1 << attempt.saturating_sub(1).min(16));
    let bounded = doubled.min(retry.max_backoff.get());
    let hash = fnv1a(run.bytes().chain(step.bytes()).chain(attempt.to_le_bytes()));
    bounded / 2 + bounded.mul_f64((hash >> 11) as f64 / (1u64 << 53) as f64 / 2.0)
}
