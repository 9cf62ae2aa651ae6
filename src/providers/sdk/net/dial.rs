//! Connects over TCP to a host with several addresses by racing them.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use hyper::Uri;
use hyper_util::rt::TokioIo;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_util::either::Either;

use super::CONNECT_TIMEOUT;
use super::resolver::{LOOKUP_TIMEOUT, ResolveError, Resolver};
use crate::sdk::prober::distance;
use crate::sdk::prober::stage::{Stage, in_stage};

/// Delay before the next address is tried (RFC 8305, section 5). After the last address the first is tried again,
/// because Linux retransmits a lost SYN only after 1 s (RFC 6298), which is the whole timeout of many probes.
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Time within which all addresses after the first are tried. With many addresses it shortens the delay between them,
/// so that silent ones do not use up the caller's timeout.
const ALL_ATTEMPTS_WITHIN: Duration = Duration::from_millis(500);

/// Limits the second attempts at an address. When hundreds of connections hang at once, no lost SYN is the cause, and
/// twice the sockets would only slow the process down.
static REPEATS: Semaphore = Semaphore::const_new(256);

/// Connects to the first of `addresses` that accepts.
///
/// # Errors
/// Returns the error of each address in order of occurrence. The list is empty if there are no addresses.
pub async fn race(addresses: &[SocketAddr]) -> Result<TcpStream, Vec<(SocketAddr, io::Error)>> {
    let stream = race_with_nagle(addresses).await?;
    let _best_effort = stream.set_nodelay(true);
    Ok(stream)
}

/// Like [`race`], without the system call for `TCP_NODELAY`, which a client that writes once per response does not need.
pub(crate) async fn race_with_nagle(addresses: &[SocketAddr]) -> Result<TcpStream, Vec<(SocketAddr, io::Error)>> {
    race_with_delay(addresses, CONNECTION_ATTEMPT_DELAY).await
}

/// Tries the next address when one has failed, or has been silent for `attempt_delay`.
pub(crate) async fn race_with_delay(
    addresses: &[SocketAddr],
    attempt_delay: Duration,
) -> Result<TcpStream, Vec<(SocketAddr, io::Error)>> {
    let Some((first, others)) = addresses.split_first() else { return Err(Vec::new()) };
    // Fast path without allocations: the first address almost always connects at once.
    let mut attempt = std::pin::pin!(connect(*first));
    let mut errors = match tokio::time::timeout(attempt_delay, &mut attempt).await {
        Ok((_, Ok(stream))) => return Ok(stream),
        Ok((address, Err(error))) => vec![(address, error)],
        Err(_) => Vec::new(),
    };
    let mut running: FuturesUnordered<_> = errors.is_empty().then_some(Either::Left(attempt)).into_iter().collect();
    let delay = attempt_delay.min(ALL_ATTEMPTS_WITHIN / u32::try_from(others.len()).unwrap_or(1).max(1));
    let repeat = REPEATS.try_acquire();
    let mut candidates = others.iter().chain(repeat.is_ok().then_some(first)).copied().enumerate();
    loop {
        // Do not hedge an address that has already refused the connection.
        let next = candidates.next().filter(|(index, _)| *index < others.len() || !running.is_empty());
        if let Some((_, address)) = next {
            running.push(Either::Right(connect(address)));
        }
        let has_more = next.is_some();
        loop {
            let outcome = if has_more {
                tokio::select! {
                    finished = running.next() => finished,
                    () = tokio::time::sleep(delay) => break,
                }
            } else {
                running.next().await
            };
            match outcome {
                Some((_, Ok(stream))) => return Ok(stream),
                Some((address, Err(error))) => {
                    errors.push((address, error));
                    if has_more {
                        break;
                    }
                }
                None => return Err(errors),
            }
        }
    }
}

async fn connect(address: SocketAddr) -> (SocketAddr, io::Result<TcpStream>) {
    let connecting = async {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let socket = socket_with(family, SocketType::STREAM, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC, None)?;
        match rustix::net::connect(&socket, &address) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(errno) => return Err(io::Error::from(errno)),
        }
        let stream = TcpStream::from_std(socket.into())?;
        // `TcpStream::connect` asks for the socket's error every time. epoll already shows whether there is one.
        if stream.ready(Interest::WRITABLE).await?.is_write_closed() {
            return Err(stream.take_error()?.unwrap_or_else(|| io::ErrorKind::ConnectionReset.into()));
        }
        Ok(stream)
    };
    (address, connecting.await)
}

/// Resolves `host` and connects to it within `timeout`. The lookup has a time limit of its own.
///
/// # Errors
/// Returns an error that wraps the [`ResolveError`] or the error of one address, or a timeout.
pub async fn dial(host: &str, port: u16, timeout: Duration) -> io::Result<TcpStream> {
    let addresses = in_stage(Stage::Resolver, Resolver::system().lookup_port(host, port, LOOKUP_TIMEOUT)).await?;
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "none of its addresses answers in time");
    let connected = tokio::time::timeout(timeout, race(&addresses)).await.map_err(timed_out)?;
    distance::record_answer();
    connected.inspect(enable_keepalive).map_err(|errors| {
        // A refusal says more than a missing route for the other address family.
        let is_local = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::NetworkUnreachable | io::ErrorKind::AddrNotAvailable)
        };
        match errors.into_iter().min_by_key(|(_, error)| is_local(error)) {
            Some((address, source)) => io::Error::new(source.kind(), AddressError { address, source }),
            None => ResolveError::NotFound(host.to_owned()).into(),
        }
    })
}

/// A connection is tested after this much silence, and again at this interval. Linux would wait for two hours.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

fn enable_keepalive(stream: &TcpStream) {
    let _best_effort = sockopt::set_tcp_keepidle(stream, KEEPALIVE_INTERVAL)
        .and(sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL))
        .and(sockopt::set_socket_keepalive(stream, true));
}

/// A failed connection to one address.
#[derive(Debug, thiserror::Error)]
#[error("{address}: {source}")]
struct AddressError {
    address: SocketAddr,
    source: io::Error,
}

/// Makes HTTP client libraries use our resolver: as a connector for hyper and tonic, and as a resolver for reqwest.
#[derive(Clone, Copy, Debug)]
pub struct Connector;

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        Box::pin(async move { dial(uri.host().unwrap_or_default(), port, CONNECT_TIMEOUT).await.map(TokioIo::new) })
    }
}

impl reqwest::dns::Resolve for Connector {
    fn resolve(&self, name: reqwest::dns::Name) -> reqwest::dns::Resolving {
        Box::pin(async move {
            let addresses = Resolver::system().lookup_port(name.as_str(), 0, LOOKUP_TIMEOUT).await?;
            Ok(Box::new(addresses.into_iter()) as reqwest::dns::Addrs)
        })
    }
}
