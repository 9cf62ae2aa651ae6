//! The parameters of the gRPC probe.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::config::{ClientCertificate, IpFamily, secret_validators};
use crate::sdk::prober::tls::{TlsOptions, validate_server_name};

/// Calls the standard gRPC health service, `grpc.health.v1.Health/Check`. The target is up if the answer is
/// SERVING.
///
/// The target is down if the answer is NOT_SERVING or UNKNOWN or the status is UNAVAILABLE (`not_serving`), if the
/// server does not know the service (`not_found`), or if it has no health service (`protocol`).
///
/// The result is unknown if the server rejects the probe's credentials or requires some (UNAUTHENTICATED,
/// PERMISSION_DENIED): send them in `metadata`, or set `client_certificate`. It is also unknown if the server limits
/// the request rate (RESOURCE_EXHAUSTED).
///
/// Example: `grpc = { url = "https://orders.example:8443", service = "shop.Orders" }`
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrpcProbe {
    /// URL without a path: `https://host:port`, or `http://host:port` for HTTP/2 without TLS (prior knowledge).
    pub url: String,
    /// Full name of the service, `package.Service`. Default: empty, which checks the server as a whole.
    #[serde(default)]
    pub service: String,
    /// PEM file of the certificate authorities to trust. Default: those of the system.
    pub ca_file: Option<PathBuf>,
    /// Metadata that is sent with each call. Use references for secret values. The value of a key that ends in `-bin`
    /// is written in Base64.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, SecretText>,
    /// Use only the addresses of this family, `ipv4` or `ipv6`. Default: both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_family: Option<IpFamily>,
    /// Server name that is sent (SNI), and that the certificate must be valid for. Default: the host in `url`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
    /// Client certificate, for a server that requires one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<Box<ClientCertificate>>,
    /// Accept any server certificate. `check` warns of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub insecure_skip_verify: bool,
}

impl GrpcProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        secret_validators::validate_url(
            report,
            &path.key("url"),
            &SecretText::Plain(self.url.clone()),
            &["https", "http"],
        );
        // A URL without a host is invalid, which is already reported.
        if let Ok(url) = url::Url::parse(&self.url)
            && url.has_host()
            && (!matches!(url.path(), "" | "/") || url.query().is_some())
        {
            report.error(
                "bad_url",
                &path.key("url"),
                "the address of a gRPC server has no path",
                "write `https://host:port`, and the service into `service`",
            );
        }
        if self.service.contains(['/', ' ']) {
            report.error(
                "bad_name",
                &path.key("service"),
                format!("{:?} is not the name of a gRPC service", self.service),
                "write its full name without a method, for example `shop.Orders`",
            );
        }
        let tls_keys = [
            ("ca_file", self.ca_file.is_some()),
            ("server_name", self.server_name.is_some()),
            ("client_certificate", self.client_certificate.is_some()),
            ("insecure_skip_verify", self.insecure_skip_verify),
        ];
        for (key, _) in tls_keys.into_iter().filter(|(_, is_set)| *is_set && self.url.starts_with("http://")) {
            report.error(
                "contradiction",
                &path.key(key),
                "without TLS there is no certificate to check",
                format!("write `https://…`, or leave `{key}` out"),
            );
        }
        self.tls_options().validate(path, report);
        validate_server_name(report, &path.key("server_name"), self.server_name.as_deref());
        secret_validators::validate_headers(report, &path.key("metadata"), &self.metadata);
    }

    pub(super) fn tls_options(&self) -> TlsOptions<'_> {
        TlsOptions {
            ca_file: self.ca_file.as_deref(),
            client_certificate: self.client_certificate.as_deref(),
            insecure_skip_verify: self.insecure_skip_verify,
            http2: true,
        }
    }
}
