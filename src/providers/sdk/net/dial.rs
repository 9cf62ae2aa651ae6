//! Connects over TCP to a host with several addresses by racing them.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::net::TcpStream;

/// Delay before the next address is tried (RFC 8305, section 5). After the last address the first is tried again,
/// because Linux retransmits a lost SYN only after 1 s (RFC 6298), which is the whole timeout of many probes.
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to the first of `addresses` that accepts.
///
/// # Errors
/// Returns the error of each address in order of occurrence. The list is empty if there are no addresses.
pub async fn race(addresses: &[SocketAddr]) -> Result<TcpStream, Vec<(SocketAddr, io::Error)>> {
    let Some((first, others)) = addresses.split_first() else { return Err(Vec::new()) };
    let (mut errors, mut running) = (Vec::new(), FuturesUnordered::new());
    // Fast path: the first address almost always connects at once. This matters with thousands of probes.
    let mut attempt = Box::pin(connect(*first));
    match tokio::time::timeout(CONNECTION_ATTEMPT_DELAY, &mut attempt).await {
        Ok((_, Ok(stream))) => return Ok(stream),
        Ok((address, Err(error))) => errors.push((address, error)),
        Err(_) => running.push(attempt),
    }
    let mut candidates = others.iter().chain([first]).copied().enumerate();
    loop {
        // Do not hedge an address that has already refused the connection.
        let next = candidates.next().filter(|(index, _)| *index < others.len() || !running.is_empty());
        if let Some((_, address)) = next {
            running.push(Box::pin(connect(address)));
        }
        let has_more = next.is_some();
        loop {
            let outcome = if has_more {
                tokio::select! {
                    finished = running.next() => finished,
                    () = tokio::time::sleep(CONNECTION_ATTEMPT_DELAY) => break,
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
    let connected = TcpStream::connect(address).await;
    if let Ok(stream) = &connected {
        let _ = stream.set_nodelay(true);
    }
    (address, connected)
}

/// Connects to `host:port` within `timeout`, using the system resolver.
///
/// # Errors
/// Returns the error of the last address, or a timeout.
pub async fn dial(host: &str, port: u16, timeout: Duration) -> io::Result<TcpStream> {
    let attempt = async {
        let addresses: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await?.collect();
        race(&addresses).await.map_err(|mut errors| match errors.pop() {
            Some((address, error)) => io::Error::new(error.kind(), format!("{address}: {error}")),
            None => io::Error::new(io::ErrorKind::NotFound, "the name has no address"),
        })
    };
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "no address of it answers in time");
    tokio::time::timeout(timeout, attempt).await.map_err(timed_out)?
}
