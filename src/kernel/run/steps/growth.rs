//! Growth that cannot finish in an outage. Some capacity is better than none, so traffic moves to what is healthy.

use std::time::Duration;

use crate::decide::regions::all_active::is_drain;
use crate::journal::state::run::StepState;
use crate::model::indexes::StepIndex;
use crate::model::text::without_output;
use crate::model::{AdjustmentKind, Blocker, EffectKind, Importance, NoticeKind, Now, OnError, Phase, Verdict};
use crate::notify::context::Emitter;
use crate::plan::application::{application_probes, is_growth};
use crate::plan::moves::effect;
use crate::run::context::RunContext;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::retry::share_of_rto;
use crate::wording::ServiceFact;
use crate::wording::steps::StepFailure;

/// The time that a drain waits for a scheduler to place new instances.
const DRAIN_PATIENCE: Duration = Duration::from_secs(15);

/// Returns why a scaling step gets no further: it is stopped, its provider says so, or the RTO leaves it no more time.
pub(crate) fn stall_reason(cx: &RunContext<'_>, now: Now, driver: &Driver, index: StepIndex) -> Option<String> {
    let (run, activity) = (cx.journal.run(&driver.run), &driver.steps[index]);
    if effect(&run.plan.steps[index]) != Some(EffectKind::Scale) {
        return None;
    }
    let last_error_or = |failure: StepFailure<'_>| activity.last_error.clone().unwrap_or_else(|| failure.to_string());
    match (&run.steps[index].state, &activity.state) {
        (StepState::Parked { reason }, _) => Some(reason.clone()),
        (_, ActivityState::Calling { phase: Phase::Verify, .. }) => {
            let is_late = now.mono >= activity.started? + share_of_rto(run, index);
            // A lost region fails its share of the clients for as long as its drain waits.
            let holds_up_drain = activity.blocker == Some(Blocker::NoRoom)
                && now.mono >= activity.started? + DRAIN_PATIENCE
                && cx.decider.scenario(&run.scenario).is_some_and(is_drain);
            (activity.is_stalled() || is_late || holds_up_drain).then(|| last_error_or(StepFailure::NotFinished))
        }
        // The API of a region may be down while its application serves.
        (_, ActivityState::Backoff { .. }) if run.plan.steps[index].terms.adjustment().is_some() => {
            let is_late = now.mono >= activity.started? + share_of_rto(run, index);
            is_late.then(|| last_error_or(StepFailure::NotBegun))
        }
        _ => None,
    }
}

/// True if the step grows the target of an outage's move, and that target serves with what it has.
pub(crate) fn can_serve_short(cx: &RunContext<'_>, now: Now, driver: &Driver, index: StepIndex) -> bool {
    let run = cx.journal.run(&driver.run);
    let step = &run.plan.steps[index];
    let Some(scenario) = cx.decider.scenario(&run.scenario) else { return false };
    let is_up = |probe| cx.monitor.index_of(probe).is_some_and(|at| cx.monitor.verdict(at, now.mono) == Verdict::Up);
    if !run.has_outage() || cx.is_suspended(&run.id) {
        return false;
    }
    if is_drain(scenario) {
        // The other regions serve already.
        return step.on_error == OnError::Continue
            && step.terms.adjustment().is_some_and(|sizing| sizing.change == AdjustmentKind::Grow);
    }
    step.on_error == OnError::Park
        // Until then the growth holds nothing up, and may still succeed.
        && run.promotions().all(|promotion| run.is_done(promotion))
        && is_growth(cx.settings, scenario, &step.name)
        && application_probes(cx.settings, scenario).into_iter().all(is_up)
}

/// Pages with the provider's reason. The page has an alert of its own, because that of the run ends with it.
pub(crate) fn page_short_capacity(cx: &mut RunContext<'_>, now: Now, driver: &Driver, index: StepIndex, reason: &str) {
    let run = cx.journal.run(&driver.run);
    let (reason, step) = (without_output(reason), &run.plan.steps[index].name);
    let subject = ServiceFact::ShortOfCapacity { reason, step, run: &run.id }.of(run.service.as_str());
    let about = cx.decider.scenario(&run.scenario).map(|scenario| (scenario.name.clone(), scenario.severity.clone()));
    cx.notify_of_scenario(now, NoticeKind::Protection, Importance::Page, about, subject);
}
