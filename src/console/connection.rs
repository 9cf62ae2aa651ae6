//! Console connections and their client certificates.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use axum::http::Extensions;
use tokio::io::AsyncWriteExt as _;

use crate::api::auth::caller::Caller;
use crate::api::serve::Source;
use crate::vantage::serve::{LazyTlsStream, TlsSource};

/// Information about the peer of a connection.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Connection {
    pub(super) address: IpAddr,
    /// The common name of the client certificate, if the handshake verified one.
    common_name: Option<String>,
}

impl Connection {
    pub(super) fn from_extensions(request: &Extensions) -> Self {
        let address = request.get::<SocketAddr>().map_or(Ipv4Addr::UNSPECIFIED.into(), SocketAddr::ip);
        request.get::<Self>().cloned().unwrap_or(Self { address, common_name: None })
    }

    pub(super) fn caller(&self) -> Option<Caller> {
        self.common_name.clone().map(|name| Caller::Vouched {
            entries: vec![format!("certificate:{name}")],
            name,
            subject: None,
        })
    }
}

/// Accepts TLS connections.
pub struct CertifiedSource(pub TlsSource);

impl Source for CertifiedSource {
    type Io = LazyTlsStream;
    type Caller = Connection;
    type Key = IpAddr;

    async fn accept(&mut self) -> std::io::Result<(LazyTlsStream, Connection)> {
        let (io, peer) = self.0.accept().await?;
        Ok((io, Connection { address: peer.ip(), common_name: None }))
    }

    fn key(&self, caller: &Connection) -> Option<IpAddr> {
        Some(caller.address)
    }

    async fn greet(io: &mut LazyTlsStream, caller: Connection) -> Connection {
        // The first I/O drives the handshake.
        Connection { common_name: io.flush().await.ok().and_then(|()| common_name(io)), ..caller }
    }
}

fn common_name(io: &LazyTlsStream) -> Option<String> {
    let LazyTlsStream::Stands(stream) = io else { return None };
    let (_, certificate) =
        x509_parser::parse_x509_certificate(stream.get_ref().1.peer_certificates()?.first()?).ok()?;
    Some(certificate.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
}
