//! The HTTP probe, which checks status, headers, body, latency and certificate.
//!
//! A plain probe encodes its request once and reuses its connection between attempts. Unsafe methods always use a fresh
//! connection, since a request lost on a stale one could not be resent.

use std::pin::pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::FutureExt;

use super::client::{Client, Exchange, Reader};
use super::cookies::CookieJar;
use super::expect::{Expect, ExpectConfig, RequestAuth};
use super::probe_settings::{HttpProbe, HttpVersion};
use super::template::Template;
use super::transport::connection::Connection;
use super::transport::connector::Connector;
use super::transport::idle::IdleSlot;
use super::transport::parser::Progress;
use super::transport::proxy::Proxy;
use super::transport::request::{EncodedRequest, KeepAlive, Origin, RequestParts};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::prober::all_addresses::probe_all_addresses;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::connection_cache::reuse_or_connect;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeObservation};

/// Maximum number of redirects that are followed.
const MAX_REDIRECTS: usize = 10;

const HTTP_CAUSES: &[CauseRow] = &[
    down(CauseKind::HttpStatus, "the status code is not one of `status`, or redirects do not end"),
    down(
        CauseKind::HttpBody,
        "the body or a header is not as configured. Unknown if the body is too long or cannot be decompressed",
    ),
    down(CauseKind::Slow, "the response was correct, but took longer than `max_latency`"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid HTTP"),
    unknown(
        CauseKind::AuthenticationFailed,
        "the server or a bot filter asks for credentials or a client certificate, or rejects those of the probe",
    ),
    unknown(CauseKind::LocalThrottled, "the target limits the request rate (status 429)"),
    unknown(CauseKind::TooOld, "a cache answered with a stale response"),
    unknown(CauseKind::LocalProxy, "the `proxy` failed or refused the request"),
];

impl ProbeParameters for HttpProbe {
    const ABOUT: &'static str = "Checks the response to an HTTP request.";
    const CAUSES: &'static [&'static [CauseRow]] = &[HTTP_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        // With `connect_to`, the URL's host is not the server that is probed.
        self.connect_to.is_none().then_some(&self.url)
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        self.validate(path, report, timeout);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Http::new(self, context)?))
    }
}

/// See [`HttpProbe`].
pub(crate) struct Http {
    source: RequestSource,
    expect: Expect,
    client: Client,
    /// The idle connection. `None` if connections are not reused.
    idle: Option<IdleSlot<Connection>>,
    fresh_every: u32,
    /// The number of requests allowed on the current connection.
    request_budget: AtomicU32,
    timeout: Duration,
}

/// The source of the request that an attempt sends.
enum RequestSource {
    /// The same bytes go to the same server in every attempt.
    Static {
        origin: Origin,
        request: EncodedRequest,
        auth: RequestAuth,
    },
    Dynamic(Box<DynamicRequest>),
}

/// A request that is built for each attempt.
struct DynamicRequest {
    template: Template,
    follow_redirects: bool,
    every_address: bool,
    /// The ID of the origin that the URL named last. A URL in a file can change.
    last_origin: AtomicU64,
}

impl Http {
    /// Validates the parameters and builds the probe.
    pub(crate) fn new(config: &HttpProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let template = Template::new(config)?;
        let client = build_client(config, context)?;
        let is_direct = client.proxy.is_none() && !client.http2 && !config.every_address;
        let is_reused = is_direct && template.method.is_safe() && config.fresh_every > 1;
        let is_static = is_direct && !template.has_references && !config.follow_redirects;
        let source = match is_static.then(|| template.build().now_or_never()) {
            Some(Some(Ok((parts, auth)))) => {
                RequestSource::Static { request: parts.encode(keep_alive(is_reused)), origin: parts.origin, auth }
            }
            _ => RequestSource::Dynamic(Box::new(DynamicRequest {
                template,
                follow_redirects: config.follow_redirects,
                every_address: config.every_address,
                last_origin: AtomicU64::new(0),
            })),
        };
        let expect = Expect::new(&ExpectConfig {
            status: &config.status,
            contains: config.contains.as_deref(),
            matches: config.matches.as_deref(),
            not_matches: config.not_matches.as_deref(),
            json: Some(&config.json),
            json_matches: Some(&config.json_matches),
            header_matches: Some(&config.header_matches),
            header_not_matches: Some(&config.header_not_matches),
            max_latency: config.max_latency,
            needs_whole_body: false,
        })?;
        Ok(Self {
            source,
            expect,
            client,
            idle: is_reused.then(|| IdleSlot::new(context.nudge.clone())),
            fresh_every: config.fresh_every,
            request_budget: AtomicU32::new(config.fresh_every - context.phase % config.fresh_every.max(1)),
            timeout: context.timeout,
        })
    }

