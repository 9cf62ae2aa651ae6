//! Compares a CloudWatch metric with a threshold.

use std::time::{Duration, Instant, SystemTime};

use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{Dimension, Metric, MetricDataQuery, MetricStat};

use super::series::read_series;
use super::settings::RESULT_ID;
use super::{CloudwatchMetric, CloudwatchProbe};
use crate::aws::probe_client::AwsProbeClient;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, observation_of, observation_with_facts, read_server_name};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{CauseKind, HumanDuration, ProbeFacts, ProbeObservation};

/// Maximum number of the newest periods that may be missing. CloudWatch publishes datapoints a minute or two late.
const MAX_LATE_PERIODS: u32 = 2;

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(
        CauseKind::ThresholdCrossed,
        "at least `datapoints_to_alarm` of the newest `of` datapoints cross the threshold",
    ),
    unknown(CauseKind::NoData, "datapoints are missing that could change the result"),
];

impl ProbeParameters for CloudwatchProbe {
    const ABOUT: &'static str = "Compares an Amazon CloudWatch metric with a threshold.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Cloudwatch::new(self, context)?))
    }
}

/// See [`CloudwatchProbe`].
pub(crate) struct Cloudwatch {
    account: AwsProbeClient,
    config: CloudwatchProbe,
    period: Duration,
}

impl Cloudwatch {
    /// Creates the probe.
    ///
    /// # Errors
    /// Fails if there is no metric or the period is invalid.
    pub(crate) fn new(config: &CloudwatchProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let invalid = |field: &str, reason: &str| ProbeBuildError::new(field, reason);
        let first = config.metrics.first().ok_or_else(|| invalid("metrics", "there is no metric"))?;
        let period = first.period.get();
        if period.as_secs() == 0 {
            return Err(invalid("metrics.period", "must be a second or longer"));
        }
        if config.metrics.iter().any(|metric| i32::try_from(metric.period.get().as_secs()).is_err()) {
            return Err(invalid("metrics", "the period is too long"));
        }
        let account = AwsProbeClient::for_service(context, &config.region, "cloudwatch");
        Ok(Self { account, config: config.clone(), period })
    }

    /// Builds the metric queries, resolving server names in dimensions to their current values.
    async fn build_queries(&self) -> Result<Vec<MetricDataQuery>, ProbeError> {
        let is_single_metric = self.config.expression.is_none();
        let mut queries = Vec::with_capacity(self.config.metrics.len() + 1);
        for metric in &self.config.metrics {
            let mut dimensions = Vec::with_capacity(metric.dimensions.len());
            for (name, value) in &metric.dimensions {
                dimensions.push(Dimension::builder().name(name).value(read_server_name(value).await?).build());
            }
            queries.push(metric_query(metric, dimensions, is_single_metric));
        }
        if let Some(expression) = &self.config.expression {
            queries.push(MetricDataQuery::builder().id(RESULT_ID).expression(expression).return_data(true).build());
        }
        Ok(queries)
    }

    /// Returns the start and end of the query window: whole periods, including those that may be late.
    fn window(&self, now: SystemTime) -> (DateTime, DateTime) {
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let period = self.period.as_secs();
        let end = since_epoch - since_epoch % period;
        let start = end.saturating_sub(period.saturating_mul(u64::from(self.config.window_size() + MAX_LATE_PERIODS)));
        let time = |seconds: u64| DateTime::from_secs(i64::try_from(seconds).unwrap_or(i64::MAX));
        (time(start), time(end))
    }

    async fn check(&self, started: Instant) -> Result<ProbeObservation, ProbeError> {
        let (queries, window) = (self.build_queries().await?, self.window(SystemTime::now()));
        let series = read_series(&self.account, queries, window, self.account.deadline()).await?;
        let values = series.iter().take(self.config.window_size() as usize).map(|point| point.value);
        let Some(metric) = self.config.lag_metric() else {
            return Ok(observation_of(self.evaluate(&values.collect::<Vec<_>>()).map(|()| None), started.elapsed()));
        };
        // A lag of -1 was not measured, so it is missing rather than below the threshold.
        let values: Vec<f64> = values.filter(|value| *value >= 0.0).collect();
        let lag = series.first().and_then(|newest| metric.lag(*newest, SystemTime::now()));
        Ok(observation_with_facts(
            self.evaluate(&values),
            ProbeFacts { lag, ..ProbeFacts::default() },
            started.elapsed(),
        ))
    }

