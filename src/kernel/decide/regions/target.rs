//! Chooses the region that a service moves to: the one with the least loss, then the least time. One outage has one
//! incident, which belongs to the scenario of that region.

use std::cmp::Reverse;
use std::time::Duration;

use crate::decide::approval::authorization::current_authorization;
use crate::decide::context::{DecideContext, Inputs};
use crate::decide::guards::guard::{GuardContext, GuardName};
use crate::decide::guards::target::target_guards;
use crate::decide::placement::state::Database;
use crate::decide::policy::{plan_duration, time_to_decide};
use crate::decide::regions::fault::is_application_failure;
use crate::decide::regions::observed::Observed;
use crate::decide::regions::stored::{Direction, active_directions, placement};
use crate::decide::replication::replica_veto::replica_veto;
use crate::detect::replication::unseen;
use crate::journal::state::incident::Incident;
use crate::model::{Hold, HumanDuration, JournalEntry, Now, PolicyDecision, Truth};
use crate::notify::context::Emitter;

/// The fitness of a region as a target, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    /// Somebody has promoted its database. Promoting another would make two primaries.
    Promoted,
    Eligible,
    /// An operator would have to accept the data loss.
    LosesData,
    Unhealthy,
}

/// The sort key of a target. The smaller key ranks first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    fitness: Fitness,
    loss: Duration,
    lost_bytes: u64,
    /// The log that it has received since the primary was last seen, which no prediction covers.
    unseen: Reverse<u64>,
    plan_time: Duration,
    /// The position of the region in `regions`.
    position: Option<usize>,
}

/// True if somebody has promoted the database in the direction's `to`. No other region can be the target then.
pub(crate) fn is_promoted(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let is_stale = direction.pending(inputs.ledger).is_some_and(|pending| pending.is_stale);
    !is_stale && Observed::new(inputs, now, direction).target() == Database::Writable
}

