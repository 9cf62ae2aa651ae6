//! Finds what the members of a unit read once for all of them.

use std::sync::Arc;

use crate::decide::context::Inputs;
use crate::decide::placement::decided::{Progress, UnitKey};
use crate::decide::regions::stored::Direction;
use crate::model::Now;

/// Returns `None` if the service of this active direction shares nothing.
pub(crate) fn unit_key(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<UnitKey> {
    Some((inputs.decider.units().group_of(direction.service()).first()?.clone(), direction.pair.from.clone()))
}

/// Returns the unit's progress along a direction. Nothing is kept for a service that shares nothing.
pub(super) fn progress(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Arc<Progress> {
    let Some(unit) = unit_key(inputs, direction) else { return Arc::default() };
    inputs.decider.decided.borrow_mut().progress(now.mono, inputs.ledger.seq, (unit, direction.pair.to.clone()))
}