    /// Evaluates the datapoints against the threshold. Missing datapoints make the result unknown only if they could
    /// change it.
    fn evaluate(&self, datapoints: &[f64]) -> Result<(), ProbeError> {
        let CloudwatchProbe { above, below, datapoints_to_alarm: required, .. } = self.config;
        let (window_size, required) = (self.config.window_size() as usize, required.max(1) as usize);
        let values = datapoints.iter().filter(|value| !value.is_nan());
        let crosses =
            |value: &&f64| above.is_some_and(|above| **value > above) || below.is_some_and(|below| **value < below);
        let crossing: Vec<&f64> = values.clone().filter(crosses).collect();
        let missing = window_size - values.count().min(window_size);
        if crossing.len() >= required {
            let examples: Vec<String> = crossing.iter().take(5).map(ToString::to_string).collect();
            let count = crossing.len();
            return Err(ProbeError::target(
                CauseKind::ThresholdCrossed,
                format!("{count} of {window_size} datapoints cross the threshold: {}", examples.join(", ")),
            ));
        }
        if crossing.len() + missing >= required {
            let message = format!("{missing} of the newest {window_size} datapoints are missing");
            return Err(ProbeError::local(CauseKind::NoData, message));
        }
        Ok(())
    }
}

fn metric_query(metric: &CloudwatchMetric, dimensions: Vec<Dimension>, return_data: bool) -> MetricDataQuery {
    let aws_metric = Metric::builder()
        .namespace(&metric.namespace)
        .metric_name(&metric.name)
        .set_dimensions(Some(dimensions))
        .build();
    let stat = MetricStat::builder()
        .metric(aws_metric)
        .period(i32::try_from(metric.period.get().as_secs()).unwrap_or(i32::MAX))
        .stat(&metric.stat)
        .build();
    MetricDataQuery::builder().id(&metric.id).metric_stat(stat).return_data(return_data).build()
}

impl Prober for Cloudwatch {
    async fn attempt(&self) -> ProbeObservation {
        self.check(Instant::now()).await.unwrap_or_else(ProbeObservation::from)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sdk::prober::ProbeClients;
    use model::Health;

    fn probe(required: u32, window_size: u32) -> Cloudwatch {
        let config = serde_json::from_value(serde_json::json!({
            "region": "us-east-1", "metrics": [{ "namespace": "n", "name": "m" }], "above": 5, "below": 1,
            "datapoints_to_alarm": required, "of": window_size,
        }));
        let context = ProbeContext::new(ProbeClients::system(), Duration::from_secs(1));
        Cloudwatch::new(&config.expect("the parameters"), &context).expect("it can be built")
    }

    #[test]
    fn missing_datapoints_are_unknown_only_if_decisive() {
        for (datapoints, health) in [
            (&[2.0, 2.0, 2.0][..], Health::Up),
            (&[9.0, 9.0, 2.0], Health::Down),
            (&[0.0, 9.0, 2.0], Health::Down),
            (&[9.0, 2.0, 2.0], Health::Up),
            // The missing datapoint could be the second one to cross the threshold.
            (&[9.0, 2.0], Health::Unknown),
            (&[2.0, 2.0], Health::Up),
            (&[9.0, 9.0], Health::Down),
            (&[2.0], Health::Unknown),
            (&[], Health::Unknown),
            (&[f64::NAN, 9.0, 2.0], Health::Unknown),
            // A value equal to the threshold does not cross it.
            (&[5.0, 5.0, 1.0], Health::Up),
        ] {
            let actual = match probe(2, 3).evaluate(datapoints) {
                Ok(()) => Health::Up,
                Err(fault) => ProbeObservation::from(fault).health(),
            };
            assert_eq!(actual, health, "{datapoints:?}");
        }
    }

    #[test]
    fn window_covers_whole_periods() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_019);
        let (start, end) = probe(2, 3).window(now);
        assert_eq!((start.secs(), end.secs()), (999_960 - 5 * 60, 999_960));
    }
}
