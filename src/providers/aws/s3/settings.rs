//! Parameters of `s3.fetch` and `s3.put`, and the ARNs and IAM conditions of S3.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::touches::file;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_nonzero, validate_not_empty};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::retention::KEPT;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Syntax, Touch, UNRESOLVED};

/// `s3.fetch` downloads an object from S3 to a file on this machine: the object with the given key, or the newest one
/// with a prefix. Done when the file has the size and modification time of the object.
///
/// The object is first written to a temporary file in the same directory. This file replaces the target only if its
/// size is correct, and its checksum if S3 has one. Only the user of failoverd can read the file. The systemd unit must
/// allow writing there (`BindPaths=`). If a `postgres.restore` follows, only a dump that it can restore is accepted,
/// and readiness checks that too.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObject.html>
///
/// Not guaranteed: that a replicated bucket already has the newest object of its source, or that the content is a
/// usable backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct S3Fetch {
    /// Region of the bucket.
    pub region: String,
    /// Name of the bucket.
    pub bucket: String,
    /// Key of the object. Give either this or `prefix`.
    pub key: Option<String>,
    /// Prefix of the keys. The object that was modified last is downloaded. Give either this or `key`.
    pub prefix: Option<String>,
    /// Absolute path of the local file. An existing file is replaced. The directory is created if its parent exists.
    pub to: PathBuf,
    /// Maximum size of the object in bytes (default: 107374182400, which is 100 GiB). A larger one is refused.
    pub max_bytes: Option<u64>,
    /// Maximum age of the object. An older one is refused.
    pub max_age: Option<HumanDuration>,
    /// Required format of the object: `postgres_dump`, or `postgres_custom_dump` for one in the custom format (default:
    /// what the `postgres.restore` of the plan that restores the file needs). Another one is refused before anything is
    /// changed, and readiness checks verify it regularly.
    pub holds: Option<Holds>,
}

/// What an object has to be.
// The variants are ordered from least to most strict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Holds {
    /// A dump that `postgres.restore` can restore as a whole.
    PostgresDump,
    /// One of which it can restore a part, or drop first what is there.
    PostgresCustomDump,
}

impl S3Fetch {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[
        Output { name: "path", meaning: "the path of the file", sample: "/var/lib/failoverd/sample" },
        Output { name: "key", meaning: "the key of the object", sample: "sample/key" },
        Output { name: "modified", meaning: "when the object was last modified", sample: "2026-11-01T03:30:00Z" },
    ];
}

impl RequiredPermissions for S3Fetch {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["s3:GetObject"], |fetch| {
            let patterns = fetch.prefix.iter().map(|prefix| format!("{}*", prefix.trim_end_matches('*')));
            fetch
                .key
                .iter()
                .cloned()
                .chain(patterns)
                .map(|key| object_arn(&fetch.region, &fetch.bucket, &key))
                .collect()
        }),
        Requirement::aws_if(
            &["s3:ListBucket"],
            |fetch: &Self| fetch.prefix.iter().map(|_| bucket_arn(&fetch.region, &fetch.bucket)).collect(),
            |fetch| prefix_condition(fetch.prefix.as_deref().unwrap_or_default()),
        )
        .conditional("with `prefix`"),
        Requirement::kms_key(&["kms:Decrypt"], "a bucket that has one", "s3", Parameters::region),
    ];
}

impl Parameters for S3Fetch {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(120),
        outputs = Self::OUTPUTS
    );

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let source = match (&self.key, &self.prefix) {
            (Some(key), _) => format!("s3://{}/{key}", self.bucket),
            (None, prefix) => format!("the newest of s3://{}/{}", self.bucket, prefix.as_deref().unwrap_or_default()),
        };
        format!("{source} to {}", self.to.display())
    }

    fn touches(&self) -> Vec<Touch> {
        vec![file(&self.to)]
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        (pointer == "/to").then_some(Syntax::Path)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("bucket"), &self.bucket);
        validate_nonzero(report, &at.key("max_age"), self.max_age);
        if self.key.is_some() == self.prefix.is_some() || self.key.as_deref() == Some("") {
            report.error(
                "which_object",
                at,
                "one of `key` and `prefix` says which object is meant",
                "write `key = \"the object\"`, or `prefix` for the newest one below it",
            );
        }
        if !self.to.is_absolute() || self.to.file_name().is_none() {
            report.error("bad_file", &at.key("to"), "this is not an absolute path of a file", "write `/…/name`");
        }
    }
}

