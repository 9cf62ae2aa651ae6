//! `cloudnativepg.fence`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::clone;
use super::readiness::Check;
use super::resource::{ALL_INSTANCES, ClusterObject, FENCED_INSTANCES, Handle, OWN_FENCE, clusters};
use super::settings::CloudnativepgFence;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers::check_epoch;
use crate::postgres::client::connect;
use crate::sdk::action::phases::{READ_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// The time after which a server counts as not responding.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Stops PostgreSQL on all instances of a primary cluster.
pub(super) struct Fence {
    handle: Handle,
    url: SecretText,
}

impl Fence {
    pub(super) fn new(params: CloudnativepgFence, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        Ok(Self { handle: Handle::new(&params.resource(), clients)?, url: params.url })
    }

    async fn responds_as_primary(&self, context: &ActionContext) -> bool {
        let deadline = call_deadline(context, RESPONSE_TIMEOUT);
        let Ok(session) = connect(&self.url, None, deadline).await else { return false };
        session.is_in_recovery(deadline).await == Ok(false)
    }

    async fn evaluate(&self, context: &ActionContext, state: &ClusterObject) -> Observed {
        if !state.is_fenced() && !state.is_replica() {
            let before = json!({ "instances": state.annotation(FENCED_INSTANCES) });
            return Observed::NotDone { evidence: "it is a primary cluster".into(), before };
        }
        let ready = state.ready_instances();
        if !state.is_replica() && ready > 0 {
            Observed::InProgress { evidence: format!("it is fenced, but {ready} instances are still ready") }
        } else if self.responds_as_primary(context).await {
            Observed::InProgress { evidence: "PostgreSQL still responds as a primary".into() }
        } else if state.is_replica() {
            Observed::Done { evidence: format!("it is a replica cluster of {}", state.primary()) }
        } else {
            Observed::Done { evidence: "all instances are fenced, and none is ready".into() }
        }
    }
}

impl Versioned for Fence {
    fn cluster(&self) -> &Cluster {
        &self.handle.api
    }
}

impl TryAction for Fence {
    async fn warm(&self) {
        self.handle.api.warm().await;
    }

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let unusable = |failure| finding_from_failure(&context.subject, failure);
        // Without a topology it could be fenced, but never made a replica.
        let state = self.handle.fetch(&context.context).await.map_err(unusable)?;
        state.check_distributed().map_err(unusable)?;
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let mut check = Check { handle: &self.handle, state: &state, successor: None, deadline };
        Ok(ask(&mut check, &context.subject, &[Question::FenceHolds]).await)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (kind, deadline) = (clusters(), call_deadline(context, READ_TIMEOUT));
        // A clone that was interrupted has deleted a fenced Cluster.
        let Some(object) = self.handle.api.find(&kind, &self.handle.object_ref, deadline).await? else {
            if clone::is_interrupted(&self.handle, context).await? {
                return Ok(Observed::Done { evidence: "it was fenced, and is being cloned anew".into() });
            }
            return Err(Failure::refused(format!("there is no Cluster {}", self.handle.object_ref)).into());
        };
        check_epoch(context, &object)?;
        Ok(self.evaluate(context, &ClusterObject(object)).await)
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let state = self.handle.fetch_own(context).await?;
        let annotations = [(FENCED_INSTANCES, json!(ALL_INSTANCES)), (OWN_FENCE, json!("true"))];
        self.handle.patch(context, &state, &annotations, None).await?;
        Ok(Applied::Accepted { evidence: format!("{FENCED_INSTANCES} was set to {ALL_INSTANCES}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.try_observe(context).await? {
            Observed::NotDone { .. } => Verified::Lost { reason: format!("{FENCED_INSTANCES} was removed") },
            observed => as_verified(observed),
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let state = self.handle.fetch_own(context).await?;
        let annotations = [(FENCED_INSTANCES, before["instances"].clone()), (OWN_FENCE, Value::Null)];
        self.handle.patch(context, &state, &annotations, None).await?;
        Ok(Applied::Accepted { evidence: "the fence was lifted".into() })
    }
}
