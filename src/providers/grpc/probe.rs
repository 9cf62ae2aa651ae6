//! Checks a gRPC server's health through `grpc.health.v1`.
//!
//! One HTTP/2 connection is cached, as for other probes ([`crate::sdk::prober::connection_cache`]), but only after a successful
//! attempt. After a failure or timeout it is closed together with its tasks, so that a black-holed connection never
//! affects the next attempt.

use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tower_service::Service;
use url::Url;

use super::GrpcProbe;
use crate::http::transport::parse_url;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::{IpFamily, SecretText};
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::prober::classify::{ProbeError, classify_chain_or};
use crate::sdk::prober::connection_cache::{CachedConnection, ConnectionCache};
use crate::sdk::prober::dial::dial_any;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::tls::{blame_missing_certificate, negotiate, server_name};
use crate::sdk::prober::{ProbeBuildError, ProbeContext, read_secret};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeObservation};

/// Maximum size of a response, which holds only one number.
const MAX_RESPONSE_BYTES: usize = 4096;

/// Maximum size of headers and trailers.
const MAX_HEADER_BYTES: u32 = 16 * 1024;

type Body = tonic::body::Body;

const GRPC_CAUSES: &[CauseRow] = &[
    down(CauseKind::NotServing, "the health service answered NOT_SERVING or UNKNOWN, or the status is UNAVAILABLE"),
    down(CauseKind::NotFound, "the server does not know the service (SERVICE_UNKNOWN, NOT_FOUND)"),
    down(CauseKind::QueryFailed, "the call failed with another gRPC status, such as INTERNAL or CANCELLED"),
    down(CauseKind::HttpStatus, "the HTTP status is not 200: a proxy answered instead of the server"),
    down(CauseKind::Timeout, "there was no complete answer within `timeout`, or the status is DEADLINE_EXCEEDED"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the server has no health service (UNIMPLEMENTED), or does not speak HTTP/2"),
    unknown(CauseKind::AuthenticationFailed, "the server requires credentials (UNAUTHENTICATED, PERMISSION_DENIED)"),
    unknown(CauseKind::LocalThrottled, "the server limits the request rate (RESOURCE_EXHAUSTED, or HTTP status 429)"),
];

impl ProbeParameters for GrpcProbe {
    const ABOUT: &'static str = "Checks a gRPC server through the standard health service.";
    const CAUSES: &'static [&'static [CauseRow]] = &[GRPC_CAUSES, CONNECTION, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(path, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Grpc::new(self, context)?))
    }
}

/// See [`GrpcProbe`].
pub(crate) struct Grpc {
    url: Url,
    origin: Uri,
    service: String,
    timeout: Duration,
    resolver: Arc<NameResolver>,
    /// `None` for plaintext.
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    family: Option<IpFamily>,
    metadata: Vec<(HeaderName, SecretText)>,
    cache: ConnectionCache<Channel>,
}

impl Grpc {
    /// Validates the parameters and builds the probe.
    pub(crate) fn new(config: &GrpcProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let invalid_url = |reason: &str| ProbeBuildError::new("url", reason);
        let url = parse_url(&config.url).map_err(invalid_url)?;
        if !matches!(url.path(), "" | "/") || url.query().is_some() || !url.username().is_empty() {
            return Err(invalid_url("is more than https://host:port"));
        }
        let origin = url[..url::Position::AfterPort].parse().map_err(|_| invalid_url("is not a valid request"))?;
        let tls = if url.scheme() == "https" {
            let name = server_name(config.server_name.as_deref().or(url.host_str()).unwrap_or_default());
            let name = name.ok_or_else(|| ProbeBuildError::new("server_name", "is not a server name"))?;
            Some((config.tls_options().client_config(context)?, name))
        } else {
            None
        };
        let metadata = config.metadata.iter().map(|(key, value)| {
            let name = key.parse::<HeaderName>().ok().filter(|name| !is_reserved(name.as_str()));
            name.map(|name| (name, value.clone())).ok_or_else(|| {
                ProbeBuildError::new("metadata", format!("`{key}` is reserved or is not a metadata key"))
            })
        });
        Ok(Self {
            url,
            origin,
            service: config.service.clone(),
            timeout: context.timeout,
            resolver: Arc::clone(&context.clients.names),
            tls,
            family: config.ip_family,
            metadata: metadata.collect::<Result<_, _>>()?,
            cache: ConnectionCache::new(context.nudge.clone()),
        })
    }

