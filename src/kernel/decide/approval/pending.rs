//! An approval request that has yet to be sent.

use crate::model::{IncidentId, WallTime};
pub(crate) use crate::wording::RequestOccasion as Occasion;

/// A request that is sent at the end of the evaluation, together with those of the other services of its event.
#[derive(Clone, Debug)]
pub(crate) struct DueRequest {
    pub(crate) incident: IncidentId,
    pub(crate) deadline: WallTime,
    pub(crate) occasion: Occasion,
}
