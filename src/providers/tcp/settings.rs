//! The parameters of the TCP probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_address;
use crate::sdk::config::{ClientCertificate, IpFamily, SecretText, secret_validators};
use crate::sdk::prober::tls::{TlsOptions, validate_server_name};

/// Opens a TCP connection. The target is up if it accepts the connection, and all `steps` succeed.
///
/// Example: `tcp = { address = "cache.example:6379", steps = [{ send = "PING\r\n" }, { expect = "PONG" }] }`
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TcpProbe {
    /// Host name and port, `host:port`.
    pub address: String,
    /// Check every address of the host name, each over its own connection. Default: false, only the first address
    /// that answers. If only some of the addresses fail, the target is degraded, with the cause of the failure;
    /// `causes` can make that cause down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every_address: bool,
    /// Use only the addresses of this family, `ipv4` or `ipv6`. Default: both.
    pub ip_family: Option<IpFamily>,
    /// Data to expect and to send, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<TcpStep>,
    /// Use TLS from the start of the connection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// PEM file of the certificate authorities to trust. Default: those of the system.
    pub ca_file: Option<PathBuf>,
    /// Server name that is sent (SNI), and that the certificate must be valid for. Default: the host in `address`.
    pub server_name: Option<String>,
    /// Client certificate, for a server that requires one.
    pub client_certificate: Option<Box<ClientCertificate>>,
    /// Accept any server certificate. `check` warns of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub insecure_skip_verify: bool,
}

/// One step of a TCP probe. Its keys apply in the order `expect`, `send`, `send_hex`, `starttls`.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TcpStep {
    /// Regular expression. The step reads until a line matches it. Data without a line end is matched when the server
    /// pauses or closes the connection.
    pub expect: Option<String>,
    /// Text to send, or a reference to a secret. No line end is added. If the step has `expect`, `$1` stands for its
    /// first group, and `$$` for `$`.
    pub send: Option<SecretText>,
    /// Bytes to send, in hexadecimal: `00 00 00 08`.
    pub send_hex: Option<String>,
    /// Start TLS on the connection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starttls: bool,
}

impl TcpProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        validate_address(report, &path.key("address"), &self.address);
        for (index, step) in self.steps.iter().enumerate() {
            let path = path.key("steps").index(index);
            if *step == TcpStep::default() {
                report.error("empty", &path, "the step does nothing", "add `expect`, `send` or `starttls`");
            }
            if let Some(secret @ SecretText::Reference(_)) = &step.send {
                secret_validators::validate_secret(report, &path.key("send"), secret);
            }
        }
        let has_tls_keys = self.ca_file.is_some()
            || self.server_name.is_some()
            || self.client_certificate.is_some()
            || self.insecure_skip_verify;
        if self.uses_tls() {
            self.tls_options().validate(path, report);
            validate_server_name(report, &path.key("server_name"), self.server_name.as_deref());
        } else if has_tls_keys {
            let fix = "add `tls = true` or a step with `starttls = true`, or remove them";
            report.error("contradiction", path, "the probe has TLS settings, but does not use TLS", fix);
        }
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.tls || self.steps.iter().any(|step| step.starttls)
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
