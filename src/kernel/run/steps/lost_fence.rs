//! Ends the fence of a failover early if the probes already know that it cannot arrive. Every second that the promotion
//! waits for it is a second of the outage.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::evidence::is_source_out_of_reach;
use crate::decide::regions::stored::Direction;
use crate::event::EngineEffect;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{Now, Phase};
use crate::run::context::RunContext;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::end::fail_step;
use crate::run::steps::retry::is_best_effort_fence;
use crate::wording::steps::StepFailure;

/// The time in which a server that has just returned answers the first call.
const FIRST_ANSWER: Duration = Duration::from_millis(500);

/// Fails a best-effort fence whose first call has had no answer, while no probe reaches its region. Returns true if it
/// did.
pub(crate) fn give_up_lost_fence(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let (run, activity) = (cx.journal.run(&driver.run), &mut driver.steps[index]);
    activity.give_up_at = None;
    let (due, call) = match (&activity.state, activity.started) {
        (ActivityState::Calling { call, phase: Phase::Observe, .. }, Some(at)) => (at + FIRST_ANSWER, Some(*call)),
        (ActivityState::Backoff { .. }, _) => (now.mono, None),
        _ => return false,
    };
    // Until the precheck has passed, the promotion waits anyway.
    if !driver.precheck.is_open() || cx.is_suspended(&run.id) || !cannot_arrive(cx.inputs(), now, run, index) {
        return false;
    }
    if now.mono < due {
        activity.give_up_at = Some(due);
        return false;
    }
    let reason = StepFailure::OutOfReach { error: activity.last_error.as_deref() }.to_string();
    cx.effects.extend(call.map(EngineEffect::Cancel));
    fail_step(cx, now, driver, index, reason);
    true
}

fn cannot_arrive(inputs: Inputs<'_>, now: Now, run: &RunLedger, index: StepIndex) -> bool {
    let is_untried = run.steps[index].state == StepState::Pending && run.steps[index].attempts == 0;
    if !is_untried || !is_best_effort_fence(run, index) {
        return false;
    }
    let Some(direction) = Direction::named(inputs.settings, inputs, &run.scenario) else { return false };
    // The plan for a primary that returns has the databases' own fences. The user's may take a way that no probe knows.
    let back = direction.reversed(inputs.settings, inputs);
    let own_fences = back.and_then(|back| inputs.settings.plan(back.pair.fence.as_ref()?));
    own_fences.is_some_and(|plan| plan.step(&run.plan.steps[index].name).is_some())
        && is_source_out_of_reach(inputs, now, direction)
}
