//! Test certificates, and servers that present them.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use super::*;

pub(crate) const DAY: i64 = 24 * 3600;

/// A certificate authority, with its certificate in a file.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    file: tempfile::NamedTempFile,
}

/// A server's certificate chain and key.
pub(crate) struct Identity {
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
    pub(crate) fn new() -> Self {
        Self::valid_for(900 * DAY)
    }

    /// Creates an authority that expires in this many seconds.
    pub(crate) fn valid_for(seconds: i64) -> Self {
        let mut params = authority_params();
        params.not_after = server_params("unused", 0, seconds).0.not_after;
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), issuer.as_ref().pem()).unwrap();
        Self { issuer, file }
    }

    pub(crate) fn file(&self) -> &Path {
        self.file.path()
    }

    pub(crate) fn roots(&self) -> Arc<rustls::RootCertStore> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.issuer.as_ref().der().clone()).unwrap();
        Arc::new(roots)
    }

    /// Issues a certificate for `name`. The validity period is given in seconds from now.
    pub(crate) fn identity(&self, name: &str, valid_from: i64, valid_until: i64) -> Identity {
        let (params, key) = server_params(name, valid_from, valid_until);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Identity { chain: vec![certificate.der().clone()], key }
    }

    /// Issues a certificate through an intermediate CA, whose certificate is in the chain only if `send_intermediate`
    /// is set.
    pub(crate) fn identity_via_intermediate(&self, name: &str, send_intermediate: bool) -> Identity {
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

    /// Issues a certificate through an intermediate CA. The chain has one certificate of that CA for each lifetime in
    /// seconds, as with cross-signing.
    pub(crate) fn identity_via_intermediates(&self, name: &str, lifetimes: &[i64]) -> Identity {
        let (mut intermediate, intermediate_key) = (authority_params(), KeyPair::generate().unwrap());
        intermediate.distinguished_name.push(rcgen::DnType::CommonName, "in between");
        let (params, key) = server_params(name, -DAY, 90 * DAY);
        let issuer = rcgen::Issuer::new(intermediate.clone(), &intermediate_key);
        let mut chain = vec![params.signed_by(&key, &issuer).unwrap().der().clone()];
        for lifetime in lifetimes {
            intermediate.not_after = server_params(name, 0, *lifetime).0.not_after;
            chain.push(intermediate.signed_by(&intermediate_key, &self.issuer).unwrap().der().clone());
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
    pub(crate) fn acceptor(&self, alpn: &[&[u8]]) -> TlsAcceptor {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        self.acceptor_from(builder.unwrap().with_no_client_auth(), alpn)
    }

    /// Writes the certificate and the key into `dir`, and returns the value of `client_certificate` for them.
    pub(crate) fn write_to(&self, dir: &Path) -> serde_json::Value {
        let (certificate_file, key_file) = (dir.join("client.pem"), dir.join("client.key"));
        let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, &self.chain[0]);
        let pem = format!("-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n");
        std::fs::write(&certificate_file, pem).unwrap();
        std::fs::write(&key_file, self.key.serialize_pem()).unwrap();
        serde_json::json!({ "certificate_file": certificate_file, "key_file": key_file })
    }

    /// Like [`Self::acceptor`], with the protocol versions and the client verification of `builder`.
    pub(crate) fn acceptor_from(
        &self,
        builder: rustls::ConfigBuilder<rustls::ServerConfig, rustls::server::WantsServerCert>,
        alpn: &[&[u8]],
    ) -> TlsAcceptor {
        let key = PrivateKeyDer::try_from(self.key.serialize_der()).unwrap();
        let mut config = builder.with_single_cert(self.chain.clone(), key).unwrap();
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        TlsAcceptor::from(Arc::new(config))
    }

    /// Starts a server that completes the handshake and then waits.
    pub(crate) async fn serve(&self) -> Server {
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
