//! The parameters of the gRPC probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::validate_file;
use crate::sdk::config::values::secret::SecretText;

/// Calls the standard gRPC health service, `grpc.health.v1.Health/Check`. The target is up if the answer is
/// SERVING.
///
/// The target is down if the answer is NOT_SERVING or UNKNOWN or the status is UNAVAILABLE (`not_serving`), if the
/// server does not know the service (`not_found`), or if it has no health service (`protocol`).
///
/// The result is unknown if the server requires credentials (UNAUTHENTICATED, PERMISSION_DENIED): the probe sends
/// none, so allow calls to the health service without them. It is also unknown if the server limits the request
/// rate (RESOURCE_EXHAUSTED).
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
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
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
        if self.ca_file.is_some() && self.url.starts_with("http://") {
            report.error(
                "contradiction",
                &path.key("ca_file"),
                "without TLS there is no certificate to look at",
                "write `https://…`, or leave `ca_file` out",
            );
        }
        validate_file(report, &path.key("ca_file"), self.ca_file.as_deref());
    }
}
