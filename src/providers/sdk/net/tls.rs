//! TLS configuration for probes and actions. Probes that trust the same CAs share one configuration, so the system's
//! certificates are loaded once and not per probe.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ClientConfig, Resumption};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, ServerConfig, SignatureScheme};

use crate::sdk::clients::Failure;
use crate::sdk::config::text_file;
use crate::sdk::host::watched_files::Watched;

/// The extent to which a server's certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifyMode {
    /// Verifies the chain and the name.
    Full,
    /// Verifies only the chain (libpq's `verify-ca`).
    Chain,
    /// Verifies nothing (libpq's `require` without a CA). Traffic is encrypted but open to a man in the middle.
    Nothing,
}

/// An error building a TLS configuration. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct TlsError {
    /// The offending setting: `ca_file`, or `tls` as a whole.
    pub field: &'static str,
    /// A description of the problem.
    pub reason: String,
}

impl From<TlsError> for Failure {
    fn from(error: TlsError) -> Self {
        Self::refused(error.to_string())
    }
}

/// The locations of the system's CA certificates in Linux distributions.
const SYSTEM_AUTHORITIES: [&str; 5] = [
    "/etc/ssl/certs",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Returns the files to watch for changes to the CAs of `ca_file`, or else of the system.
pub(crate) fn authority_files(ca_file: Option<&Path>) -> Vec<PathBuf> {
    if let Some(path) = ca_file {
        return vec![path.to_owned()];
    }
    let overrides = ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter().filter_map(std::env::var_os);
    let overrides: Vec<PathBuf> =
        overrides.flat_map(|paths| std::env::split_paths(&paths).collect::<Vec<_>>()).collect();
    if overrides.is_empty() { SYSTEM_AUTHORITIES.map(PathBuf::from).to_vec() } else { overrides }
}

/// The shared TLS configurations.
#[derive(Default)]
pub struct TrustStore {
    system: Arc<Authorities>,
    full: OnceLock<Arc<ClientConfig>>,
}

impl TrustStore {
    /// Returns the client configuration for `mode`, trusting the CAs in `ca_file` or else the system's. Each handshake
    /// uses the CAs that are on disk at that time.
    ///
    /// # Errors
    /// Fails if the file or the system has no CA certificate.
    pub fn config(&self, mode: VerifyMode, ca_file: Option<&Path>) -> Result<Arc<ClientConfig>, TlsError> {
        match (mode, ca_file) {
            (VerifyMode::Full, None) => {
                if let Some(config) = self.full.get() {
                    return Ok(Arc::clone(config));
                }
                let config = build_client_config(mode, Arc::clone(&self.system))?;
                Ok(Arc::clone(self.full.get_or_init(|| config)))
            }
            (_, None) => build_client_config(mode, Arc::clone(&self.system)),
            (_, Some(path)) => build_client_config(
                mode,
                Arc::new(Authorities { ca_file: Some(path.to_owned()), ..Default::default() }),
            ),
        }
    }
}

/// The CA certificates of a `ca_file` or of the system.
#[derive(Default)]
struct Authorities {
    ca_file: Option<PathBuf>,
    cache: Watched<Arc<WebPkiServerVerifier>>,
}

impl Authorities {
    fn verifier(&self) -> Result<Arc<WebPkiServerVerifier>, TlsError> {
        self.cache.get_or_build(authority_files(self.ca_file.as_deref()), || {
            let roots = self.ca_file.as_deref().map_or_else(load_system_roots, load_roots)?;
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
            verifier.map_err(|error| TlsError { field: "tls", reason: error.to_string() })
        })
    }
}

impl std::fmt::Debug for Authorities {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authorities").field("ca_file", &self.ca_file).finish_non_exhaustive()
    }
}

fn load_system_roots() -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if added == 0 {
        let reason = "the system trusts no certificate authority; install ca-certificates, or name a ca_file";
        return Err(TlsError { field: "tls", reason: reason.to_owned() });
    }
    Ok(roots)
}

