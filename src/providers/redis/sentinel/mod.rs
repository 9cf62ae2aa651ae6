//! Redis and Valkey under Sentinel: one master, whose replicas and sentinels are spread over the regions.

#[cfg(feature = "sentinel")]
mod announcement;
#[cfg(feature = "sentinel")]
mod handover;
mod part;
#[cfg(feature = "sentinel")]
mod probe;
#[cfg(feature = "sentinel")]
mod promote;
#[cfg(feature = "sentinel")]
mod region;
#[cfg(feature = "sentinel")]
mod rejoin;
mod settings;
#[cfg(feature = "sentinel")]
mod view;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::SentinelPart;
pub(crate) use settings::AnnouncedProbe;
pub use settings::{SentinelCatchUp, SentinelFence, SentinelProbe, SentinelPromote, SentinelRejoin};

actions! {
    /// Redis and Valkey under Sentinel.
    SentinelAction {
        /// Has Sentinel promote a replica in one region, also without a quorum.
        Promote(SentinelPromote) = "sentinel.promote",
        /// Makes the masters in one region refuse writes.
        Fence(SentinelFence) = "sentinel.fence" => [Fences],
        /// Waits until a replica in one region has caught up with the master.
        CatchUp(SentinelCatchUp) = "sentinel.catch_up",
        /// Saves the writes that only a former master has, before Sentinel erases them.
        SaveStranded(SentinelRejoin) = "sentinel.save_stranded",
        /// Saves the writes that only one region has, and makes its servers replicas.
        Rejoin(SentinelRejoin) = "sentinel.rejoin",
    }
}

/// Builds a `sentinel.*` action.
#[cfg(feature = "sentinel")]
pub(crate) fn build(action: SentinelAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        SentinelAction::Promote(params) => Box::new(promote::Promote(params)),
        SentinelAction::Fence(params) => Box::new(handover::Fence(params)),
        SentinelAction::CatchUp(params) => Box::new(handover::CatchUp(params)),
        SentinelAction::SaveStranded(params) => Box::new(rejoin::SaveStranded(rejoin::Rejoin { params, clients })),
        SentinelAction::Rejoin(params) => Box::new(rejoin::Rejoin { params, clients }),
    })
}

crate::sdk::features::actions_without_feature!("sentinel", SentinelAction);
crate::sdk::features::probe_without_feature!("sentinel", SentinelProbe);
crate::sdk::features::probe_without_feature!("sentinel", AnnouncedProbe);
