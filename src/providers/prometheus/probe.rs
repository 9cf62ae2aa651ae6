//! Compares a Prometheus query result with a threshold.
//!
//! Prometheus is only the source of information. If it does not respond or returns no usable result, the target's
//! health is unknown.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use serde_json::Value;

use super::client::partial_data_reason;
use super::{PromqlProbe, Series, TargetsUp};
use crate::http::expect::freshness;
use crate::http::transport::request::parse_url;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::net::http::{HttpResponse, MAX_BODY_BYTES, send_with_limit};
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext, observation_of, read_secret};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeObservation};

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::ThresholdCrossed, "the value crosses a threshold, or too few targets are up"),
    unknown(CauseKind::NoData, "the query result is empty, or values that are not a number could change the result"),
    unknown(CauseKind::QueryFailed, "Prometheus rejected the query, or its response is too long or not readable"),
    unknown(CauseKind::ControlPlane, "Prometheus did not answer or failed (5xx), or its result is partial or stale"),
];

impl ProbeParameters for PromqlProbe {
    const ABOUT: &'static str = "Compares the result of a Prometheus query with a threshold.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(path, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Promql::new(self, context)?))
    }
}

/// See [`PromqlProbe`].
pub(crate) struct Promql {
    url: SecretText,
    headers: Vec<(HeaderName, SecretText)>,
    clients: Arc<Clients>,
    ca_file: Option<PathBuf>,
    check: Check,
    timeout: Duration,
}

/// The query to run and the results that count as unhealthy.
enum Check {
    Query { text: String, thresholds: Thresholds, series: Series },
    TargetsUp(TargetsUp),
}

/// The values that count as unhealthy.
#[derive(Clone, Copy)]
struct Thresholds {
    above: Option<f64>,
    below: Option<f64>,
    equals: Option<f64>,
}

impl Thresholds {
    /// Describes the threshold that a value crosses, if any.
    fn crossed(self, value: f64) -> Option<String> {
        if let Some(above) = self.above.filter(|above| value > *above) {
            return Some(format!("{value}, above {above}"));
        }
        if let Some(below) = self.below.filter(|below| value < *below) {
            return Some(format!("{value}, below {below}"));
        }
        // Exact comparison is safe: both values are literals or counts, without rounding errors.
        self.equals.is_some_and(|equals| value == equals).then(|| value.to_string())
    }
}

/// One series of a result, with its labels and value.
struct Sample {
    labels: String,
    value: f64,
}

impl Promql {
    /// Creates the probe and reads the certificates.
    pub(crate) fn new(config: &PromqlProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        if let SecretText::Plain(text) = &config.url {
            parse_url(text).map_err(|reason| ProbeBuildError::new("url", reason))?;
        }
        let mut headers = Vec::with_capacity(config.headers.len());
        for (name, value) in &config.headers {
            let header = HeaderName::from_bytes(name.as_bytes())
                .map_err(|_| ProbeBuildError::new(format!("headers.{name}"), "is not the name of a header"))?;
            headers.push((header, value.clone()));
        }
        let check = match (&config.query, &config.targets_up) {
            (Some(text), None) => {
                let thresholds = Thresholds { above: config.above, below: config.below, equals: config.equals };
                Check::Query { text: text.clone(), thresholds, series: config.series }
            }
            (None, Some(targets)) => Check::TargetsUp(targets.clone()),
            _ => {
                return Err(ProbeBuildError::new("promql", "set exactly one of `query` and `targets_up`"));
            }
        };
        let (clients, ca_file) = (Arc::clone(&context.clients.apis), config.ca_file.clone());
        clients.http(ca_file.as_deref()).map_err(|failure| ProbeBuildError::new("ca_file", failure.reason))?;
        Ok(Self { url: config.url.clone(), headers, clients, ca_file, check, timeout: context.timeout })
    }

