//! CloudNativePG: PostgreSQL clusters in a distributed topology, changed through their `Cluster` resources.

#[cfg(feature = "cloudnativepg")]
mod clone;
#[cfg(feature = "cloudnativepg")]
mod demote;
#[cfg(feature = "cloudnativepg")]
mod fence;
mod part;
#[cfg(feature = "cloudnativepg")]
mod phase;
#[cfg(feature = "cloudnativepg")]
mod probe;
#[cfg(feature = "cloudnativepg")]
mod promote;
#[cfg(feature = "cloudnativepg")]
mod readiness;
#[cfg(feature = "cloudnativepg")]
mod rejoin;
#[cfg(feature = "cloudnativepg")]
mod resource;
mod settings;
pub(crate) mod token;

use std::sync::Arc;

use crate::kubernetes::api::conflict_retry::RetryOnConflict;
use crate::kubernetes::api::throttle;
use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::CloudnativepgPart;
pub use settings::{
    CloudnativepgCatchUp, CloudnativepgCluster, CloudnativepgDemote, CloudnativepgFence, CloudnativepgProbe,
    CloudnativepgPromote, CloudnativepgRejoin,
};

actions! {
    /// CloudNativePG.
    CloudnativepgAction {
        /// Promotes a replica cluster, with or without the token of the demoted one.
        Promote(CloudnativepgPromote) = "cloudnativepg.promote",
        /// Stops PostgreSQL on all instances of a primary cluster.
        Fence(CloudnativepgFence) = "cloudnativepg.fence" => [Fences],
        /// Demotes the primary cluster, and waits for its token.
        Demote(CloudnativepgDemote) = "cloudnativepg.demote",
        /// Waits until a replica cluster has the last write of the demoted one.
        CatchUp(CloudnativepgCatchUp) = "cloudnativepg.catch_up",
        /// Removes a used promotion token.
        ClearToken(CloudnativepgCluster) = "cloudnativepg.clear_token",
        /// Makes a cluster a replica of the primary one. A former primary is cloned anew.
        Rejoin(CloudnativepgRejoin) = "cloudnativepg.rejoin",
    }
}

/// Builds a `cloudnativepg.*` action.
#[cfg(feature = "cloudnativepg")]
pub(crate) fn build(action: CloudnativepgAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    use CloudnativepgAction as Kind;
    Ok(throttle::retrying(match action {
        Kind::Promote(params) => Box::new(RetryOnConflict(promote::Promote::new(params, &clients)?)),
        Kind::Fence(params) => Box::new(RetryOnConflict(fence::Fence::new(params, &clients)?)),
        Kind::Demote(params) => Box::new(RetryOnConflict(demote::Demote::new(&params, &clients)?)),
        Kind::CatchUp(params) => Box::new(demote::CatchUp::new(params, &clients)?),
        Kind::ClearToken(params) => Box::new(RetryOnConflict(promote::ClearToken::new(&params, &clients)?)),
        Kind::Rejoin(params) => Box::new(RetryOnConflict(rejoin::Rejoin::new(params, &clients)?)),
    }))
}

crate::sdk::features::actions_without_feature!("cloudnativepg", CloudnativepgAction);
crate::sdk::features::probe_without_feature!("cloudnativepg", CloudnativepgProbe);
