//! The parameters of the HTTP probe.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{
    validate_at_least_one, validate_file, validate_json_pointer, validate_method, validate_regex, validate_statuses,
};
use crate::sdk::config::{SecretText, secret_validators};
use kernel::model::HumanDuration;

/// Sends an HTTP request. The target is up if the status, the body and the latency of the response are as
/// configured. Redirects are not followed: a redirect is checked like any other response. Only the first 1 MiB of
/// the body is read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HttpProbe {
    /// URL, `http://…` or `https://…`. If it contains a secret, use a reference such as `{ file = "/path" }`.
    pub url: SecretText,
    /// HTTP method. Default: `GET`.
    #[serde(default = "get")]
    pub method: String,
    /// Request headers. Use references for secret values.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// Accepted status codes. Default: 200 to 299.
    #[serde(default)]
    pub status: Vec<u16>,
    /// Text that the body must contain.
    #[serde(default)]
    pub contains: Option<String>,
    /// Regular expression that must match somewhere in the body.
    #[serde(default)]
    pub matches: Option<String>,
    /// Values that the JSON body must contain, each under its JSON pointer (RFC 6901): `{ "/status" = "ok" }`.
    #[serde(default)]
    pub json: BTreeMap<String, serde_json::Value>,
    /// Maximum latency. If a correct response takes longer, the target is down (cause `slow`).
    #[serde(default)]
    pub max_latency: Option<HumanDuration>,
    /// PEM file of the certificate authorities to trust instead of the system's.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// Number of requests that are sent over one connection. Default: 10. With 1, every request uses a new
    /// connection. A reused connection costs the target less, and failoverd notices at once when it is cut. But
    /// only a new connection detects a dead listener, a changed address or an expired certificate. Methods that may
    /// change something, such as `POST`, always use a new connection.
    #[serde(default = "ten", skip_serializing_if = "is_ten")]
    pub fresh_every: u32,
    /// Check every address of the host name, each over its own connection. Default: false, only the first address
    /// that answers. If only some of the addresses fail, the target is degraded, with the cause of the failure;
    /// `causes` can make that cause down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every_address: bool,
}

fn get() -> String {
    "GET".into()
}

fn ten() -> u32 {
    10
}

// The default is not serialized, so that it does not affect the fingerprint of a target.
fn is_ten(value: &u32) -> bool {
    *value == 10
}

impl HttpProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        Fields::new(report, path)
            .url("url", &self.url, &["https", "http"])
            .with("headers", &self.headers, secret_validators::validate_headers)
            .with("method", self.method.as_str(), validate_method)
            .with("status", self.status.as_slice(), validate_statuses)
            .with("matches", self.matches.as_deref(), validate_regex);
        for pointer in self.json.keys() {
            validate_json_pointer(report, &path.key("json").key(pointer), pointer, true);
        }
        validate_at_least_one(report, &path.key("fresh_every"), Some(self.fresh_every));
        if let Some(latency) = self.max_latency
            && latency >= timeout
        {
            report.warn(
                "never_slow",
                &path.key("max_latency"),
                format!("an answer that takes {latency} has already run into the timeout of {}", timeout),
                "write a `max_latency` that is shorter than `timeout`",
            );
        }
        validate_file(report, &path.key("ca_file"), self.ca_file.as_deref());
    }
}
