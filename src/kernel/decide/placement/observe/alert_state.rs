//! Builds the value that the pages about a service follow.

use crate::decide::context::Inputs;
use crate::decide::placement::action::Action;
use crate::decide::placement::alert_state::{AlertState, Damage, Delay, Fault, Hindrance, WayOut};
use crate::decide::placement::conflict::Conflict;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::circumstances::circumstances;
use crate::decide::placement::observe::control::{can_adopt, unknown_epoch};
use crate::decide::placement::observe::fault::next_try_at;
use crate::decide::placement::observe::moved::found_elsewhere;
use crate::decide::placement::observe::other_rejoin::awaits_rejoin_by_other;
use crate::decide::placement::observe::servers::{Observed, has_source_just_returned};
use crate::decide::placement::observe::worsening::{new_faults, unobserved_parts};
use crate::decide::placement::offers::{Serving, WayToStay, objection_to_retry, offered_choices, way_to_stay};
use crate::decide::placement::service_state::{
    ACTIVE, Answer, Application, Database, Fitness, MoveStage, OutageStage, RegionId, Run, Traffic, Writes,
};
use crate::decide::placement::work::{RequiredWork, is_rejoin_way_out};
use crate::decide::regions::stored::open_incident;
use crate::model::{Hold, MonoTime, Now, PolicyDecision, Symptom, Truth};

/// Returns the conflict that people must hear of. There is none while the service is being adopted or set right.
pub(crate) fn reportable_conflict(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    work: &RequiredWork,
) -> Option<(Conflict, RegionId)> {
    let conflict = match work.action {
        Action::Adopt(_) | Action::AdoptEpochs if !is_adoptable(inputs, assessment) => (Conflict::UnknownEpoch, ACTIVE),
        Action::Adopt(_) | Action::AdoptEpochs => return None,
        _ => work.conflict?,
    };
    (!assessment.is_being_set_right(inputs) && found_elsewhere(inputs, now, assessment).is_none()).then_some(conflict)
}

pub(crate) fn is_adoptable(inputs: Inputs<'_>, assessment: &Assessment<'_>) -> bool {
    unknown_epoch(inputs.ledger, assessment.service()).is_none_or(|epoch| can_adopt(inputs, epoch))
}

/// Its ways out are read only if the service needs a person, because that takes time. [`ways_out`] has them otherwise.
pub(crate) fn observe_alert_state(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    conflict: Option<(Conflict, RegionId)>,
    delay: Option<Delay>,
) -> AlertState {
    let (member, directions) = (&assessment.member, &assessment.directions);
    let incident = open_incident(inputs, directions);
    let is_attempt = match member.run {
        Some(Run::Move(_) | Run::Reinstate { .. }) => true,
        // Any command would end the rejoin after which the service can move with all its writes.
        Some(Run::Rejoin { is_stopped: false, .. }) => is_rejoin_way_out(member, &assessment.decision),
        _ => false,
    };
    let is_blocked = !is_attempt
        && matches!(member.run, None | Some(Run::Rejoin { .. }))
        && member
            .outage
            .is_some_and(|outage| outage.stage == OutageStage::Confirmed && outage.answer != Answer::Refused)
        && incident.is_some_and(|(owner, incident)| match incident.policy_decision {
            // These waits end by themselves.
            Some(PolicyDecision::Hold(Hold::LagUnknown { .. } | Hold::LagAboveRpo { .. })) => {
                !awaits_rejoin_by_other(inputs, now, owner.index)
            }
            Some(PolicyDecision::Hold(Hold::Confirming { .. })) => {
                next_try_at(inputs, now, owner.index) <= Some(now.mono)
            }
            Some(PolicyDecision::Hold(_)) => true,
            _ => false,
        });
    let hindrance = match conflict {
        Some((Conflict::MoveIsStuck, _)) => Some(Hindrance::StuckMove),
        Some((conflict, region)) => Some(Hindrance::Conflict(conflict, assessment.name(region).clone())),
        None => is_blocked.then_some(Hindrance::BlockedFailover),
    };
    // A refused incident is replaced instead, and a fence explains a failing application.
    let has_worsened = member.outage.is_some_and(|outage| outage.has_worsened && outage.answer != Answer::Refused)
        && member[ACTIVE].database != Database::Fenced;
    // An incident whose whole condition is unknown has a page of its own.
    let is_condition_met = incident.is_some_and(|(owner, _)| inputs.decider.state(owner.index).truth == Truth::True);
    AlertState {
        incident: incident.map(|(_, incident)| incident.id.clone()),
        attempt: inputs.ledger.active_run_of(assessment.service()).filter(|_| is_attempt).map(|run| run.id.clone()),
        damage: damage(inputs, now, assessment),
        new_faults: if has_worsened { new_faults(inputs, now, directions) } else { Vec::new() },
        unobserved: if is_condition_met { unobserved_parts(inputs, now, directions) } else { Vec::new() },
        ways_out: if hindrance.is_some() { ways_out(inputs, now, assessment, conflict) } else { Vec::new() },
        hindrance,
        delay,
    }
}

