//! Reads the certificate that a server presents. No command shows it.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;

use super::client::{ServerEndpoint, query, read_address};
use crate::sdk::clients::{CONNECT_TIMEOUT, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::net::dial::dial;
use crate::sdk::net::tls::VerifyMode;
use crate::sdk::readiness::server_certificate::ServerCertificate;

/// Returns `None` for a server without TLS.
pub(super) async fn fetch(
    url: &SecretText,
    server: &mut MultiplexedConnection,
    deadline: Instant,
) -> Result<Option<ServerCertificate>, Failure> {
    let address = read_address(url)?;
    let (host, port) = match &address.place {
        ServerEndpoint::Tcp { host, port, tls: Some(_) } => (host.as_str(), *port),
        ServerEndpoint::Tcp { host, tls: None, .. } => (host.as_str(), fetch_tls_port(server, deadline).await),
        ServerEndpoint::Unix(_) => ("localhost", fetch_tls_port(server, deadline).await),
    };
    if port == 0 {
        return Ok(None);
    }
    let handshake = async {
        let stream = dial(host, port, CONNECT_TIMEOUT).await;
        let stream = stream.map_err(|error| Failure::retryable(format!("port {port}: {error}")))?;
        ServerCertificate::from_handshake(stream, host, address.tls_settings(VerifyMode::Nothing).certificate).await
    };
    let certificate = tokio::time::timeout_at(deadline.into(), handshake).await;
    certificate.map_err(|_| Failure::retryable("no answer in time"))?.map(Some)
}

/// Returns 0 if TLS is off, or was left out of the build. The comparison of the settings says if they cannot be read.
async fn fetch_tls_port(server: &mut MultiplexedConnection, deadline: Instant) -> u16 {
    let setting = query::<(String, u16)>(server, cmd("CONFIG").arg("GET").arg("tls-port"), deadline).await;
    setting.map_or(0, |(_, port)| port)
}
