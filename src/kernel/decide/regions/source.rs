//! Checks that the active region is fit to be copied over another.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::identity::is_fuller_copy;
use crate::decide::placement::service_state::{Database, Traffic};
use crate::decide::regions::stored::Direction;
use crate::model::{Health, Now, Plan, Truth};
pub(crate) use crate::wording::conflicts::UnsafeSource;

/// The plan parameter that allows overwriting writes that cannot be saved.
pub(crate) const DISCARD_PARAMETER: &str = "discard";

/// Checks that the active region can be the source of a standby.
pub(crate) fn check_source(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Result<(), UnsafeSource> {
    if inputs.monitor.outage(&direction.scenario.when, now.mono).truth != Truth::False {
        return Err(UnsafeSource::Unhealthy(direction.pair.from.clone()));
    }
    check_source_database(inputs, now, direction)
}

/// Like [`check_source`], whatever the health of the application.
pub(crate) fn check_source_database(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
) -> Result<(), UnsafeSource> {
    let observed = evidence(inputs, now, direction);
    let is_served_nowhere =
        matches!(observed.target, Database::Fenced | Database::Standby) && observed.source_application == Health::Down;
    if !observed.source.can_serve() {
        Err(UnsafeSource::NotWritable(direction.pair.from.clone()))
    } else if observed.target_traffic == Traffic::Here && !is_served_nowhere {
        Err(UnsafeSource::TargetServes(direction.pair.to.clone()))
    } else {
        Ok(())
    }
}

/// Like [`check_source_database`]. Without `discard`, it also refuses to overwrite what may be the last copy (S17).
pub(crate) fn check_overwrite(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    discard: bool,
) -> Result<(), UnsafeSource> {
    check_source_database(inputs, now, direction)?;
    if discard {
        Ok(())
    } else if evidence(inputs, now, direction).is_source_emptied {
        Err(UnsafeSource::Empty(direction.pair.from.clone()))
    } else if is_fuller_copy(inputs, direction) || is_fuller_for_other_member(inputs, direction) {
        Err(UnsafeSource::LostData(direction.pair.from.clone()))
    } else {
        Ok(())
    }
}

/// True if a service that uses one of the same databases has recorded the direction's `to` as a fuller copy. The
/// evidence is brief, so one member may have seen what another has missed, and either's rejoin overwrites that server.
fn is_fuller_for_other_member(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let (units, service) = (inputs.decider.units(), direction.service());
    units.group_of(service).iter().any(|other| {
        inputs.ledger.roles.get(other).is_some_and(|roles| roles.fuller_copies.contains(&direction.pair.to))
            && units.shares_database(service, other)
    })
}

/// True if an operator may have started this plan with `--discard`. One without the parameter does not record that.
pub(crate) fn discards(plan: &Plan) -> bool {
    let parameter = plan.parameters.iter().find(|parameter| parameter.name == DISCARD_PARAMETER);
    parameter.is_none_or(|parameter| parameter.value == Some(true.into()))
}
