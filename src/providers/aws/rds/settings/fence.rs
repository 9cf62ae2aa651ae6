//! Parameters of `rds.fence`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{instance_arn, tag_keys_condition, validate_identifier};
use crate::Parameters;
use crate::aws::rds::tags::{EPOCH_TAG, FENCE_TAG};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::Arn;
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// The name of the security group that is used if the step names none.
pub(crate) const DEFAULT_FENCE_GROUP: &str = "failoverd-fence";

/// `rds.fence` cuts a DB instance off from its clients. It replaces the security groups by one without inbound rules,
/// and then reboots the instance, because open connections outlast a change of security groups. Done when the reboot
/// is over. It works for every engine, without a login, and while the instance has replicas.
///
/// The security group must be in the VPC of the instance. A group with an inbound rule is refused. So are a
/// replica and a member of a cluster. The tag `failoverd:fence` stores the former groups, and an undo restores them.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_ModifyDBInstance.html>
/// <https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/security-group-connection-tracking.html>
///
/// Not guaranteed: that RDS answers in a region that is failing. Writes without a client, such as scheduled jobs of the
/// database, continue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsFence {
    /// Region of the instance.
    pub region: String,
    /// DB instance identifier of the old primary.
    pub instance: String,
    /// ID of a VPC security group without inbound rules (default: the group `failoverd-fence` in the VPC of the
    /// instance, which is created if it does not exist).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub security_group: String,
    /// Whether the step is done if the instance is a read replica, has failed, or does not exist (default: false).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_primary: bool,
}

/// `rds.fence` with the keys that its released type lacks.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RdsFenceWithLogin {
    #[serde(flatten)]
    pub(crate) released: RdsFence,
    /// For PostgreSQL: URL of the instance. The step then ends the open connections by SQL, which saves the reboot. It
    /// still reboots if the login fails, if it may not end every session, or if new connections get through.
    pub(crate) url: Option<SecretText>,
    /// PEM file of certificate authorities to trust for `url`, instead of those of the system.
    pub(crate) ca_file: Option<PathBuf>,
}

impl RdsFence {
    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }
}

impl RequiredPermissions for RdsFence {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances", "rds:ModifyDBInstance", "rds:RebootDBInstance"], Self::arns),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, |_| tag_keys_condition([EPOCH_TAG, FENCE_TAG])),
        Requirement::aws_everywhere(&["ec2:DescribeSecurityGroups"]),
        Requirement::aws(&["ec2:CreateSecurityGroup"], |params: &Self| {
            if !params.security_group.is_empty() {
                return Vec::new();
            }
            ["security-group/", "vpc/"].map(|kind| Arn::new("ec2", &params.region, kind, UNRESOLVED)).into()
        })
        .conditional("without `security_group`"),
    ];
}

impl Parameters for RdsFence {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(120));

    /// The action waits for the security group between its two changes.
    fn works(&self) -> bool {
        true
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let group = if self.security_group.is_empty() { DEFAULT_FENCE_GROUP } else { &self.security_group };
        format!("RDS instance {} in {}, cut off by {group}", self.instance, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
        if !self.security_group.is_empty() && !self.security_group.starts_with("sg-") {
            let problem = format!("{:?} is not the ID of a security group", self.security_group);
            report.error(
                "bad_security_group",
                &at.key("security_group"),
                problem,
                "write it like `sg-0123456789abcdef0`",
            );
        }
    }
}
