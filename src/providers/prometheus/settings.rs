//! Parameters of the Prometheus probe.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::{
    validate_at_least_one, validate_exactly_one, validate_fraction, validate_not_empty, validate_thresholds,
};
use crate::sdk::config::values::secret::SecretText;

/// Runs an instant query on Prometheus, or on a server with the same API (Thanos, Mimir, VictoriaMetrics). The
/// target is down if the value crosses a threshold. Set exactly one of `query` and `targets_up`.
///
/// Prometheus only reports on the target. The result is unknown if Prometheus does not answer or rejects the query,
/// and if the query result is empty or not a number (`no_data`). If a query returns only what is wrong, for example
/// `ALERTS{alertname="Broken"}`, set `causes = { no_data = "up" }`. A result of more than 64 KiB (about 300 series)
/// is rejected: aggregate in the query.
///
/// The probe needs no permissions in Prometheus. If a proxy in front of it requires credentials, set `headers`.
/// <https://prometheus.io/docs/prometheus/latest/querying/api/#instant-queries>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PromqlProbe {
    /// URL of Prometheus, for example `http://prometheus.example:9090`, with the path prefix of its API if it has
    /// one. If the URL contains a secret, use a reference such as `{ file = "/path" }`.
    pub url: SecretText,
    /// PromQL query that returns a vector or a scalar. Default: none. Alternative to `targets_up`.
    pub query: Option<String>,
    /// Request headers. Use references for secret values. Default: none.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// PEM file of the certificate authorities to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// Upper threshold. The target is down if the value is greater. Default: none.
    pub above: Option<f64>,
    /// Lower threshold. The target is down if the value is smaller. Default: none.
    pub below: Option<f64>,
    /// The target is down if the value is equal to this. Default: none.
    pub equals: Option<f64>,
    /// How to evaluate several series. `any`: the target is down if one of them crosses a threshold. `every`: only
    /// if all do. Default: `any`.
    #[serde(default)]
    pub series: Series,
    /// Number or share of the targets of a scrape job that must be up. Replaces `query` and the thresholds.
    /// Default: none.
    pub targets_up: Option<TargetsUp>,
}

/// Which of several series have to cross a threshold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Series {
    /// One is enough.
    #[default]
    Any,
    /// All of them.
    Every,
}

/// The number of targets of a scrape job that must be up. Set exactly one of `at_least` and `share`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TargetsUp {
    /// Name of the scrape job.
    pub job: String,
    /// Minimum number of targets that are up. Default: none.
    pub at_least: Option<u32>,
    /// Minimum share of targets that are up among all targets of the job, above 0 and at most 1, for example 0.9.
    /// Default: none.
    pub share: Option<f64>,
}

impl PromqlProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        Fields::new(report, path)
            .url("url", &self.url, &["https", "http"])
            .with("headers", &self.headers, secret_validators::validate_headers)
            .file("ca_file", self.ca_file.as_deref());
        validate_exactly_one(
            report,
            path,
            &[("query", self.query.is_some()), ("targets_up", self.targets_up.is_some())],
        );
        let thresholds = [("above", self.above), ("below", self.below), ("equals", self.equals)];
        if let Some(query) = &self.query {
            validate_not_empty(report, &path.key("query"), query);
            validate_thresholds(report, path, &thresholds);
        } else if let Some((key, _)) = thresholds.iter().find(|(_, value)| value.is_some()) {
            report.error(
                "two_thresholds",
                &path.key(key),
                "`targets_up` has its threshold in it",
                "leave this out, or write `query` in place of `targets_up`",
            );
        }
        if let Some(targets) = &self.targets_up {
            let path = path.key("targets_up");
            validate_not_empty(report, &path.key("job"), &targets.job);
            validate_exactly_one(
                report,
                &path,
                &[("at_least", targets.at_least.is_some()), ("share", targets.share.is_some())],
            );
            validate_at_least_one(report, &path.key("at_least"), targets.at_least);
            validate_fraction(report, &path.key("share"), targets.share);
        }
    }
}
