//! Decides whether a primary that returns after a failover may be fenced.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::control::epoch_ahead;
use crate::model::{Plan, ReplicationPair, ScenarioSettings};

/// True if the scenario's failover has replaced the server that the plan `fence` fences, and no server contradicts that.
pub(crate) fn is_old_primary_replaced(inputs: Inputs<'_>, scenario: &ScenarioSettings, fence: &Plan) -> bool {
    let Inputs { settings, ledger, monitor, .. } = inputs;
    let moving_plan = scenario.plan.as_ref().and_then(|plan| settings.plan(plan));
    let moving_plan = moving_plan.filter(|plan| plan.steps.iter().any(|step| step.terms.roles.moves_primary()));
    let has_promoted = match (ledger.active_run_of(&scenario.service), moving_plan) {
        (_, Some(moving)) => is_old_primary_known(inputs, scenario, moving, fence),
        (Some(run), None) => {
            run.scenario == scenario.name && !run.is_failback() && run.abort.is_none() && run.may_have_promoted()
        }
        (None, None) => ledger.last_failover(&scenario.name).is_some(),
    };
    // The journal is no evidence if it is older than the servers, or if they have swapped roles again since.
    let was_promoted_again = |pair: &ReplicationPair| {
        let servers = monitor.primary_of(scenario, pair).zip(monitor.detector(&pair.standby));
        moving_plan.is_none() && servers.is_some_and(|(old, new)| old.has_replaced(new))
    };
    let is_contradicted =
        epoch_ahead(inputs, scenario).is_some() || scenario.replication.iter().any(was_promoted_again);
    has_promoted && !is_contradicted
}

/// True if the role that `fence` names is certain to be the old primary, in a scenario whose plan exchanges roles.
fn is_old_primary_known(inputs: Inputs<'_>, scenario: &ScenarioSettings, moving: &Plan, fence: &Plan) -> bool {
    let Inputs { ledger, monitor, .. } = inputs;
    let Some(moved) = ledger.targets.moved_primary_of(moving) else { return false };
    // A later run may have promoted that server without recording it. So may an operator, once it was a replica.
    let last = ledger.index.outcomes.for_plan(&moving.name).rev().find(|(_, outcome)| outcome.drill.is_none());
    let mut standbys = scenario.replication.iter().filter_map(|pair| monitor.detector(&pair.standby));
    last.is_none_or(|(run, _)| run <= moved)
        && ledger.active_run_of(&scenario.service).is_none_or(|run| run.id == *moved)
        && standbys.all(|standby| standby.replica_at.is_none())
        && ledger.targets.outdated_by(fence).is_none()
}
