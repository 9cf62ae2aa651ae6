//! A minimal HTTP/1.1 client, shared by `http` and `http_sequence`.
//!
//! It speaks only HTTP/1.1: an abandoned request closes its connection, whereas an HTTP/2 connection into a black hole
//! would be reused. It ignores proxy settings, since a probe reports on the target and not on what is in front of it.
//! Redirects are ordinary responses, and compression is neither requested nor decoded.
//!
//! hyper's client is not used because it needs a task, two channels and 8 KiB per connection, which would dominate the
//! cost of ten thousand probes. Responses are parsed in `parser`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Method;
use hyper::body::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, HOST, HeaderMap, HeaderValue, USER_AGENT};
use rustls::ClientConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use url::Url;

use super::idle::SocketBacked;
use super::parser;
use super::parser::{BodyDecoder, Head, ParseError, Progress};
use crate::sdk::net::tls::VerifyMode;
use crate::sdk::prober::classify::{ProbeError, classify_io};
use crate::sdk::prober::dial::dial_any;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::tls::{handshake, server_name};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use kernel::model::CauseKind;

/// Maximum number of body bytes that are read and matched.
pub const MAX_BODY_BYTES: usize = 1 << 20;
/// The size of one read. Most health check responses fit.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// Maximum number of interim responses (100, 103) that are skipped.
const MAX_INTERIM_RESPONSES: u32 = 8;

/// A connection to a server, with the number of requests it has served.
pub(crate) struct Connection {
    stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    served: u32,
}

impl Connection {
    /// Returns the number of requests served.
    pub(crate) fn served(&self) -> u32 {
        self.served
    }

    /// Closes the connection with a reset, as load balancer health checks do, so that no port stays in TIME_WAIT. Used
    /// after a complete response to a request with `connection: close`.
    pub(crate) fn reset(self) {
        if let Either::Left(plain) = &self.stream {
            let _best_effort = plain.set_zero_linger();
        }
    }
}

impl SocketBacked for Connection {
    fn socket(&self) -> &TcpStream {
        match &self.stream {
            Either::Left(plain) => plain,
            Either::Right(tls) => tls.get_ref().0,
        }
    }

    fn allows_unsolicited_data(&self) -> bool {
        matches!(self.stream, Either::Right(_))
    }
}

/// Opens connections.
pub(crate) struct Connector {
    resolver: Arc<NameResolver>,
    tls: Arc<ClientConfig>,
}

impl Connector {
    /// Creates a connector that trusts the CAs in `ca_file`, or else the system's.
    pub(crate) fn new(context: &ProbeContext, ca_file: Option<&std::path::Path>) -> Result<Self, ProbeBuildError> {
        let tls = context.clients.trust.config(VerifyMode::Full, ca_file)?;
        Ok(Self { resolver: Arc::clone(&context.clients.names), tls })
    }

    /// Opens a connection and sets `started` to the time at which name resolution finished.
    pub(crate) async fn connect(&self, origin: &Origin, started: &mut Instant) -> Result<Connection, ProbeError> {
        let addresses = self.resolve(origin).await?;
        // Name resolution does not count towards the target's latency.
        *started = Instant::now();
        self.connect_to(origin, &addresses).await
    }

    /// Resolves all addresses of the host.
    pub(crate) async fn resolve(&self, origin: &Origin) -> Result<Vec<SocketAddr>, ProbeError> {
        self.resolver.lookup_port(&origin.host, origin.port).await
    }

    /// Opens a connection to one of `addresses`.
    pub(crate) async fn connect_to(&self, origin: &Origin, addresses: &[SocketAddr]) -> Result<Connection, ProbeError> {
        let stream = in_stage(Stage::Connect, dial_any(addresses)).await?;
        if !origin.tls {
            return Ok(Connection { stream: Either::Left(stream), served: 0 });
        }
        let not_a_name = || ProbeError::target(CauseKind::Tls, "the host is not a server name");
        let name = server_name(&origin.host).ok_or_else(not_a_name)?;
        let stream = Box::pin(handshake(&self.tls, name, stream)).await?;
        Ok(Connection { stream: Either::Right(Box::new(stream)), served: 0 })
    }
}

