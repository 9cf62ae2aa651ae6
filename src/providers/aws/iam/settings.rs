//! Parameters of `iam.deactivate_access_key`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::config::values::arn::{Arn, Partition};
use model::{EffectKind, HumanDuration, Touch};

/// The region of the IAM control plane.
pub(super) const CONTROL_PLANE_REGION: &str = "us-east-1";

/// `iam.deactivate_access_key` deactivates an access key that has leaked. Done when IAM lists it as `Inactive`. It
/// takes some seconds until this applies in every region.
///
/// The key is not deleted, so that you can still look up what it was used for. There is no undo: activate it again by
/// hand. <https://docs.aws.amazon.com/IAM/latest/APIReference/API_UpdateAccessKey.html>
///
/// Not guaranteed: that temporary credentials made with the key stop working, or that IAM accepts changes during an
/// outage of `us-east-1`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IamDeactivateAccessKey {
    /// Name of the IAM user that owns the key.
    pub user: String,
    /// ID of the access key (`AKIA…`). It is not a secret.
    pub access_key_id: String,
    /// Region whose endpoint and credentials are used. The default is the region of the IAM control plane: `us-east-1`,
    /// or, if all `[regions]` are in GovCloud or China, `us-gov-west-1` or `cn-north-1`.
    pub region: Option<String>,
}

impl IamDeactivateAccessKey {
    pub(super) fn api_region(&self) -> &str {
        self.region.as_deref().unwrap_or(CONTROL_PLANE_REGION)
    }

    fn user_arn(&self) -> Arn {
        Arn::global("iam", self.api_region(), "user/", &self.user)
    }
}

impl RequiredPermissions for IamDeactivateAccessKey {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::aws(&["iam:ListAccessKeys", "iam:UpdateAccessKey"], |key| vec![key.user_arn()])];
}

impl Parameters for IamDeactivateAccessKey {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(3));

    fn region(&self) -> Option<String> {
        Some(self.api_region().to_owned())
    }

    fn use_partition(&mut self, partition: Partition) {
        if self.region.is_none() && partition.iam.region != CONTROL_PLANE_REGION {
            self.region = Some(partition.iam.region.to_owned());
        }
    }

    fn target(&self) -> String {
        format!("access key {} of IAM user {}", self.access_key_id, self.user)
    }

    fn touches(&self) -> Vec<Touch> {
        let owner = self.user_arn();
        vec![owner.with_resource(format!("{}/{}", owner.resource(), self.access_key_id)).touch()]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_not_empty(report, &at.key("user"), &self.user);
        if let Some(region) = &self.region {
            validate_aws_region(report, &at.key("region"), region);
        }
        let id = &self.access_key_id;
        if !(16..=128).contains(&id.len()) || !id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            report.error(
                "bad_access_key",
                &at.key("access_key_id"),
                "this is not the id of an access key",
                "write the id (`AKIA…`, 20 characters), never the secret key",
            );
        }
    }
}
