//! Resolves names for probes, and attributes a failure to the target or to the local resolver.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use hickory_resolver::config::ResolverConfig;
use hickory_resolver::proto::rr::{Name, RData, RecordType};

use super::classify::ProbeError;
use super::stage::{Stage, in_stage};
use crate::sdk::config::IpFamily;
use crate::sdk::net::dns_transport::DnsTransport;
use crate::sdk::net::resolver::{ResolveError, Resolver, parse_address};
use model::CauseKind;

/// Resolves names for all probes. Cheap to share.
pub struct NameResolver(pub(crate) Arc<Resolver>);

impl std::fmt::Debug for NameResolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NameResolver").finish_non_exhaustive()
    }
}

impl NameResolver {
    /// Uses `/etc/hosts` and the servers in `/etc/resolv.conf`.
    pub fn system() -> Self {
        Self(Arc::clone(Resolver::system()))
    }

    /// Uses only the given servers and reads no files.
    pub fn with_config(config: ResolverConfig) -> Self {
        let servers = config.name_servers().iter().map(|server| {
            SocketAddr::new(server.ip, server.connections.first().map_or(53, |connection| connection.port))
        });
        Self(Arc::new(Resolver::with_servers(servers.collect(), config.search().to_vec())))
    }

    /// Resolves a host name or IP address to its addresses, alternating between IPv4 and IPv6.
    ///
    /// # Errors
    /// Returns Down (`name_not_found`) if the name has no address, and Unknown (`local_resolver`) if the resolver
    /// failed.
    pub async fn lookup(&self, host: &str) -> Result<Vec<IpAddr>, ProbeError> {
        self.lookup_in(host, None).await
    }

    /// Like [`NameResolver::lookup`], optionally for one address family.
    pub(crate) async fn lookup_in(&self, host: &str, family: Option<IpFamily>) -> Result<Vec<IpAddr>, ProbeError> {
        match parse_address(host) {
            Some(address) if family.is_none_or(|family| family.contains(address)) => Ok(vec![address]),
            _ => in_stage(Stage::Resolver, Box::pin(self.lookup_name(host, family))).await,
        }
    }

    async fn lookup_name(&self, host: &str, family: Option<IpFamily>) -> Result<Vec<IpAddr>, ProbeError> {
        match (self.0.lookup_cached(host, family).await, family) {
            // Clients of the other family are not affected, unless the name has no address at all.
            (Err(ResolveError::NotFound(_)), Some(family)) => {
                self.0.lookup_cached(host, None).await?;
                let detail = format!("the host has no {family} address; add one, or remove `ip_family`");
                Err(ProbeError::local(CauseKind::NameNotFound, detail))
            }
            (result, _) => Ok(result?),
        }
    }

    /// Like [`NameResolver::lookup`], with a port.
    pub async fn lookup_port(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, ProbeError> {
        self.lookup_port_in(host, port, None).await
    }

    /// Like [`NameResolver::lookup_port`], optionally for one address family.
    pub(crate) async fn lookup_port_in(
        &self,
        host: &str,
        port: u16,
        family: Option<IpFamily>,
    ) -> Result<Vec<SocketAddr>, ProbeError> {
        Ok(self.lookup_in(host, family).await?.into_iter().map(|address| SocketAddr::new(address, port)).collect())
    }

    /// Returns the CNAME target of a fully qualified name, if it can be resolved.
    pub async fn lookup_cname(&self, name: &str) -> Option<String> {
        let mut name = Name::from_str_relaxed(name).ok()?;
        name.set_fqdn(true);
        let reply = in_stage(Stage::Resolver, self.0.query(&name, RecordType::CNAME, DnsTransport::Udp)).await.ok()?;
        reply.message.answers.iter().find_map(|record| match &record.data {
            RData::CNAME(target) => Some(target.0.to_string()),
            _ => None,
        })
    }
}

impl From<ResolveError> for ProbeError {
    fn from(error: ResolveError) -> Self {
        match error {
            ResolveError::NotFound(_) => Self::target(CauseKind::NameNotFound, error.to_string()),
            _ => Self::local(CauseKind::LocalResolver, error.to_string()),
        }
    }
}
