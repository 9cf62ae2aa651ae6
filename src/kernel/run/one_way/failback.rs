//! Starts the automatic failback of a scenario that sets `failback_after`.

use std::time::Duration;

use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::one_way::failback::failback_scenario;
use crate::decide::one_way::failback_checks::{check_divergence, check_failback_loss};
use crate::event::OrderedMove;
use crate::model::indexes::ScenarioIndex;
use crate::model::{Arguments, Importance, NoticeKind, Now, Purpose, Requester, RunKind, ScenarioSettings};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::move_check::{MoveCheck, check_move};
use crate::run::start::{NewRun, start_plan};
use crate::wording::ServiceFact;

/// Minimum time between two checks of an automatic failback that would fail.
const MIN_RECHECK_DELAY: Duration = Duration::from_mins(10);

/// Starts the failback of a scenario whose condition has been false for its `failback_after`. Returns true if the
/// failback is still to come.
pub(crate) fn fail_back_when_due(
    cx: &mut RunContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
) -> bool {
    let (Some(delay), Some(plan)) = (scenario.failback_after, &scenario.failback) else { return false };
    let ledger = cx.journal.ledger();
    // One attempt for each failover: a region that fails under load would otherwise get traffic again and again.
    let last_attempt = ledger.index.outcomes.for_plan(plan).rev().find(|(_, outcome)| outcome.counts);
    let failover = ledger.last_failover(&scenario.name);
    let is_pending = failover.is_some_and(|failover| last_attempt.is_none_or(|(run, _)| *run < failover.id));
    let state = cx.decider.state_mut(index);
    state.cleared_since = is_pending.then(|| state.cleared_since.unwrap_or(now.mono));
    let Some(due) = state.cleared_since.map(|since| since + delay.get()) else { return false };
    if now.mono < due {
        state.wake = Some(due);
        return true;
    }
    let Ok(admitted) = admit(cx.inputs(), now, Request::new(Occasion::AutomaticFailback, scenario)) else {
        return true;
    };
    let plan = cx.settings.plan(plan);
    let Some(Ok(plan)) = plan.map(|plan| plan.bind(&Arguments::new())) else { return true };
    let reversed = failback_scenario(cx.monitor, scenario);
    let loses_nothing = check_divergence(cx.monitor, now, scenario, false).is_ok()
        && check_failback_loss(cx.inputs(), now, scenario, &reversed, &plan, None).is_ok();
    if !loses_nothing {
        return true;
    }
    let ordered_at = ledger.last_failover(&scenario.name).map_or(now.wall, |failover| failover.started);
    let command = OrderedMove::Failback.command(&scenario.name, &plan.name, None);
    match check_move(cx, now, &scenario.service, ordered_at, &command) {
        MoveCheck::Running => {}
        MoveCheck::Failed { obstacles } => {
            // It is tried again after another delay.
            let state = cx.decider.state_mut(index);
            let since = now.mono + MIN_RECHECK_DELAY.saturating_sub(delay.get());
            (state.cleared_since, state.wake) = (Some(since), Some(since + delay.get()));
            let subject = ServiceFact::FailbackPostponed { obstacles: &obstacles }.of(scenario.service.as_str());
            let about = Some((scenario.name.clone(), scenario.severity.clone()));
            cx.notify_of_scenario(now, NoticeKind::Protection, Importance::Info, about, subject);
        }
        MoveCheck::Passed => {
            cx.decider.state_mut(index).cleared_since = None;
            let purpose = Purpose::Failback { by: Requester::Daemon, discards: Vec::new(), allow_data_loss: None };
            start_plan(
                cx,
                now,
                admitted,
                NewRun { scenario: &reversed, incident: None, purpose, plan, kind: RunKind::Graceful },
            );
        }
    }
    true
}
