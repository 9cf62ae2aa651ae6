//! An Amazon SNS topic.

use std::sync::Arc;
use std::time::Instant;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::aws::sns::client as sns;
use crate::aws::sns::client::{Message, topic_region, validate_topic};
use crate::notify::delivery::DELIVERY_TIMEOUT;
use crate::notify::error::DeliveryError;
use crate::notify::parameters::{NotifierContext, ReceiverParameters};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::arn::Arn;
use crate::sdk::traits::AnyNotifier;
use crate::{Requirements, aws};
use model::{Audience, Notice};

/// An Amazon SNS topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifySns {
    /// AWS region of the topic (default: the region in the ARN).
    pub region: Option<String>,
    /// ARN of the topic.
    pub topic: String,
}

impl RequiredPermissions for NotifySns {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["sns:Publish"], |route| Arn::parse(&route.topic).into_iter().collect()),
        Requirement::aws(&["sns:GetTopicAttributes"], |route: &Self| Arn::parse(&route.topic).into_iter().collect())
            .optional("to see that it has a subscriber"),
        Requirement::kms_key(&["kms:Decrypt", "kms:GenerateDataKey"], "an encrypted topic", "sns", |route| {
            Some(Arn::parse(&route.topic)?.region().to_owned())
        }),
    ];
}

impl ReceiverParameters for NotifySns {
    const ABOUT: &'static str = "An Amazon SNS topic.";

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_topic(report, path, &self.topic, self.region.as_deref());
        Some(format!("SNS in {}", self.region.as_deref().or(topic_region(&self.topic)).unwrap_or_default()))
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Topic::new(self, context.clients())?))
    }
}

/// Publishes each notice. Its subject becomes the SNS subject (ASCII, at most 100 characters), and subject and body
/// together become the message. <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
pub struct Topic {
    topic: String,
    region: String,
    clients: Arc<Clients>,
}

impl Topic {
    /// Creates the notifier.
    ///
    /// # Errors
    /// Fails if the region is neither configured nor in the topic's ARN.
    pub fn new(params: NotifySns, clients: Arc<Clients>) -> Result<Self, String> {
        let region = sns::resolve_region(params.region.as_deref(), &params.topic)?;
        Ok(Self { topic: params.topic, region, clients })
    }
}

impl TryNotifier for Topic {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.region, Instant::now() + DELIVERY_TIMEOUT).await {
            region.api(aws_sdk_sns::Client::new);
        }
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        // Repeat the subject: SMS shows only the body, and the SNS subject may have lost characters.
        let body = format!("{}\n\n{}", notice.subject, notice.body);
        let message = Message { topic: &self.topic, subject: Some(&notice.subject), body: body.trim_end() };
        let request = sns::prepare(&self.clients, &self.region, &message, deadline).await?;
        aws::deliver_without_permit(sns::OPERATION, deadline, request.send()).await?;
        Ok(())
    }
}