    /// Sends the request on the idle connection if there is one, or else on a fresh one.
    async fn exchange(
        &self,
        origin: &Origin,
        request: &EncodedRequest,
        reader: Reader<'_>,
        started: Instant,
    ) -> Result<(Connection, Exchange), ProbeError> {
        let fresh = || async move {
            let mut started = Instant::now();
            let mut connection = self.client.connector.connect(origin, &mut started).await?;
            let response = connection.send(request).await?;
            let exchange = reader.complete(&mut connection, response, started).await?;
            Ok((connection, exchange))
        };
        // Boxed because it is large, and would otherwise enlarge the attempts on a reused connection.
        let Some(mut connection) = self.take_idle() else { return Box::pin(fresh()).await };
        let reused = pin!(async move {
            // Whatever goes wrong before a response may be due to the connection. A 408 announces its close.
            let stale = || ProbeError::target(CauseKind::ConnectionReset, "the reused connection failed");
            let response = connection.send(request).await.ok().filter(|response| response.status() != 408);
            let exchange = reader.complete(&mut connection, response.ok_or_else(stale)?, started).await?;
            Ok((connection, exchange))
        });
        reuse_or_connect(self.patience(), reused, fresh).await
    }

    /// Returns the time after which a silent reused connection is raced by a fresh one.
    fn patience(&self) -> Duration {
        self.timeout / 2
    }

    /// Takes the idle connection unless it is used up. A used-up connection stays idle until now to detect a close.
    fn take_idle(&self) -> Option<Connection> {
        let connection = self.idle.as_ref()?.take()?;
        if connection.served() < self.request_budget.load(Ordering::Relaxed) {
            return Some(connection);
        }
        self.request_budget.store(self.fresh_every, Ordering::Relaxed);
        None
    }

    /// Keeps the connection for the next attempt if it is reusable. After a failure it is closed, because it may lead to
    /// a backend that new clients no longer reach. A slow one is closed too, or every request would be raced.
    fn release(&self, connection: Connection, exchange: &Exchange, is_healthy: bool) {
        match &self.idle {
            Some(idle) if is_healthy && exchange.response.is_reusable() && exchange.latency < self.patience() => {
                idle.put(connection);
            }
            None if exchange.response.progress() == Progress::Complete => connection.reset(),
            _ => {}
        }
    }

    fn check(&self, exchange: &Exchange, auth: RequestAuth) -> Result<Duration, ProbeError> {
        self.expect.check(&exchange.response, exchange.latency, auth).map(|()| exchange.latency)
    }

