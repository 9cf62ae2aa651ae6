//! A client for the range query API of Prometheus.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;
use url::Url;

use crate::sdk::failure::{Failure, format_error_chain, one_line};

/// Maximum number of points per request. Prometheus returns at most 11,000 per series.
pub const MAX_POINTS: u64 = 10_000;
/// Maximum size of a response.
const MAX_RESPONSE_BYTES: usize = 32 * 1024 * 1024;
/// Maximum number of bytes of an error body that are shown.
const MAX_ERROR_BYTES: usize = 2_000;

/// A Prometheus server.
pub struct Server {
    client: reqwest::Client,
    address: Url,
    token: Option<String>,
}

/// One series of a response.
#[derive(Clone, Debug, PartialEq)]
pub struct RangeSeries {
    /// The labels of the series.
    pub labels: BTreeMap<String, String>,
    /// Pairs of Unix time in milliseconds and value. Steps without a value are omitted.
    pub samples: Vec<(i64, f64)>,
}

/// The envelope of every response.
#[derive(Deserialize)]
struct Envelope {
    status: String,
    data: Option<Matrix>,
    error: Option<String>,
    #[serde(default, rename = "isPartial")]
    is_partial: Value,
    #[serde(default)]
    warnings: Value,
}

#[derive(Deserialize)]
struct Matrix {
    #[serde(rename = "resultType")]
    result_type: String,
    result: Vec<RawSeries>,
}

#[derive(Deserialize)]
struct RawSeries {
    metric: BTreeMap<String, String>,
    #[serde(default)]
    values: Vec<(f64, String)>,
}

impl Server {
    /// Creates a client for the server at a base URL, with an optional bearer token.
    ///
    /// # Errors
    /// Returns [`Failure`] if the URL is invalid. Errors omit the URL, which may hold a password.
    pub fn new(client: reqwest::Client, address: &str, token: Option<String>) -> Result<Self, Failure> {
        let invalid_url = || Failure::refused("the address of Prometheus is not a URL such as http://prometheus:9090");
        let mut address: Url = address.parse().map_err(|_| invalid_url())?;
        if !matches!(address.scheme(), "http" | "https") || address.host_str().is_none() {
            return Err(invalid_url());
        }
        // The server may be mounted under a path prefix.
        let path = format!("{}/api/v1/query_range", address.path().trim_end_matches('/'));
        address.set_path(&path);
        address.set_query(None);
        address.set_fragment(None);
        Ok(Self { client, address, token })
    }

    /// Returns the host name, for messages.
    pub fn host(&self) -> &str {
        self.address.host_str().unwrap_or_default()
    }

    /// Evaluates the query from `from` to `to` inclusive (Unix time in milliseconds), over at most [`MAX_POINTS`]
    /// steps.
    ///
    /// # Errors
    /// Returns [`Failure`] with the server's error, or if it does not respond by `deadline`.
    pub async fn query_range(
        &self,
        query: &str,
        (from, to): (i64, i64),
        step: Duration,
        deadline: Instant,
    ) -> Result<Vec<RangeSeries>, Failure> {
        let seconds = |millis: i64| format!("{}.{:03}", millis.div_euclid(1000), millis.rem_euclid(1000));
        let step = format!("{}.{:03}", step.as_secs(), step.subsec_millis());
        let mut request = self.client.get(self.address.clone()).query(&[
            ("query", query),
            ("start", &seconds(from)),
            ("end", &seconds(to)),
            ("step", &step),
        ]);
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        let (status, body) = tokio::time::timeout_at(deadline.into(), fetch(request))
            .await
            .map_err(|_| Failure::retryable("Prometheus did not answer in time"))??;
        parse_response(status, &body)
    }
}

async fn fetch(request: reqwest::RequestBuilder) -> Result<(u16, Vec<u8>), Failure> {
    let transport_failure = |error: reqwest::Error| {
        let error = error.without_url();
        let problem = if error.is_connect() { "cannot connect to Prometheus" } else { "Prometheus did not answer" };
        Failure::retryable(format!("{problem}: {}", format_error_chain(&error)))
    };
    let mut response = request.send().await.map_err(transport_failure)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(transport_failure)? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(Failure::refused(format!(
                "the answer of Prometheus is longer than {} MiB; ask for one series only",
                MAX_RESPONSE_BYTES / 1024 / 1024
            )));
        }
        body.extend_from_slice(&chunk);
    }
    Ok((response.status().as_u16(), body))
}

