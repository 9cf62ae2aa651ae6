//! The HTTP probe, which checks status, body, JSON, latency and certificate.
//!
//! Connections are dialled as for all probes ([`crate::sdk::prober::dial`]) and reused between attempts (`idle`). Unsafe
//! methods always use a fresh connection, since a request lost on a stale one could not be resent. See [`super::transport`]
//! for the transport.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use hyper::Method;
use hyper::header::HeaderName;

use super::HttpProbe;
use super::expect::{Expect, ExpectConfig, RequestAuth};
use super::idle::IdleSlot;
use super::transport::{
    Connection, Connector, EncodedRequest, KeepAlive, RequestParts, Response, parse_method, parse_url, sensitive_value,
};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::prober::all_addresses::probe_all_addresses;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, read_secret};
use crate::sdk::sanitize::redact::is_secret_key;
use crate::sdk::traits::{AnyProbe, Probe};
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration, Observation};

const HTTP_CAUSES: &[CauseRow] = &[
    down(CauseKind::HttpStatus, "the status code is not one of `status`"),
    down(CauseKind::HttpBody, "the body does not meet `contains`, `matches` or `json`"),
    down(CauseKind::Slow, "the response was correct, but took longer than `max_latency`"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid HTTP"),
    unknown(CauseKind::AuthenticationFailed, "a request with credentials was answered with 401 or 407"),
];

impl ProbeParameters for HttpProbe {
    const ABOUT: &'static str = "Checks the response to an HTTP request.";
    const CAUSES: &'static [&'static [CauseRow]] = &[HTTP_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        Some(&self.url)
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        self.validate(path, report, timeout);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Http::new(self, context)?))
    }
}

/// See [`HttpProbe`].
pub struct Http {
    source: RequestSource,
    expect: Expect,
    connector: Connector,
    /// The idle connection. `None` if the method is unsafe or reuse is disabled.
    idle: Option<IdleSlot<Connection>>,
    fresh_every: u32,
    /// The number of requests allowed on the current connection.
    request_budget: AtomicU32,
    /// The attempt's timeout, if each address is probed separately.
    every_address: Option<Duration>,
}

/// The source of the request that an attempt sends.
enum RequestSource {
    /// The request is the same for every attempt.
    Static(Arc<PreparedRequest>),
    /// The request contains secrets, which are read again for each attempt.
    Dynamic { url: SecretText, method: Method, headers: Vec<(HeaderName, SecretText)>, keep: KeepAlive },
}

/// A request that is ready to send, and the credentials that it carries.
struct PreparedRequest {
    request: EncodedRequest,
    auth: RequestAuth,
}

impl Http {
    /// Validates the parameters and builds the probe.
    ///
    /// # Errors
    /// Returns an error that names the invalid parameter.
    pub fn new(config: &HttpProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let method = parse_method(&config.method)?;
        let mut headers = Vec::with_capacity(config.headers.len());
        for (name, value) in &config.headers {
            headers.push((parse_header_name(name)?, value.clone()));
        }
        let keep = if method.is_safe() && config.fresh_every > 1 && !config.every_address {
            KeepAlive::Yes
        } else {
            KeepAlive::No
        };
        let source = match &config.url {
            SecretText::Plain(text) => {
                parse_url(text).map_err(|reason| ProbeBuildError::new("url", reason))?;
                RequestSource::try_static(text, &method, &headers, keep)
            }
            SecretText::Reference(_) => None,
        };
        let expect_config = ExpectConfig {
            status: &config.status,
            contains: config.contains.as_deref(),
            matches: config.matches.as_deref(),
            json: &config.json,
            max_latency: config.max_latency,
        };
        Ok(Self {
            source: source.unwrap_or_else(|| RequestSource::Dynamic { url: config.url.clone(), method, headers, keep }),
            expect: Expect::new(&expect_config)?,
            connector: Connector::new(context, config.ca_file.as_deref())?,
            idle: (keep == KeepAlive::Yes).then(|| IdleSlot::new(context.nudge.clone())),
            fresh_every: config.fresh_every,
            request_budget: AtomicU32::new(config.fresh_every - context.phase % config.fresh_every.max(1)),
            every_address: config.every_address.then_some(context.timeout),
        })
    }

    /// Sends the request. Returns the response and the time from which latency is measured.
    async fn exchange(&self, request: &EncodedRequest) -> Result<(Response, Instant), ProbeError> {
        let mut started = Instant::now();
        // A used-up connection stays idle only to detect a close. Dropping it earlier would leave a gap without
        // detection.
        let idle = self.idle.as_ref().and_then(IdleSlot::take);
        match idle {
            Some(mut idle) if idle.served() < self.request_budget.load(Ordering::Relaxed) => {
                match request.send(&mut idle).await {
                    // The connection was closed since the last attempt. The server may be back, so retry on a fresh
                    // one.
                    Err(error) if error.is_connection_reset() => started = Instant::now(),
                    Err(error) => return Err(error),
                    Ok(response) => return Ok((self.release(idle, response), started)),
                }
            }
            Some(_old) => self.request_budget.store(self.fresh_every, Ordering::Relaxed),
            None => {}
        }
        // Boxed because it is large and rare, and would otherwise enlarge every attempt's future.
        let mut fresh = Box::pin(self.connector.connect(&request.origin, &mut started)).await?;
        let response = request.send(&mut fresh).await?;
        Ok((self.release(fresh, response), started))
    }

