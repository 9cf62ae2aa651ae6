//! The ICMP probe: sends an echo request to each address of a host, and the first reply counts.
//!
//! Each attempt opens and closes its own socket, so an abandoned attempt leaves nothing behind and a permission change
//! takes effect immediately.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::IcmpProbe;
use super::echo::{EchoError, echo};
use crate::sdk::config::IpFamily;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{LOCAL, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::classify_connect;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeObservation};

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
pub(crate) struct Icmp {
    host: String,
    family: Option<IpFamily>,
    source: Option<IpAddr>,
    resolver: Arc<NameResolver>,
}

impl Icmp {
    /// Validates the host and builds the probe.
    ///
    /// # Errors
    /// Fails if the host is not a name or an address.
    pub(crate) fn new(config: &IcmpProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        if config.host.is_empty() || config.host.contains(|c: char| c.is_whitespace() || c == '/') {
            return Err(ProbeBuildError::new("host", format!("`{}` is not a name or an address", config.host)));
        }
        let source = config.source_address;
        let source_family = source.map(|source| if source.is_ipv4() { IpFamily::Ipv4 } else { IpFamily::Ipv6 });
        if config.ip_family.zip(source_family).is_some_and(|(family, source)| family != source) {
            return Err(ProbeBuildError::new("source_address", "is not of the family in `ip_family`"));
        }
        let family = config.ip_family.or(source_family);
        Ok(Self { host: config.host.clone(), family, source, resolver: Arc::clone(&context.clients.names) })
    }

    async fn ping(&self) -> Result<Duration, ProbeError> {
        let addresses = self.resolver.lookup_in(&self.host, self.family).await?;
        let started = Instant::now();
        let mut echoes: FuturesUnordered<_> =
            addresses.into_iter().map(|address| ping_address(address, self.source)).collect();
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

impl Prober for Icmp {
    async fn attempt(&self) -> ProbeObservation {
        match self.ping().await {
            Ok(latency) => ProbeObservation::up(latency),
            Err(probe_error) => probe_error.into(),
        }
    }
}

async fn ping_address(address: IpAddr, source: Option<IpAddr>) -> Result<(), ProbeError> {
    echo(address, source).await.map_err(|error| match error {
        EchoError::Socket(error) => socket_error(&error),
        // The port is needed only for the route lookup.
        EchoError::Send(error) => match classify_connect(SocketAddr::new(address, 7), &error) {
            error if error.ours || error.kind == CauseKind::Unreachable => error,
            error => ProbeError::local(CauseKind::LocalResource, error.detail),
        },
        EchoError::Unreachable(reason) => {
            ProbeError::target(CauseKind::Unreachable, format!("{address}: the network reports: {reason}"))
        }
    })
}

/// Classifies a failure to open the socket, which is always local.
fn socket_error(error: &io::Error) -> ProbeError {
    if error.kind() == io::ErrorKind::PermissionDenied {
        return ProbeError::local(
            CauseKind::LocalPermission,
            "failoverd may not open an ICMP socket: add one of its groups to the sysctl net.ipv4.ping_group_range, \
             or give it CAP_NET_RAW (systemd: AmbientCapabilities=CAP_NET_RAW)",
        );
    }
    ProbeError::local(CauseKind::LocalResource, format!("no ICMP socket: {error}"))
}

#[cfg(test)]
mod tests;