    async fn attempt_dynamic(
        &self,
        dynamic: &DynamicRequest,
        reader: Reader<'_>,
    ) -> Result<ProbeObservation, ProbeError> {
        let (request, auth) = dynamic.template.build().await?;
        let request = &request;
        if dynamic.every_address {
            let addresses = self.client.connector.resolve(&request.origin).await?;
            // Each address has less time than the whole attempt.
            let reader = Reader { deadline: reader.deadline - self.timeout / 10, ..reader };
            let check = |address| async move {
                let exchange = self.client.fetch_from(address, request, reader).await?;
                self.check(&self.follow_redirects(dynamic, request, exchange, reader).await?, auth)
            };
            return Ok(Box::pin(probe_all_addresses(&addresses, self.timeout, check)).await);
        }
        let Some(idle) = &self.idle else {
            let exchange = Box::pin(self.client.fetch(request, reader)).await?;
            let exchange = self.follow_redirects(dynamic, request, exchange, reader).await?;
            return self.check(&exchange, auth).map(ProbeObservation::up);
        };
        let origin_id = request.origin.id();
        if dynamic.last_origin.swap(origin_id, Ordering::Relaxed) != origin_id {
            drop(idle.take());
        }
        let encoded = request.encode(KeepAlive::Yes);
        let (connection, exchange) = self.exchange(&request.origin, &encoded, reader, Instant::now()).await?;
        if dynamic.follow_redirects && (300..400).contains(&exchange.response.status()) {
            let exchange = self.follow_redirects(dynamic, request, exchange, reader).await?;
            return self.check(&exchange, auth).map(ProbeObservation::up);
        }
        let result = self.check(&exchange, auth);
        let is_current = dynamic.last_origin.load(Ordering::Relaxed) == origin_id;
        self.release(connection, &exchange, result.is_ok() && is_current);
        result.map(ProbeObservation::up)
    }

    /// Follows redirects if the probe is configured to. Returns the last response, with the latency of all.
    async fn follow_redirects(
        &self,
        dynamic: &DynamicRequest,
        first: &RequestParts,
        mut exchange: Exchange,
        reader: Reader<'_>,
    ) -> Result<Exchange, ProbeError> {
        if !dynamic.follow_redirects {
            return Ok(exchange);
        }
        let (mut cookies, mut last, mut count) = (CookieJar::default(), None, 0);
        while let Some(next) =
            dynamic.template.follow(first, last.as_ref().unwrap_or(first), &exchange.response, &mut cookies)?
        {
            count += 1;
            if count > MAX_REDIRECTS {
                return Err(ProbeError::target(CauseKind::HttpStatus, format!("more than {MAX_REDIRECTS} redirects")));
            }
            let followed = Box::pin(self.client.fetch(&next, reader)).await;
            let followed = followed
                .map_err(|error| ProbeError { detail: format!("after a redirect: {}", error.detail), ..error })?;
            exchange = Exchange { latency: exchange.latency + followed.latency, ..followed };
            last = Some(next);
        }
        Ok(exchange)
    }
}

fn keep_alive(is_reused: bool) -> KeepAlive {
    if is_reused { KeepAlive::Yes } else { KeepAlive::No }
}

fn build_client(config: &HttpProbe, context: &ProbeContext) -> Result<Client, ProbeBuildError> {
    let options = config.tls_options();
    let is_plain = matches!(&config.url, SecretText::Plain(url) if url.starts_with("http://"));
    let needs_tls = !is_plain || config.follow_redirects || options.ca_file.is_some();
    let tls = needs_tls.then(|| options.client_config(context)).transpose()?;
    let proxy = config
        .proxy
        .as_deref()
        .map(|url| Proxy::new(url, &config.proxy_headers, options.ca_file, config.ip_family, context).map(Box::new));
    Ok(Client {
        connector: Connector::new(context, tls, config.ip_family),
        proxy: proxy.transpose()?,
        http2: config.http_version == Some(HttpVersion::Http2),
    })
}

impl Prober for Http {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        let reader = Reader { expect: &self.expect, deadline: started + self.timeout };
        let result = match &self.source {
            RequestSource::Static { origin, request, auth } => {
                self.exchange(origin, request, reader, started).await.and_then(|(connection, exchange)| {
                    let result = self.check(&exchange, *auth);
                    self.release(connection, &exchange, result.is_ok());
                    result.map(ProbeObservation::up)
                })
            }
            RequestSource::Dynamic(dynamic) => Box::pin(self.attempt_dynamic(dynamic, reader)).await,
        };
        result.unwrap_or_else(ProbeObservation::from)
    }

    fn is_light(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests;
