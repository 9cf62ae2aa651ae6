//! The one rule for a step that holds a recovery up. The pages and every view read it.
//!
//! Such a step usually needs a person, so its page does not wait until the RTO is at risk. The estimates say nothing about its
//! end, so no view promises a time.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::held_up::{failure_of_probe, overrun_time};
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{AdjustmentKind, Applied, Cause, EffectKind, MonoTime, Now, Step, Work};
use crate::plan::moves::effect;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::retry::is_optional;

/// The time for which a step may fail, or overrun its estimate, before it holds the recovery up.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// A step that holds its run up from some time on, unless it succeeds or reports progress before.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holdup {
    pub(crate) from: MonoTime,
    pub(crate) cause: HoldupCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HoldupCause {
    /// The step has met only errors. Its minute begins with it.
    Errors,
    /// It waits for an application that does not come up. Its minute begins at the end of its estimate.
    FailingCheck,
    /// A job does not end, or a change does not show. The minute begins at the end of the estimate, and again with each
    /// report of progress.
    Hanging,
}

/// True if the run's delay is a part of the alert state of a service with several regions, which has one rule for its pages.
pub(crate) fn is_paged_by_placement(inputs: Inputs<'_>, run: &RunLedger) -> bool {
    let scenario = inputs.decider.scenario(&run.scenario);
    !inputs.status.is_standalone() && scenario.is_some_and(|own| own.regions.is_some() && own.service == run.service)
}

/// Returns `None` for a step that is not at work, or for which no client waits.
pub(crate) fn holdup(
    inputs: Inputs<'_>,
    now: Now,
    run: &RunLedger,
    driver: &Driver,
    index: StepIndex,
) -> Option<Holdup> {
    let (step, recorded, activity) = (&run.plan.steps[index], &run.steps[index], &driver.steps[index]);
    let is_needed = !may_fail_in_silence(inputs, run, step) && !step.terms.post_recovery;
    let started = activity.started.filter(|_| is_needed)?;
    let is_unaccepted = matches!(
        recorded.state,
        StepState::Pending
            | StepState::Intended
            | StepState::Applied(Applied::Refused { .. } | Applied::Unknown { .. })
    );
    let (cause, since) = match &recorded.state {
        _ if failure_of_check(inputs, run, driver, index).is_some() => (HoldupCause::FailingCheck, started),
        _ if is_unaccepted && activity.last_error.is_some() && activity.progressed.is_none() => {
            return Some(Holdup { from: started + PATIENCE, cause: HoldupCause::Errors });
        }
        // Its call may have waited for its turn under a rate limit.
        StepState::Applied(Applied::Accepted { .. }) => {
            (HoldupCause::Hanging, recorded.changed.map_or(started, |at| now.mono_of(at).max(started)))
        }
        // Any other call times out, and is then an error.
        StepState::Intended if step.work.action().is_some_and(|spec| spec.works) => (HoldupCause::Hanging, started),
        _ => return None,
    };
    let estimate = inputs.ledger.expected_time(&run.plan.name, step);
    let overdue_at = since + overrun_time(inputs, run, index).max(estimate + PATIENCE);
    Some(Holdup { from: overdue_at.max(activity.progressed.unwrap_or(since) + PATIENCE), cause })
}

/// An optional fence or stop is expected to fail in a region that is lost. The clients of a service with several regions
/// wait for any other optional step until it times out. A hand-written plan does not say which steps are for a lost region.
fn may_fail_in_silence(inputs: Inputs<'_>, run: &RunLedger, step: &Step) -> bool {
    let is_for_old_side = effect(step) == Some(EffectKind::Fence)
        || step.terms.adjustment().is_some_and(|own| own.change == AdjustmentKind::Stop);
    is_optional(step) && (is_for_old_side || !is_paged_by_placement(inputs, run))
}

/// Returns the reason that the probe is not up, for a step that waits for it.
pub(super) fn failure_of_check<'a>(
    inputs: Inputs<'a>,
    run: &RunLedger,
    driver: &Driver,
    index: StepIndex,
) -> Option<&'a Cause> {
    match (&run.plan.steps[index].work, &driver.steps[index].state) {
        (Work::VerifyProbe { probe, .. }, ActivityState::Holding { .. }) => failure_of_probe(inputs, probe),
        _ => None,
    }
}
