//! What a move must pass for the other services of its unit.

use crate::decide::context::Inputs;
use crate::decide::guards::target::data_loss_hold;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::observe::unit::{is_member_serving, member_objection};
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::model::{Hold, HumanDuration, LossShown, Now, RunId, ServiceName};
use crate::wording::guards::{MemberObstacle, Veto};

fn veto(inputs: Inputs<'_>, direction: Direction<'_>, member: &ServiceName, obstacle: MemberObstacle<'_>) -> Hold {
    let shared = inputs.decider.units().what_is_shared(direction.service(), member);
    Veto::Member { member, shared, obstacle }.into()
}

/// Returns the hold for the obstacle that the situation shows for another member.
pub(crate) fn stranded_member_hold(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Hold> {
    let objection = member_objection(inputs, now, direction)?;
    Some(veto(inputs, direction, &objection.service, MemberObstacle::Unfit(&objection.reason)))
}

/// Enforces S5 for the databases that only other members use. What a person accepts for one service of a unit, they
/// accept for all.
pub(crate) fn member_loss_hold(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    allowed: Option<HumanDuration>,
) -> Option<Hold> {
    let others = direction.members_with_other_databases(inputs);
    let allowed = allowed.map(|loss| (loss, LossShown::Unknown));
    let holds = others.filter_map(|other| data_loss_hold(inputs.monitor, other.scenario, now.mono, allowed));
    holds.max_by_key(|hold| match hold {
        Hold::LagAboveRpo { predicted, .. } => Some(*predicted),
        _ => None,
    })
}

/// Returns a blocking hold if another member has a run that the move would disturb. One that accompanies the
/// `replaced` run ends with it.
pub(super) fn busy_member_hold(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    replaced: Option<&RunId>,
) -> Option<Hold> {
    other_members(inputs, direction).find_map(|directions| {
        let run = inputs.ledger.active_run_of(directions.first()?.service())?;
        if inputs.ledger.lead_of(run).is_some_and(|lead| Some(&lead.id) == replaced) {
            return None;
        }
        if run.is_reinstatement() || directions.iter().any(|own| own.active_move(inputs.ledger).is_some()) {
            return Some(Hold::RunActive { run: run.id.clone() });
        }
        let is_disturbed = is_member_serving(inputs, now, direction, &directions);
        is_disturbed.then(|| veto(inputs, direction, &run.service, MemberObstacle::RunActive(&run.id)))
    })
}

/// Returns a blocking hold if people have told the daemon to leave another member alone.
pub(super) fn reserved_member_hold(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<Hold> {
    other_members(inputs, direction).find_map(|directions| {
        let own = directions.iter().find(|own| own.pair.to == direction.pair.to)?;
        if let Some(window) = blocking_window(inputs, own.scenario) {
            return Some(veto(inputs, direction, own.service(), MemberObstacle::Maintenance(window)));
        }
        let denial = open_incident(inputs, &directions)?.1.answered.as_ref().filter(|answer| !answer.approved)?;
        Some(veto(inputs, direction, own.service(), MemberObstacle::Denied { by: &denial.by }))
    })
}

/// Returns the active directions of each other member that runs in the same region.
fn other_members<'a>(inputs: Inputs<'a>, direction: Direction<'a>) -> impl Iterator<Item = Vec<Direction<'a>>> {
    let others =
        inputs.decider.units().group_of(direction.service()).iter().filter(move |other| *other != direction.service());
    let directions = others.map(move |other| active_directions(inputs.settings, inputs, other));
    directions.filter(move |own| own.first().is_some_and(|first| first.pair.from == direction.pair.from))
}