    /// Runs one request and returns its latency if the response meets the expectations.
    async fn measure_latency(&self) -> Result<Duration, ProbeError> {
        let prepared_now;
        let PreparedRequest { request, auth } = match &self.source {
            RequestSource::Static(prepared) => &**prepared,
            RequestSource::Dynamic { .. } => {
                prepared_now = Box::pin(self.source.prepare()).await?;
                &*prepared_now
            }
        };
        let (response, started) = self.exchange(request).await?;
        let latency = started.elapsed();
        self.expect.check(&response, latency, *auth)?;
        Ok(latency)
    }

    /// Probes each address of the name over a fresh connection.
    async fn probe_every_address(&self, timeout: Duration) -> Result<Observation, ProbeError> {
        let prepared = self.source.prepare().await?;
        let addresses = self.connector.resolve(&prepared.request.origin).await?;
        let prepared = &*prepared;
        let check = |address| async move {
            let started = Instant::now();
            let mut connection = self.connector.connect_to(&prepared.request.origin, &[address]).await?;
            let response = prepared.request.send(&mut connection).await?;
            let response = self.release(connection, response);
            let latency = started.elapsed();
            self.expect.check(&response, latency, prepared.auth).map(|()| latency)
        };
        Ok(probe_all_addresses(&addresses, timeout, check).await)
    }

    /// Keeps the connection for the next attempt if it is reusable.
    fn release(&self, connection: Connection, response: Response) -> Response {
        match &self.idle {
            Some(idle) if response.reusable => idle.put(connection),
            None if response.is_complete => connection.reset(),
            _ => {}
        }
        response
    }
}

impl RequestSource {
    /// Builds a static request. Returns `None` if any part is a secret reference or cannot be sent.
    fn try_static(url: &str, method: &Method, headers: &[(HeaderName, SecretText)], keep: KeepAlive) -> Option<Self> {
        let (mut call, mut has_credentials) = RequestParts::new(method.clone(), url).ok()?;
        for (name, value) in headers {
            let SecretText::Plain(value) = value else { return None };
            has_credentials |= is_secret_key(name.as_str());
            call.headers.insert(name.clone(), sensitive_value(value)?);
        }
        Some(Self::Static(Arc::new(PreparedRequest {
            request: call.encode(keep),
            auth: request_auth(has_credentials),
        })))
    }

    /// Returns the request, reading its secrets if it has any.
    async fn prepare(&self) -> Result<Arc<PreparedRequest>, ProbeError> {
        let (url, method, headers, keep) = match self {
            Self::Static(prepared) => return Ok(Arc::clone(prepared)),
            Self::Dynamic { url, method, headers, keep } => (url, method, headers, *keep),
        };
        let (mut call, has_credentials) = RequestParts::new(method.clone(), &read_secret(url).await?)?;
        let mut has_credentials = has_credentials || matches!(url, SecretText::Reference(_));
        for (name, value) in headers {
            has_credentials =
                has_credentials || matches!(value, SecretText::Reference(_)) || is_secret_key(name.as_str());
            let value = sensitive_value(&read_secret(value).await?).ok_or_else(|| invalid_header_value(name))?;
            call.headers.insert(name.clone(), value);
        }
        Ok(Arc::new(PreparedRequest { request: call.encode(keep), auth: request_auth(has_credentials) }))
    }
}

fn request_auth(has_credentials: bool) -> RequestAuth {
    if has_credentials { RequestAuth::Credentials } else { RequestAuth::Anonymous }
}

/// Parses a configured header name.
pub(crate) fn parse_header_name(name: &str) -> Result<HeaderName, ProbeBuildError> {
    HeaderName::from_bytes(name.as_bytes())
        .map_err(|_| ProbeBuildError::new(format!("headers.{name}"), "is not the name of a header"))
}

/// Returns the error for a header value with invalid characters.
pub(crate) fn invalid_header_value(name: &HeaderName) -> ProbeError {
    ProbeError::local(CauseKind::LocalCredentials, format!("the value of the header {name} cannot be sent"))
}

impl Probe for Http {
    async fn attempt(&self) -> Observation {
        let result = match self.every_address {
            Some(timeout) => Box::pin(self.probe_every_address(timeout)).await,
            None => self.measure_latency().await.map(Observation::up),
        };
        result.unwrap_or_else(Observation::from)
    }

    fn is_light(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests;