/// `s3.put` uploads a backup from this machine, under the key `PREFIX` + `RUN/FILE`. Done when S3 lists the object with
/// the size of the file. `s3.fetch` with the same `prefix` takes the newest.
///
/// The file is sent in parts, each with a checksum. Undoing the step keeps the object. A crash leaves the parts of an
/// unfinished upload, so give the bucket the lifecycle rule `AbortIncompleteMultipartUpload`.
/// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/mpuoverview.html>
///
/// Not guaranteed: that the file is a usable backup, or that an expired object frees its space in a versioned bucket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct S3Put {
    /// Region of the bucket.
    pub region: String,
    /// Name of the bucket.
    pub bucket: String,
    /// Prefix of the key: `daily/`. Give each database and each `keep` its own.
    pub prefix: String,
    /// Absolute path of the file.
    pub file: PathBuf,
    /// How long the objects that failoverd put below `prefix` are kept (default: forever). The newest three always stay.
    pub keep: Option<HumanDuration>,
}

impl S3Put {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] =
        &[Output { name: "key", meaning: "the key of the object", sample: "sample/key" }, KEPT];

    /// Returns the start of the keys that runs have written.
    pub(super) fn own_prefix(&self) -> String {
        format!("{}RUN-", self.prefix)
    }

    fn arns(&self) -> Vec<Arn> {
        vec![object_arn(&self.region, &self.bucket, &format!("{}*", self.own_prefix()))]
    }
}

impl RequiredPermissions for S3Put {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["s3:PutObject", "s3:AbortMultipartUpload"], Self::arns),
        Requirement::aws_if(
            &["s3:ListBucket"],
            |put| vec![bucket_arn(&put.region, &put.bucket)],
            |put| prefix_condition(&put.own_prefix()),
        ),
        Requirement::aws(&["s3:DeleteObject"], |put: &Self| put.keep.map_or_else(Vec::new, |_| put.arns()))
            .conditional("with `keep`"),
        Requirement::kms_key(
            &["kms:GenerateDataKey", "kms:Decrypt"],
            "a bucket that has one",
            "s3",
            Parameters::region,
        ),
    ];
}

impl Parameters for S3Put {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(300),
        outputs = Self::OUTPUTS
    );

    fn target(&self) -> String {
        format!("{} to s3://{}/{}", self.file.display(), self.bucket, self.prefix)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        (pointer == "/file").then_some(Syntax::Path)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("bucket"), &self.bucket);
        validate_nonzero(report, &at.key("keep"), self.keep);
        if !self.file.is_absolute() || self.file.file_name().is_none() {
            report.error("bad_file", &at.key("file"), "this is not an absolute path of a file", "write `/…/name`");
        }
    }
}

/// Returns the ARN of a bucket given by name, or of an access point given by ARN.
pub(crate) fn bucket_arn(region: &str, name: &str) -> Arn {
    Arn::unique("s3", region, name)
}

/// Returns the ARN of an object. A `*` in the key is a policy wildcard.
/// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/access-points-policies.html>
pub(crate) fn object_arn(region: &str, name: &str, key: &str) -> Arn {
    let bucket = bucket_arn(region, name);
    let separator = if bucket.region().is_empty() { "/" } else { "/object/" };
    bucket.with_resource(format!("{}{separator}{key}", bucket.resource()))
}

/// Returns the IAM condition that limits listing to a prefix.
pub(crate) fn prefix_condition(prefix: &str) -> Option<Value> {
    let operator = if prefix.contains(UNRESOLVED) { "StringLike" } else { "StringEquals" };
    (!prefix.is_empty()).then(|| json!({ operator: { "s3:prefix": [prefix.replace(UNRESOLVED, "*")] } }))
}
