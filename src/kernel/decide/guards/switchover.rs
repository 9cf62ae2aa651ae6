//! The guards of a switchover, whoever asks for it.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, NotAdmitted, Occasion, Request, admit};
use crate::decide::guards::target::StandbyApplication;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fault::is_application_failure;
use crate::decide::placement::observe::servers::foreign_record;
use crate::decide::placement::observe::standby::{standby_fact, standby_state};
use crate::decide::regions::source::{check_source, check_source_database};
use crate::decide::regions::stored::Direction;
use crate::model::{Arguments, EffectKind, Hold, Now, Plan};
use crate::plan::edit::bind_plan;
use crate::plan::moves::effect;
use crate::report::view::StandbyState;
use crate::wording::conflicts::UnsafeSource;
use crate::wording::placement::SwitchoverObstacle;

/// A switchover that may start now.
pub(crate) struct Switchover<'a> {
    pub(crate) direction: Direction<'a>,
    pub(crate) plan: Plan,
    pub(crate) admitted: Admitted,
}

/// Checks that the service can be switched over along this direction now.
pub(crate) fn check_switchover<'a>(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'a>,
    occasion: Occasion,
) -> Result<Switchover<'a>, SwitchoverObstacle<'a>> {
    let plan = bind_plan(inputs.settings, direction.pair.switchover.as_ref(), &Arguments::new());
    let plan = plan.ok_or_else(|| SwitchoverObstacle::NoPlan(direction.scenario.name.clone()))?;
    // A standby that grows first may be healthy by the time of the fence.
    let grows = plan.steps.iter().any(|step| effect(step) == Some(EffectKind::Scale));
    let application = if grows { StandbyApplication::Waived } else { StandbyApplication::Required };
    let admitted = admit(inputs, now, Request { application, ..Request::new(occasion, direction.scenario) });
    // The roles say more about an unhealthy standby than its condition does.
    if matches!(admitted, Ok(_) | Err(NotAdmitted::Hold(Hold::StandbyUnhealthy { .. }))) {
        check_roles(inputs, now, direction, occasion)?;
    }
    Ok(Switchover { direction, plan, admitted: admitted? })
}

fn check_roles<'a>(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'a>,
    occasion: Occasion,
) -> Result<(), SwitchoverObstacle<'a>> {
    if let Some(conflict) = inputs.ledger.roles.get(direction.service()).and_then(|roles| roles.conflict.clone()) {
        return Err(SwitchoverObstacle::Conflict(conflict));
    }
    // Its clients would be left behind. A service that was just added or renamed starts in its first region.
    if let Some(other) = direction.sharing(inputs.settings, inputs).find(|other| !other.is_active(inputs.ledger)) {
        let (other, active) = (other.service().clone(), direction.pair.from.clone());
        return Err(SwitchoverObstacle::SharerElsewhere { other, active });
    }
    match inputs.ledger.open_incident(&direction.scenario.name) {
        // A schedule leaves an outage to the service's mode and approvers.
        Some(incident)
            if occasion == Occasion::Switchover && is_application_failure(inputs, now, direction, incident) =>
        {
            check_source_database(inputs, now, direction)?
        }
        _ => match check_source(inputs, now, direction) {
            // The run reads both servers again before its fence.
            Err(UnsafeSource::NotWritable(_)) if evidence(inputs, now, direction).is_source_about_to_confirm() => {}
            checked => checked?,
        },
    }
    if evidence(inputs, now, direction).is_routing_unavailable {
        return Err(SwitchoverObstacle::RoutingUnavailable);
    }
    if occasion == Occasion::ScheduledSwitchover
        && let Some(record) = foreign_record(inputs, now, direction)
    {
        return Err(SwitchoverObstacle::Record(record));
    }
    let state = standby_state(inputs, now, direction);
    if state != StandbyState::Ready {
        return Err(SwitchoverObstacle::Standby(standby_fact(direction, state)));
    }
    for other in direction.members_with_other_databases(inputs) {
        let state = standby_state(inputs, now, other);
        if state != StandbyState::Ready {
            let standby = standby_fact(other, state).to_string();
            return Err(SwitchoverObstacle::SharerUnready { other: other.service().clone(), standby });
        }
    }
    Ok(())
}
