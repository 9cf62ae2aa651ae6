//! Validators, ARNs, outputs and IAM conditions shared by the `rds.*` parameters.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::aws::rds::tags::{EPOCH_TAG, FAILOVER_TAG, RUN_TAG, SOURCE_TAG, STEP_TAG};
use crate::sdk::action::requirements::Requirement;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::arn::Arn;
use crate::{Output, Parameters};
use model::UNRESOLVED;

/// The outputs of every action that results in a usable instance.
pub(crate) const INSTANCE_OUTPUTS: [Output; 3] = [
    Output { name: "endpoint", meaning: "the host name to connect to", sample: "endpoint.sample.example" },
    Output { name: "port", meaning: "the port to connect to", sample: "5432" },
    Output { name: "instance", meaning: "the DB instance identifier", sample: "sample-instance" },
];

pub(crate) const ENDPOINT: Output =
    Output { name: "endpoint", meaning: "the writer endpoint of the cluster", sample: "endpoint.sample.example" };

pub(crate) const PORT: Output = Output { name: "port", meaning: "the port to connect to", sample: "5432" };

/// The IAM actions that find the proxies of an instance.
pub(crate) const PROXY_READS: &[&str] = &["rds:DescribeDBProxies", "rds:DescribeDBProxyTargets"];

/// A rule that the parameters break. It is reported by validation, and again when the action is built.
#[derive(Debug, thiserror::Error)]
#[error("{problem}: {fix}")]
pub(crate) struct Violation {
    pub code: &'static str,
    pub problem: &'static str,
    pub fix: &'static str,
}

pub(crate) const BAD_CAPACITY: Violation = Violation {
    code: "bad_capacity",
    problem: "`capacity` is not a range of capacity units",
    fix: "write the minimum and then the maximum, from 0 to 256 in steps of 0.5",
};

/// Validates an instance or cluster identifier, which AWS would otherwise reject in the middle of an outage.
pub(crate) fn validate_identifier(report: &mut Report<'_>, at: &Path, text: &str) {
    let has_valid_chars = text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    if !has_valid_chars || !text.starts_with(|c: char| c.is_ascii_alphabetic()) || text.len() > 63 {
        report.error(
            "bad_instance",
            at,
            format!("{text:?} is not a DB instance identifier"),
            "write the identifier (not the ARN, not the endpoint): letters, digits and `-`, a letter first",
        );
    }
}

/// Validates tags against the rules of RDS.
pub(crate) fn validate_tags(report: &mut Report<'_>, at: &Path, tags: &BTreeMap<String, String>) {
    for (key, value) in tags {
        let reserved = ["aws:", "rds:", "failoverd:"].iter().any(|prefix| key.starts_with(prefix));
        if key.is_empty() || key.chars().count() > 128 || value.chars().count() > 256 || reserved {
            report.error(
                "bad_tag",
                &at.key("tags").key(key),
                format!("{key:?} cannot be a tag"),
                "at most 128 characters, not beginning with `aws:`, `rds:` or `failoverd:`; the value at most 256",
            );
        }
    }
}

/// True if Aurora Serverless accepts this minimum and maximum of capacity units.
pub(crate) fn is_capacity_range([min, max]: [f64; 2]) -> bool {
    let is_units = |units: f64| (0.0..=256.0).contains(&units) && (units * 2.0).fract() == 0.0;
    is_units(min) && is_units(max) && min <= max && max > 0.0
}

/// Returns the ARN of a DB instance given by identifier or ARN.
pub(crate) fn instance_arn(region: &str, name: &str) -> Arn {
    Arn::new("rds", region, "db:", name)
}

pub(crate) fn cluster_arn(region: &str, name: &str) -> Arn {
    Arn::new("rds", region, "cluster:", name)
}

/// Returns the ARN of the global database, followed by that of its cluster.
pub(crate) fn global_arns(region: &str, global_cluster: &str, name: &str) -> Vec<Arn> {
    vec![Arn::global("rds", region, "global-cluster:", global_cluster), cluster_arn(region, name)]
}

/// Returns the ARNs of a new instance's subnet, parameter and option groups, on which AWS also requires permission. The
/// name of a default group is left open.
pub(crate) fn group_arns(region: &str, subnet_group: Option<&str>, parameter_group: Option<&str>) -> Vec<Arn> {
    let arn = |kind: &str, name: Option<&str>| Arn::new("rds", region, kind, name.unwrap_or(UNRESOLVED));
    vec![arn("subgrp:", subnet_group), arn("pg:", parameter_group), arn("og:", None)]
}

/// Returns an IAM condition that allows only these tag keys.
pub(crate) fn tag_keys_condition<'k>(keys: impl IntoIterator<Item = &'k str>) -> Option<Value> {
    let mut keys: Vec<&str> = keys.into_iter().collect();
    keys.sort_unstable();
    Some(json!({ "ForAllValues:StringEquals": { "aws:TagKeys": keys } }))
}

/// Returns the IAM condition for the epoch and failover tags.
pub(crate) fn marker_tags_condition<P>(_: &P) -> Option<Value> {
    tag_keys_condition([EPOCH_TAG, FAILOVER_TAG])
}

/// Returns the IAM condition for the tags of a resource that a run creates.
pub(crate) fn creation_tags_condition(configured: &BTreeMap<String, String>) -> Option<Value> {
    let builtin = [EPOCH_TAG, SOURCE_TAG, RUN_TAG, STEP_TAG];
    tag_keys_condition(builtin.into_iter().chain(configured.keys().map(String::as_str)))
}

/// Returns the KMS permissions for an encrypted database.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/Overview.Encryption.Keys.html>
pub(crate) const fn kms_permissions<P: Parameters>() -> Requirement<P> {
    Requirement::kms_key(&["kms:CreateGrant", "kms:DescribeKey"], "an encrypted database", "rds", P::region)
}

/// Warns of a restore that names no subnet group, although its backup can outlive the source that would supply one.
pub(crate) fn warn_default_vpc(report: &mut Report<'_>, at: &Path, subnet_group: Option<&str>) {
    if subnet_group.is_none() {
        report.warn(
            "default_vpc",
            &at.key("subnet_group"),
            "if the source is deleted or in another region, RDS restores this backup into the default VPC",
            "name `subnet_group` and `security_groups`, here or in the step's target",
        );
    }
}
