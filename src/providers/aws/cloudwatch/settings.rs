//! Parameters of the CloudWatch metric probe.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::replica_lag::{self, LagMetric};
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{
    validate_at_least_one, validate_aws_region, validate_not_empty, validate_thresholds,
};
use crate::sdk::config::values::server_name::ServerName;
use model::HumanDuration;

/// Maximum number of datapoints that are evaluated.
const MAX_DATAPOINTS: u32 = 100;

/// Compares a CloudWatch metric, or an expression over several metrics, with a threshold. The target is down if at
/// least `datapoints_to_alarm` of the newest `of` datapoints cross the threshold. A CloudWatch alarm works the same
/// way, but is not needed.
///
/// CloudWatch publishes a datapoint one or two minutes after it was measured, so the two newest periods may be
/// missing. If there are still fewer than `of` datapoints, and the missing ones could change the result, it is
/// unknown (`no_data`).
///
/// A probe of `ReplicaLag` or `AuroraGlobalDBRPOLag` (namespace `AWS/RDS`, without `expression`) can be the `standby`
/// in a scenario's `replication`. For these metrics -1 counts as a missing datapoint.
///
/// AWS limits the request rate and charges for each requested metric. Use an `interval` of at least 10 s, better
/// one period, and a `timeout` of 5 s. The probe needs the permission `cloudwatch:GetMetricData`.
/// <https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/API_GetMetricData.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloudwatchProbe {
    /// AWS region of the metrics.
    pub region: String,
    /// Metrics to read. Without an `expression`, exactly one.
    pub metrics: Vec<CloudwatchMetric>,
    /// Metric math expression over the ids of the metrics, for example `m2/m1*100`. Default: the value of the
    /// single metric. <https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/using-metric-math.html>
    pub expression: Option<String>,
    /// Upper threshold. A datapoint crosses it if it is greater. Default: none.
    pub above: Option<f64>,
    /// Lower threshold. A datapoint crosses it if it is smaller. Default: none.
    pub below: Option<f64>,
    /// Number of datapoints that must cross the threshold. Default: 1.
    #[serde(default = "one")]
    pub datapoints_to_alarm: u32,
    /// Number of the newest datapoints to evaluate, at most 100. Default: `datapoints_to_alarm`.
    pub of: Option<u32>,
}

/// A metric.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloudwatchMetric {
    /// Name of the metric in the `expression`: letters, digits and `_`, beginning with a lower-case letter.
    /// Default: `m1`.
    #[serde(default = "first")]
    pub id: String,
    /// Namespace, for example `AWS/ApplicationELB`.
    pub namespace: String,
    /// Name of the metric, for example `HTTPCode_Target_5XX_Count`.
    pub name: String,
    /// Dimensions of the metric. Name all that it has. Default: none.
    #[serde(default)]
    pub dimensions: BTreeMap<String, ServerName>,
    /// Statistic, for example `Average`, `Sum`, `Minimum`, `Maximum`, `SampleCount` or `p99`. Default: `Average`.
    #[serde(default = "average")]
    pub stat: String,
    /// Period of one datapoint: 1, 5, 10, 20 or 30 s, or whole minutes. Default: `1m`. It must be the same for all
    /// metrics.
    #[serde(default = "minute")]
    pub period: HumanDuration,
}

impl CloudwatchMetric {
    /// Recognises a lag metric. It must belong to one replica, and its statistic must also be a lag.
    fn as_lag_metric(&self) -> Option<LagMetric> {
        let is_lag =
            self.namespace == replica_lag::NAMESPACE && matches!(self.stat.as_str(), "Average" | "Maximum" | "Minimum");
        let mut kinds = [LagMetric::ReadReplica, LagMetric::AuroraGlobal].into_iter();
        kinds.find(|kind| is_lag && self.name == kind.name() && self.dimensions.contains_key(kind.dimension()))
    }
}

fn one() -> u32 {
    1
}

fn first() -> String {
    "m1".into()
}

fn average() -> String {
    "Average".into()
}

fn minute() -> HumanDuration {
    HumanDuration::secs(60)
}

