//! The parameters of the TLS probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{is_host, validate_address, validate_file};

/// Opens a TLS connection and checks the certificate of the server. The target is up if the handshake succeeds, the
/// certificate chain is trusted, the name matches, and the certificate is valid for more than `days_left` days.
/// With fewer days left it is degraded (`certificate_expiring`), and the detail shows the expiry date. It is down
/// (`tls`) if the certificate has expired, is not valid yet, is for another name, or has an untrusted issuer.
///
/// Only the expiry date of the server's own certificate is checked, by the clock of failoverd's host. The probe
/// sends no client certificate: a server that requires one may be reported as down. It sends no data after the
/// handshake. Protocols that start TLS later, such as SMTP or PostgreSQL, are not supported.
///
/// Example: `tls = { address = "api.example:443", days_left = 21 }`
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TlsProbe {
    /// Host name and port, `host:port`.
    pub address: String,
    /// Server name that is sent (SNI), and that the certificate must be valid for. Default: the host in `address`.
    #[serde(default)]
    pub server_name: Option<String>,
    /// Number of days before the expiry from which the target is degraded. Default: 14. With 0 there is no warning:
    /// the target is down once the certificate has expired.
    #[serde(default = "days_left")]
    pub days_left: u32,
    /// PEM file of the certificate authorities to trust. Default: those of the system.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
}

fn days_left() -> u32 {
    14
}

impl TlsProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        validate_address(report, &path.key("address"), &self.address);
        if let Some(name) = &self.server_name
            && !is_host(name)
        {
            report.error(
                "bad_name",
                &path.key("server_name"),
                format!("{name:?} is not a name that a certificate can be for"),
                "write a name without scheme and port, for example `api.example`, or an IP address",
            );
        }
        validate_file(report, &path.key("ca_file"), self.ca_file.as_deref());
    }
}
