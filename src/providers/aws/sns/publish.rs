//! `sns.publish`.

use std::sync::Arc;

use serde_json::Value;

use super::SnsPublish;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::sns::client as sns;
use crate::aws::sns::client::Message;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// Publishes a message to a topic. Delivered at least once: after an unknown outcome it is
/// published again.
/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
pub(super) struct Publish {
    params: SnsPublish,
    region: String,
    clients: Arc<Clients>,
}

impl Publish {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if the region is neither given nor part of the topic's ARN.
    pub(super) fn new(params: SnsPublish, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let region = sns::resolve_region(params.region.as_deref(), &params.topic)
            .map_err(|reason| ParameterError::Provider(reason.into()))?;
        Ok(Self { params, region, clients })
    }
}

impl TryAction for Publish {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.region, aws_sdk_sns::Client::new).await;
    }

    /// Checks nothing: IAM permissions are checked separately, and a message that reaches nobody stops no run.
    async fn try_ready(&self, _context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        Ok(Vec::new())
    }

    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::Unobservable)
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let message =
            Message { topic: &self.params.topic, subject: self.params.subject.as_deref(), body: &self.params.message };
        let request = sns::prepare(&self.clients, &self.region, &message, deadline).await?;
        let permit = context.acquire_permit()?;
        let response = aws::write(permit, sns::OPERATION, deadline, request.send()).await?;
        let id = response.message_id().unwrap_or("unknown");
        Ok(Applied::Accepted { evidence: format!("SNS accepted it as message {id}") })
    }

    async fn try_verify(&self, _context: &ActionContext) -> ActionResult<Verified> {
        // `verify` is called only after SNS has accepted the message. Delivery cannot be checked.
        Ok(Verified::yes("SNS accepted it; deliveries are not checked"))
    }
}
