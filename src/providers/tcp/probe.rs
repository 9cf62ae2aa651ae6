//! The TCP probe: Up if the connection is accepted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::TcpProbe;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONNECTION, LOCAL};
use crate::sdk::prober::all_addresses::probe_all_addresses;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::{dial, dial_any};
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Probe};
use crate::{CauseRow, ProbeParameters};
use kernel::model::{HumanDuration, Observation};

impl ProbeParameters for TcpProbe {
    const ABOUT: &'static str = "Opens a TCP connection.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CONNECTION, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(path, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Tcp::new(self, context)?))
    }
}

/// See [`TcpProbe`].
pub struct Tcp {
    host: String,
    port: u16,
    resolver: Arc<NameResolver>,
    /// The attempt's timeout, if each address is probed separately.
    every_address: Option<Duration>,
}

impl Tcp {
    /// Validates the address and builds the probe.
    ///
    /// # Errors
    /// Fails if the address is not `host:port`.
    pub fn new(config: &TcpProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let (host, port) = split_host_port(&config.address).ok_or_else(|| {
            ProbeBuildError::new(
                "address",
                format!("`{}` is not host:port, for example db.example:5432", config.address),
            )
        })?;
        let every_address = config.every_address.then_some(context.timeout);
        Ok(Self { host, port, resolver: Arc::clone(&context.clients.names), every_address })
    }
}

impl Tcp {
    async fn probe_every_address(&self, timeout: Duration) -> Result<Observation, ProbeError> {
        let addresses = self.resolver.lookup_port(&self.host, self.port).await?;
        let check = |address| async move {
            let started = Instant::now();
            in_stage(Stage::Connect, dial_any(&[address])).await.map(|_| started.elapsed())
        };
        Ok(probe_all_addresses(&addresses, timeout, check).await)
    }
}

impl Probe for Tcp {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        let result = match self.every_address {
            Some(timeout) => Box::pin(self.probe_every_address(timeout)).await,
            None => dial(&self.resolver, &self.host, self.port).await.map(|_| Observation::up(started.elapsed())),
        };
        result.unwrap_or_else(Observation::from)
    }

    fn is_light(&self) -> bool {
        true
    }
}

/// Parses `host:port`, `192.0.2.1:80` or `[2001:db8::1]:80`.
pub(crate) fn split_host_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let port: u16 = port.parse().ok().filter(|port| *port != 0)?;
    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let host = bracketed.unwrap_or(host);
    // In an IPv6 address without brackets, the last group would be mistaken for the port.
    let ambiguous = bracketed.is_none() && host.contains(':');
    (!host.is_empty() && !ambiguous && !host.contains(char::is_whitespace)).then(|| (host.to_owned(), port))
}

#[cfg(test)]
mod tests;
