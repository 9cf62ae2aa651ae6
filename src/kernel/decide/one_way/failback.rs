//! Treats a failback as an ordinary move, with the sides of each replication pair swapped.

use crate::decide::condition::is_dormant;
use crate::decide::context::Inputs;
use crate::decide::one_way::new_side::new_side_incident;
use crate::detect::monitor::Monitor;
use crate::journal::state::ledger::Ledger;
use crate::model::{HumanDuration, Plan, PlanName, ReplicationEvidence, ReplicationPair, ScenarioSettings, Settings};
use crate::plan::moves::{is_same_move, moves, reversed_pairs};

/// Whether a plan moves a service away or back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveKind {
    /// As the scenario's `plan` does.
    Away,
    /// As the scenario's `failback` does.
    Back,
}

/// Returns the scenario whose service a plan moves: one that names the plan, or one with `replication` whose own
/// plan shares a move with it. Among several, the one for which the move is due is preferred.
pub(crate) fn scenario_moved_by(
    settings: &Settings,
    ledger: &Ledger,
    plan: &Plan,
) -> Option<(ScenarioSettings, MoveKind)> {
    let find = |matches: &dyn Fn(&ScenarioSettings, &PlanName) -> bool| {
        let away = settings.scenarios.iter().map(|scenario| (scenario, &scenario.plan, MoveKind::Away));
        let back = settings.scenarios.iter().map(|scenario| (scenario, &scenario.failback, MoveKind::Back));
        let candidates =
            away.chain(back).filter(|(candidate, name, _)| name.as_ref().is_some_and(|name| matches(candidate, name)));
        let candidates = candidates.min_by_key(|(scenario, _, kind)| match kind {
            MoveKind::Away => (is_dormant(ledger, scenario), ledger.open_incident(&scenario.name).is_none()),
            MoveKind::Back => (false, ledger.last_failover(&scenario.name).is_none()),
        });
        candidates.map(|(scenario, _, kind)| (scenario.clone(), kind))
    };
    let shares_move = |scenario: &ScenarioSettings, name: &PlanName| {
        let scenario_plan = if scenario.replication.is_empty() { None } else { settings.plan(name) };
        scenario_plan
            .into_iter()
            .flat_map(moves)
            .any(|other| moves(plan).any(|plan_move| is_same_move(plan_move, other)))
    };
    find(&|_, name| *name == plan.name).or_else(|| find(&shares_move))
}

/// Returns the scenario as the data-loss guard evaluates it during a failback.
pub(crate) fn failback_scenario(monitor: &Monitor, scenario: &ScenarioSettings) -> ScenarioSettings {
    let with_primary = |pair: &ReplicationPair| ReplicationPair {
        primary: monitor.primary_of(scenario, pair).map(|primary| primary.settings.name.clone()),
        ..pair.clone()
    };
    let scenario =
        ScenarioSettings { replication: scenario.replication.iter().map(with_primary).collect(), ..scenario.clone() };
    ScenarioSettings { replication: reversed_pairs(&scenario), requires: Vec::new(), unless: Vec::new(), ..scenario }
}

/// Returns the loss of a failback according to the positions stored when the new side failed. They stay valid while
/// that side has not responded to this process and the old side has received nothing since.
pub(crate) fn stored_loss(inputs: Inputs<'_>, failback: &ScenarioSettings) -> Option<HumanDuration> {
    let incident = new_side_incident(inputs, &failback.name)?;
    let loss = |pair: &ReplicationPair| {
        let stored: &ReplicationEvidence =
            incident.replication.iter().find(|evidence| evidence.standby == pair.standby)?;
        let (source, target) = (inputs.monitor.primary_of(failback, pair)?, inputs.monitor.detector(&pair.standby)?);
        let is_unchanged = stored.received?.1 == target.received.as_ref()?.offset;
        if source.facts_at.is_some() || !is_unchanged {
            return None;
        }
        let (measured, lag) = stored.lag?;
        let loss = lag.time + stored.down_since?.since(measured);
        Some(if stored.synchronous { HumanDuration::ZERO } else { HumanDuration(loss) })
    };
    failback.replication.iter().map(loss).collect::<Option<Vec<_>>>()?.into_iter().max()
}