fn rank(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Rank {
    let Direction { scenario, index, .. } = direction;
    let cx = GuardContext { inputs, now, scenario, incident: None };
    let guards = target_guards(cx, inputs.decider.state(index).lacks_quorum);
    let blocking = guards.iter().find(|guard| guard.hold_reason.is_some()).map(|guard| guard.name);
    let plan = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let loss = inputs.monitor.predicted_loss(scenario, now.mono);
    let regions = placement(inputs.settings, direction.service()).map(|placement| &placement.regions);
    let unseen = scenario.replication.iter().filter_map(|pair| unseen::received(inputs.monitor, pair, now.mono));
    Rank {
        fitness: match blocking {
            _ if is_promoted(inputs, now, direction) => Fitness::Promoted,
            None if plan.is_some() => Fitness::Eligible,
            Some(GuardName::DataLoss) => Fitness::LosesData,
            _ => Fitness::Unhealthy,
        },
        loss: loss.map_or(Duration::MAX, |loss| loss.map_or(Duration::ZERO, |(loss, _)| HumanDuration::get(loss))),
        lost_bytes: inputs.monitor.predicted_writes(scenario, now.mono).bytes.unwrap_or_default(),
        unseen: Reverse(unseen.fold(0, u64::saturating_add)),
        plan_time: plan.map(|plan| plan_duration(inputs.ledger, plan)).unwrap_or_default(),
        position: regions.and_then(|regions| regions.iter().position(|region| *region == direction.pair.to)),
    }
}

/// Returns the best of these directions.
pub(crate) fn best_direction<'a>(inputs: Inputs<'_>, now: Now, directions: &[Direction<'a>]) -> Option<Direction<'a>> {
    match directions {
        [only] => Some(*only),
        _ => directions.iter().copied().min_by_key(|direction| rank(inputs, now, *direction)),
    }
}

/// Returns the best of the directions whose condition is met.
fn best_triggered<'a>(inputs: Inputs<'_>, now: Now, directions: &[Direction<'a>]) -> Option<Direction<'a>> {
    let is_met =
        |direction: &Direction<'_>| inputs.monitor.outage(&direction.scenario.when, now.mono).truth == Truth::True;
    best_direction(inputs, now, &directions.iter().copied().filter(is_met).collect::<Vec<_>>())
}

/// Returns the open incident of one of these directions, and its direction.
pub(crate) fn open_incident<'a, 'i>(
    inputs: Inputs<'i>,
    directions: &[Direction<'a>],
) -> Option<(Direction<'a>, &'i Incident)> {
    directions.iter().find_map(|direction| Some((*direction, inputs.ledger.open_incident(&direction.scenario.name)?)))
}

/// True if a new standby in the direction's `to` is the way out of an outage: only the application has failed, and no
/// region can take over yet.
pub(crate) fn is_rejoin_way_out(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let directions = active_directions(inputs.settings, inputs, direction.service());
    let Some((owner, incident)) = open_incident(inputs, &directions) else { return false };
    Observed::new(inputs, now, direction).source() == Database::Writable
        && is_application_failure(inputs, now, direction, incident)
        && current_authorization(inputs, now, owner.scenario, incident).is_none()
        && directions.iter().all(|direction| rank(inputs, now, *direction).fitness > Fitness::Eligible)
}

/// Returns the time that the RTO leaves for that way out, or zero if it is none.
pub(crate) fn time_for_rejoin(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Duration {
    match open_incident(inputs, &active_directions(inputs.settings, inputs, direction.service())) {
        Some((owner, incident)) if is_rejoin_way_out(inputs, now, direction) => {
            time_to_decide(inputs, now, owner.scenario, incident)
        }
        _ => Duration::ZERO,
    }
}

/// True if another active direction of the service handles and announces the state of the active region.
pub(crate) fn is_spare(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, truth: Truth) -> bool {
    let directions = active_directions(inputs.settings, inputs, direction.service());
    if directions.len() < 2
        || !direction.is_active(inputs.ledger)
        || inputs.ledger.open_incident(&direction.scenario.name).is_some()
    {
        return false;
    }
    let owner = match open_incident(inputs, &directions) {
        Some((owner, _)) => Some(owner),
        None if truth == Truth::True => best_triggered(inputs, now, &directions),
        None => directions.first().copied(),
    };
    owner.is_some_and(|owner| owner.index != direction.index)
}

/// Passes the service's incident to a better target. A smaller loss counts only at the end of the confirmation or of
/// a veto; later, the target changes only for a fitter one, so that an approval request stays valid.
pub(crate) fn reconsider_target(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let inputs = cx.inputs();
    if directions.len() < 2 {
        return;
    }
    let Some((owner, incident)) = open_incident(inputs, directions) else { return };
    let met_since = inputs.decider.state(owner.index).met_since;
    if met_since.is_none_or(|since| now.mono < since + owner.scenario.confirm_for.get()) {
        return;
    }
    let Some(best) = best_triggered(inputs, now, directions).filter(|best| best.index != owner.index) else { return };
    let is_undecided = match incident.policy_decision {
        None | Some(PolicyDecision::Hold(Hold::Confirming { .. } | Hold::RunActive { .. })) => true,
        // Standbys that still receive overtake each other with every probe.
        Some(PolicyDecision::Hold(Hold::ReplicaStreams { .. })) => replica_veto(inputs, now, owner.scenario).is_none(),
        _ => false,
    };
    if is_undecided || rank(inputs, now, best).fitness < rank(inputs, now, owner).fitness {
        take_over_incident(cx, now, best);
    }
}

/// Passes the service's open incident to this direction, unless it has been acted upon.
pub(crate) fn take_over_incident(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let inputs = cx.inputs();
    let directions = active_directions(cx.settings, inputs, direction.service());
    let Some((owner, incident)) = open_incident(inputs, &directions) else { return };
    let has_run = inputs.ledger.runs_of(&incident.id).any(|run| run.counts() || run.ended.is_none());
    if owner.index == direction.index || has_run || incident.would_act.is_some() {
        return;
    }
    let (scenario, plan) = (direction.scenario.name.clone(), direction.scenario.plan.clone());
    if cx.commit(now, JournalEntry::IncidentRetargeted { incident: incident.id.clone(), scenario, plan }) {
        let reasons = std::mem::take(&mut cx.notifier.scenario_mut(owner.index).reasons);
        cx.notifier.scenario_mut(direction.index).reasons = reasons;
    }
}
