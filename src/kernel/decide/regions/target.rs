//! Gives the one incident of an outage to the scenario of the region that the service would move to.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::decision::{ServiceDecision, failover_objection};
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::service_state::{ACTIVE, Database, RegionId};
use crate::decide::placement::work::is_rejoin_way_out;
use crate::decide::policy::time_to_decide;
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::decide::replication::replica_veto::replica_veto;
use crate::model::{Hold, JournalEntry, Now, PolicyDecision, Truth};
use crate::notify::context::Emitter;

/// Returns the one of these active directions whose choice comes first.
pub(crate) fn best_direction<'a>(inputs: Inputs<'_>, now: Now, directions: &[Direction<'a>]) -> Option<Direction<'a>> {
    if let [only] = directions {
        return Some(*only);
    }
    let assessment = assess(inputs.settings, inputs, now, directions.first()?.service())?;
    let ServiceDecision { choices, target, .. } = &assessment.decision;
    let ranked = target.iter().copied().chain(choices.iter().map(|choice| choice.region));
    let mut indexes = ranked.filter(|region| *region != ACTIVE).map(|region| assessment.direction(region).index);
    indexes.find_map(|index| directions.iter().copied().find(|direction| direction.index == index))
}

fn is_triggered(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    inputs.monitor.outage(&direction.scenario.when, now.mono).truth == Truth::True
}

/// Returns the time that the RTO leaves for a reprotect that is the way out of an outage, or `None` if it is not.
pub(crate) fn time_for_rejoin(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Duration> {
    let (owner, incident) = open_incident(inputs, &active_directions(inputs.settings, inputs, direction.service()))?;
    let assessment = assess(inputs.settings, inputs, now, direction.service())?;
    is_rejoin_way_out(&assessment.member, &assessment.decision)
        .then(|| time_to_decide(inputs, now, owner.scenario, incident))
}

/// True if another active direction of the service handles and announces the state of the active region.
pub(crate) fn is_left_to_other(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, truth: Truth) -> bool {
    let mut directions = active_directions(inputs.settings, inputs, direction.service());
    let has_incident = inputs.ledger.open_incident(&direction.scenario.name).is_some();
    if directions.len() < 2 || !direction.is_active(inputs.ledger) || has_incident {
        return false;
    }
    let owner = match open_incident(inputs, &directions) {
        Some((owner, _)) => Some(owner),
        None if truth == Truth::True => {
            directions.retain(|other| is_triggered(inputs, now, *other));
            best_direction(inputs, now, &directions)
        }
        None => directions.first().copied(),
    };
    owner.is_some_and(|owner| owner.index != direction.index)
}

/// Passes the service's incident to the region that the decision names. A smaller loss counts only at the end of the
/// confirmation or of a veto; later, the target changes only for a fitter one, so that an approval request stays valid.
pub(crate) fn aim_failover(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>, best: RegionId) {
    let (inputs, member) = (cx.inputs(), &assessment.member);
    let Some((owner, incident)) = open_incident(inputs, &assessment.directions) else { return };
    let Some(current) = assessment.target_of(owner).filter(|current| *current != best) else { return };
    let met_since = inputs.decider.state(owner.index).met_since;
    let is_confirmed = met_since.is_some_and(|since| now.mono >= since + owner.scenario.confirm_for.get());
    if !is_confirmed || !is_triggered(inputs, now, assessment.direction(best)) {
        return;
    }
    // After a run, the probes report one by one, and the first to do so is no better for that.
    let is_standby = !member[current].was_tried && !member[current].awaits_rejoin;
    let is_unread = is_standby && member[current].database == Database::Unknown;
    if is_unread && evidence(inputs, now, owner).awaits_results {
        return;
    }
    let is_undecided = match incident.policy_decision {
        // A regional request also covers the services whose outage is still being confirmed.
        _ if member.is_failover_approved() => false,
        None | Some(PolicyDecision::Hold(Hold::Confirming { .. } | Hold::RunActive { .. })) => true,
        // Standbys that still receive overtake each other with every probe.
        Some(PolicyDecision::Hold(Hold::ReplicaStreams { .. })) => replica_veto(inputs, now, owner.scenario).is_none(),
        _ => false,
    };
    let hindrance = |region: RegionId| {
        let choice = assessment.decision.choice(region);
        (choice.obstacle.is_some(), failover_objection(member, choice).is_some(), !choice.is_affordable())
    };
    if is_undecided || hindrance(best) < hindrance(current) {
        // The page about the hold has named a region that is gone.
        let outdated = match &incident.policy_decision {
            Some(PolicyDecision::Hold(reason)) if !member[current].database.answers() && !is_undecided => {
                Some(reason.name())
            }
            _ => None,
        };
        take_over_incident(cx, now, assessment.direction(best));
        if let Some(reason) = outdated {
            cx.notifier.scenario_mut(assessment.direction(best).index).reasons.remove(reason);
        }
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
