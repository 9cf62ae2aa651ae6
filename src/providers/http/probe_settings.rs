//! The parameters of the HTTP probe.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::expect::status_list;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{
    is_host, validate_at_least_one, validate_json_pointer, validate_method, validate_regex, validate_statuses,
};
use crate::sdk::config::{ClientCertificate, IpFamily, Secret, SecretText, secret_validators};
use crate::sdk::prober::tls::{TlsOptions, validate_server_name};
use model::HumanDuration;

/// Sends an HTTP request. The target is up if the status, the headers, the body and the latency of the response are
/// as configured. A body in gzip or deflate is decompressed, and its first 1 MiB is read. The probe does not wait for
/// the end of a stream or of a long download once the expectations are met.
///
/// The result is unknown if the response says nothing about what users get: a rate limit, a bot filter, rejected
/// credentials, a stale response from a cache, or a body that is too long to check.
///
/// A response is stale if a cache says so, or if its `Age` is more than 10 s beyond its lifetime (5 min if it states
/// none). For a CDN that caches longer than it says, set `causes = { too_old = "degraded" }`. The result is also
/// unknown for a body in Brotli or Zstandard, for a server that offers only CBC ciphers or TLS 1.1, and for a
/// certificate that is of version 1, has `CA:TRUE` or has no `subjectAltName`. A proxy's 502, 503 and 504 are down. If
/// a reused connection is silent for half of `timeout`, the request is repeated on a new one.
///
/// Example: `http = { url = "https://api.example/health", connect_to = "lb.us-east-1.example" }`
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
    /// Request body: text, or a reference such as `{ file = "/path" }`. Set `method` and a `Content-Type` header too.
    /// Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<Box<SecretText>>,
    /// Credentials for HTTP Basic authentication: `{ username = "probe", password = { file = "/path" } }`. Default:
    /// none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub basic_auth: Option<Box<BasicAuth>>,
    /// Accepted status codes and ranges: `[200, "300-399", "4xx"]`. Default: 200 to 299.
    #[serde(default, deserialize_with = "status_list::deserialize", serialize_with = "status_list::serialize")]
    #[schemars(with = "Vec<status_list::StatusCodes>")]
    pub status: Vec<u16>,
    /// Text that the body must contain.
    pub contains: Option<String>,
    /// Regular expression that must match somewhere in the body.
    pub matches: Option<String>,
    /// Regular expression that must not match anywhere in the body. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_matches: Option<Box<str>>,
    /// Values that the JSON body must contain, each under its JSON pointer (RFC 6901): `{ "/status" = "ok" }`.
    #[serde(default)]
    pub json: BTreeMap<String, serde_json::Value>,
    /// Regular expressions that values of the JSON body must match, each under its JSON pointer:
    /// `{ "/status" = "^(pass|warn)$" }`. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub json_matches: BTreeMap<String, String>,
    /// Response headers that must be present, each with a regular expression that one of its values must match:
    /// `{ X-Region = "^us-east-1$" }`. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub header_matches: BTreeMap<String, String>,
    /// Response headers, each with a regular expression that none of its values may match. The header may be missing.
    /// Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub header_not_matches: BTreeMap<String, String>,
    /// Follow up to 10 redirects, and check the last response. Default: false, a redirect is checked like any other
    /// response. `headers` and credentials are not sent to another host or port.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow_redirects: bool,
    /// Server to connect to instead of the URL's, `host` or `host:port`. The URL still gives the `Host` header and the
    /// name in the certificate. Use it to probe one region under the public name. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connect_to: Option<Box<str>>,
    /// Connect only over `ipv4` or `ipv6`. Default: both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_family: Option<IpFamily>,
    /// HTTP version, `"1.1"` or `"2"`. Default: `"1.1"`. With `"2"`, every attempt uses a new connection, and an
    /// `http://` server must accept HTTP/2 without an upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_version: Option<HttpVersion>,
    /// URL of an HTTP proxy, `http://host:port` or `https://host:port`. If it contains a password, use a reference such
    /// as `{ file = "/path" }`. Every check uses a new connection. Default: none; probes ignore `HTTPS_PROXY`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Box<SecretText>>,
    /// Headers for the proxy, such as `Proxy-Authorization`. Use references for secret values. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub proxy_headers: BTreeMap<String, SecretText>,
    /// Maximum latency. If a correct response takes longer, the target is down (cause `slow`).
    pub max_latency: Option<HumanDuration>,
    /// PEM file of the certificate authorities to trust instead of the system's, or of the server's own certificate.
    /// A changed file is used from the next connection on.
    pub ca_file: Option<PathBuf>,
    /// Server name that is sent (SNI), and that the certificate must be valid for. Default: the host in `url`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_name: Option<Box<str>>,
    /// Certificate to present if the server asks for one: `{ certificate_file = "…", key_file = "…" }`. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<Box<ClientCertificate>>,
    /// Accept any certificate, also an expired or forged one. Default: false. `check` warns of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub insecure_skip_verify: bool,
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

