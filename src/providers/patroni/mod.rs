//! Patroni: a primary cluster in the active region, and standby clusters in the others.
//!
//! Roles are changed through Patroni's dynamic configuration, so that they hold for every member. Positions and proofs
//! are read by SQL, because the REST API reports a silent link as streaming.

#[cfg(feature = "patroni")]
mod actions;
pub(crate) mod client;
pub(crate) mod marks;
mod part;
#[cfg(feature = "patroni")]
mod probe;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use settings::{
    PatroniCatchUp, PatroniCluster, PatroniEtcd, PatroniFence, PatroniProbe, PatroniPromote, PatroniRejoin,
};

actions! {
    /// PostgreSQL clusters that Patroni manages.
    PatroniAction {
        /// Promotes a standby cluster.
        Promote(PatroniPromote) = "patroni.promote",
        /// Makes every member of a cluster refuse writes.
        Fence(PatroniFence) = "patroni.fence" => [Fences],
        /// Waits until a standby cluster has caught up with its source.
        CatchUp(PatroniCatchUp) = "patroni.catch_up",
        /// Saves the writes that only a cluster has, and makes it a standby cluster.
        Rejoin(PatroniRejoin) = "patroni.rejoin",
    }
}

/// Builds a `patroni.*` action.
#[cfg(feature = "patroni")]
pub(crate) fn build(action: PatroniAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        PatroniAction::Promote(params) => Box::new(self::actions::promote::Promote::new(params, &clients)),
        PatroniAction::Fence(params) => Box::new(self::actions::fence::Fence::new(params, &clients)),
        PatroniAction::CatchUp(params) => Box::new(self::actions::catch_up::CatchUp::new(params, &clients)),
        PatroniAction::Rejoin(params) => Box::new(self::actions::rejoin::Rejoin::new(params, &clients)),
    })
}

/// Fuzzing entry point for the responses of Patroni and for WAL segments.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_parsers(data: &[u8]) {
    client::snapshot::fuzz_response(&String::from_utf8_lossy(data));
    #[cfg(feature = "patroni")]
    self::actions::wal::fuzz_segment(data);
}

crate::sdk::features::actions_without_feature!("patroni", PatroniAction);
crate::sdk::features::probe_without_feature!("patroni", PatroniProbe);
