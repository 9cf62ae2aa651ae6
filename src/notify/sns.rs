//! An Amazon SNS topic.

use std::sync::Arc;
use std::time::Instant;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::DELIVERY;
use super::parameters::{Route, RouteParameters};
use crate::clients::sns::Message;
use crate::clients::{Clients, aws, sns};
use crate::notify::sns::sns::{topic, topic_region};
use crate::ports::{AnyNotifier, Notifier};
use crate::services::Needs;
use crate::services::action::needs::{Need, Needing};
use crate::settings::arn::Arn;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{Audience, Notice};

/// An Amazon SNS topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifySns {
    /// AWS region of the topic (default: the region in the ARN).
    #[serde(default)]
    pub region: Option<String>,
    /// ARN of the topic.
    pub topic: String,
}

impl Needing for NotifySns {
    const NEEDS: &'static [Need<Self>] = &[
        Need::aws(&["sns:Publish"], |route| Arn::parse(&route.topic).into_iter().collect()),
        Need::key(&["kms:Decrypt", "kms:GenerateDataKey"], "an encrypted topic", "sns", |route| {
            Some(Arn::parse(&route.topic)?.region().to_owned())
        }),
    ];
}

impl RouteParameters for NotifySns {
    const ABOUT: &'static str = "An Amazon SNS topic.";

    fn needs(&self) -> Needs {
        Needs::of(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        topic(report, at, &self.topic, self.region.as_deref());
        Some(format!("SNS in {}", self.region.as_deref().or(topic_region(&self.topic)).unwrap_or_default()))
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Topic::new(self, route.clients()).map(|route| Box::new(route) as _)
    }
}

/// Publishes each notice: its subject as the subject (ASCII, at most 100 characters), subject and
/// body as the text.
/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
pub struct Topic {
    topic: String,
    region: String,
    clients: Arc<Clients>,
}

impl Topic {
    /// The route for these parameters.
    ///
    /// # Errors
    /// Where the region is neither given nor in the topic's ARN.
    pub fn new(params: NotifySns, clients: Arc<Clients>) -> Result<Self, String> {
        let region = sns::region(params.region.as_deref(), &params.topic)?;
        Ok(Self { topic: params.topic, region, clients })
    }
}

impl Notifier for Topic {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.region, Instant::now() + DELIVERY).await {
            region.api(aws_sdk_sns::Client::new);
        }
    }

    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let until = Instant::now() + DELIVERY;
        // A text message shows the body only, and the subject may have lost letters.
        let body = format!("{}\n\n{}", notice.subject, notice.body);
        let message = Message { topic: &self.topic, subject: Some(&notice.subject), body: body.trim_end() };
        let sent = async {
            let request = sns::prepare(&self.clients, &self.region, &message, until).await?;
            aws::call(sns::WHAT, until, request.send()).await
        };
        sent.await.map(drop).map_err(|failure| failure.reason)
    }
}
