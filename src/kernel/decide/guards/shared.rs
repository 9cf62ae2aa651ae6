//! The guard that a move must pass for the other services of a shared database.

use crate::decide::guards::guard::{GuardContext, GuardName};
use crate::decide::guards::target::target_guards;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::situation::Database;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::model::{Hold, ServiceName};

/// Who has decided on a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Initiator {
    Daemon,
    /// An operator's command overrules windows and denials.
    Operator,
}

/// Returns the reason that another service of the same database must not be moved along this direction.
pub(crate) fn shared_database_hold(
    cx: GuardContext<'_>,
    direction: Direction<'_>,
    initiator: Initiator,
) -> Option<Hold> {
    let group = cx.inputs.decider.units().group_of(direction.service());
    group
        .iter()
        .filter(|other| *other != direction.service())
        .find_map(|other| hold_for(cx, direction, other, initiator))
}

fn hold_for(
    cx: GuardContext<'_>,
    direction: Direction<'_>,
    service: &ServiceName,
    initiator: Initiator,
) -> Option<Hold> {
    let GuardContext { inputs, now, .. } = cx;
    let shared = inputs.decider.units().what_is_shared(direction.service(), service);
    let veto = |reason: String| {
        Some(Hold::Vetoed { condition: format!("{service} shares the {shared} and would move too: {reason}") })
    };
    let mut directions = active_directions(inputs.settings, inputs, service);
    directions.retain(|other| other.pair.from == direction.pair.from);
    if directions.is_empty() {
        return None;
    }
    let reinstatement = inputs.ledger.active_run_of(service).filter(|run| run.is_reinstatement());
    if let Some(run) = directions.iter().find_map(|other| other.active_move(inputs.ledger)).or(reinstatement) {
        return Some(Hold::RunActive { run: run.id.clone() });
    }
    let incident = directions.iter().find_map(|other| inputs.ledger.open_incident(&other.scenario.name));
    // A service that is down already has nothing to lose, and must not keep the others down.
    let own_database = if inputs.decider.units().shares_only_traffic(direction.service(), service) {
        directions[0]
    } else {
        direction
    };
    let is_serving = incident.is_none()
        && matches!(Observed::new(inputs, now, own_database).source(), Database::Writable | Database::Absent);
    let Some(other) = directions.into_iter().find(|other| other.pair.to == direction.pair.to) else {
        return if is_serving { veto(format!("it cannot run in {}", direction.pair.to)) } else { None };
    };
    if is_serving && let Some(run) = inputs.ledger.active_run_of(service) {
        return veto(format!("its run {} is active", run.id));
    }
    if initiator == Initiator::Daemon {
        if let Some(window) = blocking_window(inputs, other.scenario) {
            return veto(window.to_string());
        }
        if let Some(denial) = incident.and_then(|incident| incident.answered.as_ref()).filter(|answer| !answer.approved)
        {
            return veto(format!("{} has denied that", denial.by));
        }
    }
    let has_own_database = !inputs.decider.units().covers(direction.service(), service);
    let applies = |name: GuardName| match name {
        GuardName::Standby => is_serving,
        GuardName::DataLoss => has_own_database && initiator == Initiator::Daemon,
        _ => true,
    };
    let guards = target_guards(GuardContext { scenario: other.scenario, incident, ..cx }, true);
    veto(guards.into_iter().filter(|guard| applies(guard.name)).find_map(|guard| guard.hold_reason)?.to_string())
}
