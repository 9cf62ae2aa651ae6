//! Uncached DNS queries to a single server, and transport for signed updates.

use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use tokio::net::TcpStream;

pub use super::dns_transport::{
    DnsTransport, RETRANSMIT_INTERVAL, build_query, exchange_framed, exchange_udp, frame, is_response_to,
};
use super::resolver::Resolver;
use crate::sdk::failure::Failure;
use crate::sdk::net::CONNECT_TIMEOUT;
use crate::sdk::traits::ParameterError;

/// A string that is not a domain name.
#[derive(Debug, thiserror::Error)]
#[error("`{text}` is not a domain name: {reason}")]
pub struct InvalidName {
    text: String,
    reason: hickory_resolver::proto::ProtoError,
}

impl From<InvalidName> for Failure {
    fn from(error: InvalidName) -> Self {
        Self::refused(error.to_string())
    }
}

impl From<InvalidName> for ParameterError {
    fn from(error: InvalidName) -> Self {
        Self::provider(error)
    }
}

/// The reason that this host's resolvers are not known.
#[derive(Debug, thiserror::Error)]
pub enum ResolvConfError {
    /// The file cannot be read or parsed.
    #[error("/etc/resolv.conf: {0}")]
    Unreadable(Box<dyn std::error::Error + Send + Sync>),
    /// The file lists no resolver.
    #[error("no resolver is configured in /etc/resolv.conf")]
    Empty,
}

/// Parses a fully qualified domain name. The search list never applies.
///
/// # Errors
/// Fails if `text` is not a domain name.
pub fn parse_name(text: &str) -> Result<Name, InvalidName> {
    let mut name = Name::from_str_relaxed(text).map_err(|reason| InvalidName { text: text.to_owned(), reason })?;
    name.set_fqdn(true);
    Ok(name)
}

/// Normalizes record data for comparison: lower case and without a trailing dot. TXT records are left unchanged.
pub fn normalize_rdata(data: &RData) -> String {
    let text = data.to_string();
    if matches!(data, RData::TXT(_)) { text } else { normalize_text(&text) }
}

/// Normalizes record data given as a string in the configuration.
pub fn normalize_text(text: &str) -> String {
    if let Ok(address) = text.trim().parse::<IpAddr>() {
        return address.to_string();
    }
    let words = text.split_whitespace().map(|word| word.strip_suffix('.').unwrap_or(word).to_ascii_lowercase());
    words.collect::<Vec<_>>().join(" ")
}

/// Returns this host's name servers in order of preference.
///
/// # Errors
/// Fails if `/etc/resolv.conf` cannot be read.
pub fn system_resolvers() -> Result<Vec<SocketAddr>, ResolvConfError> {
    Resolver::system().name_servers().map_err(|error| ResolvConfError::Unreadable(error.into()))
}

/// Queries the servers in turn and returns the first response that is not a server error.
///
/// # Errors
/// Returns the last server's error if all fail.
pub async fn query_any(
    servers: &[SocketAddr],
    name: &Name,
    record_type: RecordType,
    deadline: Instant,
) -> Result<Message, Failure> {
    let mut last_failure = Failure::retryable("there is no resolver to ask");
    for (index, server) in servers.iter().enumerate() {
        let now = Instant::now();
        let budget = (deadline.saturating_duration_since(now)) / u32::try_from(servers.len() - index).unwrap_or(1);
        match query_server(*server, name, record_type, true, now + budget).await {
            Ok(response) => match response.metadata.response_code {
                ResponseCode::NoError | ResponseCode::NXDomain => return Ok(response),
                code => last_failure = Failure::retryable(format!("{server} answered {code} for {name}")),
            },
            Err(failure) => last_failure = failure,
        }
    }
    Err(last_failure)
}

/// Queries one server over UDP, retransmitting until `deadline`, and falls back to TCP if the response is truncated.
///
/// # Errors
/// Returns a [`Failure`] that names the server. A query changes nothing.
pub async fn query_server(
    server: SocketAddr,
    name: &Name,
    record_type: RecordType,
    recursive: bool,
    deadline: Instant,
) -> Result<Message, Failure> {
    let query = build_query(name, record_type, recursive);
    let bytes = query.to_vec().map_err(|error| Failure::refused(format!("{name}: {error}")))?;
    let result = tokio::time::timeout_at(deadline.into(), exchange_udp(server, &query, &bytes)).await;
    let result = result.map_err(|_| Failure::unknown(format!("{server} did not answer in time")))?;
    let response = result.map_err(|error| Failure::unknown(format!("{server} does not answer: {error}")))?;
    let Some(response) = response else {
        let bytes = exchange_tcp(server, &bytes, deadline).await?;
        return Message::from_vec(&bytes)
            .ok()
            .filter(|response| is_response_to(&query, response))
            .ok_or_else(|| Failure::unknown(format!("{server} sent an unrelated response")));
    };
    Ok(response)
}

/// Sends a message over TCP once and reads the response.
///
/// # Errors
/// Returns `Again` if no connection was made, and `Unknown` if the message may have arrived.
pub async fn exchange_tcp(server: SocketAddr, message: &[u8], deadline: Instant) -> Result<Vec<u8>, Failure> {
    let connect_deadline = deadline.min(Instant::now() + CONNECT_TIMEOUT);
    if Instant::now() >= deadline {
        return Err(Failure::retryable(format!("{server} was not asked: no time is left")));
    }
    let mut stream = match tokio::time::timeout_at(connect_deadline.into(), TcpStream::connect(server)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return Err(Failure::retryable(format!("cannot connect to {server}: {error}"))),
        Err(_) => return Err(Failure::retryable(format!("cannot connect to {server}: no answer in time"))),
    };
    let framed = frame(message).ok_or_else(|| Failure::refused("a DNS message is longer than 64 KiB"))?;
    match tokio::time::timeout_at(deadline.into(), exchange_framed(&mut stream, &framed)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(Failure::unknown(format!("the connection to {server} broke: {error}"))),
        Err(_) => Err(Failure::unknown(format!("{server} did not answer in time"))),
    }
}

/// Parses `address`, `address:port`, `name` or `name:port`. `port` is the default.
pub fn parse_host_and_port(text: &str, port: u16) -> Option<(String, u16)> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some((address.ip().to_string(), address.port()));
    }
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some((address.to_string(), port));
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)?),
        None => (text, port),
    };
    let is_name = !host.is_empty() && !host.contains(['/', ' ', '@', '[', ']']);
    is_name.then(|| (host.to_owned(), port))
}

/// Resolves a host to its addresses with the system resolver.
///
/// # Errors
/// Returns [`Failure`] if resolution fails or times out.
pub async fn resolve_host(host: &str, port: u16, deadline: Instant) -> Result<Vec<SocketAddr>, Failure> {
    let timeout = deadline.saturating_duration_since(Instant::now());
    Resolver::system().lookup_port(host, port, timeout).await.map_err(|error| Failure::retryable(error.to_string()))
}