fn load_roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let error = |reason: String| TlsError { field: "ca_file", reason: format!("{}: {reason}", path.display()) };
    let mut roots = RootCertStore::empty();
    for certificate in
        CertificateDer::pem_slice_iter(text_file::read(path).map_err(|e| error(e.to_string()))?.as_bytes())
    {
        let certificate = certificate.map_err(|e| error(e.to_string()))?;
        roots.add(certificate).map_err(|e| error(e.to_string()))?;
    }
    if roots.is_empty() {
        return Err(error("holds no certificate in PEM".into()));
    }
    Ok(roots)
}

fn build_client_config(mode: VerifyMode, authorities: Arc<Authorities>) -> Result<Arc<ClientConfig>, TlsError> {
    if mode != VerifyMode::Nothing {
        authorities.verifier()?;
    }
    // Name the provider explicitly, so that the process-wide default does not matter.
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| TlsError { field: "tls", reason: error.to_string() })?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier { mode, authorities, provider }))
        .with_no_client_auth();
    // A resumed session presents no certificate, so an expiry would go unnoticed.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Builds a server configuration. Clients may present a certificate issued by a CA in `client_ca_file`.
///
/// # Errors
/// Fails if the certificate or key is missing, or if they do not match.
pub fn server_config(
    certificate_file: &Path,
    key_file: &Path,
    client_ca_file: Option<&Path>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let error =
        |field, path: &Path, reason: String| TlsError { field, reason: format!("{}: {reason}", path.display()) };
    let read = |field, path| text_file::read(path).map_err(|e| error(field, path, e.to_string()));
    let chain: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(read("certificate_file", certificate_file)?.as_bytes()).collect();
    let chain = chain.map_err(|e| error("certificate_file", certificate_file, e.to_string()))?;
    let key = PrivateKeyDer::from_pem_slice(read("key_file", key_file)?.as_bytes())
        .map_err(|e| error("key_file", key_file, e.to_string()))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let client_verifier = match client_ca_file {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(path) => {
            let roots = load_roots(path).map_err(|cause| TlsError { field: "client_ca_file", ..cause })?;
            let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
            builder.allow_unauthenticated().build().map_err(|e| error("client_ca_file", path, e.to_string()))?
        }
    };
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_client_cert_verifier(client_verifier).with_single_cert(chain, key))
        .map_err(|e| error("key_file", key_file, e.to_string()))?;
    Ok(Arc::new(config))
}

/// Verifies a server's certificate according to `mode`. The server must always prove that it holds the certificate's
/// key.
#[derive(Debug)]
struct Verifier {
    mode: VerifyMode,
    authorities: Arc<Authorities>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.mode == VerifyMode::Nothing {
            return Ok(ServerCertVerified::assertion());
        }
        let verifier = self.authorities.verifier().map_err(|error| Error::General(error.to_string()))?;
        match verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.mode == VerifyMode::Chain => Ok(ServerCertVerified::assertion()),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;
    use crate::sdk::clients::Clients;

    #[tokio::test]
    async fn replaced_ca_file_is_used_without_a_reload() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name)
        };
        let [old, new] = [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
        let (certificate, key) = (write("own.pem", new.cert.pem()), write("own.key", new.signing_key.serialize_pem()));
        let acceptor = TlsAcceptor::from(server_config(&certificate, &key, None).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(mut stream) = acceptor.accept(stream).await
                    && stream.read(&mut [0; 1024]).await.is_ok()
                {
                    let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
                }
            }
        });

        let ca_file = write("ca.pem", old.cert.pem());
        let clients = Clients::new(&Default::default());
        let configs = [VerifyMode::Full, VerifyMode::Chain]
            .map(|mode| TrustStore::default().config(mode, Some(&ca_file)).unwrap());
        for (authority, is_trusted) in [(&old, false), (&new, true), (&old, false)] {
            write("ca.pem", authority.cert.pem());
            for config in &configs {
                let stream = TcpStream::connect(address).await.unwrap();
                let connected = TlsConnector::from(Arc::clone(config)).connect(address.ip().into(), stream).await;
                assert_eq!(connected.is_ok(), is_trusted);
            }
            let response = clients.http(Some(&ca_file)).unwrap().get(format!("https://{address}")).send().await;
            assert_eq!(response.is_ok(), is_trusted, "{response:?}");
        }
    }
}
