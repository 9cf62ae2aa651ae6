//! Takes the other members of a unit back, when an operator has chosen its active region for one of them.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::service_state::{Traffic, Writes};
use crate::decide::regions::stored::{Direction, store_roles};
use crate::model::response::service_roles::SharedMove;
use crate::model::{EffectKind, HumanDuration, Now, ServiceRoles, Settings};
use crate::run::context::RunContext;
use crate::run::placement::reinstate::{Reinstatement, has_stopped_workloads};

/// Returns the same direction of the other members that have begun to leave along this one.
pub(crate) fn departing_members<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    assessment: &Assessment<'_>,
    direction: Direction<'a>,
    allowed_loss: Option<HumanDuration>,
) -> Vec<Direction<'a>> {
    let Some(region) = assessment.target_of(direction) else { return Vec::new() };
    let (unit, place) = (&assessment.unit, assessment.member.unit_regions[region.0]);
    // The operator was shown only what the chosen service's databases lose. One who accepts a loss there also accepts
    // what the RPO allows in the others. A member that went on would end the return of all.
    let affordable = if allowed_loss.is_some() { Writes::WithinRpo } else { Writes::None };
    let has_departed = |other: &Direction<'_>| {
        let member = unit.ids.get(other.service()).map(|id| unit.situation.member(*id));
        let Some(target) = member.and_then(|member| Some(member[member.region_at(place)?])) else { return false };
        let has_left = other.active_move(inputs.ledger).is_some() || has_stopped_workloads(inputs, *other);
        if inputs.decider.units().covers(direction.service(), other.service()) {
            has_left || target.traffic == Traffic::Here
        } else {
            has_left && target.extra <= affordable
        }
    };
    direction.moving_along(settings, inputs).into_iter().filter(has_departed).collect()
}

/// Returns the runs that call back the names of the members which do not return, if the direction's `to` is out of reach.
///
/// Such a member has writes there in a database of its own, which only a person gives up. Its name must leave all the
/// same. Otherwise the shared database would have clients when it comes back, and could not be fenced.
pub(crate) fn recalls_of_others<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'a>,
    returning: &[Direction<'_>],
) -> Vec<(Direction<'a>, Reinstatement)> {
    let is_left_behind = |other: &Direction<'_>| {
        !evidence(inputs, now, direction).target.answers()
            && returning.iter().all(|member| member.index != other.index)
            && !inputs.decider.units().shares_only_traffic(direction.service(), other.service())
            && other.active_move(inputs.ledger).is_some()
    };
    let others = direction.moving_along(settings, inputs).into_iter().filter(is_left_behind);
    others.filter_map(|other| Some((other, Reinstatement::only(EffectKind::Route, inputs, now, other)?))).collect()
}

/// Starts the service's own part of the return from the direction's `to`, if it has been enlisted for one.
pub(super) fn take_part_in_return(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, service) = (cx.inputs(), direction.service());
    let Some(lead) = direction.awaited_return(inputs).filter(|_| inputs.ledger.active_run_of(service).is_none()) else {
        return;
    };
    let (id, purpose) = (lead.id.clone(), lead.purpose.clone());
    let admitted = admit(inputs, now, Request::new(Occasion::Reinstate, direction.scenario)).ok();
    let own = admitted.zip(Reinstatement::back_from(inputs, now, direction));
    // An order that cannot be carried out now is not kept for another situation.
    let shared_move = own.is_some().then(|| SharedMove { lead: id, run: Some(inputs.ledger.next_run(now.wall)) });
    let roles = ServiceRoles { shared_move, ..direction.roles(inputs.ledger) };
    if store_roles(&mut cx.decide_context(), now, service, roles)
        && let Some((admitted, run)) = own
    {
        run.start(cx, now, admitted, purpose);
    }
}