/// The destination of a request.
pub(crate) struct Origin {
    host: Box<str>,
    port: u16,
    tls: bool,
}

/// Controls whether a connection may be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeepAlive {
    /// Another request may follow.
    Yes,
    /// The request is sent with `connection: close`.
    No,
}

/// A request that has not been encoded yet.
pub(crate) struct RequestParts {
    pub(crate) url: Url,
    pub(crate) method: Method,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl RequestParts {
    /// Creates a request without a body. The flag is true if the URL contains credentials.
    ///
    /// # Errors
    /// Returns a local error if the URL is invalid.
    pub(crate) fn new(method: Method, address: &str) -> Result<(Self, bool), ProbeError> {
        let local_error = |reason: String| ProbeError::local(CauseKind::LocalCredentials, reason);
        let mut url = parse_url(address).map_err(|reason| local_error(format!("the url {reason}")))?;
        let mut headers = HeaderMap::with_capacity(8);
        // `Host` comes first, as RFC 9110, section 7.2, recommends.
        let host = url[url::Position::BeforeHost..url::Position::AfterPort].to_owned();
        headers.insert(
            HOST,
            sensitive_value(&host).ok_or_else(|| local_error("the host of the url cannot be sent".into()))?,
        );
        headers.insert(USER_AGENT, HeaderValue::from_static(concat!("failoverd/", env!("CARGO_PKG_VERSION"))));
        headers.insert(ACCEPT, HeaderValue::from_static("*/*"));
        let user = take_credentials(&mut url);
        let has_credentials = user.is_some();
        headers.extend(user.and_then(|basic| sensitive_value(&basic)).map(|basic| (AUTHORIZATION, basic)));
        Ok((Self { url, method, headers, body: Bytes::new() }, has_credentials))
    }

    /// Encodes the request.
    pub(crate) fn encode(&self, keep_alive: KeepAlive) -> EncodedRequest {
        // No injection is possible: `Url` percent-encodes the request target, and `HeaderValue` cannot hold a line
        // break.
        let target = &self.url[url::Position::BeforePath..url::Position::AfterQuery];
        let mut bytes = Vec::with_capacity(256 + self.body.len());
        bytes.extend_from_slice(format!("{} {target} HTTP/1.1\r\n", self.method).as_bytes());
        let mut line = |name: &str, value: &[u8]| {
            for part in [name.as_bytes(), b": ", value, b"\r\n"] {
                bytes.extend_from_slice(part);
            }
        };
        for (name, value) in &self.headers {
            line(name.as_str(), value.as_bytes());
        }
        let takes_body = matches!(self.method, Method::POST | Method::PUT | Method::PATCH);
        if !self.body.is_empty() || takes_body {
            line("content-length", self.body.len().to_string().as_bytes());
        }
        if keep_alive == KeepAlive::No {
            line("connection", b"close");
        }
        bytes.extend_from_slice(b"\r\n");
        bytes.extend_from_slice(&self.body);
        let origin = Origin {
            host: self.url.host_str().unwrap_or_default().into(),
            port: self.url.port_or_known_default().unwrap_or(80),
            tls: self.url.scheme() == "https",
        };
        EncodedRequest { origin, method: self.method.clone(), bytes: bytes.into_boxed_slice() }
    }
}

/// An encoded request and its destination.
pub(crate) struct EncodedRequest {
    pub(crate) origin: Origin,
    method: Method,
    bytes: Box<[u8]>,
}

impl EncodedRequest {
    /// Sends the request and reads the response.
    ///
    /// # Errors
    /// Returns a target error if the connection is closed or the response is malformed.
    pub(crate) async fn send(&self, connection: &mut Connection) -> Result<Response, ProbeError> {
        let stream = &mut connection.stream;
        stream.write_all(&self.bytes).await.map_err(|error| classify_io(&error))?;
        stream.flush().await.map_err(|error| classify_io(&error))?;
        let mut input = Vec::with_capacity(READ_BUFFER_BYTES);
        let head = self.read_head(connection, &mut input).await?;
        let mut body = BodyDecoder::new(head.framing, MAX_BODY_BYTES);
        let is_complete = loop {
            match body.decode(&mut input).map_err(protocol_error)? {
                Progress::Complete => break true,
                Progress::LimitReached => break false,
                Progress::NeedMore => {}
            }
            if read_more(connection, &mut input).await? == 0 {
                if body.allows_eof() {
                    break true;
                }
                return Err(ProbeError::target(CauseKind::ConnectionReset, "the connection was cut within the answer"));
            }
        };
        connection.served += 1;
        let reusable = is_complete && head.persistent && input.is_empty();
        Ok(Response { status: head.status, cookies: head.cookies, body: body.bytes, is_complete, reusable })
    }