/// Returns the reason that a result lacks the data of some stores, if it does. VictoriaMetrics sets `isPartial`. Thanos
/// and remote reads add a warning, as Prometheus also does for a dubious query.
pub(super) fn partial_data_reason(is_partial: &Value, warnings: &Value) -> Option<String> {
    if is_partial.as_bool() == Some(true) {
        return Some("a storage node did not answer (isPartial)".to_owned());
    }
    warnings.as_array()?.iter().filter_map(Value::as_str).find(|warning| !warning.starts_with("PromQL")).map(one_line)
}

/// Parses the response to a range query.
pub fn parse_response(status: u16, body: &[u8]) -> Result<Vec<RangeSeries>, Failure> {
    let Ok(envelope) = serde_json::from_slice::<Envelope>(body) else {
        let text = String::from_utf8_lossy(&body[..body.len().min(MAX_ERROR_BYTES)]).into_owned();
        let problem =
            if status == 200 { "is not one of its range API".to_owned() } else { format!("is status {status}") };
        return Err(Failure::refused(format!("the answer of Prometheus {problem}: {}", one_line(&text))));
    };
    if envelope.status != "success" {
        let error = envelope.error.unwrap_or_else(|| format!("status {status}"));
        return Err(Failure::refused(format!("Prometheus refuses the query: {}", one_line(&error))));
    }
    if let Some(reason) = partial_data_reason(&envelope.is_partial, &envelope.warnings) {
        return Err(Failure::retryable(format!("the data of Prometheus is incomplete: {reason}")));
    }
    let matrix = envelope.data.filter(|data| data.result_type == "matrix");
    let matrix = matrix.ok_or_else(|| Failure::refused("the answer of Prometheus holds no range"))?;
    let parse_sample =
        |(timestamp, value): (f64, String)| Some(((timestamp * 1000.0).round() as i64, value.parse().ok()?));
    Ok(matrix
        .result
        .into_iter()
        .map(|series| RangeSeries {
            labels: series.metric,
            samples: series.values.into_iter().filter_map(parse_sample).collect(),
        })
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_matrix_and_error_responses() {
        let body = br#"{"status":"success","data":{"resultType":"matrix","result":[
            {"metric":{"__name__":"up","job":"x"},"values":[[1.5,"1"],[2,"NaN"],[3,"+Inf"]]}]}}"#;
        let series = parse_response(200, body).expect("good");
        assert_eq!(series[0].labels["job"], "x");
        assert_eq!(series[0].samples[0], (1500, 1.0));
        assert!(series[0].samples[1].1.is_nan() && series[0].samples[2].1.is_infinite());
        let error_of = |status, body: &[u8]| parse_response(status, body).expect_err("wrong").reason;
        let refused = br#"{"status":"error","errorType":"bad_data","error":"parse error: unexpected end"}"#;
        assert_eq!(error_of(400, refused), "Prometheus refuses the query: parse error: unexpected end");
        assert_eq!(error_of(502, b"<html>\nbad gateway"), "the answer of Prometheus is status 502: <html> bad gateway");
        let partial = br#"{"status":"success","isPartial":true,"data":{"resultType":"matrix","result":[]}}"#;
        assert!(error_of(200, partial).contains("incomplete"));
        let vector = br#"{"status":"success","data":{"resultType":"vector","result":[]}}"#;
        assert!(error_of(200, vector).contains("holds no range"));
    }

    #[test]
    fn url_may_have_path_and_is_not_leaked() {
        let client = crate::sdk::net::http::build_client(None).expect("a client");
        let server = Server::new(client.clone(), "https://x.example:9090/prometheus/?a=b", None).expect("good");
        assert_eq!(server.address.as_str(), "https://x.example:9090/prometheus/api/v1/query_range");
        for invalid in ["prometheus:9090", "ftp://x", "http://user:secret@", ""] {
            let error = Server::new(client.clone(), invalid, None).err().expect("wrong");
            assert!(!error.reason.contains("secret"), "{error}");
        }
    }
}
