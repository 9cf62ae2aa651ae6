//! Parameters of `rds.failover`, `rds.stop` and `rds.create_read_replica`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{
    INSTANCE_OUTPUTS, creation_tags_condition, group_arns, instance_arn, kms_permissions, marker_tags_condition,
    validate_identifier, validate_tags,
};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::{Arn, region_from_arn};
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch};

/// `rds.failover` fails over a Multi-AZ instance to its standby in another zone, by a reboot with failover. Done when
/// the instance is `available` and its zone has changed, or RDS reports a completed failover since the step began.
///
/// An instance that is not Multi-AZ is refused. So is a member of a cluster: use `rds.failover_cluster`.
///
/// The endpoint stays the same. No data is lost, because the standby is synchronous. The guards do not count this
/// action as a promotion, because RDS itself makes sure that only one of the two accepts writes. The tag
/// `failoverd:failover` of the instance stores its previous state, so that a crash of failoverd does not cause a second
/// failover back to the old zone.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RebootDBInstance.html>
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/Concepts.MultiAZ.Failover.html>
///
/// Not guaranteed: how long the failover takes, or that clients reconnect. Open connections break, and clients that
/// cache DNS answers keep the old address.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsFailover {
    /// Region of the instance.
    pub region: String,
    /// DB instance identifier.
    pub instance: String,
}

impl RdsFailover {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &INSTANCE_OUTPUTS;

    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }
}

impl RequiredPermissions for RdsFailover {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances", "rds:RebootDBInstance"], Self::arns),
        Requirement::aws_everywhere(&["rds:DescribeEvents"]),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, marker_tags_condition),
    ];
}

impl Parameters for RdsFailover {
    metadata!(effect = EffectKind::Call, outputs = Self::OUTPUTS);

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("RDS instance {} in {}, over to its standby", self.instance, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn estimate(&self) -> HumanDuration {
        // AWS: "failover times are typically 60–120 seconds".
        HumanDuration::secs(120)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
    }
}

/// `rds.stop` stops a DB instance, so that the old primary accepts no writes. Done when its status is `stopped`, which
/// is the evidence of the fence. An undo starts the instance again.
///
/// AWS does not stop an instance that is a read replica or has one, or that is a member of a cluster. To fence a primary
/// before its replica is promoted, use `rds.fence`.
///
/// AWS starts a stopped instance again after seven days.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_StopDBInstance.html>
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_StopInstance.html>
///
/// Not guaranteed: that RDS answers in a region that is failing, or that the instance stays stopped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsStop {
    /// Region of the instance.
    pub region: String,
    /// DB instance identifier.
    pub instance: String,
}

impl RdsStop {
    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }
}

impl RequiredPermissions for RdsStop {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances", "rds:StopDBInstance"], Self::arns),
        Requirement::aws(&["rds:StartDBInstance"], Self::arns).optional("for the undo"),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, marker_tags_condition)
            .optional("for the epoch's tag"),
    ];
}

impl Parameters for RdsStop {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(300));

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("RDS instance {} in {}, stopped", self.instance, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
    }
}

/// `rds.create_read_replica` creates a read replica, so that there is a standby again after a failover. Done when the
/// instance is `available` and follows the source, and RDS reports that it replicates.
///
/// If the identifier is already in use, a replica of the same source is accepted and any other instance is refused.
/// Give the step a long `timeout`: a large database takes hours.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_CreateDBInstanceReadReplica.html>
///
/// Not guaranteed: how long it takes, or that the replica has caught up when it is `available`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsCreateReadReplica {
    /// Region of the new replica.
    pub region: String,
    /// DB instance identifier of the new replica.
    pub instance: String,
    /// DB instance identifier of the source. If the source is in another region, its ARN.
    pub source: String,
    /// DB instance class (default: that of the source).
    pub class: Option<String>,
    /// DB subnet group (default: that of the source, or in another region that of the default VPC).
    pub subnet_group: Option<String>,
    /// VPC security groups (default: the default group of the VPC).
    #[serde(default)]
    pub security_groups: Vec<String>,
    /// Whether the replica gets its own standby in another zone (default: false).
    pub multi_az: Option<bool>,
    /// KMS key in the region of the replica. For an encrypted source in another region.
    pub kms_key: Option<String>,
    /// Tags of the replica, in addition to those of failoverd.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
}

impl RdsCreateReadReplica {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &INSTANCE_OUTPUTS;

    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }
}

impl RequiredPermissions for RdsCreateReadReplica {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], Self::arns),
        Requirement::aws(&["rds:CreateDBInstanceReadReplica"], |params| {
            let groups = group_arns(&params.region, params.subnet_group.as_deref(), None);
            [params.arns(), groups, vec![instance_arn(&params.region, &params.source)]].concat()
        }),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, |params| creation_tags_condition(&params.tags)),
        kms_permissions(),
    ];
}

impl Parameters for RdsCreateReadReplica {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(1200), outputs = Self::OUTPUTS);

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("RDS instance {} in {}, a new replica of {}", self.instance, self.region, self.source)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
        validate_tags(report, at, &self.tags);
        if self.subnet_group.is_none()
            && region_from_arn(&self.source, "rds", "db:").is_some_and(|source_region| source_region != self.region)
        {
            let problem = "a replica in another region than its source would be created in the default VPC";
            report.warn("default_vpc", &at.key("subnet_group"), problem, "add `subnet_group` and `security_groups`");
        }
        if self.source.eq_ignore_ascii_case(&self.instance) {
            report.error("own_replica", &at.key("source"), "an instance is not its own replica", "name the primary");
        } else if !self.source.starts_with("arn:") {
            validate_identifier(report, &at.key("source"), &self.source);
        }
    }
}
