//! Reads the certificate that a server presents. No query shows it, and the driver does not hand it out.
//! <https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_connection_phase_packets_protocol_ssl_request.html>

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::mysql::client::Session;
use crate::sdk::config::ClientCertificate;
use crate::sdk::failure::Failure;
use crate::sdk::readiness::server_certificate::ServerCertificate;
use crate::sdk::sync::lock;

/// MariaDB shows the dates only to a session with TLS, and MySQL no longer has `have_ssl`.
const STATE: &str = "SHOW STATUS LIKE 'Ssl_server_not_%'; SHOW GLOBAL VARIABLES LIKE 'have_ssl'";
/// `CLIENT_LONG_PASSWORD`, `CLIENT_PROTOCOL_41`, `CLIENT_SSL` and `CLIENT_SECURE_CONNECTION`.
const CAPABILITIES: u32 = 0x1 | 0x200 | 0x800 | 0x8000;
const MAX_PACKET_BYTES: u32 = 1 << 24;
/// `utf8mb4_general_ci`.
const COLLATION: u8 = 45;
const MAX_AGE: Duration = Duration::from_hours(24);

struct Known {
    /// The reply to [`STATE`], which changes with the certificate.
    state: String,
    read_at: Instant,
    certificate: ServerCertificate,
}

/// A handshake without a login counts among the server's `Aborted_connects`. So it is made only for a new certificate,
/// and daily.
static KNOWN: Mutex<BTreeMap<SocketAddr, Known>> = Mutex::new(BTreeMap::new());

/// Returns `None` for a server without TLS.
pub(super) async fn fetch(session: &mut Session) -> Result<Option<ServerCertificate>, Failure> {
    let rows = session.query_all(STATE).await?.into_iter().flatten();
    let state: String = rows.map(|row| row.text("value").to_owned()).collect();
    if matches!(state.as_str(), "" | "NO" | "DISABLED") {
        return Ok(None);
    }
    let (server, address) = (SocketAddr::new(session.ip, session.address.port), &session.address);
    if let Some(known) = lock(&KNOWN).get(&server).filter(|own| own.state == state && own.read_at.elapsed() < MAX_AGE) {
        return Ok(Some(known.certificate.clone()));
    }
    let identity = address.identity.clone();
    let identity = identity.map(|(certificate_file, key_file)| ClientCertificate { certificate_file, key_file });
    let handshake = async {
        let stream = request_tls(server).await.map_err(|error| Failure::retryable(error.to_string()))?;
        ServerCertificate::from_handshake(stream, &address.host, identity).await
    };
    let certificate = tokio::time::timeout_at(session.deadline.into(), handshake).await;
    let certificate = certificate.map_err(|_| Failure::retryable("no answer in time"))??;
    let mut known = lock(&KNOWN);
    known.retain(|_, own| own.read_at.elapsed() < MAX_AGE);
    known.insert(server, Known { state, read_at: Instant::now(), certificate: certificate.clone() });
    Ok(Some(certificate))
}

/// Skips the server's greeting, and asks for TLS. A packet begins with three bytes of length and a sequence number.
async fn request_tls(server: SocketAddr) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(server).await?;
    let length = stream.read_u32_le().await? & 0x00ff_ffff;
    tokio::io::copy(&mut (&mut stream).take(length.into()), &mut tokio::io::sink()).await?;
    let header = [32, 0, 0, 1];
    let request = [&header[..], &CAPABILITIES.to_le_bytes(), &MAX_PACKET_BYTES.to_le_bytes(), &[COLLATION], &[0; 23]];
    stream.write_all(&request.concat()).await?;
    Ok(stream)
}
