//! The TCP probe: Up if the connection is accepted and its steps succeed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;

use super::TcpProbe;
use super::dialogue::Dialogue;
use crate::sdk::config::IpFamily;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down};
use crate::sdk::prober::all_addresses::probe_all_addresses;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::dial_any;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::tls::{blame_missing_certificate, negotiate, server_name};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeObservation};

const TCP_CAUSES: &[CauseRow] = &[
    down(CauseKind::WrongAnswer, "the server closed the connection, and no line matched a step's `expect`"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
];

impl ProbeParameters for TcpProbe {
    const ABOUT: &'static str = "Opens a TCP connection, and can send and expect data.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CONNECTION, TCP_CAUSES, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(path, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Tcp::new(self, context)?))
    }
}

/// See [`TcpProbe`].
pub(crate) struct Tcp {
    host: String,
    port: u16,
    resolver: Arc<NameResolver>,
    /// The attempt's timeout, if each address is probed separately.
    every_address: Option<Duration>,
    family: Option<IpFamily>,
    /// `None` if the probe only connects.
    session: Option<Box<Session>>,
}

/// The exchange on an established connection.
struct Session {
    dialogue: Dialogue,
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

impl Session {
    fn new(config: &TcpProbe, host: &str, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let mut tls = None;
        if config.uses_tls() {
            let name = config.server_name.as_deref().unwrap_or(host);
            let invalid = || ProbeBuildError::new("server_name", format!("`{name}` is not a server name"));
            tls = Some((config.tls_options().client_config(context)?, server_name(name).ok_or_else(invalid)?));
        }
        Ok(Self { dialogue: Dialogue::new(&config.steps, config.tls)?, tls })
    }

    async fn run(&self, mut stream: TcpStream) -> Result<(), ProbeError> {
        self.dialogue.run_plain(&mut stream).await?;
        let Some((config, name)) = &self.tls else { return Ok(()) };
        let (mut stream, lacks_certificate) = negotiate(config, name.clone(), stream).await?;
        let result = self.dialogue.run_encrypted(&mut stream).await;
        if lacks_certificate { result.map_err(blame_missing_certificate) } else { result }
    }
}

impl Tcp {
    /// Validates the address and builds the probe.
    ///
    /// # Errors
    /// Fails if the address is not `host:port`.
    pub(crate) fn new(config: &TcpProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let (host, port) = split_host_port(&config.address).ok_or_else(|| {
            ProbeBuildError::new(
                "address",
                format!("`{}` is not host:port, for example db.example:5432", config.address),
            )
        })?;
        let every_address = config.every_address.then_some(context.timeout);
        let has_session = config.tls || !config.steps.is_empty();
        let session = has_session.then(|| Session::new(config, &host, context).map(Box::new)).transpose()?;
        let resolver = Arc::clone(&context.clients.names);
        Ok(Self { host, port, resolver, every_address, family: config.ip_family, session })
    }

    /// Checks the first of `addresses` that accepts, and returns the latency.
    async fn check(&self, addresses: &[SocketAddr]) -> Result<Duration, ProbeError> {
        let started = Instant::now();
        let stream = in_stage(Stage::Connect, dial_any(addresses)).await?;
        if let Some(session) = &self.session {
            Box::pin(session.run(stream)).await?;
        }
        Ok(started.elapsed())
    }
}

impl Prober for Tcp {
    async fn attempt(&self) -> ProbeObservation {
        let addresses = match self.resolver.lookup_port_in(&self.host, self.port, self.family).await {
            Ok(addresses) => addresses,
            Err(error) => return error.into(),
        };
        match self.every_address {
            Some(timeout) => {
                let check = |address| async move { self.check(&[address]).await };
                Box::pin(probe_all_addresses(&addresses, timeout, check)).await
            }
            None => self.check(&addresses).await.map_or_else(ProbeObservation::from, ProbeObservation::up),
        }
    }

    fn is_light(&self) -> bool {
        self.session.is_none()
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
