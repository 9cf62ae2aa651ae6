//! Connections to the console, with the client certificate that was shown.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use axum::http::Extensions;
use tokio::io::AsyncWriteExt as _;

use crate::control::caller::Caller;
use crate::control::serve::Source;
use crate::vantage::serve::{Handshaking, TlsSource};

/// What is known of the other end.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(super) address: IpAddr,
    /// The common name of a certificate that the handshake has verified.
    certified: Option<String>,
}

impl Connection {
    pub(super) fn of(request: &Extensions) -> Self {
        let address = request.get::<SocketAddr>().map_or(Ipv4Addr::UNSPECIFIED.into(), SocketAddr::ip);
        request.get::<Self>().cloned().unwrap_or(Self { address, certified: None })
    }

    pub(super) fn caller(&self) -> Option<Caller> {
        self.certified.clone().map(|name| Caller::Vouched { entries: vec![format!("certificate:{name}")], name })
    }
}

/// Connections over TLS.
pub struct CertifiedSource(pub TlsSource);

impl Source for CertifiedSource {
    type Io = Handshaking;
    type Caller = Connection;
    type Key = IpAddr;

    async fn accept(&mut self) -> std::io::Result<(Handshaking, Connection)> {
        let (io, from) = self.0.accept().await?;
        Ok((io, Connection { address: from.ip(), certified: None }))
    }

    fn key(&self, caller: &Connection) -> Option<IpAddr> {
        Some(caller.address)
    }

    async fn greet(io: &mut Handshaking, caller: Connection) -> Connection {
        // The first use makes the handshake.
        Connection { certified: io.flush().await.ok().and_then(|()| common_name(io)), ..caller }
    }
}

fn common_name(io: &Handshaking) -> Option<String> {
    let Handshaking::Stands(stream) = io else { return None };
    let (_, certificate) =
        x509_parser::parse_x509_certificate(stream.get_ref().1.peer_certificates()?.first()?).ok()?;
    Some(certificate.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
}