    /// Connects. The flag is true if the server asked for a client certificate and got none.
    async fn connect(&self, started: &mut Instant) -> Result<(CachedConnection<Channel>, bool), ProbeError> {
        let (host, port) = (self.url.host_str().unwrap_or_default(), self.url.port_or_known_default().unwrap_or(443));
        let addresses = self.resolver.lookup_port_in(host, port, self.family).await?;
        // Name resolution does not count towards the target's latency.
        *started = Instant::now();
        let stream = in_stage(Stage::Connect, dial_any(&addresses)).await?;
        let Some((tls, name)) = &self.tls else { return Ok((self.handshake_http2(stream).await?, false)) };
        let (stream, lacks_certificate) = negotiate(tls, name.clone(), stream).await?;
        match self.handshake_http2(stream).await {
            Err(error) if lacks_certificate => Err(blame_missing_certificate(error)),
            result => Ok((result?, lacks_certificate)),
        }
    }

    async fn handshake_http2<S>(&self, stream: S) -> Result<CachedConnection<Channel>, ProbeError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (tasks, spawned) = unbounded_channel();
        let mut builder = Builder::new(DriverExecutor(tasks));
        builder.max_header_list_size(MAX_HEADER_BYTES);
        let (sender, connection) =
            builder.handshake(TokioIo::new(stream)).await.map_err(|error| classify_transport(&error))?;
        Ok(self.cache.adopt(Channel(sender), drive(connection, spawned)))
    }

    async fn check_health(
        &self,
        connection: &mut CachedConnection<Channel>,
        metadata: &MetadataMap,
    ) -> Result<(), ProbeError> {
        connection.client.0.ready().await.map_err(|error| classify_transport(&error))?;
        let mut client = HealthClient::with_origin(connection.client.clone(), self.origin.clone())
            .max_decoding_message_size(MAX_RESPONSE_BYTES);
        let mut request = tonic::Request::new(HealthCheckRequest { service: self.service.clone() });
        *request.metadata_mut() = metadata.clone();
        // Let the server stop when the probe stops waiting.
        request.set_timeout(self.timeout);
        match client.check(request).await {
            Ok(response) => evaluate(response.get_ref().status),
            Err(status) => Err(classify_status(&status)),
        }
    }

    async fn read_metadata(&self) -> Result<MetadataMap, ProbeError> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.metadata {
            let invalid = |_| {
                ProbeError::local(CauseKind::LocalCredentials, format!("the value of `{name}` has a control character"))
            };
            let mut value = HeaderValue::from_str(&read_secret(value).await?).map_err(invalid)?;
            value.set_sensitive(true);
            headers.append(name, value);
        }
        Ok(MetadataMap::from_headers(headers))
    }

    async fn measure_latency(&self) -> Result<Duration, ProbeError> {
        let metadata = self.read_metadata().await?;
        let mut started = Instant::now();
        if let Some(mut connection) = self.cache.take() {
            match self.check_health(&mut connection, &metadata).await {
                // The connection was closed since the last attempt. The server may be back, so retry on a fresh one.
                Err(probe_error) if probe_error.is_connection_reset() => started = Instant::now(),
                result => return self.finish(connection, result, started),
            }
        }
        let (mut connection, lacks_certificate) = self.connect(&mut started).await?;
        let result = self.check_health(&mut connection, &metadata).await;
        let result = if lacks_certificate { result.map_err(blame_missing_certificate) } else { result };
        self.finish(connection, result, started)
    }

    /// Returns the latency and caches the connection, but only on success, since the connection may have caused a
    /// failure.
    fn finish(
        &self,
        connection: CachedConnection<Channel>,
        result: Result<(), ProbeError>,
        started: Instant,
    ) -> Result<Duration, ProbeError> {
        result?;
        let latency = started.elapsed();
        self.cache.put_back(connection);
        Ok(latency)
    }
}

impl Prober for Grpc {
    async fn attempt(&self) -> ProbeObservation {
        match self.measure_latency().await {
            Ok(latency) => ProbeObservation::up(latency),
            Err(probe_error) => probe_error.into(),
        }
    }
}

/// Returns true for the keys that gRPC or HTTP/2 set themselves.
fn is_reserved(key: &str) -> bool {
    key.starts_with("grpc-") || matches!(key, "te" | "content-type" | "host" | "connection")
}

