//! Builds the placement of a service from its probes and the journal.

use crate::decide::context::Inputs;
use crate::decide::placement::control::control;
use crate::decide::placement::lineage::lineage;
use crate::decide::placement::own_fence::{fence_owner, is_source_cut_off};
use crate::decide::placement::state::{
    ActiveSide, Database, FenceOwner, Lineage, Placement, Progress, ServiceHealth, Side, Task, Traffic,
};
use crate::decide::regions::observed::Observed;
use crate::decide::regions::shared::{awaited_move, is_keeper};
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::RunLedger;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Now, Truth};

/// Returns the placement of the service whose active directions these are, or `None` if there are none. `progress`
/// evaluates the guards of a run that moves it.
pub(crate) fn observe_placement(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'_>],
    progress: impl Fn(Direction<'_>, &RunLedger) -> Progress,
) -> Option<Placement> {
    let first = *directions.first()?;
    let observed = Observed::new(inputs, now, first);
    let database = match observed.source() {
        Database::Down if is_source_cut_off(inputs, now, directions) => Database::Fenced,
        observed => observed,
    };
    let mut active = ActiveSide {
        database,
        fence: if database == Database::Fenced { fence_owner(inputs, now, directions) } else { FenceOwner::Operator },
        traffic: observed.traffic(&first.pair.from),
        health: service_health(inputs, now, directions),
    };
    let side = |direction: &Direction<'_>| {
        let observed = Observed::new(inputs, now, *direction);
        let task = match direction.active_move(inputs.ledger) {
            Some(run) => Task::MoveHere(progress(*direction, run)),
            None if awaited_move(inputs, *direction).is_some() => Task::Accompany,
            None if direction.pending(inputs.ledger).is_some() => Task::Rejoin,
            None => Task::None,
        };
        let database = observed.target();
        let traffic = match observed.traffic(&direction.pair.to) {
            _ if database.takes_writes() && serves_other_service(inputs, now, *direction) => Traffic::Here,
            own => own,
        };
        Side { database, traffic, lineage: lineage(inputs, observed, *direction), task }
    };
    let mut others: Vec<Side> = directions.iter().map(side).collect();
    if is_caused(Harm::StoredStateFences) {
        for side in others.iter_mut().filter(|side| side.database.takes_writes()) {
            (active.traffic, side.traffic, side.lineage) = (Traffic::Here, Traffic::Elsewhere, Lineage::Superseded);
        }
    }
    Some(Placement { control: control(inputs.ledger, first.service()), active, others })
}

fn service_health(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> ServiceHealth {
    let Some(direction) =
        directions.iter().find(|direction| inputs.ledger.open_incident(&direction.scenario.name).is_some())
    else {
        return ServiceHealth::Serving;
    };
    if inputs.monitor.outage(&direction.scenario.when, now.mono).truth == Truth::False {
        ServiceHealth::Serving
    } else if inputs.monitor.truth_by_newest_results(&direction.scenario.when, now.mono) == Truth::True {
        ServiceHealth::Failed
    } else {
        ServiceHealth::Recovering
    }
}

/// True if a fence of the direction's `to` would take the database from a service that has stayed there.
fn serves_other_service(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    if direction.pending(inputs.ledger).is_none() || !is_keeper(inputs, direction) {
        return false;
    }
    direction.sharing(inputs.settings, inputs).any(|other| {
        let is_leaving = inputs.ledger.active_run_of(other.service()).is_some_and(RunLedger::may_have_promoted);
        !is_leaving && Observed::new(inputs, now, other).traffic(&direction.pair.to) == Traffic::Here
    })
}
