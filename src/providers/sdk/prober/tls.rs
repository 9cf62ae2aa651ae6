//! The TLS settings and the handshake that all probes share.

use std::net::IpAddr;
use std::path::Path as FilePath;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::classify::{CLIENT_CERTIFICATE_REMEDY, ProbeError, classify_io};
use super::context::{ProbeBuildError, ProbeContext};
use super::stage::{Stage, in_stage};
use crate::sdk::config::ClientCertificate;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators::validate_secret_file;
use crate::sdk::config::validators::{is_host, validate_file};
use crate::sdk::net::tls::{ClientSettings, VerifyMode, detect_missing_certificate};
use model::CauseKind;

/// The TLS settings of a probe. Each kind of probe has them under these keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TlsOptions<'a> {
    pub(crate) ca_file: Option<&'a FilePath>,
    pub(crate) client_certificate: Option<&'a ClientCertificate>,
    pub(crate) insecure_skip_verify: bool,
    /// Offer HTTP/2 in the handshake (ALPN). This is not a key.
    pub(crate) http2: bool,
}

impl TlsOptions<'_> {
    /// Validates the settings of the table at `path`.
    pub(crate) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        validate_file(report, &path.key("ca_file"), self.ca_file);
        if let Some(files) = self.client_certificate {
            let path = path.key("client_certificate");
            validate_file(report, &path.key("certificate_file"), Some(&files.certificate_file));
            validate_secret_file(report, &path.key("key_file"), &files.key_file);
        }
        if self.insecure_skip_verify {
            report.warn(
                "insecure_skip_verify",
                &path.key("insecure_skip_verify"),
                "the server's certificate is not verified: the probe stays up when clients reject it, and any host on \
                 the path can answer and read the probe's credentials",
                "remove this key, and put the server's authority or its self-signed certificate into `ca_file`",
            );
        }
    }

    /// Returns the configuration that all probes with these settings share.
    pub(crate) fn client_config(&self, context: &ProbeContext) -> Result<Arc<ClientConfig>, ProbeBuildError> {
        Ok(context.clients.trust.client_config(ClientSettings {
            mode: if self.insecure_skip_verify { VerifyMode::Nothing } else { VerifyMode::Full },
            ca_file: self.ca_file.map(FilePath::to_owned),
            certificate: self.client_certificate.cloned(),
            protocols: if self.http2 { &["h2"] } else { &[] },
        })?)
    }
}

/// Validates the key `server_name` at `path`.
pub(crate) fn validate_server_name(report: &mut Report<'_>, path: &Path, name: Option<&str>) {
    if let Some(name) = name.filter(|name| !is_host(name)) {
        report.error(
            "bad_name",
            path,
            format!("{name:?} is not a name that a certificate can be for"),
            "write a name without scheme and port, for example `api.example`, or an IP address",
        );
    }
}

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
pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    config: &Arc<ClientConfig>,
    name: ServerName<'static>,
    stream: S,
) -> Result<TlsStream<S>, ProbeError> {
    negotiate(config, name, stream).await.map(|(stream, _)| stream)
}

/// Like [`handshake`]. The flag is true if the server asked for a client certificate and got none. In TLS 1.3 the
/// server's rejection arrives only after the handshake: see [`blame_missing_certificate`].
pub(crate) async fn negotiate<S: AsyncRead + AsyncWrite + Unpin>(
    config: &Arc<ClientConfig>,
    name: ServerName<'static>,
    stream: S,
) -> Result<(TlsStream<S>, bool), ProbeError> {
    let connecting = TlsConnector::from(Arc::clone(config)).connect(name, stream);
    let (connected, lacks_certificate) = in_stage(Stage::Handshake, detect_missing_certificate(connecting)).await;
    match connected.map_err(|error| classify_io(&error)) {
        Ok(stream) => Ok((stream, lacks_certificate)),
        Err(error) if lacks_certificate => Err(blame_missing_certificate(error)),
        Err(error) => Err(error),
    }
}

/// Reclassifies the first error after the server asked in vain for a client certificate. Servers do not always say why
/// they refuse: OpenSSL sends `handshake_failure` in TLS 1.2, and some load balancers only close the connection.
pub(crate) fn blame_missing_certificate(error: ProbeError) -> ProbeError {
    if error.is_connection_reset() || (error.ours && error.kind == CauseKind::Tls) {
        return ProbeError::local(CauseKind::AuthenticationFailed, CLIENT_CERTIFICATE_REMEDY);
    }
    error
}
