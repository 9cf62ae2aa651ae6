//! A selection of services takes whole units.

use crate::decide::context::Inputs;
use crate::event::Refusal;
use crate::model::ServiceName;
use crate::wording::commands::MoveRefusal;

/// Refuses to select `service` if another member of its unit is left out: they can only move or stay together.
pub(super) fn require_whole_unit<'a>(
    inputs: Inputs<'_>,
    service: &ServiceName,
    except: impl IntoIterator<Item = &'a ServiceName>,
) -> Result<(), Refusal> {
    let units = inputs.decider.units();
    match except.into_iter().find(|other| units.is_same_group(other, service)) {
        Some(other) => Err(Refusal::new(MoveRefusal::SharesWithExcepted {
            service,
            other,
            shared: units.what_is_shared(service, other),
        })),
        None => Ok(()),
    }
}
