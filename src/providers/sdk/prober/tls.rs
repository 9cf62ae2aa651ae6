//! The TLS handshake that all probes share.

use std::net::IpAddr;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::classify::{ProbeError, classify_io};
use super::stage::{Stage, in_stage};

/// Returns the name that the certificate must match: a host name or an IP address (IPv6 optionally in brackets).
pub(crate) fn server_name(host: &str) -> Option<ServerName<'static>> {
    let literal = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    match literal.parse::<IpAddr>() {
        Ok(address) => Some(ServerName::from(address)),
        // Certificates do not include the trailing dot of a fully qualified name.
        Err(_) => ServerName::try_from(host.strip_suffix('.').unwrap_or(host).to_owned()).ok(),
    }
}

/// Performs the TLS handshake. A timeout during it is attributed to the target.
pub(crate) async fn handshake(
    config: &Arc<ClientConfig>,
    name: ServerName<'static>,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, ProbeError> {
    let connector = TlsConnector::from(Arc::clone(config));
    in_stage(Stage::Handshake, connector.connect(name, stream)).await.map_err(|error| classify_io(&error))
}
