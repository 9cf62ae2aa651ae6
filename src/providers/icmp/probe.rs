//! The ICMP probe: sends an echo request to each address of a host, and the first reply counts.
//!
//! Each attempt opens and closes its own socket, so an abandoned attempt leaves nothing behind and a permission change
//! takes effect immediately.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use surge_ping::{Client, Config, ICMP, IcmpPacket, PingIdentifier, PingSequence, SurgeError};

use super::IcmpProbe;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{LOCAL, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::classify_connect;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Probe};
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration, Observation};

/// The echo payload, the same size as that of ping(8).
const PAYLOAD: [u8; 56] = *b"failoverd probes this host with one echo for each look..";

/// Longer than any probe's timeout, so that the caller's deadline is the one that applies.
const NO_DEADLINE: Duration = Duration::from_secs(24 * 3600);

/// Maximum number of echo requests per address. An informational reply, such as a redirect, causes another request.
const MAX_ECHOES: usize = 4;

const ICMP_CAUSES: &[CauseRow] = &[
    down(CauseKind::Timeout, "the host did not answer within `timeout`"),
    down(
        CauseKind::Unreachable,
        "the network reported the host as unreachable, or the packet's time to live ran out (routing loop)",
    ),
    down(CauseKind::NameNotFound, "the host name does not exist (NXDOMAIN) or has no address"),
    unknown(CauseKind::LocalPermission, "failoverd may not open an ICMP socket"),
];

impl ProbeParameters for IcmpProbe {
    const ABOUT: &'static str = "Pings a host.";
    const CAUSES: &'static [&'static [CauseRow]] = &[ICMP_CAUSES, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(path, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Icmp::new(self, context)?))
    }
}

/// See [`IcmpProbe`].
pub struct Icmp {
    host: String,
    resolver: Arc<NameResolver>,
}

impl Icmp {
    /// Validates the host and builds the probe.
    ///
    /// # Errors
    /// Fails if the host is not a name or an address.
    pub fn new(config: &IcmpProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        if config.host.is_empty() || config.host.contains(|c: char| c.is_whitespace() || c == '/') {
            return Err(ProbeBuildError::new("host", format!("`{}` is not a name or an address", config.host)));
        }
        Ok(Self { host: config.host.clone(), resolver: Arc::clone(&context.clients.names) })
    }

    async fn ping(&self) -> Result<Duration, ProbeError> {
        let addresses = self.resolver.lookup(&self.host).await?;
        let started = Instant::now();
        let mut echoes: FuturesUnordered<_> = addresses.into_iter().map(echo).collect();
        let mut probe_error: Option<ProbeError> = None;
        while let Some(result) = in_stage(Stage::Answer, echoes.next()).await {
            match result {
                Ok(()) => return Ok(started.elapsed()),
                // Prefer a target error to a local error for another address.
                Err(other) => {
                    probe_error = Some(probe_error.filter(|previous| !previous.ours || other.ours).unwrap_or(other))
                }
            }
        }
        Err(probe_error.unwrap_or_else(|| ProbeError::target(CauseKind::NameNotFound, "the name has no address")))
    }
}

impl Probe for Icmp {
    async fn attempt(&self) -> Observation {
        match self.ping().await {
            Ok(latency) => Observation::up(latency),
            Err(probe_error) => probe_error.into(),
        }
    }
}

async fn echo(address: IpAddr) -> Result<(), ProbeError> {
    let kind = if address.is_ipv4() { ICMP::V4 } else { ICMP::V6 };
    let client = Client::new(&Config::builder().kind(kind).build()).map_err(|error| socket_error(&error))?;
    for _ in 0..MAX_ECHOES {
        let (identifier, sequence) = next_echo_id();
        let mut pinger = client.pinger(address, identifier).await;
        pinger.timeout(NO_DEADLINE);
        let (packet, _) = pinger.ping(sequence, &PAYLOAD).await.map_err(|error| send_error(address, &error))?;
        match classify_reply(&packet) {
            ReplyKind::EchoReply => return Ok(()),
            ReplyKind::Unreachable(reason) => {
                return Err(ProbeError::target(
                    CauseKind::Unreachable,
                    format!("{address}: the network says: {reason}"),
                ));
            }
            ReplyKind::Other => {}
        }
    }
    Err(ProbeError::target(CauseKind::Unreachable, format!("{address}: redirects, and no answer")))
}

/// Returns a new identifier and sequence number. A raw socket receives every reply to the host, so the identifier
/// distinguishes processes.
fn next_echo_id() -> (PingIdentifier, PingSequence) {
    static COUNT: AtomicU16 = AtomicU16::new(0);
    let process = u16::try_from(std::process::id() & 0xffff).unwrap_or_default();
    (PingIdentifier(process), PingSequence(COUNT.fetch_add(1, Ordering::Relaxed)))
}

/// The meaning of a packet received for an echo request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplyKind {
    EchoReply,
    Unreachable(&'static str),
    Other,
}

fn classify_reply(packet: &IcmpPacket) -> ReplyKind {
    match packet {
        IcmpPacket::V4(packet) => classify_v4(packet.get_icmp_type().0),
        IcmpPacket::V6(packet) => classify_v6(packet.get_icmpv6_type().0),
    }
}

/// Classifies an ICMPv4 type (RFC 792).
fn classify_v4(kind: u8) -> ReplyKind {
    match kind {
        0 => ReplyKind::EchoReply,
        3 => ReplyKind::Unreachable("destination unreachable"),
        11 => ReplyKind::Unreachable("time to live exceeded"),
        _ => ReplyKind::Other,
    }
}

/// Classifies an ICMPv6 type (RFC 4443).
fn classify_v6(kind: u8) -> ReplyKind {
    match kind {
        129 => ReplyKind::EchoReply,
        1 => ReplyKind::Unreachable("destination unreachable"),
        3 => ReplyKind::Unreachable("hop limit exceeded"),
        _ => ReplyKind::Other,
    }
}

/// Classifies a failure to open the socket, which is always local.
fn socket_error(error: &io::Error) -> ProbeError {
    if error.kind() == io::ErrorKind::PermissionDenied {
        return ProbeError::local(
            CauseKind::LocalPermission,
            "we may not open an ICMP socket: let the sysctl net.ipv4.ping_group_range hold a group of failoverd's, or \
             give it CAP_NET_RAW (systemd: AmbientCapabilities=CAP_NET_RAW)",
        );
    }
    ProbeError::local(CauseKind::LocalResource, format!("no ICMP socket: {error}"))
}

fn send_error(address: IpAddr, error: &SurgeError) -> ProbeError {
    match error {
        // The port is needed only for the route lookup.
        SurgeError::IOError(error) => classify_connect(SocketAddr::new(address, 7), error),
        other => ProbeError::local(CauseKind::LocalResource, format!("{address}: the echo was not sent: {other}")),
    }
}

#[cfg(test)]
mod tests;
