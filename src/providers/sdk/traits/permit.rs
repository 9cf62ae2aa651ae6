//! The permission to change an external system (S3).

use std::marker::PhantomData;

use futures::TryFutureExt;

use super::authority::{Authority, Denied};
use super::partial;
use crate::sdk::failure::{Failure, WriteFailure};
use model::Epoch;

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
        write.inspect_ok(|_| partial::record_write()).map_err(WriteFailure)
    }

    /// Spends the permit on a write whose outcome is not a `Result<T, Failure>`. Await the result at once.
    pub fn spend<F: Future>(self, write: F) -> F {
        write
    }
}
