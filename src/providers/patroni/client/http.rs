//! Sends JSON requests to Patroni and to etcd, and classifies the responses.

use std::time::Instant;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde_json::Value;

use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::net::http::send_with_limit;

const MAX_RESPONSE_BYTES: usize = 4 << 20;

/// Sends a request and returns the JSON of the response, or null if it is plain text.
pub(super) async fn call(
    operation: &str,
    request: reqwest::RequestBuilder,
    deadline: Instant,
) -> Result<Value, Failure> {
    let (response, _) = send_with_limit(operation, deadline, request, MAX_RESPONSE_BYTES).await?;
    let (kind, remedy) = match response.status {
        200..=299 if response.whole => return Ok(serde_json::from_str(&response.body).unwrap_or_default()),
        401 | 403 => {
            (FailureKind::Denied, "; check the login in `config_file`, the client certificate and the allowlist")
        }
        409 | 429 | 502 | 503 => (FailureKind::Again, ""),
        300..=499 => (FailureKind::Refused, ""),
        _ => (FailureKind::Unknown, ""),
    };
    // Patroni's error pages repeat only the status.
    let body = if response.body.trim_start().starts_with('<') { "" } else { response.body.as_str() };
    Err(Failure::new(kind, format!("{operation}: status {} {body:.150}{remedy}", response.status)))
}

/// Reads URLs, and removes their final slashes.
pub(crate) fn read_urls(urls: &[SecretText]) -> Result<Vec<String>, Failure> {
    let read = |url: &SecretText| match url.read() {
        Ok(text) => Ok(text.trim_end_matches('/').to_owned()),
        Err(error) => Err(Failure::new(FailureKind::Denied, error.to_string())),
    };
    urls.iter().map(read).collect()
}

/// Returns the first success, or else all errors in the order in which they occurred.
pub(crate) async fn first_success<T, E>(
    mut attempts: FuturesUnordered<impl Future<Output = Result<T, E>>>,
) -> Result<T, Vec<E>> {
    let mut errors = Vec::new();
    while let Some(result) = attempts.next().await {
        match result {
            Ok(value) => return Ok(value),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}

/// Returns the most specific failure: that of a server that responded, or else the last.
pub(super) fn most_specific(failures: Vec<Failure>) -> Failure {
    let is_definite = |failure: &Failure| !matches!(failure.kind, FailureKind::Again | FailureKind::Unknown);
    failures.into_iter().max_by_key(is_definite).unwrap_or_else(|| Failure::refused("Patroni: there is no URL to call"))
}
