//! Parameters of `sns.publish`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::aws::sns::client::{topic_region, validate_topic};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_not_empty;
use crate::sdk::config::values::arn::Arn;
use model::{EffectKind, HumanDuration, Repeat, Touch};

/// `sns.publish` publishes a message to an SNS topic. Done when SNS has accepted the message. It is delivered at least
/// once.
/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
///
/// Not guaranteed: that a subscriber receives the message. A standard topic does not keep the order either.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SnsPublish {
    /// Region of the topic (default: the region in its ARN).
    pub region: Option<String>,
    /// ARN of the topic.
    pub topic: String,
    /// Subject of the message, in ASCII. It is cut after 100 characters.
    pub subject: Option<String>,
    /// Text of the message.
    pub message: String,
}

impl SnsPublish {
    fn arns(&self) -> Vec<Arn> {
        vec![Arn::new("sns", self.region.as_deref().unwrap_or_default(), "", &self.topic)]
    }
}

impl RequiredPermissions for SnsPublish {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["sns:Publish"], Self::arns),
        Requirement::kms_key(&["kms:Decrypt", "kms:GenerateDataKey"], "an encrypted topic", "sns", Parameters::region),
    ];
}

impl Parameters for SnsPublish {
    metadata!(
        effect = EffectKind::Notify,
        repeat = Repeat::AtLeastOnce,
        estimate = HumanDuration::secs(1),
        messages = &["/subject", "/message"]
    );

    fn region(&self) -> Option<String> {
        self.region.clone().or_else(|| topic_region(&self.topic).map(str::to_owned))
    }

    fn target(&self) -> String {
        format!("SNS topic {}", self.topic)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_topic(report, at, &self.topic, self.region.as_deref());
        validate_not_empty(report, &at.key("message"), &self.message);
    }
}