impl CloudwatchProbe {
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_thresholds(report, at, &[("above", self.above), ("below", self.below)]);
        self.validate_metrics(&at.key("metrics"), report);
        match &self.expression {
            Some(expression) => validate_not_empty(report, &at.key("expression"), expression),
            None if self.metrics.len() > 1 => report.error(
                "no_expression",
                &at.key("metrics"),
                "there are several metrics, and no `expression` combines them",
                "add `expression`, for example \"m2/m1*100\", or make a probe for each metric",
            ),
            None => {}
        }
        validate_at_least_one(report, &at.key("datapoints_to_alarm"), Some(self.datapoints_to_alarm));
        let window_size = self.of.unwrap_or(self.datapoints_to_alarm);
        if window_size < self.datapoints_to_alarm || window_size > MAX_DATAPOINTS {
            report.error(
                "bad_window",
                &at.key(if self.of.is_some() { "of" } else { "datapoints_to_alarm" }),
                format!("{} of {window_size} datapoints is impossible", self.datapoints_to_alarm),
                format!("write `datapoints_to_alarm` at most as large as `of`, and `of` at most {MAX_DATAPOINTS}"),
            );
        }
    }

    /// Returns the number of newest datapoints that are evaluated.
    pub fn window_size(&self) -> u32 {
        self.of.unwrap_or(self.datapoints_to_alarm).clamp(1, MAX_DATAPOINTS)
    }

    /// The kind of replication lag that the probe reads, if it reads nothing else.
    pub fn lag_metric(&self) -> Option<LagMetric> {
        match (&self.metrics[..], &self.expression) {
            ([metric], None) => metric.as_lag_metric(),
            _ => None,
        }
    }

    /// Returns the identifier of the replica whose lag is read, if the configuration gives it literally.
    pub fn replica(&self) -> Option<&str> {
        self.metrics.first()?.dimensions.get(self.lag_metric()?.dimension())?.as_literal()
    }

    fn validate_metrics(&self, at: &Path, report: &mut Report<'_>) {
        if self.metrics.is_empty() {
            report.error("empty", at, "there is no metric", "add at least one");
        }
        let mut ids = BTreeSet::new();
        for (index, metric) in self.metrics.iter().enumerate() {
            let at = at.index(index);
            let is_valid = metric.id.starts_with(|c: char| c.is_ascii_lowercase())
                && metric.id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            if !is_valid || metric.id == RESULT_ID {
                report.error(
                    "bad_id",
                    &at.key("id"),
                    format!("{:?} is not a valid CloudWatch id", metric.id),
                    "write letters, digits and `_`, a lower-case letter first, for example `m1`",
                );
            }
            if !ids.insert(&metric.id) {
                report.error("twice", &at.key("id"), format!("`{}` is there twice", metric.id), "rename one of them");
            }
            validate_not_empty(report, &at.key("namespace"), &metric.namespace);
            validate_not_empty(report, &at.key("name"), &metric.name);
            validate_not_empty(report, &at.key("stat"), &metric.stat);
            for (dimension, value) in &metric.dimensions {
                value.validate(&at.key("dimensions").key(dimension), report);
            }
            let seconds = metric.period.get().as_secs();
            let is_whole_seconds = metric.period.get().subsec_nanos() == 0;
            if !is_whole_seconds || !(matches!(seconds, 1 | 5 | 10 | 20 | 30) || (seconds > 0 && seconds % 60 == 0)) {
                report.error(
                    "bad_period",
                    &at.key("period"),
                    format!("CloudWatch has no datapoints of {}", metric.period),
                    "write 1s, 5s, 10s, 20s, 30s or whole minutes",
                );
            } else if metric.period != self.metrics[0].period {
                report.error(
                    "bad_period",
                    &at.key("period"),
                    "metrics of different periods have no datapoints in common",
                    format!("write {}, as the first one has", self.metrics[0].period.literal()),
                );
            }
        }
    }
}

impl RequiredPermissions for CloudwatchProbe {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws_everywhere(&["cloudwatch:GetMetricData"])];
}

/// The query ID of the expression's result.
pub(super) const RESULT_ID: &str = "failoverd_result";