/// Maps the reported serving status to a result.
fn evaluate(status: i32) -> Result<(), ProbeError> {
    let failure =
        |kind, text: &str| Err(ProbeError::target(kind, format!("the server reports {text} for the service")));
    match ServingStatus::try_from(status) {
        Ok(ServingStatus::Serving) => Ok(()),
        Ok(ServingStatus::NotServing) => failure(CauseKind::NotServing, "NOT_SERVING"),
        Ok(ServingStatus::Unknown) => failure(CauseKind::NotServing, "UNKNOWN"),
        Ok(ServingStatus::ServiceUnknown) => failure(CauseKind::NotFound, "SERVICE_UNKNOWN"),
        Err(_) => Err(ProbeError::target(
            CauseKind::Protocol,
            format!("the server reports {status}, which is not a known status"),
        )),
    }
}

/// Classifies a failed call as a connection error, a proxy's response or the server's own status.
fn classify_status(status: &Status) -> ProbeError {
    if let Some(source) = status.source() {
        return match source.downcast_ref::<NotGrpc>() {
            Some(NotGrpc(status)) => classify_http_status(*status),
            None => classify_transport(source),
        };
    }
    let detail = format!("the server reports {:?}: {}", status.code(), one_line(status.message()));
    match status.code() {
        Code::NotFound => ProbeError::target(CauseKind::NotFound, detail),
        Code::Unavailable => ProbeError::target(CauseKind::NotServing, detail),
        Code::DeadlineExceeded => ProbeError::target(CauseKind::Timeout, detail),
        Code::Unimplemented => {
            ProbeError::target(CauseKind::Protocol, format!("there is no health service (grpc.health.v1): {detail}"))
        }
        Code::Unauthenticated | Code::PermissionDenied => ProbeError::local(CauseKind::AuthenticationFailed, detail),
        Code::ResourceExhausted => ProbeError::local(CauseKind::LocalThrottled, detail),
        _ => ProbeError::target(CauseKind::QueryFailed, detail),
    }
}

/// Classifies an HTTP status other than 200, which must come from a proxy: gRPC always uses 200.
fn classify_http_status(status: StatusCode) -> ProbeError {
    let detail = format!("the HTTP status is {}: something else answers in its place", status.as_u16());
    match status.as_u16() {
        401 | 403 | 407 => ProbeError::local(CauseKind::AuthenticationFailed, detail),
        429 => ProbeError::local(CauseKind::LocalThrottled, detail),
        _ => ProbeError::target(CauseKind::HttpStatus, detail),
    }
}

fn classify_transport(error: &(dyn Error + 'static)) -> ProbeError {
    classify_chain_or(error, "the request failed")
}

/// Adapts the client half of an HTTP/2 connection to tonic.
#[derive(Clone)]
struct Channel(SendRequest<Body>);

/// A response that is not gRPC.
#[derive(Debug, thiserror::Error)]
#[error("the HTTP status is {0}")]
struct NotGrpc(StatusCode);

impl Service<Request<Body>> for Channel {
    type Response = Response<Incoming>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        // Readiness is checked before the call, because tonic would turn the error into a string and lose its
        // attribution.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.0.send_request(request);
        Box::pin(async move {
            let response = response.await?;
            match response.status() {
                StatusCode::OK => Ok(response),
                status => Err(NotGrpc(status).into()),
            }
        })
    }
}

type Task = BoxFuture<'static, ()>;

/// Passes the tasks that hyper would spawn to the connection's driver, so that they end with it.
#[derive(Clone)]
struct DriverExecutor(UnboundedSender<Task>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for DriverExecutor {
    fn execute(&self, task: F) {
        // If the driver is gone, so is the connection.
        let _ended = self.0.send(Box::pin(task));
    }
}

async fn drive(connection: impl Future, mut spawned: UnboundedReceiver<Task>) {
    let mut tasks = FuturesUnordered::new();
    let mut connection = std::pin::pin!(connection);
    loop {
        tokio::select! {
            // The affected request reports the connection's error.
            _ended = &mut connection => break,
            Some(task) = spawned.recv() => tasks.push(task),
            Some(()) = tasks.next(), if !tasks.is_empty() => {}
        }
    }
    // Drain the remaining tasks, which end with the connection and pass its error to the request.
    while let Ok(task) = spawned.try_recv() {
        tasks.push(task);
    }
    while tasks.next().await.is_some() {}
}

#[cfg(test)]
mod tests;
