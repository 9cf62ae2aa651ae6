//! Reads the datapoints of one CloudWatch query.

use std::time::Instant;

use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{MetricDataQuery, MetricDataResult, StatusCode};

use crate::aws::probe_client::{AwsProbeClient, to_probe_error};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::prober::classify::ProbeError;
use model::CauseKind;

/// One value of a metric, with the start of its period.
#[derive(Clone, Copy, Debug)]
pub(super) struct Datapoint {
    pub timestamp: DateTime,
    pub value: f64,
}

/// Reads the one series that the queries return, the newest datapoint first.
pub(super) async fn read_series(
    account: &AwsProbeClient,
    queries: Vec<MetricDataQuery>,
    (start, end): (DateTime, DateTime),
    deadline: Instant,
) -> Result<Vec<Datapoint>, ProbeError> {
    let client = account.clients(deadline).await?.api(aws_sdk_cloudwatch::Client::new);
    let request = client.get_metric_data().set_metric_data_queries(Some(queries)).start_time(start).end_time(end);
    let response = account.fetch("cloudwatch GetMetricData", deadline, request.send()).await?;
    let [result] = response.metric_data_results() else {
        let count = response.metric_data_results().len();
        let message = format!("CloudWatch gives {count} series: write an `expression` that gives one");
        return Err(ProbeError::local(CauseKind::QueryFailed, message));
    };
    to_series(result).map_err(to_probe_error)
}

/// Returns the datapoints of one result, the newest first.
pub(super) fn to_series(result: &MetricDataResult) -> Result<Vec<Datapoint>, Failure> {
    match result.status_code() {
        Some(StatusCode::InternalError) => Err(Failure::unknown("cloudwatch GetMetricData: an internal error")),
        Some(StatusCode::Forbidden) => {
            Err(Failure::new(FailureKind::Denied, "cloudwatch GetMetricData: access to the metric is denied"))
        }
        // An expression that divides by zero is partial too. Only those datapoints are absent, and count as missing.
        Some(StatusCode::PartialData)
            if !result.messages().iter().any(|message| message.code() == Some("ArithmeticError")) =>
        {
            Err(Failure::unknown("cloudwatch GetMetricData: the data is partial"))
        }
        _ => {
            let points = result.timestamps().iter().zip(result.values());
            let mut series: Vec<Datapoint> = points.map(|(&at, &value)| Datapoint { timestamp: at, value }).collect();
            series.sort_by_key(|point| std::cmp::Reverse(point.timestamp));
            Ok(series)
        }
    }
}
