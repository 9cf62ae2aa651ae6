//! Parameters of `rds.restore_snapshot` and `rds.restore_point_in_time`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{
    INSTANCE_OUTPUTS, creation_tags_condition, group_arns, instance_arn, kms_permissions, validate_identifier,
    validate_tags, warn_default_vpc,
};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_nonzero};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::retention::TAKEN;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED, parse_time};

/// How the restored instance is set up. If the source instance does not exist in this region, its settings cannot be
/// inherited, and RDS uses its defaults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsRestored {
    /// The class (default: that of the backed-up instance): `db.r6g.xlarge`.
    pub class: Option<String>,
    /// The DB subnet group (default: that of the source).
    pub subnet_group: Option<String>,
    /// The VPC security groups (default: those of the source, within its subnet group).
    #[serde(default)]
    pub security_groups: Vec<String>,
    /// The DB parameter group (default: that of the source).
    pub parameter_group: Option<String>,
    /// A standby in another zone (default: as the source).
    pub multi_az: Option<bool>,
    /// Against deletion by mistake (default: as AWS has it, without).
    pub deletion_protection: Option<bool>,
    /// The tags, beside those of failoverd.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
}

/// `rds.restore_snapshot` restores a snapshot into a new DB instance. Done when the instance is `available` and has the
/// tags of this run and step (`failoverd:run`, `failoverd:step`).
///
/// If the identifier belongs to an instance without these tags, the action is refused and that instance is not changed.
/// Choose another identifier, or delete the instance. Give the step a long `timeout`: a large database takes an hour.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RestoreDBInstanceFromDBSnapshot.html>
///
/// Not guaranteed: how long the restore takes, or that the instance class is available. The new instance is slow until
/// its data has been loaded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsRestoreSnapshot {
    /// Region of the snapshot and of the new instance.
    pub region: String,
    /// DB instance identifier of the new instance.
    pub instance: String,
    /// Name or ARN of the snapshot. `newest` takes the newest available snapshot of `source`.
    pub snapshot: String,
    /// DB instance identifier whose snapshots are searched, for `snapshot = "newest"`. The instance itself may be
    /// deleted.
    pub source: Option<String>,
    /// Maximum age of the data in the snapshot, however recently it was copied. An older one is refused, because it
    /// would lose more data.
    pub max_age: Option<HumanDuration>,
    /// Settings of the new instance: `class`, `subnet_group`, `security_groups`, `parameter_group`, `multi_az`,
    /// `deletion_protection` and `tags`. Subnet group, security groups, parameter group and `multi_az` default to those of
    /// the source instance, if it exists in this region. Otherwise name them: RDS would use the default VPC.
    #[serde(default)]
    pub settings: RdsRestored,
}

impl RdsRestoreSnapshot {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[
        INSTANCE_OUTPUTS[0],
        INSTANCE_OUTPUTS[1],
        INSTANCE_OUTPUTS[2],
        Output { name: "snapshot", meaning: "the snapshot that it was restored from", sample: "sample-snapshot" },
        TAKEN,
    ];

    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }

    /// Returns the snapshot's ARN. The name of the newest snapshot is left open, since only RDS knows it.
    fn snapshot_arn(&self) -> Arn {
        let name = if self.snapshot == "newest" { UNRESOLVED } else { &self.snapshot };
        Arn::new("rds", &self.region, "snapshot:", name)
    }
}

impl RequiredPermissions for RdsRestoreSnapshot {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], Self::arns),
        Requirement::aws(&["rds:DescribeDBInstances"], |params: &Self| {
            vec![instance_arn(&params.region, params.source.as_deref().unwrap_or(UNRESOLVED))]
        })
        .optional("for the settings of the source"),
        Requirement::aws(&["rds:DescribeDBSnapshots"], |params| {
            let source = params.source.iter().map(|source| instance_arn(&params.region, source));
            source.chain([params.snapshot_arn()]).collect()
        }),
        Requirement::aws(&["rds:RestoreDBInstanceFromDBSnapshot"], |params| {
            [params.arns(), params.settings.group_arns(&params.region), vec![params.snapshot_arn()]].concat()
        }),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, |params| {
            creation_tags_condition(&params.settings.tags)
        }),
        kms_permissions(),
    ];
}

impl Parameters for RdsRestoreSnapshot {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(1200), outputs = Self::OUTPUTS);

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let from = match &self.source {
            Some(source) if self.snapshot == "newest" => format!("the newest snapshot of {source}"),
            _ => format!("snapshot {}", self.snapshot),
        };
        format!("RDS instance {} in {}, restored from {from}", self.instance, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
        Fields::new(report, at).not_empty("snapshot", &self.snapshot).nonzero("max_age", self.max_age);
        if (self.snapshot == "newest") != self.source.is_some() {
            report.error(
                "whose_snapshot",
                &at.key("source"),
                "`source` says whose newest snapshot is meant, and is for `snapshot = \"newest\"` only",
                "write `snapshot = \"newest\"` with `source = \"…\"`, or the snapshot's name without it",
            );
        }
        if let Some(source) = &self.source {
            validate_identifier(report, &at.key("source"), source);
        }
        validate_distinct_name(report, at, &self.instance, self.source.as_deref());
        validate_settings(report, &at.key("settings"), &self.settings, self.source.is_some());
        warn_default_vpc(report, &at.key("settings"), self.settings.subnet_group.as_deref());
    }
}