/// Credentials for HTTP Basic authentication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BasicAuth {
    /// User name.
    pub username: String,
    /// Password, as a reference such as `{ file = "/path" }`.
    pub password: Secret,
}

/// A version of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HttpVersion {
    /// HTTP/1.1.
    #[serde(rename = "1.1")]
    Http1,
    /// HTTP/2.
    #[serde(rename = "2")]
    Http2,
}

/// Parses `host` or `host:port`. An IPv6 address is returned in brackets.
pub(super) fn parse_connect_to(text: &str) -> Option<(Box<str>, Option<u16>)> {
    if text.parse::<std::net::Ipv6Addr>().is_ok() {
        return Some((format!("[{text}]").into(), None));
    }
    if is_host(text) {
        return Some((text.into(), None));
    }
    let (host, port) = text.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0)?;
    (is_host(host) && (host.starts_with('[') || !host.contains(':'))).then(|| (host.into(), Some(port)))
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
            .with("server_name", self.server_name.as_deref(), validate_server_name)
            .with("proxy_headers", &self.proxy_headers, secret_validators::validate_headers)
            .error_if(
                self.connect_to.as_deref().is_some_and(|text| parse_connect_to(text).is_none()),
                "bad_address",
                "connect_to",
                "this is not a host or an address",
                "write `host` or `host:port`, for example `lb.example`, `192.0.2.1:8443` or `[2001:db8::1]:443`",
            )
            .error_if(
                self.proxy.is_none() && !self.proxy_headers.is_empty(),
                "missing_key",
                "proxy_headers",
                "there is no proxy to send these headers to",
                "set `proxy`, or remove them",
            )
            .error_if(
                self.proxy.is_some() && self.every_address,
                "contradiction",
                "every_address",
                "the proxy chooses the address",
                "remove `every_address` or `proxy`",
            );
        if let Some(proxy) = &self.proxy {
            secret_validators::validate_url(report, &path.key("proxy"), proxy, &["https", "http"]);
        }
        if let Some(body) = &self.body {
            secret_validators::validate_text(report, &path.key("body"), "body", body);
        }
        if let Some(basic) = &self.basic_auth {
            secret_validators::validate_reference(report, &path.key("basic_auth").key("password"), &basic.password);
        }
        self.validate_patterns(path, report);
        validate_at_least_one(report, &path.key("fresh_every"), Some(self.fresh_every));
        if let Some(latency) = self.max_latency
            && latency >= timeout
        {
            report.warn(
                "never_slow",
                &path.key("max_latency"),
                format!("a response that takes {latency} has already exceeded the timeout of {}", timeout),
                "write a `max_latency` that is shorter than `timeout`",
            );
        }
        self.tls_options().validate(path, report);
    }

    fn validate_patterns(&self, path: &Path, report: &mut Report<'_>) {
        validate_regex(report, &path.key("matches"), self.matches.as_deref());
        validate_regex(report, &path.key("not_matches"), self.not_matches.as_deref());
        for pointer in self.json.keys() {
            validate_json_pointer(report, &path.key("json").key(pointer), pointer, true);
        }
        for (pointer, pattern) in &self.json_matches {
            let path = path.key("json_matches").key(pointer);
            validate_json_pointer(report, &path, pointer, true);
            validate_regex(report, &path, Some(pattern));
        }
        for (key, table) in [("header_matches", &self.header_matches), ("header_not_matches", &self.header_not_matches)]
        {
            for (name, pattern) in table {
                let path = path.key(key).key(name);
                secret_validators::validate_header_name(report, &path, name);
                validate_regex(report, &path, Some(pattern));
            }
        }
    }

    pub(super) fn tls_options(&self) -> TlsOptions<'_> {
        TlsOptions {
            ca_file: self.ca_file.as_deref(),
            client_certificate: self.client_certificate.as_deref(),
            insecure_skip_verify: self.insecure_skip_verify,
            http2: self.http_version == Some(HttpVersion::Http2),
        }
    }
}
