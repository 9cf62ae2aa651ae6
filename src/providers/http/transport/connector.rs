//! Opens connections for HTTP requests.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use rustls::ClientConfig;

use super::connection::Connection;
use super::request::Origin;
use crate::sdk::config::IpFamily;
use crate::sdk::net::dial::race_with_nagle;
use crate::sdk::prober::ProbeContext;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::classify_race;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage, record_connection};
use model::CauseKind;

/// Opens connections.
pub(crate) struct Connector {
    resolver: Arc<NameResolver>,
    /// `None` if no request can need TLS, so that no certificates are loaded.
    tls: Option<Arc<ClientConfig>>,
    family: Option<IpFamily>,
}

impl Connector {
    pub(crate) fn new(context: &ProbeContext, tls: Option<Arc<ClientConfig>>, family: Option<IpFamily>) -> Self {
        Self { resolver: Arc::clone(&context.clients.names), tls, family }
    }

    /// Opens a connection. Name resolution does not count towards the target's latency, so `started` is set to its end.
    pub(crate) async fn connect(&self, origin: &Origin, started: &mut Instant) -> Result<Connection, ProbeError> {
        if let (Ok(address), None) = (origin.host.parse::<IpAddr>(), self.family) {
            return self.connect_to(origin, &[SocketAddr::new(address, origin.port)]).await;
        }
        // Boxed because it is large, and would otherwise enlarge the attempts that resolve nothing.
        let addresses = Box::pin(self.resolve(origin)).await?;
        *started = Instant::now();
        self.connect_to(origin, &addresses).await
    }

    /// Resolves all addresses of the host.
    pub(crate) async fn resolve(&self, origin: &Origin) -> Result<Vec<SocketAddr>, ProbeError> {
        self.resolver.lookup_port_in(&origin.host, origin.port, self.family).await
    }

    /// Opens a connection to one of `addresses`.
    pub(crate) async fn connect_to(&self, origin: &Origin, addresses: &[SocketAddr]) -> Result<Connection, ProbeError> {
        let socket =
            in_stage(Stage::Connect, race_with_nagle(addresses)).await.map_err(|errors| classify_race(&errors))?;
        record_connection();
        self.secure(origin, Connection::new(socket)).await
    }

    /// Starts TLS on a connection if the origin uses it.
    pub(crate) async fn secure(&self, origin: &Origin, connection: Connection) -> Result<Connection, ProbeError> {
        match (&origin.tls_name, &self.tls) {
            (None, _) => Ok(connection),
            (Some(name), Some(config)) => connection.start_tls(config, name).await,
            (Some(_), None) => Err(ProbeError::local(CauseKind::LocalSettings, "the probe has no TLS settings")),
        }
    }
}
