//! Test certificates, and servers that present them.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use super::*;

pub const DAY: i64 = 24 * 3600;

/// A certificate authority, with its certificate in a file.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    file: tempfile::NamedTempFile,
}

/// A server's certificate chain and key.
pub struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: KeyPair,
}

fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, "an authority of the tests");
    params
}

impl Authority {
    pub fn new() -> Self {
        let issuer = CertifiedIssuer::self_signed(authority_params(), KeyPair::generate().unwrap()).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), issuer.as_ref().pem()).unwrap();
        Self { issuer, file }
    }

    pub fn file(&self) -> &Path {
        self.file.path()
    }

    /// Issues a certificate for `name`. The validity period is given in seconds from now.
    pub fn identity(&self, name: &str, valid_from: i64, valid_until: i64) -> Identity {
        let (params, key) = server_params(name, valid_from, valid_until);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Identity { chain: vec![certificate.der().clone()], key }
    }

    /// Issues a certificate through an intermediate CA, whose certificate is in the chain only if `send_intermediate`
    /// is set.
    pub fn identity_via_intermediate(&self, name: &str, send_intermediate: bool) -> Identity {
        let mut intermediate = authority_params();
        intermediate.distinguished_name.push(rcgen::DnType::CommonName, "in between");
        let intermediate =
            CertifiedIssuer::signed_by(intermediate, KeyPair::generate().unwrap(), &self.issuer).unwrap();
        let (params, key) = server_params(name, -DAY, 90 * DAY);
        let mut chain = vec![params.signed_by(&key, &intermediate).unwrap().der().clone()];
        if send_intermediate {
            chain.push(intermediate.as_ref().der().clone());
        }
        Identity { chain, key }
    }
}

fn server_params(name: &str, valid_from: i64, valid_until: i64) -> (CertificateParams, KeyPair) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let offset_time = |seconds: i64| {
        let since = i64::try_from(now.as_secs()).unwrap() + seconds;
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(u64::try_from(since).unwrap())
    };
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    (params.not_before, params.not_after) = (offset_time(valid_from), offset_time(valid_until));
    (params, KeyPair::generate().unwrap())
}

impl Identity {
    /// Returns an acceptor that presents this identity and offers the ALPN protocols.
    pub fn acceptor(&self, alpn: &[&[u8]]) -> TlsAcceptor {
        let key = PrivateKeyDer::try_from(self.key.serialize_der()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(self.chain.clone(), key)
            .unwrap();
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        TlsAcceptor::from(Arc::new(config))
    }

    /// Starts a server that completes the handshake and then waits.
    pub async fn serve(&self) -> Server {
        let acceptor = self.acceptor(&[]);
        Server::start(move |_, stream| {
            let acceptor = acceptor.clone();
            async move {
                let Ok(mut stream) = acceptor.accept(stream).await else { return };
                let mut rest = Vec::new();
                let _ = stream.read_to_end(&mut rest).await;
            }
        })
        .await
    }
}