    async fn read_head(&self, connection: &mut Connection, input: &mut Vec<u8>) -> Result<Head, ProbeError> {
        let mut interim = 0;
        let mut scanned = 0;
        loop {
            if let Some(head) = parser::parse_head(&self.method, input, scanned).map_err(protocol_error)? {
                input.drain(..head.length);
                if !head.is_interim() {
                    return Ok(head);
                }
                interim += 1;
                scanned = 0;
                if interim > MAX_INTERIM_RESPONSES {
                    return Err(ProbeError::target(CauseKind::Protocol, "interim answers without end"));
                }
                continue;
            }
            scanned = input.len();
            if read_more(connection, input).await? == 0 {
                return Err(ProbeError::target(CauseKind::ConnectionReset, "the connection was cut before the answer"));
            }
        }
    }
}

/// Reads more input. Returns 0 if the connection was closed.
async fn read_more(connection: &mut Connection, input: &mut Vec<u8>) -> Result<usize, ProbeError> {
    input.reserve(READ_BUFFER_BYTES);
    connection.stream.read_buf(input).await.map_err(|error| classify_io(&error))
}

fn protocol_error(ParseError(text): ParseError) -> ProbeError {
    ProbeError::target(CauseKind::Protocol, text)
}

/// An HTTP response.
pub(crate) struct Response {
    /// The status code.
    pub status: u16,
    /// The values of `set-cookie`.
    pub cookies: Vec<String>,
    /// The body, at most [`MAX_BODY_BYTES`] bytes.
    pub body: Vec<u8>,
    /// True if the body ended within the limit.
    pub is_complete: bool,
    /// True if the connection can be reused.
    pub reusable: bool,
}

/// Removes the credentials from a URL and returns them as an `Authorization` header value.
fn take_credentials(url: &mut Url) -> Option<String> {
    let decode = |text: &str| percent_encoding::percent_decode_str(text).collect::<Vec<u8>>();
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let mut pair = decode(url.username());
    pair.push(b':');
    pair.extend(url.password().map(decode).unwrap_or_default());
    // Cannot fail: the URL has a host.
    let _ = url.set_username("").and_then(|()| url.set_password(None));
    Some(format!("Basic {}", STANDARD.encode(pair)))
}

/// Creates a header value that debug output hides. Returns `None` if `text` has invalid characters.
pub(crate) fn sensitive_value(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Parses an HTTP URL. The error never quotes the input, which may hold a token.
pub(crate) fn parse_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text.trim()).map_err(|_| "is not a URL; write https://host/path")?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err("has to begin with http:// or https://");
    }
    if url.host_str().is_none_or(str::is_empty) {
        return Err("names no host");
    }
    Ok(url)
}

/// Parses an HTTP method.
pub(crate) fn parse_method(text: &str) -> Result<Method, ProbeBuildError> {
    Method::from_bytes(text.as_bytes())
        .map_err(|_| ProbeBuildError::new("method", format!("`{text}` is not an HTTP method")))
}
