//! The check that a run may still change external systems (S3).

use super::call_state::CallState;
use model::Epoch;

/// The reason that an external call is not allowed now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// A newer run of the same service, or another leader, was granted a higher epoch.
    #[error("epoch {ours} was overtaken by epoch {highest}")]
    Overtaken {
        /// The caller's epoch.
        ours: Epoch,
        /// The highest epoch granted.
        highest: Epoch,
    },
    /// The lease has expired or is too close to expiry.
    #[error("the lease has expired or is about to")]
    LeaseOver,
    /// The state store does not respond.
    #[error("the state store is in doubt: {0}")]
    StoreInDoubt(String),
}

/// Decides whether an external call is allowed (S3). Consulted immediately before each change.
pub trait Authority: Send + Sync {
    /// Checks that a call may be made under `epoch` now.
    ///
    /// # Errors
    /// Returns [`Denied`] if the epoch was overtaken, the lease has expired, or the store is in doubt.
    fn permit(&self, epoch: Epoch) -> Result<(), Denied>;

    /// Returns the state of the call that this authority was issued for. Only the executor's has one.
    #[doc(hidden)]
    fn call_state(&self) -> Option<&CallState> {
        None
    }
}
