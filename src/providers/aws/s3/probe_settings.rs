//! Parameters of the S3 object age probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::{bucket_arn, prefix_condition};
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_nonzero, validate_not_empty};
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters, Requirements};
use kernel::model::{CauseKind, HumanDuration};

/// Checks the age of the newest object under a prefix, for example to see whether backups are still written. The
/// target is down if the object is too old. If that is not an outage, set `causes = { too_old = "degraded" }`.
///
/// Each check lists the prefix, with 1000 objects per call. With more than 20000 objects the result is unknown
/// (`query_failed`): use a longer prefix. Use an `interval` of minutes and a `timeout` of 10 s. The probe needs the
/// permission `s3:ListBucket` on the bucket.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectsV2.html>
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

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::TooOld, "the newest object is older than `max_age`"),
    down(CauseKind::NotFound, "no object matches, or the bucket does not exist"),
];

impl RequiredPermissions for S3AgeProbe {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws_if(
        &["s3:ListBucket"],
        |probe| vec![bucket_arn(&probe.region, &probe.bucket)],
        |probe| prefix_condition(&probe.prefix),
    )];
}

impl ProbeParameters for S3AgeProbe {
    const ABOUT: &'static str = "Checks the age of the newest object in an Amazon S3 bucket.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("bucket"), &self.bucket);
        validate_nonzero(report, &at.key("max_age"), Some(self.max_age));
        if self.prefix.starts_with('/') {
            report.warn(
                "odd_prefix",
                &at.key("prefix"),
                "keys of S3 do not begin with `/`, unless somebody wrote them so",
                format!("write {:?}", self.prefix.trim_start_matches('/')),
            );
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::S3Age::new(self, context)))
    }
}
