//! Starts the plan in a scenario's `fence_returned`.

use crate::decide::guards::admit::{Occasion, admit_beside};
use crate::decide::one_way::old_primary::is_old_primary_replaced;
use crate::model::indexes::ScenarioIndex;
use crate::model::{Arguments, Now, ProbeName, Purpose, RunKind, ScenarioSettings, ServiceName};
use crate::run::context::RunContext;
use crate::run::start::{NewRun, start_plan};

/// Fences an old primary that accepts writes alongside the promoted server, if the scenario has a plan for that.
/// Operators have already been paged, and must act themselves while a guard blocks the plan.
pub(crate) fn fence_returned(
    cx: &mut RunContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    old: ProbeName,
) {
    let plan = scenario.fence_returned.as_ref().and_then(|plan| cx.settings.plan(plan));
    let Some(Ok(plan)) = plan.map(|plan| plan.bind(&Arguments::new())) else { return };
    let ledger = cx.journal.ledger();
    // A service has one run at a time, so the fence runs beside the failover under a separate service name.
    let lane = ServiceName::new(format!("{}@fence", scenario.service));
    if !is_old_primary_replaced(cx.inputs(), scenario, &plan) || ledger.active_run_of(&lane).is_some() {
        return;
    }
    let Some(admitted) = admit_beside(cx.inputs(), now, Occasion::FenceReturned, scenario) else { return };
    let service = if ledger.active_run_of(&scenario.service).is_some() { lane } else { scenario.service.clone() };
    let scenario = &ScenarioSettings { service, ..scenario.clone() };
    let purpose = Purpose::TwoPrimaries { old };
    let new = NewRun { scenario, incident: None, purpose, plan, kind: RunKind::Graceful };
    cx.notifier.scenario_mut(index).is_fence_started = true;
    start_plan(cx, now, admitted, new);
}
