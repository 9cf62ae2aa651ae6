//! Parameters of `rds.restore_copy` and `rds.remove_copy`, and the key with which a drill deletes what it has restored.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{creation_tags_condition, group_arns, instance_arn, kms_permissions, validate_identifier};
use super::rejoin::{RETIRED, derived_name};
use super::restore::{RdsRestorePointInTime, RdsRestoreSnapshot};
use crate::aws::rds::backups::parse_restore_time;
use crate::aws::rds::tags::RUN_TAG;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::arn::Arn;
use crate::sdk::retention::TAKEN;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// The word in the identifier of a copy.
pub(crate) const COPY_WORD: &str = "copy";

/// `rds.restore_snapshot` with the key that its released type lacks.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RdsSnapshotInDrill {
    #[serde(flatten)]
    pub(crate) released: RdsRestoreSnapshot,
    /// Whether undoing the step deletes the instance (default: only in a drill without a `cleanup` plan).
    pub(crate) discard: bool,
}

/// `rds.restore_point_in_time` with the key that its released type lacks.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RdsPointInTimeInDrill {
    #[serde(flatten)]
    pub(crate) released: RdsRestorePointInTime,
    /// Whether undoing the step deletes the instance (default: only in a drill without a `cleanup` plan).
    pub(crate) discard: bool,
}

/// Returns the IAM condition that only instances which a run has created meet.
pub(crate) fn made_by_run_condition() -> Option<serde_json::Value> {
    Some(serde_json::json!({ "Null": { format!("aws:ResourceTag/{RUN_TAG}"): "false" } }))
}

/// The instance of a service in one region.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RdsSite {
    /// Region of the instance.
    pub(crate) region: String,
    /// DB instance identifier.
    pub(crate) instance: String,
    /// DB parameter group of a copy in this region (default: the engine's, which loads no scheduler).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parameter_group: Option<String>,
}

impl RdsSite {
    fn arn(&self, word: &str) -> Arn {
        instance_arn(&self.region, &derived_name(&self.instance, word, UNRESOLVED))
    }
}

fn copy_arns(sites: &[RdsSite]) -> Vec<Arn> {
    sites.iter().map(|site| site.arn(COPY_WORD)).collect()
}

fn check_sites(sites: &[RdsSite], at: &Path, report: &mut Report<'_>) {
    if sites.is_empty() {
        report.error("empty", &at.key("sites"), "no instance is named", "name the primary");
    }
    for (index, site) in sites.iter().enumerate() {
        let at = at.key("sites").index(index);
        Fields::new(report, &at).aws_region("region", &site.region);
        validate_identifier(report, &at.key("instance"), &site.instance);
    }
}

/// `rds.restore_copy` restores a PostgreSQL instance as it was at a point in time, into an instance that belongs to the
/// run. Done when that is `available`, and `check` has passed.
///
/// A time from before a failover is restored from the backups of the former primary, in its region. The copy is
/// `INSTANCE-copy-…`, in the network of that region's instance and in one zone. It does not get the instance's parameter
/// group, so that it runs no scheduled job. Undoing the step deletes it. `[services.NAME.backup]` generates this step.
///
/// Not guaranteed: that a backup in another AWS account is found, or that the primary's present login works in the copy.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RestoreDBInstanceToPointInTime.html>
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RdsRestoreCopy {
    /// The instances of the service, the primary first.
    pub(crate) sites: Vec<RdsSite>,
    /// Point in time, such as `2026-02-05T10:14:00Z`, or `latest`.
    pub(crate) time: String,
    /// URL of the primary. The copy is asked with the same login.
    pub(crate) url: SecretText,
    /// Name of the database (default: that of `url`).
    pub(crate) database: Option<String>,
    /// PEM file of the certificate authorities for `url`.
    pub(crate) ca_file: Option<PathBuf>,
    /// Query that the copy must answer with true, or with a number above zero (default: it must have a table).
    pub(crate) check: Option<String>,
}

impl RdsRestoreCopy {
    pub(crate) const OUTPUTS: &'static [Output] = &[
        Output { name: "address", meaning: "the host and port of the copy", sample: "copy.sample.example:5432" },
        TAKEN,
    ];

    fn instance_arns(&self) -> Vec<Arn> {
        let own = self.sites.iter().map(|site| instance_arn(&site.region, &site.instance));
        own.chain(copy_arns(&self.sites)).collect()
    }

    fn backup_arns(&self) -> Vec<Arn> {
        let of_site = |site: &RdsSite| [site.arn(RETIRED), Arn::new("rds", &site.region, "auto-backup:", UNRESOLVED)];
        self.sites.iter().flat_map(of_site).collect()
    }
}

impl RequiredPermissions for RdsRestoreCopy {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], Self::instance_arns),
        Requirement::aws_everywhere(&["rds:DescribeDBInstanceAutomatedBackups"]),
        Requirement::aws(&["rds:RestoreDBInstanceToPointInTime"], |params| {
            let groups =
                params.sites.iter().flat_map(|site| group_arns(&site.region, None, site.parameter_group.as_deref()));
            groups.chain(params.instance_arns()).chain(params.backup_arns()).collect()
        }),
        Requirement::aws_if(
            &["rds:AddTagsToResource"],
            |params| copy_arns(&params.sites),
            |_| creation_tags_condition(&BTreeMap::new()),
        ),
        Requirement::aws(&["rds:DeleteDBInstance"], |params| copy_arns(&params.sites)),
        kms_permissions(),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for RdsRestoreCopy {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(1800), outputs = Self::OUTPUTS);

    fn region(&self) -> Option<String> {
        Some(self.sites.first()?.region.clone())
    }

    fn target(&self) -> String {
        let instance = self.sites.first().map_or("", |site| site.instance.as_str());
        format!("a copy of RDS instance {instance} as of {}", self.time)
    }

    /// Each run has an instance of its own.
    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_sites(&self.sites, at, report);
        Fields::new(report, at)
            .url("url", &self.url, &["postgresql", "postgres"])
            .file("ca_file", self.ca_file.as_deref());
        if let Err(error) = parse_restore_time(&self.time) {
            report.error("bad_restore_time", &at.key("time"), error.to_string(), "write it so, or `latest`");
        }
    }
}

/// `rds.remove_copy` deletes the instance of an `rds.restore_copy` of the same run, without a final snapshot. Done when
/// RDS is deleting it.
///
/// Not guaranteed: that RDS finishes the deletion, which goes on after the step.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DeleteDBInstance.html>
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RdsRemoveCopy {
    /// The `sites` of that step.
    pub(crate) sites: Vec<RdsSite>,
    /// Name of the step that has made the copy.
    pub(crate) of: String,
}

impl RequiredPermissions for RdsRemoveCopy {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::aws(&["rds:DescribeDBInstances", "rds:DeleteDBInstance"], |params| copy_arns(&params.sites))];
}

impl Parameters for RdsRemoveCopy {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(5));

    fn region(&self) -> Option<String> {
        Some(self.sites.first()?.region.clone())
    }

    fn target(&self) -> String {
        format!("the RDS instance of step {}", self.of)
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_sites(&self.sites, at, report);
        Fields::new(report, at).not_empty("of", &self.of);
    }
}