/// `rds.restore_point_in_time` restores the state of a DB instance at a point in time into a new instance. Done when
/// the new instance is `available` and has the tags of this run and step (`failoverd:run`, `failoverd:step`).
///
/// If the identifier belongs to an instance without these tags, the action is refused and that instance is not changed.
/// Give the step a long `timeout`: a large database takes an hour.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RestoreDBInstanceToPointInTime.html>
///
/// Not guaranteed: that the last minutes can be restored, or how long the restore takes. The new instance is slow until
/// its data has been loaded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsRestorePointInTime {
    /// Region of the backups and of the new instance.
    pub region: String,
    /// DB instance identifier of the new instance.
    pub instance: String,
    /// DB instance identifier of the instance to restore. Give either this or `automated_backup`.
    pub source: Option<String>,
    /// ARN of the automated backups to restore: backups replicated into this region, or retained after their instance
    /// was deleted. Give either this or `source`.
    pub automated_backup: Option<String>,
    /// Point in time in RFC 3339 format (`2026-11-01T03:30:00Z`), or `latest`.
    pub restore_time: String,
    /// Maximum age of the latest restorable time, for `restore_time = "latest"`. An older one is refused, because it
    /// would lose more data.
    pub max_age: Option<HumanDuration>,
    /// Settings of the new instance: `class`, `subnet_group`, `security_groups`, `parameter_group`, `multi_az`,
    /// `deletion_protection` and `tags`. Subnet group, security groups, parameter group and `multi_az` default to those of
    /// the source instance, if it exists in this region. Otherwise name them: RDS would use the default VPC.
    #[serde(default)]
    pub settings: RdsRestored,
}

impl RdsRestorePointInTime {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[
        INSTANCE_OUTPUTS[0],
        INSTANCE_OUTPUTS[1],
        INSTANCE_OUTPUTS[2],
        Output {
            name: "restored_to",
            meaning: "the point in time that was restored; with `latest`, the latest restorable time when the restore was requested",
            sample: "2026-11-01T03:30:00Z",
        },
        TAKEN,
    ];

    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }

    fn source_arns(&self) -> Vec<Arn> {
        self.source.iter().map(|source| instance_arn(&self.region, source)).collect()
    }

    fn backup_arns(&self) -> Vec<Arn> {
        self.automated_backup.iter().map(|backup| Arn::new("rds", &self.region, "auto-backup:", backup)).collect()
    }
}

impl RequiredPermissions for RdsRestorePointInTime {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], |params| [params.arns(), params.source_arns()].concat()),
        Requirement::aws(&["rds:DescribeDBInstanceAutomatedBackups"], Self::backup_arns)
            .conditional("with `automated_backup`"),
        Requirement::aws(&["rds:RestoreDBInstanceToPointInTime"], |params| {
            [params.arns(), params.settings.group_arns(&params.region), params.source_arns(), params.backup_arns()]
                .concat()
        }),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, |params| {
            creation_tags_condition(&params.settings.tags)
        }),
        kms_permissions(),
    ];
}

impl Parameters for RdsRestorePointInTime {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(1800), outputs = Self::OUTPUTS);

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let source = self.source.as_deref().or(self.automated_backup.as_deref()).unwrap_or("nothing");
        format!("RDS instance {} in {}, {source} as of {}", self.instance, self.region, self.restore_time)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
        validate_nonzero(report, &at.key("max_age"), self.max_age);
        if self.source.is_some() == self.automated_backup.is_some() {
            report.error(
                "which_backup",
                at,
                "what is restored is named by one of `source` and `automated_backup`",
                "write `source = \"the instance\"`, or the ARN of its automated backups",
            );
        }
        if let Some(source) = &self.source {
            validate_identifier(report, &at.key("source"), source);
        }
        if self.restore_time != "latest" && parse_time(&self.restore_time).is_err() {
            report.error(
                "bad_restore_time",
                &at.key("restore_time"),
                format!("{:?} is not a point in time", self.restore_time),
                "write it like `2026-11-01T03:30:00Z`, or `latest`",
            );
        }
        validate_distinct_name(report, at, &self.instance, self.source.as_deref());
        validate_settings(report, &at.key("settings"), &self.settings, self.source.is_some());
        if self.automated_backup.is_some() {
            warn_default_vpc(report, &at.key("settings"), self.settings.subnet_group.as_deref());
        }
    }
}

fn validate_distinct_name(report: &mut Report<'_>, at: &Path, instance: &str, source: Option<&str>) {
    if source.is_some_and(|source| source.eq_ignore_ascii_case(instance)) {
        report.error(
            "restores_over_itself",
            &at.key("instance"),
            "RDS restores into a new instance, never over an existing one",
            "give the new instance another identifier",
        );
    }
}

fn validate_settings(report: &mut Report<'_>, at: &Path, settings: &RdsRestored, has_source: bool) {
    if settings.security_groups.is_empty() && !has_source {
        report.warn(
            "default_security_group",
            &at.key("security_groups"),
            "without its source, the restored instance gets the default security group, which usually admits no client",
            "add `settings = { security_groups = [\"sg-…\"] }`",
        );
    }
    validate_tags(report, at, &settings.tags);
}

impl RdsRestored {
    fn group_arns(&self, region: &str) -> Vec<Arn> {
        group_arns(region, self.subnet_group.as_deref(), self.parameter_group.as_deref())
    }
}