    async fn build_request(&self) -> Result<reqwest::RequestBuilder, ProbeError> {
        let unusable = |reason: String| ProbeError::local(CauseKind::LocalCredentials, reason);
        let text = read_secret(&self.url).await?;
        let mut url = parse_url(&text).map_err(|reason| unusable(format!("the url {reason}")))?;
        let path = format!("{}/api/v1/query", url.path().trim_end_matches('/'));
        url.set_path(&path);
        // A query that outlives its attempt would pile up in Prometheus, one per interval.
        let limit = format!("{}ms", self.timeout.as_millis().max(1));
        url.query_pairs_mut().append_pair("query", &self.check.promql()).append_pair("timeout", &limit);
        let mut headers = HeaderMap::with_capacity(self.headers.len());
        for (name, value) in &self.headers {
            let mut value = HeaderValue::from_str(&read_secret(value).await?)
                .map_err(|_| unusable(format!("the value of the header {name} cannot be sent")))?;
            value.set_sensitive(true);
            headers.insert(name.clone(), value);
        }
        let client = self.clients.http(self.ca_file.as_deref()).map_err(|failure| unusable(failure.reason))?;
        Ok(client.get(url).headers(headers))
    }

    async fn run_check(&self) -> Result<(), ProbeError> {
        let deadline = Instant::now() + self.timeout;
        let request = self.build_request().await?;
        let sent = in_stage(Stage::ControlPlane, send_with_limit("prometheus", deadline, request, MAX_BODY_BYTES));
        let (response, headers) = sent.await.map_err(transport_fault)?;
        let samples = parse_samples(&response)?;
        let headers: Vec<_> =
            headers.iter().map(|(name, value)| (name.as_str().as_bytes(), value.as_bytes())).collect();
        if freshness::check(headers.iter().copied()).is_err() {
            let text = "a cache in front of Prometheus answered with a stale result; exempt /api/v1/query from it";
            return Err(ProbeError::local(CauseKind::ControlPlane, text));
        }
        self.check.evaluate(&samples)
    }
}

impl Check {
    fn promql(&self) -> String {
        match self {
            Self::Query { text, .. } => text.clone(),
            // Yields at most two series for any number of targets: the count of those at 1 and of those at 0.
            Self::TargetsUp(targets) => {
                let job = targets.job.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
                format!("count_values(\"up\", up{{job=\"{job}\"}})")
            }
        }
    }

    fn evaluate(&self, samples: &[Sample]) -> Result<(), ProbeError> {
        match self {
            Self::Query { thresholds, series, .. } => evaluate_series(samples, *thresholds, *series),
            Self::TargetsUp(targets) => evaluate_targets(samples, targets),
        }
    }
}

/// Evaluates the samples against the thresholds. NaN values make the result unknown only if they could change it.
fn evaluate_series(samples: &[Sample], thresholds: Thresholds, series: Series) -> Result<(), ProbeError> {
    let crossing: Vec<String> = samples
        .iter()
        .filter_map(|sample| Some(format!("{}{}", sample.labels, thresholds.crossed(sample.value)?)))
        .collect();
    let nan_count = samples.iter().filter(|sample| sample.value.is_nan()).count();
    let is_down = match series {
        Series::Any => !crossing.is_empty(),
        Series::Every => !crossing.is_empty() && crossing.len() == samples.len(),
    };
    if is_down {
        let examples: Vec<&str> = crossing.iter().take(3).map(String::as_str).collect();
        let count = format!("{} of {} series: ", crossing.len(), samples.len());
        return Err(ProbeError::target(CauseKind::ThresholdCrossed, count + &examples.join("; ")));
    }
    let undecided = match series {
        Series::Any => nan_count > 0,
        Series::Every => nan_count > 0 && crossing.len() + nan_count == samples.len(),
    };
    if samples.is_empty() {
        return Err(ProbeError::local(CauseKind::NoData, "the result is empty"));
    }
    if undecided {
        let text = format!("the result is not a number in {nan_count} of {} series", samples.len());
        return Err(ProbeError::local(CauseKind::NoData, text));
    }
    Ok(())
}

fn evaluate_targets(samples: &[Sample], required: &TargetsUp) -> Result<(), ProbeError> {
    let count_with = |value: &str| -> f64 {
        let label = format!("{{up=\"{value}\"}}");
        samples.iter().filter(|sample| sample.labels.trim_end() == label).map(|sample| sample.value).sum()
    };
    let (up, total) = (count_with("1"), samples.iter().map(|sample| sample.value).sum::<f64>());
    if samples.is_empty() {
        let text = format!("Prometheus has no target of the job {}", one_line(&required.job));
        return Err(ProbeError::local(CauseKind::NoData, text));
    }
    let enough = match (required.at_least, required.share) {
        (Some(minimum), _) => up >= f64::from(minimum),
        (None, Some(share)) => up / total >= share,
        (None, None) => true,
    };
    if enough {
        return Ok(());
    }
    let text = format!("{up} of {total} targets of the job {} are up", one_line(&required.job));
    Err(ProbeError::target(CauseKind::ThresholdCrossed, text))
}

