//! The parameters of `http.request`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::url;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::{validate_method, validate_not_empty, validate_statuses};
use crate::sdk::config::values::secret::SecretText;
use model::{EffectKind, HumanDuration, Repeat, Touch};

/// `http.request` sends an HTTP request. Done when the status of the response is one of `status` and its body matches
/// `expect`.
///
/// If the outcome is unknown, for example after a timeout or a crash, the request is repeated only if it is
/// `idempotent`, or if `observe` shows that it had no effect. Otherwise the run stops and pages. A response with an
/// expected status and an unexpected body also counts as an unknown outcome. An `idempotent` request is then sent
/// again.
///
/// After a response 429 or 503 with `Retry-After` (in seconds), the step waits that long, as far as it has time.
/// Redirects are not followed. Each request has the headers `failoverd-epoch`, `failoverd-run` and `idempotency-key`,
/// so that the server can refuse an outdated or repeated one.
///
/// `outputs` are read from the response to `observe`. For a `GET` without `observe`, they are read from a second
/// request. So they are also available after a crash between the request and its response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HttpRequest {
    /// URL of the request: `http://…` or `https://…`. If it contains a secret, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// HTTP method (default: `POST`).
    #[serde(default = "post")]
    pub method: String,
    /// Headers of the request. Use a secret reference for a secret value: `{ file = "…" }`.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// Body of the request. Give either this or `json`.
    pub body: Option<String>,
    /// Body of the request as JSON. Sets `content-type`. Each text in it can be a message template. Give either this or
    /// `body`.
    pub json: Option<serde_json::Value>,
    /// Expected status codes (default: 200 to 299).
    #[serde(default)]
    pub status: Vec<u16>,
    /// Expected body of the response: `{ contains = "…" }`, `{ json = { "/POINTER" = … } }`, or both (default: any
    /// body). Only the first 64 KiB are read.
    pub expect: Option<HttpExpect>,
    /// Values for later steps: the name of each, and its JSON pointer (RFC 6901) in the response (default: none). They
    /// are written to the journal, so do not use this for secrets. Needs `observe` or the method `GET`.
    #[serde(default)]
    pub outputs: BTreeMap<String, String>,
    /// Whether the request can safely be sent twice (default: true for GET, HEAD, PUT, DELETE and OPTIONS).
    pub idempotent: Option<bool>,
    /// GET request that shows whether the change was made: `{ url = "…", contains = "…" }`. It was made if the response
    /// is 2xx and contains this text.
    pub observe: Option<HttpObserve>,
    /// Kind of change, for the guards: `call` (default), `notify`, `fence` or `route`.
    pub effect: Option<HttpEffect>,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<std::path::PathBuf>,
}

/// How `http.request` looks whether it was done.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HttpObserve {
    /// Where to look, with GET and the same headers.
    pub url: SecretText,
    /// What a 2xx answer contains once it is done.
    pub contains: String,
}

/// What the body of an answer has to be. At least one of both.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HttpExpect {
    /// A text that it must contain.
    pub contains: Option<String>,
    /// JSON pointers (RFC 6901) and the values that must stand there.
    #[serde(default)]
    pub json: BTreeMap<String, serde_json::Value>,
}

/// What kind of change an `http.request` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HttpEffect {
    /// Anything.
    Call,
    /// Notifies people; its failure never fails a run.
    Notify,
    /// Stops the old primary; every promotion of the plan has to come after it.
    Fence,
    /// Moves traffic.
    Route,
}

impl HttpRequest {
    /// Returns true if the method is GET, so that repeating the request changes nothing.
    pub fn is_get(&self) -> bool {
        self.method.eq_ignore_ascii_case("GET")
    }

    /// Returns true if the request can safely be sent twice. The default follows RFC 9110.
    pub fn is_idempotent(&self) -> bool {
        self.idempotent.unwrap_or_else(|| {
            matches!(self.method.to_uppercase().as_str(), "GET" | "HEAD" | "PUT" | "DELETE" | "OPTIONS")
        })
    }
}

impl RequiredPermissions for HttpRequest {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::call(|request| Endpoint::Url(request.url.clone()))];
}

impl Parameters for HttpRequest {
    metadata!(estimate = HumanDuration::secs(1), messages = &["/body", "/json"]);

    fn effect(&self) -> EffectKind {
        match self.effect.unwrap_or(HttpEffect::Call) {
            HttpEffect::Call => EffectKind::Call,
            HttpEffect::Notify => EffectKind::Notify,
            HttpEffect::Fence => EffectKind::Fence,
            HttpEffect::Route => EffectKind::Route,
        }
    }

    fn repeat(&self) -> Repeat {
        if self.observe.is_some() {
            Repeat::ByObservation
        } else if self.is_idempotent() {
            Repeat::AtLeastOnce
        } else {
            Repeat::Never
        }
    }

    fn target(&self) -> String {
        format!("{} {}", self.method, display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![url(&self.url)]
    }

    fn named_outputs(&self) -> Vec<String> {
        self.outputs.keys().cloned().collect()
    }

    fn check(&self, path: &Path, report: &mut Report<'_>) {
        validate_request(report, path, self);
    }
}

fn validate_request(report: &mut Report<'_>, path: &Path, request: &HttpRequest) {
    Fields::new(report, path)
        .url("url", &request.url, &["https", "http"])
        .with("headers", &request.headers, secret_validators::validate_headers)
        .with("method", request.method.as_str(), validate_method)
        .with("status", request.status.as_slice(), validate_statuses)
        .file("ca_file", request.ca_file.as_deref());
    if request.body.is_some() && request.json.is_some() {
        report.error("not_exactly_one", &path.key("json"), "`body` and `json` are both set", "leave one of them out");
    }
    validate_expectations(report, path, request);
    if let Some(observe) = &request.observe {
        let path = path.key("observe");
        secret_validators::validate_url(report, &path.key("url"), &observe.url, &["https", "http"]);
        validate_not_empty(report, &path.key("contains"), &observe.contains);
    }
}

fn validate_expectations(report: &mut Report<'_>, path: &Path, request: &HttpRequest) {
    let expect_path = path.key("expect");
    if let Some(expect) = &request.expect {
        if expect.contains.is_none() && expect.json.is_empty() {
            report.error("empty", &expect_path, "this expects nothing", "add `contains` or `json`, or leave it out");
        }
        if let Some(text) = &expect.contains {
            validate_not_empty(report, &expect_path.key("contains"), text);
        }
        for name in expect.json.keys() {
            validate_pointer(report, &expect_path.key("json").key(name), name, true);
        }
    }
    let outputs_path = path.key("outputs");
    for (name, value) in &request.outputs {
        crate::sdk::config::validators::validate_name_key(report, &outputs_path.key(name), name);
        validate_pointer(report, &outputs_path.key(name), value, false);
    }
    if !request.outputs.is_empty() && request.observe.is_none() && !request.is_get() {
        report.error(
            "missing_key",
            &outputs_path,
            "after a crash of the daemon, the answer that holds these values would be lost",
            "add `observe`, whose answer holds them",
        );
    }
}

fn validate_pointer(report: &mut Report<'_>, path: &Path, text: &str, is_key: bool) {
    if text.is_empty() || text.starts_with('/') {
        return;
    }
    let message = format!("`{text}` is not a JSON pointer (RFC 6901)");
    let fix = format!("write `/{text}`");
    if is_key {
        report.error_at_key("bad_pointer", path, message, fix);
    } else {
        report.error("bad_pointer", path, message, fix);
    }
}

fn post() -> String {
    "POST".into()
}
