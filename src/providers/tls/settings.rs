//! The parameters of the TLS probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::starttls::Starttls;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_address;
use crate::sdk::config::{ClientCertificate, IpFamily};
use crate::sdk::prober::tls::{TlsOptions, validate_server_name};

/// Opens a TLS connection and checks the certificate of the server. The target is up if the handshake succeeds, the
/// certificate chain is trusted, the name matches, and the certificate is valid for more than `days_left` days.
/// With fewer days left it is degraded (`certificate_expiring`), and the detail shows the expiry date. It is down
/// (`tls`) if the certificate has expired, is not valid yet, is for another name, or has an untrusted issuer.
///
/// The expiry is that of the first certificate to end among those that the trust depends on: the server's own, the
/// intermediate ones, and the authority in `ca_file`. It is checked by the clock of failoverd's host. The probe sends
/// no data after the handshake.
///
/// Example: `tls = { address = "api.example:443", days_left = 21 }`
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TlsProbe {
    /// Host name and port, `host:port`.
    pub address: String,
    /// Server name that is sent (SNI), and that the certificate must be valid for. Default: the host in `address`.
    pub server_name: Option<String>,
    /// Number of days before the expiry from which the target is degraded. Default: 14. With 0 there is no warning:
    /// the target is down once the certificate has expired.
    #[serde(default = "days_left")]
    pub days_left: u32,
    /// PEM file of the certificate authorities to trust. Default: those of the system.
    pub ca_file: Option<PathBuf>,
    /// Certificate to present if the server asks for one: `{ certificate_file = "…", key_file = "…" }`. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<Box<ClientCertificate>>,
    /// Accept any issuer and name, and check only the expiry of the server's own certificate. Default: false. `check`
    /// warns of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub insecure_skip_verify: bool,
    /// Connect only over `ipv4` or `ipv6`. Default: both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_family: Option<IpFamily>,
    /// Protocol whose plain-text exchange comes before the handshake. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starttls: Option<Starttls>,
}

fn days_left() -> u32 {
    14
}

impl TlsProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        validate_address(report, &path.key("address"), &self.address);
        validate_server_name(report, &path.key("server_name"), self.server_name.as_deref());
        self.tls_options().validate(path, report);
    }

    pub(super) fn tls_options(&self) -> TlsOptions<'_> {
        TlsOptions {
            ca_file: self.ca_file.as_deref(),
            client_certificate: self.client_certificate.as_deref(),
            insecure_skip_verify: self.insecure_skip_verify,
            http2: false,
        }
    }
}
