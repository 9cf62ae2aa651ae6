//! An HTTP client without redirects or retries that reads bounded responses.

use std::path::Path;
use std::time::{Duration, Instant};

use reqwest::redirect::Policy;

use super::CONNECT_TIMEOUT;
use super::dial::Connector;
use super::proxy::PROXIES;
use super::tls::{ClientSettings, TrustStore, VerifyMode};
use crate::sdk::config::ClientCertificate;
use crate::sdk::failure::{Failure, TLS_ALERT, find_cause, format_error_chain};

/// Maximum number of body bytes that are read. The rest is ignored.
pub const MAX_BODY_BYTES: usize = 64 * 1024;

/// What a server answered, with at most [`MAX_BODY_BYTES`] of its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The start of the body, at most [`MAX_BODY_BYTES`]. Invalid UTF-8 is replaced.
    pub body: String,
    /// True if `body` is complete. If not, text that is missing from it may be in the remainder.
    pub whole: bool,
    /// The time that the `Retry-After` header asks to wait.
    pub retry_after: Option<Duration>,
}

impl HttpResponse {
    /// Returns true if the status is 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date. <https://www.rfc-editor.org/rfc/rfc9110#section-10.2.3>
pub(crate) fn parse_retry_after(value: &str, now: jiff::Timestamp) -> Option<Duration> {
    value.trim().parse().ok().map(Duration::from_secs).or_else(|| {
        let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(value.trim()).ok()?;
        Duration::try_from(date.duration_since(now)).ok()
    })
}

/// Returns true if requests to `url` cannot be read on the network: HTTPS, or HTTP to loopback.
pub fn is_confidential(url: &url::Url) -> bool {
    let is_local = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
    url.scheme() == "https" || (url.scheme() == "http" && is_local)
}

/// Builds a client without connection pooling. A pooled connection that the server has closed would turn an unread
/// request into an unknown outcome.
pub(crate) fn build_client(ca_file: Option<&Path>) -> Result<reqwest::Client, Failure> {
    build_client_with(VerifyMode::Full, ca_file, None)
}

/// Like [`build_client`], with all TLS settings.
pub(crate) fn build_client_with(
    mode: VerifyMode,
    ca_file: Option<&Path>,
    certificate: Option<ClientCertificate>,
) -> Result<reqwest::Client, Failure> {
    let mut builder = PROXIES
        .configure(reqwest::Client::builder())
        .dns_resolver(Connector)
        .user_agent(concat!("failoverd/", env!("CARGO_PKG_VERSION")))
        .redirect(Policy::none())
        .retry(reqwest::retry::never())
        .pool_max_idle_per_host(0)
        .connect_timeout(CONNECT_TIMEOUT);
    if ca_file.is_some() || certificate.is_some() || mode != VerifyMode::Full {
        // The same verification as for probes, so that one `ca_file` works everywhere.
        let tls = TrustStore::default().client_config(ClientSettings {
            mode,
            ca_file: ca_file.map(Path::to_owned),
            certificate,
            protocols: &["h2", "http/1.1"],
        })?;
        builder = builder.tls_backend_preconfigured(rustls::ClientConfig::clone(&tls));
    }
    builder
        .build()
        .map_err(|error| Failure::refused(format!("no HTTP client could be built: {}", format_error_chain(&error))))
}

/// Sends a request and reads the start of the response, until `deadline`.
///
/// # Errors
/// Returns [`Failure`]: `Again` if no connection was made, `Refused` if the request could not be built, otherwise
/// `Unknown`. The reason omits the URL, which may be secret.
pub async fn send(
    operation: &str,
    deadline: Instant,
    request: reqwest::RequestBuilder,
) -> Result<HttpResponse, Failure> {
    send_with_limit(operation, deadline, request, MAX_BODY_BYTES).await.map(|(http_response, _)| http_response)
}

/// Like `send`, but reads up to `max_bytes` and also returns the headers.
pub async fn send_with_limit(
    operation: &str,
    deadline: Instant,
    request: reqwest::RequestBuilder,
    max_bytes: usize,
) -> Result<(HttpResponse, reqwest::header::HeaderMap), Failure> {
    // Without this check an expired request would still be started, and its outcome would be unknown.
    if Instant::now() >= deadline {
        return Err(Failure::retryable(format!("{operation}: not sent: no time is left")));
    }
    let timed_out = || Failure::unknown(format!("{operation}: no answer in time"));
    let sent = tokio::time::timeout_at(deadline.into(), request.send()).await.map_err(|_| timed_out())?;
    let mut response = sent.map_err(|error| {
        let (connect, builder, timeout) = (error.is_connect(), error.is_builder(), error.is_timeout());
        let proxy = error.url().and_then(|url| PROXIES.proxy_for(url.as_str()));
        let is_alert = matches!(find_cause(&error), Some(rustls::Error::AlertReceived(_)));
        let text = format_error_chain(&error.without_url());
        match (connect, builder, timeout, proxy) {
            (true, _, _, Some(proxy)) => {
                let alternative = "or add the host to NO_PROXY";
                Failure::retryable(format!(
                    "{operation}: cannot connect through the proxy {proxy}: {text}; repair it, {alternative}"
                ))
            }
            (true, ..) => Failure::retryable(format!("{operation}: cannot connect: {text}")),
            (_, true, ..) => Failure::refused(format!("{operation}: not sent: {text}")),
            (_, _, true, _) => timed_out(),
            _ => Failure::unknown(format!("{operation}: the connection broke: {text}"))
                .with_code(is_alert.then_some(TLS_ALERT)),
        }
    })?;
    let status = response.status().as_u16();
    let retry_after = response.headers().get(reqwest::header::RETRY_AFTER);
    let retry_after = retry_after.and_then(|value| parse_retry_after(value.to_str().ok()?, jiff::Timestamp::now()));
    let mut body = Vec::new();
    // The status already gives the outcome, so a broken or slow body is not an error.
    let is_complete = loop {
        match tokio::time::timeout_at(deadline.into(), response.chunk()).await {
            Ok(Ok(Some(chunk))) => {
                let remaining = max_bytes - body.len();
                body.extend_from_slice(&chunk[..chunk.len().min(remaining)]);
                if chunk.len() > remaining {
                    break false;
                }
            }
            Ok(Ok(None)) => break true,
            Ok(Err(_)) | Err(_) => break false,
        }
    };
    let http_response =
        HttpResponse { status, body: String::from_utf8_lossy(&body).into_owned(), whole: is_complete, retry_after };
    Ok((http_response, std::mem::take(response.headers_mut())))
}