/// The signs that a state is about to change, so that its page should wait.
pub(crate) struct Settling {
    /// True until the databases of all regions have been probed since the service's last run.
    pub(crate) awaits_results: bool,
    /// True if an active database answers again, and has not done so for long enough to count.
    pub(crate) has_source_just_returned: bool,
    /// The time of the last failed attempt on the second of two primaries.
    pub(crate) second_primary_failed_at: Option<MonoTime>,
}

pub(crate) fn observe_settling(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    conflict: Option<(Conflict, RegionId)>,
) -> Settling {
    let observed = |direction| Observed::new(inputs, now, direction);
    Settling {
        awaits_results: assessment.directions.iter().any(|direction| observed(*direction).awaits_results()),
        has_source_just_returned: has_source_just_returned(inputs, now, assessment.direction(ACTIVE).index),
        second_primary_failed_at: match conflict {
            Some((Conflict::TwoWritable, region)) => observed(assessment.direction(region)).target_failed_at(),
            _ => None,
        },
    }
}

/// A standby that fails costs no customer anything, so only the regions count that may have clients or are about to.
fn damage(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Damage {
    let member = &assessment.member;
    let mut damage = Damage { is_down: member.is_down(), ..Damage::default() };
    for id in member.all() {
        let region = member[id];
        let arriving = member.current_move().filter(|current| current.to == id);
        let is_other_primary = id != ACTIVE && arriving.is_none() && region.database.takes_writes();
        let may_have_clients = member.has_clients(id) || (is_other_primary && region.traffic != Traffic::Elsewhere);
        let is_full =
            || Observed::new(inputs, now, assessment.direction(id)).targets().any(|own| own.has(Symptom::StorageFull));
        // The failure of the active region's application is its outage.
        let fails = match arriving {
            Some(current) => current.stage >= MoveStage::Promoted && region.fitness == Fitness::ApplicationFails,
            None => id != ACTIVE && may_have_clients && (region.application == Application::Down || is_full()),
        };
        let is_needed = id == ACTIVE || may_have_clients || arriving.is_some();
        let faults = [
            (Fault::DatabaseIsDown, is_needed && region.database == Database::Down),
            (Fault::ApplicationFails, fails),
            (Fault::HasClients, id != ACTIVE && arriving.is_none() && region.traffic == Traffic::Here),
            (Fault::TakesWrites, is_other_primary && may_have_clients),
        ];
        if region.traffic == Traffic::Here && member.current_move().is_none() {
            damage.clients.insert(assessment.name(id).clone());
        }
        let found = faults.into_iter().filter(|(_, is_found)| *is_found);
        damage.faults.extend(found.map(|(fault, _)| (assessment.name(id).clone(), fault)));
    }
    damage
}

/// Returns the commands that a page would have now.
pub(crate) fn ways_out(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    conflict: Option<(Conflict, RegionId)>,
) -> Vec<WayOut> {
    let (member, decision) = (&assessment.member, &assessment.decision);
    let circumstances = circumstances(inputs, now, assessment);
    let offered = offered_choices(member, decision, circumstances);
    let first = offered.first().map(|choice| choice.region);
    let stopped = inputs.ledger.active_run_of(assessment.service()).filter(|run| run.is_parked());
    let lead = match (conflict, stopped.filter(|_| member.current_move().is_some())) {
        (Some((Conflict::OtherPrimaryIsLost, _)), _) => Some(WayOut::BringServerBack),
        (Some((Conflict::OtherDaemon, _)), _) => first.map(|to| WayOut::TakeOver { to: assessment.name(to).clone() }),
        (_, Some(run)) if objection_to_retry(member, decision, first, run.may_have_promoted()).is_none() => {
            Some(WayOut::RetryStep)
        }
        _ => (circumstances.serving == Serving::Probably(ACTIVE)).then_some(WayOut::LookFirst),
    };
    let choices = offered.iter().map(|choice| match (choice.region, way_to_stay(member, circumstances)) {
        (ACTIVE, Some(WayToStay::Reprotect { discard })) => WayOut::Reprotect { discard },
        (region, _) => {
            WayOut::FailOver { to: assessment.name(region).clone(), accepts_loss: choice.loss > Writes::WithinRpo }
        }
    });
    lead.into_iter().chain(choices).collect()
}