/// Converts a transport failure into a local fault, since it gives no information about the target.
fn transport_fault(failure: Failure) -> ProbeError {
    let kind = match failure.kind {
        FailureKind::Again | FailureKind::Unknown => CauseKind::ControlPlane,
        FailureKind::Refused | FailureKind::Denied | FailureKind::Missing => CauseKind::QueryFailed,
    };
    ProbeError::local(kind, failure.reason)
}

/// Parses the series of a response.
/// <https://prometheus.io/docs/prometheus/latest/querying/api/#expression-query-result-formats>
fn parse_samples(response: &HttpResponse) -> Result<Vec<Sample>, ProbeError> {
    let parsed: Option<Value> = serde_json::from_str(&response.body).ok();
    if !response.is_success() {
        let error = parsed.as_ref().and_then(|value| value["error"].as_str()).map(one_line);
        let text = format!("status {}: {}", response.status, error.as_deref().unwrap_or("no reason given"));
        let kind = match response.status {
            401 | 403 | 407 => CauseKind::LocalPermission,
            429 => CauseKind::LocalThrottled,
            500.. => CauseKind::ControlPlane,
            _ => CauseKind::QueryFailed,
        };
        return Err(ProbeError::local(kind, text));
    }
    if !response.whole {
        let text = "the answer is longer than 64 KiB, or broke off: aggregate in the query, for example with `max`";
        return Err(query_failed(text));
    }
    let value = parsed.ok_or_else(|| query_failed("the answer is not Prometheus's"))?;
    if value["status"] != "success" {
        return Err(query_failed(format!(
            "the query failed: {}",
            one_line(value["error"].as_str().unwrap_or_default())
        )));
    }
    if let Some(reason) = partial_data_reason(&value["isPartial"], &value["warnings"]) {
        // Not `no_data`, which a query for failures maps to up.
        return Err(ProbeError::local(CauseKind::ControlPlane, format!("the data is incomplete: {reason}")));
    }
    let result = &value["data"]["result"];
    match value["data"]["resultType"].as_str().unwrap_or_default() {
        "scalar" => Ok(vec![Sample { labels: String::new(), value: parse_value(result)? }]),
        "vector" => result
            .as_array()
            .map(Vec::as_slice)
            .unwrap_or_default()
            .iter()
            .map(|series| {
                Ok(Sample { labels: format_labels(&series["metric"]), value: parse_value(&series["value"])? })
            })
            .collect(),
        other => Err(query_failed(format!(
            "the result is a {}, and neither a vector nor a scalar: aggregate in the query",
            one_line(other)
        ))),
    }
}

/// Parses `[time, "value"]`.
fn parse_value(sample: &Value) -> Result<f64, ProbeError> {
    let text = sample[1].as_str().ok_or_else(|| query_failed("a series has no value: is it a histogram?"))?;
    text.parse().map_err(|_| query_failed(format!("{:?} is not a number", one_line(text))))
}

fn query_failed(detail: impl Into<String>) -> ProbeError {
    ProbeError::local(CauseKind::QueryFailed, detail.into())
}

/// Formats labels as `{instance="a",job="b"} `, or as an empty string if there are none.
fn format_labels(metric: &Value) -> String {
    let Some(metric) = metric.as_object().filter(|metric| !metric.is_empty()) else { return String::new() };
    let pairs = metric.iter().map(|(name, value)| format!("{name}={}", value.as_str().map_or("?".into(), quoted)));
    format!("{{{}}} ", one_line(&pairs.collect::<Vec<_>>().join(",")))
}

fn quoted(text: &str) -> String {
    format!("\"{text}\"")
}

impl Prober for Promql {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        observation_of(self.run_check().await.map(|()| None), started.elapsed())
    }
}

