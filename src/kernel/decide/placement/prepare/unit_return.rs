//! Takes the other members of a unit back, when an operator has chosen its active region for one of them.

use crate::decide::context::DecideContext;
use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::operation::PreparedRun;
use crate::decide::placement::prepare::reinstate::{Reinstatement, has_stopped_workloads};
use crate::decide::placement::service_state::{Traffic, Writes};
use crate::decide::regions::stored::{Direction, store_roles};
use crate::model::execution::action_facts::ActionFacts;
use crate::model::response::service_roles::SharedMove;
use crate::model::{HumanDuration, Now, ServiceRoles, Settings};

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
    // The order ends the move of every member, so the operator has been shown what all have written to its target, and all
    // return. One that was left out would be down behind its fence, and its page would ask to move the unit again (right.toml:
    // "an order to stay takes the whole unit"). Without a move, only the chosen service's loss was shown. Whoever accepts
    // that also accepts what the RPO allows in the other databases.
    let affordable = match allowed_loss {
        _ if assessment.is_unit_moving_to(region) => Writes::Unknown,
        Some(_) => Writes::WithinRpo,
        None => Writes::None,
    };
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

/// Prepares the service's own part of the return from the direction's `to`, if it has been enlisted for one.
pub(crate) fn prepare_part_of_return(
    cx: &mut DecideContext<'_>,
    now: Now,
    facts: &ActionFacts,
    direction: Direction<'_>,
) -> Option<PreparedRun> {
    let (inputs, service) = (cx.inputs(), direction.service());
    let lead = direction.awaited_return(inputs).filter(|_| inputs.ledger.active_run_of(service).is_none())?;
    let admitted = admit(inputs, now, Request::new(Occasion::Reinstate, direction.scenario)).ok();
    let own = admitted.zip(Reinstatement::back_from(inputs, now, direction));
    let own = own.map(|(admitted, run)| run.prepare(facts, admitted, lead.purpose.clone()));
    // An order that cannot be carried out now is not kept for another situation.
    let shared_move =
        own.is_some().then(|| SharedMove { lead: lead.id.clone(), run: Some(inputs.ledger.next_run(now.wall)) });
    let roles = ServiceRoles { shared_move, ..direction.roles(inputs.ledger) };
    if store_roles(cx, now, service, roles) { own } else { None }
}
