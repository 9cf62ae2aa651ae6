//! `sns.publish`.

use std::sync::Arc;
use std::time::Instant;

use serde_json::Value;

use super::SnsPublish;
use crate::aws::client as aws;
use crate::aws::sns::client as sns;
use crate::aws::sns::client::Message;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Clients;
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use kernel::model::{Applied, Finding, Observed, Verified};

/// Publishes a message to a topic. Delivered at least once: after an unknown outcome it is
/// published again.
/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
pub struct Publish {
    params: SnsPublish,
    region: String,
    clients: Arc<Clients>,
}

impl Publish {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if the region is neither given nor part of the topic's ARN.
    pub fn new(params: SnsPublish, clients: Arc<Clients>) -> Result<Self, String> {
        let region = sns::resolve_region(params.region.as_deref(), &params.topic)?;
        Ok(Self { params, region, clients })
    }
}

impl Action for Publish {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_sns::Client::new);
        }
    }

    /// Checks nothing: IAM permissions are checked separately, and a publish-only identity cannot inspect the topic.
    async fn ready(&self, _context: &ReadyContext) -> Vec<Finding> {
        Vec::new()
    }

    async fn observe(&self, _context: &ActionContext) -> Observed {
        Observed::Unobservable
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let message =
            Message { topic: &self.params.topic, subject: self.params.subject.as_deref(), body: &self.params.message };
        let request = match sns::prepare(&self.clients, &self.region, &message, deadline).await {
            Ok(request) => request,
            Err(failure) => return Ok(failure.into_applied()),
        };
        context.permit()?;
        Ok(match aws::call(sns::OPERATION, deadline, request.send()).await {
            Ok(response) => {
                let id = response.message_id().unwrap_or("unknown");
                Applied::Accepted { evidence: format!("SNS took it as message {id}") }
            }
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, _context: &ActionContext) -> Verified {
        // `verify` is called only after SNS has accepted the message. Delivery cannot be checked.
        Verified::yes("SNS took it; deliveries are not looked at")
    }
}
