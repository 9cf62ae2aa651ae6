//! Keeps one region open for a service that is active in all of them. Each region has a scenario that drains it, and
//! whose failback returns it after a delay.

use crate::decide::context::Inputs;
use crate::model::execution::sizing::{LOAD_PARAMETER, load_percent};
use crate::model::{
    AdjustmentKind, Arguments, Now, OnError, Plan, RegionName, ScenarioSettings, ServiceName, Step, Truth,
};
use crate::plan::edit::{final_routes, insert_before_routes};
use crate::plan::moves::{is_same_move, moves};

/// True for a scenario that takes a region out of the traffic until it has been healthy for a while.
pub(crate) fn is_drain(scenario: &ScenarioSettings) -> bool {
    scenario.failback_after.is_some() && scenario.replication.is_empty() && scenario.watches_after.is_none()
}

/// Returns the scenarios that drain the regions of a service.
pub(crate) fn drains<'a>(inputs: Inputs<'a>, service: &ServiceName) -> Vec<&'a ScenarioSettings> {
    let all = inputs.decider.services().scenarios(inputs.settings, service).map(|(_, scenario)| scenario);
    all.filter(|scenario| is_drain(scenario)).collect()
}

/// Returns the scenarios that drain the service's other regions.
fn other_drains<'a>(inputs: Inputs<'a>, scenario: &ScenarioSettings) -> Vec<&'a ScenarioSettings> {
    if !is_drain(scenario) {
        return Vec::new();
    }
    drains(inputs, &scenario.service).into_iter().filter(|other| other.name != scenario.name).collect()
}

/// Returns the steps that give a drained region its full share.
fn opening_steps<'a>(inputs: Inputs<'a>, drain: &ScenarioSettings) -> Vec<&'a Step> {
    drain.failback.as_ref().and_then(|plan| inputs.settings.plan(plan)).map(final_routes).unwrap_or_default()
}

/// If the plan would drain the last region that serves, adds the steps that first open the healthy ones.
pub(crate) fn open_healthy_regions(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, plan: &mut Plan) {
    let mut healthy = other_drains(inputs, scenario);
    // With two regions, the plan itself sends all traffic to the other.
    if healthy.len() < 2 || scenario.plan.as_ref() != Some(&plan.name) {
        return;
    }
    healthy.retain(|other| inputs.monitor.truth(&other.when, now.mono) == Truth::False);
    if healthy.iter().any(|other| inputs.ledger.last_failover(&other.name).is_none()) {
        return;
    }
    for other in healthy {
        for step in opening_steps(inputs, other) {
            let name = format!("undo-{}-{}", other.name, step.name).as_str().into();
            insert_before_routes(plan, Step { name, on_error: OnError::Park, ..step.clone() });
        }
    }
}

/// True if the drain of another region has sent traffic to this scenario's region since it was drained.
pub(crate) fn is_reopened(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> bool {
    let Some(drained_by) = inputs.ledger.last_failover(&scenario.name) else { return false };
    let others = other_drains(inputs, scenario);
    let opens = |plan: &Plan| {
        let mut opening = opening_steps(inputs, scenario).into_iter().filter_map(|step| step.work.action());
        others.len() == 1 || opening.any(|opening| moves(plan).any(|other| is_same_move(opening, other)))
    };
    let plans = others.iter().filter_map(|other| other.plan.as_ref());
    let newest = plans.filter_map(|plan| {
        inputs.ledger.index.outcomes.for_plan(plan).rev().find(|(_, outcome)| outcome.counts).map(|(run, _)| run)
    });
    newest.filter(|run| **run > drained_by.id).any(|run| opens(&inputs.ledger.runs[run].plan))
}

/// True if the scenario's region gets no traffic.
pub(crate) fn is_drained(inputs: Inputs<'_>, drain: &ScenarioSettings) -> bool {
    inputs.ledger.last_failover(&drain.name).is_some() && !is_reopened(inputs, drain)
}

/// Returns the region that a scenario drains, if it has compute. That is the one which its failback grows.
pub(crate) fn sized_region(inputs: Inputs<'_>, drain: &ScenarioSettings) -> Option<RegionName> {
    let restore = inputs.settings.plan(drain.failback.as_ref()?)?;
    let mut changes = restore.steps.iter().filter_map(|step| step.terms.adjustment());
    changes.find(|sizing| sizing.change == AdjustmentKind::Grow).map(|sizing| sizing.region)
}

/// Whether the region of a scenario gets traffic after a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Share {
    Serving,
    Drained,
}

/// Binds a configured plan to the load of each serving region. Returns `None` if it has no such parameter.
pub(crate) fn bind_load(
    inputs: Inputs<'_>,
    now: Now,
    drain: &ScenarioSettings,
    share: Share,
    plan: &Plan,
) -> Option<Plan> {
    let mut healthy = other_drains(inputs, drain);
    let regions = healthy.len() + 1;
    // A region that is down counts as lost already, because its own drain has to wait for this run.
    healthy.retain(|other| inputs.monitor.truth(&other.when, now.mono) != Truth::True);
    let serving = match (share, healthy.iter().filter(|other| !is_drained(inputs, other)).count()) {
        (Share::Serving, others) => others + 1,
        // The drain of the last region opens the healthy ones.
        (Share::Drained, 0) => healthy.len(),
        (Share::Drained, others) => others,
    };
    plan.bind(&Arguments::from([(LOAD_PARAMETER.to_owned(), load_percent(regions, serving).into())])).ok()
}

/// Returns a drain or a restore with the sizes for the regions that serve after it. Returns `None` for any other plan,
/// and if an operator has set its parameters.
pub(crate) fn size_for_load(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, plan: &Plan) -> Option<Plan> {
    let share = match Some(&plan.name) {
        _ if !is_drain(scenario) => return None,
        name if name == scenario.plan.as_ref() => Share::Drained,
        name if name == scenario.failback.as_ref() => Share::Serving,
        _ => return None,
    };
    let configured = inputs.settings.plan(&plan.name).filter(|configured| configured.parameters == plan.parameters)?;
    bind_load(inputs, now, scenario, share, configured)
}
