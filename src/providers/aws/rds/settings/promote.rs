//! Parameters of `rds.promote_read_replica` and `rds.switchover_read_replica`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{PROXY_READS, instance_arn, marker_tags_condition, validate_identifier};
use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::validate_service;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::Arn;
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// The start of a `replica_of` that also accepts a fenced primary.
pub(crate) const FENCED_OR: &str = "fenced or ";

/// `rds.promote_read_replica` promotes a read replica to a standalone DB instance. Done when the instance is
/// not a replica and serves, which it also does during its first backup. An instance that was never a replica therefore counts as promoted.
///
/// With `replica_of`, a replica of another database is refused. So is one whose replication is `terminated` or
/// `stopped`. While the replica is being modified, maintained, rebooted or backed up, the step waits.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_PromoteReadReplica.html>
///
/// The instance keeps backups for at least as long as its primary did. The daemon reads that period every five minutes
/// and stores it, so the primary need not answer. Readiness lists the other settings that the replica lacks.
///
/// Not guaranteed: that the replica has all data, that the old primary stops accepting writes, or how long the reboot
/// of the replica takes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsPromoteReadReplica {
    /// Region of the replica.
    pub region: String,
    /// DB instance identifier of the replica.
    pub instance: String,
    /// The primary: its DB instance identifier, `REGION:IDENTIFIER`, or its ARN. A replica of another instance is refused.
    /// So is an instance that `rds.fence` has fenced, unless you write `fenced or PRIMARY`. Its fence is then lifted,
    /// with the permissions of `rds.fence`. `PRIMARY or REGION:IDENTIFIER` also accepts a replica that still follows
    /// that former primary, although readiness does not.
    pub replica_of: Option<String>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `instance`).
    pub service: Option<String>,
    /// Whether to promote a replica whose replication is `stopped` or `terminated` (default: false). For a plan that
    /// stops the replication itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_stopped_replication: bool,
}

impl RdsPromoteReadReplica {
    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }

    /// Returns the primary that `replica_of` names.
    pub(crate) fn primary(&self) -> Option<&str> {
        self.sources().next()
    }

    /// Returns the instances that `replica_of` names after the primary.
    pub(crate) fn former_primaries(&self) -> impl Iterator<Item = &str> {
        self.sources().skip(1)
    }

    fn sources(&self) -> impl Iterator<Item = &str> {
        self.replica_of.iter().flat_map(|text| text.trim_start_matches(FENCED_OR).split(" or "))
    }

    pub(crate) fn lifts_fence(&self) -> bool {
        self.replica_of.as_ref().is_some_and(|text| text.starts_with(FENCED_OR))
    }

    /// Returns the ARN of the primary, as far as `replica_of` names it.
    fn primary_arns(&self) -> Vec<Arn> {
        let Some(primary) = self.primary() else { return Vec::new() };
        vec![match primary.split_once(':') {
            Some(("arn", _)) => instance_arn(&self.region, primary),
            Some((region, name)) => instance_arn(region, name),
            None => instance_arn(&self.region, primary).in_any_region(),
        }]
    }

    /// Only the instances know the names of their groups.
    fn parameter_group_arns(&self) -> Vec<Arn> {
        vec![Arn::new("rds", &self.region, "pg:", UNRESOLVED).in_any_region()]
    }
}

impl RequiredPermissions for RdsPromoteReadReplica {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances", "rds:PromoteReadReplica"], Self::arns),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, marker_tags_condition)
            .optional("for the epoch's tag"),
        Requirement::aws(&["rds:DescribeDBInstances"], Self::primary_arns).optional("for the settings of the primary"),
        Requirement::aws_everywhere(PROXY_READS).optional("to compare the proxies"),
        Requirement::aws(&["rds:DescribeDBParameters"], Self::parameter_group_arns)
            .optional("to compare the parameter groups"),
    ];
}

impl Parameters for RdsPromoteReadReplica {
    metadata!(measures = true);
    metadata!(effect = EffectKind::Promote);

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| self.instance.clone()))
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("RDS instance {} in {}", self.instance, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn estimate(&self) -> HumanDuration {
        // AWS: "usually a few minutes", a reboot included.
        HumanDuration::secs(300)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_promotion(report, at, self);
    }
}

/// `rds.switchover_read_replica` makes a read replica the primary, and its primary a replica of it. No data is lost.
/// Done when the instance is not a replica and serves.
///
/// AWS offers this for RDS for Oracle. Both instances must be healthy, the replica must replicate, and its automated
/// backups must be on. If the primary is lost, use `rds.promote_read_replica`.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_SwitchoverReadReplica.html>
///
/// Not guaranteed: how long it takes, or that the new primary is Multi-AZ like the old one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsSwitchoverReadReplica {
    /// Region of the replica.
    pub region: String,
    /// DB instance identifier of the replica.
    pub instance: String,
    /// DB instance identifier or ARN of the primary. A replica of another instance is refused.
    pub replica_of: Option<String>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `instance`).
    pub service: Option<String>,
}

impl RdsSwitchoverReadReplica {
    /// Returns the parameters for promoting the same replica, which have the same target and checks.
    pub(crate) fn promotion(&self) -> RdsPromoteReadReplica {
        let Self { region, instance, replica_of, service } = self.clone();
        RdsPromoteReadReplica { region, instance, replica_of, service, allow_stopped_replication: false }
    }
}

impl RequiredPermissions for RdsSwitchoverReadReplica {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances", "rds:SwitchoverReadReplica"], |params| params.promotion().arns()),
        Requirement::aws_if(
            &["rds:AddTagsToResource"],
            |params: &Self| params.promotion().arns(),
            marker_tags_condition,
        )
        .optional("for the epoch's tag"),
    ];
}

impl Parameters for RdsSwitchoverReadReplica {
    metadata!(effect = EffectKind::Promote, estimate = HumanDuration::secs(300));

    fn service(&self) -> Option<String> {
        self.promotion().service()
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("RDS instance {} in {}, switched over to", self.instance, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.promotion().touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_promotion(report, at, &self.promotion());
    }
}

fn validate_promotion(report: &mut Report<'_>, at: &Path, promote: &RdsPromoteReadReplica) {
    validate_aws_region(report, &at.key("region"), &promote.region);
    validate_service(report, at, promote.service.as_deref());
    let instance = &promote.instance;
    validate_identifier(report, &at.key("instance"), instance);
    if promote.replica_of.is_none() {
        report.warn(
            "any_replica",
            &at.key("replica_of"),
            format!("`{instance}` would be promoted whatever it is a replica of"),
            "add `replica_of = \"the primary's identifier\"`",
        );
    } else if promote.primary() == Some(instance.as_str()) {
        report.error("any_replica", &at.key("replica_of"), "an instance is not its own replica", "name the primary");
    }
}
