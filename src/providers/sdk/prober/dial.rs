//! Opens TCP connections for probes and attributes connection failures.

use std::io;
use std::net::{SocketAddr, UdpSocket};

use tokio::net::TcpStream;

use super::classify::{ProbeError, classify_io};
use super::resolver::NameResolver;
use super::stage::{Stage, in_stage};
use crate::sdk::net::dial::race;
use model::CauseKind;

/// Connects to the first address of `host:port` that accepts.
///
/// # Errors
/// Returns a target error if at least one address produced one, otherwise a local error.
pub async fn dial(names: &NameResolver, host: &str, port: u16) -> Result<TcpStream, ProbeError> {
    let addresses = names.lookup_port(host, port).await?;
    in_stage(Stage::Connect, dial_any(&addresses)).await
}

/// Like [`dial`], for addresses that are already resolved.
pub(crate) async fn dial_any(addresses: &[SocketAddr]) -> Result<TcpStream, ProbeError> {
    race(addresses).await.map_err(|errors| classify_race(&errors))
}

/// Returns the most telling of the errors of a host's addresses.
pub(crate) fn classify_race(errors: &[(SocketAddr, io::Error)]) -> ProbeError {
    let probe_errors = errors.iter().map(|(address, error)| classify_connect(*address, error));
    probe_errors.reduce(prefer_target_error).unwrap_or_else(no_address)
}

fn no_address() -> ProbeError {
    ProbeError::target(CauseKind::NameNotFound, "the name has no address")
}

/// Prefers a target error: it says more than a missing local route to another address.
fn prefer_target_error(a: ProbeError, b: ProbeError) -> ProbeError {
    if a.ours && !b.ours { b } else { a }
}

/// Classifies a failed connection to `address`.
pub fn classify_connect(address: SocketAddr, error: &io::Error) -> ProbeError {
    let mut probe_error = classify_io(error);
    if probe_error.is_network_unreachable() && has_route(address) {
        probe_error = ProbeError::target(CauseKind::Unreachable, probe_error.detail);
    }
    probe_error.detail = format!("{address}: {}", probe_error.detail);
    probe_error
}

/// Returns true if the local routing table has a route to `address`. Connecting a UDP socket looks up the route without
/// sending anything, which distinguishes a local "network unreachable" from a router's ICMP.
pub fn has_route(address: SocketAddr) -> bool {
    let local_address: SocketAddr = if address.is_ipv4() { ([0; 4], 0).into() } else { ([0u16; 8], 0).into() };
    UdpSocket::bind(local_address).and_then(|socket| socket.connect(address)).is_ok()
}
