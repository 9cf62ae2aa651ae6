//! Builds and encodes HTTP requests.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Method;
use hyper::body::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use url::{Position, Url};

use crate::sdk::config::SecretText;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, read_secret};
use model::CauseKind;

/// The server that a connection goes to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    /// A name or an address. An IPv6 address is in brackets.
    pub(crate) host: Box<str>,
    pub(crate) port: u16,
    /// The name for SNI and in the certificate. `None` without TLS.
    pub(crate) tls_name: Option<Box<str>>,
}

impl Origin {
    pub(crate) fn from_url(url: &Url) -> Self {
        let host: Box<str> = url.host_str().unwrap_or_default().into();
        let tls_name = (url.scheme() == "https").then(|| host.clone());
        Self { host, port: url.port_or_known_default().unwrap_or(80), tls_name }
    }

    /// Returns a number that identifies the origin.
    pub(crate) fn id(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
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
    pub(crate) origin: Origin,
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
        let host = sensitive_value(&url[Position::BeforeHost..Position::AfterPort]);
        headers.insert(HOST, host.ok_or_else(|| local_error("the host of the url cannot be sent".into()))?);
        headers.insert(USER_AGENT, HeaderValue::from_static(concat!("failoverd/", env!("CARGO_PKG_VERSION"))));
        headers.insert(ACCEPT, HeaderValue::from_static("*/*"));
        let credentials = take_credentials(&mut url);
        let has_credentials = credentials.is_some();
        headers.extend(credentials.map(|basic| (AUTHORIZATION, basic)));
        Ok((Self { origin: Origin::from_url(&url), url, method, headers, body: Bytes::new() }, has_credentials))
    }

    /// Returns the path and the query.
    pub(crate) fn path(&self) -> &str {
        &self.url[Position::BeforePath..Position::AfterQuery]
    }

    /// Returns the value of a `content-length` header that has to be added.
    pub(crate) fn content_length(&self) -> Option<usize> {
        let has_body = !self.body.is_empty() || matches!(self.method, Method::POST | Method::PUT | Method::PATCH);
        (has_body && !self.headers.contains_key(CONTENT_LENGTH)).then_some(self.body.len())
    }

    /// Encodes the request as HTTP/1.1.
    pub(crate) fn encode(&self, keep_alive: KeepAlive) -> EncodedRequest {
        self.encode_with(self.path(), &HeaderMap::new(), keep_alive)
    }

    /// Encodes the request for a proxy that forwards it.
    pub(crate) fn encode_for_proxy(&self, proxy_headers: &HeaderMap) -> EncodedRequest {
        self.encode_with(&self.url[..Position::AfterQuery], proxy_headers, KeepAlive::No)
    }

    fn encode_with(&self, target: &str, more_headers: &HeaderMap, keep_alive: KeepAlive) -> EncodedRequest {
        let mut bytes = start_head(&self.method, target, self.headers.iter().chain(more_headers));
        if let Some(length) = self.content_length() {
            bytes.extend_from_slice(format!("content-length: {length}\r\n").as_bytes());
        }
        if keep_alive == KeepAlive::No {
            bytes.extend_from_slice(b"connection: close\r\n");
        }
        bytes.extend_from_slice(b"\r\n");
        bytes.extend_from_slice(&self.body);
        EncodedRequest { bytes: bytes.as_slice().into(), expects_no_body: self.method == Method::HEAD }
    }
}

/// Encodes a head without its final empty line.
fn start_head<'a>(
    method: &Method,
    target: &str,
    headers: impl Iterator<Item = (&'a HeaderName, &'a HeaderValue)>,
) -> Vec<u8> {
    // No injection is possible: `Url` percent-encodes the request target, and `HeaderValue` cannot hold a line break.
    let mut bytes = format!("{method} {target} HTTP/1.1\r\n").into_bytes();
    for (name, value) in headers {
        for part in [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"] {
            bytes.extend_from_slice(part);
        }
    }
    bytes
}

/// A request that is ready to send.
pub(crate) struct EncodedRequest {
    pub(crate) bytes: Box<[u8]>,
    /// True if the response has no body, whatever its headers say.
    pub(crate) expects_no_body: bool,
}

impl EncodedRequest {
    /// Encodes the request for a tunnel to `origin`. Returns `None` if its host cannot be sent.
    pub(crate) fn connect(origin: &Origin, proxy_headers: &HeaderMap) -> Option<Self> {
        let authority = format!("{}:{}", origin.host, origin.port);
        let (name, host) = (HOST, sensitive_value(&authority)?);
        let mut bytes = start_head(&Method::CONNECT, &authority, [(&name, &host)].into_iter().chain(proxy_headers));
        bytes.extend_from_slice(b"\r\n");
        Some(Self { bytes: bytes.into(), expects_no_body: true })
    }
}

/// Removes the credentials from a URL and returns them as the value of an authorization header.
pub(crate) fn take_credentials(url: &mut Url) -> Option<HeaderValue> {
    let decode = |text: &str| percent_encoding::percent_decode_str(text).collect::<Vec<u8>>();
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let value = basic_credentials(&decode(url.username()), &url.password().map(decode).unwrap_or_default());
    // Cannot fail: the URL has a host.
    let _ = url.set_username("").and_then(|()| url.set_password(None));
    value
}

/// Returns the value of an authorization header for the Basic scheme (RFC 7617).
pub(crate) fn basic_credentials(username: &[u8], password: &[u8]) -> Option<HeaderValue> {
    sensitive_value(&format!("Basic {}", STANDARD.encode([username, b":", password].concat())))
}

/// Creates a header value that debug output hides. Returns `None` if `text` has invalid characters.
pub(crate) fn sensitive_value(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Returns the error for a header value with invalid characters.
pub(crate) fn invalid_header_value(name: &HeaderName) -> ProbeError {
    ProbeError::local(CauseKind::LocalCredentials, format!("the value of the header {name} cannot be sent"))
}

/// Parses a header name in the table `key`.
pub(crate) fn parse_header_name(key: &str, name: &str) -> Result<HeaderName, ProbeBuildError> {
    HeaderName::from_bytes(name.as_bytes())
        .map_err(|_| ProbeBuildError::new(format!("{key}.{name}"), "is not the name of a header"))
}

/// Parses an HTTP URL. The error never quotes the input, which may hold a token.
pub(crate) fn parse_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text.trim()).map_err(|_| "is not a URL; write https://host/path")?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err("must begin with http:// or https://");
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

/// Configured headers, whose secret values are read for each request.
pub(crate) struct HeaderList(Vec<(HeaderName, SecretText)>);

impl HeaderList {
    /// Parses the table `key`.
    pub(crate) fn new(key: &str, headers: &BTreeMap<String, SecretText>) -> Result<Self, ProbeBuildError> {
        let headers = headers.iter().map(|(name, value)| Ok((parse_header_name(key, name)?, value.clone())));
        headers.collect::<Result<_, _>>().map(Self)
    }

    /// Sets the headers in `map`, replacing those of the same name.
    pub(crate) async fn insert_into(&self, map: &mut HeaderMap) -> Result<(), ProbeError> {
        for (name, value) in &self.0 {
            let value = sensitive_value(&read_secret(value).await?).ok_or_else(|| invalid_header_value(name))?;
            map.insert(name.clone(), value);
        }
        Ok(())
    }
}
