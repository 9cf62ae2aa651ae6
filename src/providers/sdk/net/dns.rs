//! Uncached DNS queries to a single server, and transport for signed updates.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use hickory_resolver::proto::op::{Edns, Message, MessageType, Query};
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use crate::sdk::clients::CONNECT_TIMEOUT;
use crate::sdk::failure::Failure;
use crate::sdk::traits::ParameterError;

/// Interval after which an unanswered query is sent again.
pub const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(400);

/// The advertised UDP payload size, which avoids fragmentation on all networks (DNS flag day 2020).
const MAX_UDP_PAYLOAD: u16 = 1232;

/// Maximum number of system resolvers that are queried.
const MAX_RESOLVERS: usize = 4;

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

/// Returns this host's resolvers. The file is read on every call, since it is small and changes with the network.
///
/// # Errors
/// Fails if `/etc/resolv.conf` cannot be read or lists no resolver.
pub fn system_resolvers() -> Result<Vec<SocketAddr>, ResolvConfError> {
    let (config, _) =
        hickory_resolver::system_conf::read_system_conf().map_err(|error| ResolvConfError::Unreadable(error.into()))?;
    let servers: Vec<SocketAddr> = config
        .name_servers()
        .iter()
        .take(MAX_RESOLVERS)
        .map(|server| (server.ip, server.connections.first().map_or(53, |connection| connection.port)).into())
        .collect();
    if servers.is_empty() { Err(ResolvConfError::Empty) } else { Ok(servers) }
}

/// Builds a query for the records of `name`.
pub fn build_query(name: &Name, record_type: RecordType, recursive: bool) -> Message {
    let mut query = Message::query();
    query.metadata.recursion_desired = recursive;
    query.add_query(Query::query(name.clone(), record_type));
    let mut edns = Edns::new();
    edns.set_max_payload(MAX_UDP_PAYLOAD).set_version(0);
    query.set_edns(edns);
    query
}

/// Queries the servers in turn and returns the first response.
///
/// # Errors
/// Returns the last server's error if none responds.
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
            Ok(response) => return Ok(response),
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
            .ok_or_else(|| Failure::unknown(format!("{server} answered something else")));
    };
    Ok(response)
}

/// Queries one server over UDP and retransmits until it responds, so the caller must apply a timeout. Returns `None` if
/// the response is truncated.
///
/// # Errors
/// Returns socket errors, including ICMP "port unreachable".
pub async fn exchange_udp(server: SocketAddr, query: &Message, bytes: &[u8]) -> io::Result<Option<Message>> {
    let local_address: SocketAddr = if server.is_ipv4() { ([0; 4], 0).into() } else { ([0u16; 8], 0).into() };
    let socket = UdpSocket::bind(local_address).await?;
    // Connect the socket so that it receives only this server's datagrams and reports ICMP "port unreachable" as an
    // error.
    socket.connect(server).await?;
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        socket.send(bytes).await?;
        let retransmit = tokio::time::sleep(RETRANSMIT_INTERVAL);
        tokio::pin!(retransmit);
        loop {
            let length = tokio::select! {
                received = socket.recv(&mut buffer) => received?,
                () = &mut retransmit => break,
            };
            match Message::from_vec(&buffer[..length]) {
                Ok(response) if is_response_to(query, &response) => {
                    return Ok(if response.metadata.truncation { None } else { Some(response) });
                }
                // Ignore late or forged responses that do not match the query.
                Ok(_) | Err(_) => {}
            }
        }
    }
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

/// Adds the length prefix for TCP (RFC 7766, section 8). Returns `None` if the message exceeds 64 KiB.
pub fn frame(message: &[u8]) -> Option<Vec<u8>> {
    let length = u16::try_from(message.len()).ok()?;
    Some([&length.to_be_bytes(), message].concat())
}

/// Sends a message produced by [`frame`] and reads the response. The caller must apply a timeout.
///
/// # Errors
/// Returns the I/O error if the stream breaks.
pub async fn exchange_framed(stream: &mut TcpStream, framed: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(framed).await?;
    let length = stream.read_u16().await?;
    let mut buffer = vec![0; usize::from(length)];
    stream.read_exact(&mut buffer).await?;
    Ok(buffer)
}

/// Returns true if `response` matches `query` (RFC 5452, section 9.1).
pub fn is_response_to(query: &Message, response: &Message) -> bool {
    response.metadata.id == query.metadata.id
        && response.metadata.message_type == MessageType::Response
        // A server that cannot parse the question may omit it.
        && (response.queries.is_empty() || response.queries == query.queries)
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
    let resolved = tokio::time::timeout_at(deadline.into(), tokio::net::lookup_host((host, port))).await;
    match resolved {
        Ok(Ok(resolved)) => Ok(resolved.collect()),
        Ok(Err(error)) => Err(Failure::retryable(format!("the address of {host} is not known: {error}"))),
        Err(_) => Err(Failure::retryable(format!("the address of {host} was not told in time"))),
    }
}
