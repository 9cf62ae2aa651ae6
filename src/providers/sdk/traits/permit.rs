//! The permission to change an external system (S3).

use std::marker::PhantomData;

use futures::TryFutureExt;

use crate::sdk::failure::{Failure, WriteFailure};
use kernel::model::Epoch;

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
    #[error("the lease is over or within its margin")]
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
}

/// Proof that the [`Authority`] has just allowed one change. Every function that changes an external system consumes
/// one.
///
/// ```
/// use failoverd_providers::sdk::failure::WriteFailure;
/// use failoverd_providers::sdk::traits::{ActionContext, ActionError, Permit};
///
/// fn write(permit: Permit) -> impl Future<Output = Result<(), WriteFailure>> + Send {
///     permit.send(async { Ok(()) })
/// }
///
/// fn apply(context: &ActionContext) -> impl Future<Output = Result<(), ActionError>> + Send {
///     async {
///         tokio::task::yield_now().await;
///         let permit = context.acquire_permit()?;
///         Ok(write(permit).await?)
///     }
/// }
/// ```
///
/// A write without a permit does not compile. Each permit covers one write:
///
/// ```compile_fail,E0382
/// # use failoverd_providers::sdk::failure::WriteFailure;
/// # use failoverd_providers::sdk::traits::{ActionContext, ActionError, Permit};
/// # fn write(permit: Permit) -> impl Future<Output = Result<(), WriteFailure>> + Send {
/// #     permit.send(async { Ok(()) })
/// # }
/// async fn apply(context: &ActionContext) -> Result<(), ActionError> {
///     let permit = context.acquire_permit()?;
///     write(permit).await?;
///     Ok(write(permit).await?)
/// }
/// ```
///
/// The lease may expire while a task is suspended. A permit is therefore not `Send`, and the future of an action, which
/// is `Send`, cannot hold one across an `.await`:
///
/// ```compile_fail
/// # use failoverd_providers::sdk::failure::WriteFailure;
/// # use failoverd_providers::sdk::traits::{ActionContext, ActionError, Permit};
/// # fn write(permit: Permit) -> impl Future<Output = Result<(), WriteFailure>> + Send {
/// #     permit.send(async { Ok(()) })
/// # }
/// fn apply(context: &ActionContext) -> impl Future<Output = Result<(), ActionError>> + Send {
///     async {
///         let permit = context.acquire_permit()?;
///         tokio::task::yield_now().await;
///         Ok(write(permit).await?)
///     }
/// }
/// ```
#[derive(Debug)]
#[must_use = "pass the permit to the function that makes the change"]
pub struct Permit(PhantomData<*const ()>);

impl Permit {
    pub(super) fn acquire(authority: &dyn Authority, epoch: Epoch) -> Result<Self, Denied> {
        authority.permit(epoch).map(|()| Self(PhantomData))
    }

    /// Creates a permit without an authority.
    #[cfg(test)]
    pub(crate) fn for_test() -> Self {
        Self(PhantomData)
    }

    /// Spends the permit on `write`, and marks its failure as that of a write. Await the result at once.
    pub fn send<T, F>(self, write: F) -> impl Future<Output = Result<T, WriteFailure>> + use<T, F>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        write.map_err(WriteFailure)
    }

    /// Spends the permit on a write whose outcome is not a `Result<T, Failure>`. Await the result at once.
    pub fn spend<F: Future>(self, write: F) -> F {
        write
    }
}
