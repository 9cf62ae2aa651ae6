//! Gives the size of a target back to its autoscaler.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{Autoscaler, AutoscalerState, Bounds};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::failure::Failure;
use crate::sdk::traits::{Action, ActionContext, AnyAction, Denied, ReadyContext};
use model::{Applied, Finding, Observed, Verified};

/// The codes with which Kubernetes and AWS refuse a call whose credentials are valid.
const MISSING_PERMISSION: [&str; 3] = ["Forbidden", "AccessDenied", "AccessDeniedException"];

/// Reads the autoscaler. One that may not be read counts as none, because no step has changed it.
async fn find<A: Autoscaler>(autoscaler: &A, deadline: Instant) -> Result<Option<AutoscalerState<A::Handle>>, Failure> {
    match autoscaler.find(deadline).await {
        Err(failure) if failure.code.as_deref().is_some_and(|code| MISSING_PERMISSION.contains(&code)) => Ok(None),
        found => found,
    }
}

/// Lowers a minimum that a growth has raised. A raised maximum stays, because the load does not fit below the owner's.
pub(crate) struct ReleaseMinimum<A> {
    pub autoscaler: A,
    pub at_least: i32,
}

impl<A: Autoscaler> ReleaseMinimum<A> {
    async fn pending_change(
        &self,
        context: &ActionContext,
    ) -> Result<Option<(AutoscalerState<A::Handle>, Bounds)>, Failure> {
        let Some(state) = find(&self.autoscaler, call_deadline(context, READ_TIMEOUT)).await? else { return Ok(None) };
        // A minimum of 0 was written for a standby. With nothing running, no metric would scale it out again.
        let min = state.owner_bounds().min.max(self.at_least).max(1);
        let to = Bounds { min, ..state.bounds };
        Ok((min < state.bounds.min).then_some((state, to)))
    }
}

impl<A: Autoscaler> Action for ReleaseMinimum<A> {
    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.pending_change(context).await {
            Ok(None) => Observed::Done { evidence: "no minimum is raised".to_owned() },
            Ok(Some((state, to))) => Observed::NotDone {
                evidence: format!("the limits of {} go from {} to {to}", state.name, state.bounds),
                before: json!({ "limits": [state.bounds, to] }),
            },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let (state, to) = match self.pending_change(context).await {
            Ok(Some(change)) => change,
            Ok(None) => return Ok(Applied::Accepted { evidence: "the size is left to the autoscaler".to_owned() }),
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let written = self.autoscaler.set(context, &state.handle, to, &state.note_for(to), deadline).await?;
        let evidence = format!("the limits of {} went from {} to {to}", state.name, state.bounds);
        Ok(written.map_or_else(Failure::into_applied, |()| Applied::Accepted { evidence }))
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        as_verified(Action::observe(self, context).await)
    }
}

/// Reads the minimum size that the owner of a target has configured.
pub(crate) trait OwnerMinimum: Send + Sync + 'static {
    /// Returns `None` if the target has no autoscaler.
    fn owner_minimum(&self, deadline: Instant) -> impl Future<Output = Result<Option<i32>, Failure>> + Send;
}

impl<A: Autoscaler> OwnerMinimum for A {
    async fn owner_minimum(&self, deadline: Instant) -> Result<Option<i32>, Failure> {
        Ok(find(self, deadline).await?.map(|state| state.owner_bounds().min))
    }
}

/// Scales a target to its owner's minimum, which gives the autoscaler both limits back.
pub(crate) struct ScaleToMinimum<A, B> {
    pub autoscaler: A,
    pub at_least: i32,
    /// Builds the action that scales to exactly a count.
    pub scale_to: B,
}

impl<A: OwnerMinimum, B: Fn(i32) -> Result<Box<dyn AnyAction>, String>> ScaleToMinimum<A, B> {
    async fn resolve(&self, context: &ActionContext) -> Result<Box<dyn AnyAction>, Failure> {
        let minimum = self.autoscaler.owner_minimum(call_deadline(context, READ_TIMEOUT)).await?;
        (self.scale_to)(minimum.unwrap_or_default().max(self.at_least)).map_err(Failure::refused)
    }
}

impl<A: OwnerMinimum, B: Fn(i32) -> Result<Box<dyn AnyAction>, String> + Send + Sync> Action for ScaleToMinimum<A, B> {
    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.resolve(context).await {
            Ok(action) => action.observe(context).await,
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        match self.resolve(context).await {
            Ok(action) => action.apply(context, before).await,
            Err(failure) => Ok(failure.into_not_sent()),
        }
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.resolve(context).await {
            Ok(action) => action.verify(context).await,
            Err(failure) => failure.into_verified(),
        }
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        match self.resolve(context).await {
            Ok(action) => action.compensate(context, before).await,
            Err(failure) => Ok(failure.into_not_sent()),
        }
    }

    async fn ready(&self, ready_context: &ReadyContext) -> Vec<Finding> {
        match self.resolve(&ready_context.context).await {
            Ok(action) => action.ready(ready_context).await,
            Err(failure) => vec![Finding::from_observed(&ready_context.subject, failure.into_observed())],
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(2)
    }
}
