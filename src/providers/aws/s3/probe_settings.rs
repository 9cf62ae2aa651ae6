//! Parameters of the S3 object age probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::{bucket_arn, prefix_condition};
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_nonzero, validate_not_empty};
use model::HumanDuration;

/// Checks the age of the newest object under a prefix, for example to see whether backups are still written. The
/// target is down if the object is too old. If that is not an outage, set `causes = { too_old = "degraded" }`.
///
/// Each attempt lists the prefix, with 1000 objects per call. With more than 20000 objects the result is unknown
/// (`query_failed`): use a longer prefix. Use an `interval` of minutes and a `timeout` of 10 s. The probe needs the
/// permission `s3:ListBucket` on the bucket. <https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectsV2.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct S3AgeProbe {
    /// AWS region of the bucket.
    pub region: String,
    /// Name of the bucket.
    pub bucket: String,
    /// Prefix of the object keys. Keys that end with `/` do not count. Default: all objects.
    #[serde(default)]
    pub prefix: String,
    /// Maximum age of the newest object.
    pub max_age: HumanDuration,
    /// Minimum size in bytes. Smaller objects do not count, so that an interrupted backup is not taken for a good
    /// one. Default: 0.
    #[serde(default)]
    pub at_least_bytes: u64,
}

impl S3AgeProbe {
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("bucket"), &self.bucket);
        validate_nonzero(report, &at.key("max_age"), Some(self.max_age));
        if self.prefix.starts_with('/') {
            report.warn(
                "odd_prefix",
                &at.key("prefix"),
                "S3 keys do not usually begin with `/`",
                format!("write {:?}", self.prefix.trim_start_matches('/')),
            );
        }
    }
}

impl RequiredPermissions for S3AgeProbe {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws_if(
        &["s3:ListBucket"],
        |probe| vec![bucket_arn(&probe.region, &probe.bucket)],
        |probe| prefix_condition(&probe.prefix),
    )];
}