/// Fuzzing entry point: parses a response and evaluates it in each mode.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_response(text: &str) {
    let response = HttpResponse { status: 200, body: text.to_owned(), whole: true, retry_after: None };
    let Ok(samples) = parse_samples(&response) else { return };
    let thresholds = Thresholds { above: Some(1.0), below: Some(-1.0), equals: Some(0.0) };
    for series in [Series::Any, Series::Every] {
        let _result = evaluate_series(&samples, thresholds, series);
    }
    let _sum: f64 = samples.iter().map(|sample| sample.value).sum();
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Health;

    const ABOVE: Thresholds = Thresholds { above: Some(5.0), below: None, equals: None };

    fn health(values: &[f64], series: Series) -> Health {
        let samples: Vec<Sample> = values.iter().map(|value| Sample { labels: String::new(), value: *value }).collect();
        match evaluate_series(&samples, ABOVE, series) {
            Ok(()) => Health::Up,
            Err(fault) => ProbeObservation::from(fault).health(),
        }
    }

    #[test]
    fn nan_is_unknown_only_if_decisive() {
        const NAN: f64 = f64::NAN;
        for (values, any, every) in [
            (&[1.0, 2.0][..], Health::Up, Health::Up),
            (&[1.0, 9.0], Health::Down, Health::Up),
            (&[9.0, f64::INFINITY], Health::Down, Health::Down),
            (&[NAN, 9.0], Health::Down, Health::Unknown),
            (&[NAN, 1.0], Health::Unknown, Health::Up),
            (&[NAN], Health::Unknown, Health::Unknown),
            (&[], Health::Unknown, Health::Unknown),
            (&[5.0], Health::Up, Health::Up),
        ] {
            assert_eq!((health(values, Series::Any), health(values, Series::Every)), (any, every), "{values:?}");
        }
    }

    #[test]
    fn unusable_response_is_a_local_fault() {
        let parse = |status: u16, body: &str, is_complete: bool| {
            let response = HttpResponse { status, body: body.to_owned(), whole: is_complete, retry_after: None };
            parse_samples(&response).map(|samples| samples.len()).map_err(|fault| (fault.ours, fault.kind))
        };
        let success = |data: &str| format!(r#"{{"status":"success","data":{data}}}"#);
        let vector = success(r#"{"resultType":"vector","result":[{"metric":{},"value":[1,"NaN"]}]}"#);
        assert_eq!(parse(200, &vector, true), Ok(1));
        assert_eq!(parse(200, &success(r#"{"resultType":"scalar","result":[1,"+Inf"]}"#), true), Ok(1));
        let partial = vector.replace("{\"status\"", "{\"warnings\":[\"store down\"],\"status\"");
        assert_eq!(parse(200, &partial, true), Err((true, CauseKind::ControlPlane)));
        let flagged = |flag: bool| vector.replace("{\"status\"", &format!("{{\"isPartial\":{flag},\"status\""));
        assert_eq!(parse(200, &flagged(true), true), Err((true, CauseKind::ControlPlane)));
        assert_eq!(parse(200, &flagged(false), true), Ok(1));
        for (status, body, is_complete, kind) in [
            (200, success(r#"{"resultType":"matrix","result":[]}"#), true, CauseKind::QueryFailed),
            (
                200,
                success(r#"{"resultType":"vector","result":[{"metric":{},"histogram":[1,{}]}]}"#),
                true,
                CauseKind::QueryFailed,
            ),
            (200, vector, false, CauseKind::QueryFailed),
            (200, "<html>".to_owned(), true, CauseKind::QueryFailed),
            (302, String::new(), true, CauseKind::QueryFailed),
            (401, String::new(), true, CauseKind::LocalPermission),
            (429, String::new(), true, CauseKind::LocalThrottled),
            (503, String::new(), true, CauseKind::ControlPlane),
        ] {
            assert_eq!(parse(status, &body, is_complete), Err((true, kind)), "{status} {body}");
        }
    }

    #[test]
    fn job_name_is_escaped() {
        let targets = TargetsUp { job: "a\"} or up{job=\\".into(), at_least: Some(1), share: None };
        let text = Check::TargetsUp(targets).promql();
        assert_eq!(text, r#"count_values("up", up{job="a\"} or up{job=\\"})"#);
    }
}
