//! Parameters of `rds.snapshot`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{creation_tags_condition, instance_arn, validate_identifier};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_nonzero};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::retention::KEPT;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// `rds.snapshot` takes a manual snapshot of a DB instance, named `INSTANCE-backup-RUN-STEP`. Done when it is
/// `available`. Undoing the step keeps it.
///
/// A Single-AZ instance suspends its I/O briefly. By default, RDS allows 100 manual snapshots in a region.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_CreateSnapshot.html>
///
/// Not guaranteed: how long it takes, or that the snapshot can be used when its region is lost.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsSnapshot {
    /// Region of the instance.
    pub region: String,
    /// DB instance identifier.
    pub instance: String,
    /// How long the snapshots that steps of this name took of the instance are kept (default: forever). The newest three
    /// always stay.
    pub keep: Option<HumanDuration>,
}

impl RdsSnapshot {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] =
        &[Output { name: "snapshot", meaning: "the name of the snapshot", sample: "sample-snapshot" }, KEPT];

    /// Returns the start of the snapshots' names.
    pub(crate) fn prefix(&self) -> String {
        format!("{}-backup-", self.instance)
    }

    fn snapshot_arn(&self) -> Arn {
        Arn::new("rds", &self.region, "snapshot:", &format!("{}{UNRESOLVED}", self.prefix()))
    }

    fn arns(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance), self.snapshot_arn()]
    }
}

impl RequiredPermissions for RdsSnapshot {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], |params| vec![instance_arn(&params.region, &params.instance)]),
        Requirement::aws(&["rds:CreateDBSnapshot"], Self::arns),
        Requirement::aws(&["rds:DescribeDBSnapshots"], |params| {
            vec![
                instance_arn(&params.region, &params.instance),
                Arn::new("rds", &params.region, "snapshot:", UNRESOLVED),
            ]
        }),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, |_| creation_tags_condition(&BTreeMap::new())),
        Requirement::aws(&["rds:DeleteDBSnapshot"], |params: &Self| {
            params.keep.iter().map(|_| params.snapshot_arn()).collect()
        })
        .conditional("with `keep`"),
    ];
}

impl Parameters for RdsSnapshot {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(600), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("a snapshot of RDS instance {} in {}", self.instance, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        vec![self.snapshot_arn().touch()]
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
        validate_nonzero(report, &at.key("keep"), self.keep);
    }
}
