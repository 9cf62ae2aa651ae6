//! The form of [`Action`] that providers implement, whose phases can use `?`.

use std::future::ready;
use std::time::Duration;

use futures::FutureExt;
use serde_json::Value;

use super::action::{Action, ActionContext, CANNOT_BE_UNDONE, DEFAULT_VERIFY_INTERVAL, IS_READ_ONLY, ReadyContext};
use super::authority::Denied;
use super::error::ActionError;
use super::partial;
use model::{Applied, Finding, Observed, Verified};

/// The result of a phase of a [`TryAction`], or of a part of one.
pub type ActionResult<T> = Result<T, ActionError>;

/// An [`Action`] whose phases return an [`ActionError`], which is converted to the phase's outcome. See [`Action`] for
/// the contract of each method.
pub trait TryAction: Send + Sync {
    /// True if `try_apply` makes several changes. An error after the first then no longer says that nothing was changed.
    const MAKES_SEVERAL_CHANGES: bool = false;

    /// See [`Action::observe`].
    fn try_observe(&self, context: &ActionContext) -> impl Future<Output = ActionResult<Observed>> + Send;

    /// See [`Action::apply`]. A read-only action needs none, because the engine never calls it.
    fn try_apply(
        &self,
        _context: &ActionContext,
        _before: &Value,
    ) -> impl Future<Output = ActionResult<Applied>> + Send {
        ready(Ok(Applied::Refused { reason: IS_READ_ONLY.into(), again: false }))
    }

    /// See [`Action::verify`].
    fn try_verify(&self, context: &ActionContext) -> impl Future<Output = ActionResult<Verified>> + Send;

    /// See [`Action::compensate`].
    fn try_compensate(
        &self,
        _context: &ActionContext,
        _before: &Value,
    ) -> impl Future<Output = ActionResult<Applied>> + Send {
        ready(Err(ActionError::refused(CANNOT_BE_UNDONE)))
    }

    /// See [`Action::ready`]. An error is the only finding.
    fn try_ready(&self, ready_context: &ReadyContext) -> impl Future<Output = Result<Vec<Finding>, Finding>> + Send {
        self.try_observe(&ready_context.context).map(|observed| {
            let observed = observed.unwrap_or_else(ActionError::into_observed);
            Ok(vec![Finding::from_observed(&ready_context.subject, observed)])
        })
    }

    /// See [`Action::warm`].
    fn warm(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// See [`Action::measure`].
    fn try_measure(&self) -> impl Future<Output = ActionResult<()>> + Send {
        ready(Ok(()))
    }

    /// See [`Action::verify_interval`].
    fn verify_interval(&self) -> Duration {
        DEFAULT_VERIFY_INTERVAL
    }

    /// See [`Action::is_paced`].
    fn is_paced(&self) -> bool {
        false
    }
}

impl<A: TryAction> Action for A {
    fn observe(&self, context: &ActionContext) -> impl Future<Output = Observed> + Send {
        self.try_observe(context).map(|result| result.unwrap_or_else(ActionError::into_observed))
    }

    fn apply(&self, context: &ActionContext, before: &Value) -> impl Future<Output = Result<Applied, Denied>> + Send {
        let apply = self.try_apply(context, before).map(|result| result.or_else(ActionError::into_applied));
        if A::MAKES_SEVERAL_CHANGES { partial::track(apply).left_future() } else { apply.right_future() }
    }

    fn verify(&self, context: &ActionContext) -> impl Future<Output = Verified> + Send {
        self.try_verify(context).map(|result| result.unwrap_or_else(ActionError::into_verified))
    }

    fn compensate(
        &self,
        context: &ActionContext,
        before: &Value,
    ) -> impl Future<Output = Result<Applied, Denied>> + Send {
        self.try_compensate(context, before).map(|result| result.or_else(ActionError::into_applied))
    }

    fn ready(&self, ready_context: &ReadyContext) -> impl Future<Output = Vec<Finding>> + Send {
        self.try_ready(ready_context).map(|result| result.unwrap_or_else(|finding| vec![finding]))
    }

    fn warm(&self) -> impl Future<Output = ()> + Send {
        TryAction::warm(self)
    }

    fn measure(&self) -> impl Future<Output = Result<(), String>> + Send {
        self.try_measure().map(|result| result.map_err(|error| error.to_string()))
    }

    fn verify_interval(&self) -> Duration {
        TryAction::verify_interval(self)
    }

    fn is_paced(&self) -> bool {
        TryAction::is_paced(self)
    }
}
