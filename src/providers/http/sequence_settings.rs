//! The parameters of the HTTP sequence probe.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;
use serde_untagged::UntaggedEnumVisitor;

use super::expect::status_list;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::{
    validate_file, validate_json_pointer, validate_method, validate_name_key, validate_nonzero, validate_regex,
    validate_statuses,
};
use crate::sdk::config::values::secret::{Secret, SecretText};
use crate::sdk::sanitize::redact::is_secret_key;
use model::HumanDuration;

/// Maximum number of steps in a sequence.
pub(super) const MAX_STEPS: usize = 8;

/// Maximum number of values that a step captures.
const MAX_CAPTURES: usize = 8;

/// The keys that mark a table within `send` as a string reference.
const REFERENCE_KEYS: [&str; 5] = ["env", "file", "credential", "taken", "join"];

/// Sends several HTTP requests in order, as a user would: log in, then read data. The target is up if the response
/// to each step is as configured. The first step that fails determines the cause, and the detail names it. The
/// `timeout` of the probe applies to all steps together.
///
/// A step can read values from a JSON response (`take`). Later steps can send them in a header or in the body. These
/// values and cookies are kept for one attempt only, and are never shown. Cookies are sent only to the host that set
/// them. Redirects are not followed, URLs come only from the configuration, and each step uses a new connection. Only
/// the first 1 MiB of a body is read.
///
/// Rejected credentials say nothing about the health of the target, so the result is unknown (`authentication_failed`).
/// This applies to 401, 403 and 407 if the step sends credentials from the configuration, and also to 400 and 422 if
/// they are in `send`, because login servers use these. A rate limit (429), a bot filter and a stale response from a
/// cache are unknown too. Each attempt is a complete login: use an `interval` that the target can handle.
///
/// Example: `http_sequence = { steps = [ { url = "https://shop.example/login", send = { form = { user = "probe",
/// password = { file = "/etc/failoverd/probe.password" } } }, take = { token = "/access_token" } }, { url =
/// "https://shop.example/orders", headers = { authorization = { join = ["Bearer ", { taken = "token" }] } }, json =
/// { "/status" = "ok" } } ] }`
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HttpSequenceProbe {
    /// Requests, in the order in which they are sent; 1 to 8.
    pub steps: Vec<HttpStep>,
    /// Maximum latency of all steps together. If a correct sequence takes longer, the target is down (cause
    /// `slow`). Default: only the `timeout` counts.
    pub max_latency: Option<HumanDuration>,
    /// PEM file of the certificate authorities to trust. Default: those of the system.
    pub ca_file: Option<PathBuf>,
}

/// One request of a sequence.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HttpStep {
    /// URL, `http://…` or `https://…`. If it contains a secret, use a reference such as `{ file = "/path" }`. It
    /// cannot contain values from earlier responses, so that the target cannot choose where requests go.
    pub url: SecretText,
    /// HTTP method. Default: `POST` if the step has a `send`, else `GET`.
    pub method: Option<String>,
    /// Request headers. Use references for secret values, and `{ taken = "NAME" }` for values from earlier steps.
    #[serde(default)]
    pub headers: BTreeMap<String, StepText>,
    /// Request body: `json`, `form` or `body`. Default: none.
    pub send: Option<HttpSend>,
    /// Accepted status codes and ranges: `[200, "300-399", "4xx"]`. Default: 200 to 299.
    #[serde(default, deserialize_with = "status_list::deserialize", serialize_with = "status_list::serialize")]
    #[schemars(with = "Vec<status_list::StatusCodes>")]
    pub status: Vec<u16>,
    /// Text that the response body must contain.
    pub contains: Option<String>,
    /// Regular expression that must match somewhere in the response body.
    pub matches: Option<String>,
    /// Values that the JSON response must contain, each under its JSON pointer (RFC 6901): `{ "/status" = "ok" }`.
    #[serde(default)]
    pub json: BTreeMap<String, Value>,
    /// Values to keep for later steps: a name for each, and its JSON pointer (RFC 6901) in the response, for
    /// example `{ token = "/access_token" }`; at most 8.
    #[serde(default)]
    pub take: BTreeMap<String, String>,
}

/// The body of a request; exactly one of these.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum HttpSend {
    /// As JSON (sets `content-type`). A table in it that holds nothing but `env`, `file`,
    /// `credential`, `taken` or `join` stands for the text that it names.
    Json(Value),
    /// As a form (`application/x-www-form-urlencoded`).
    Form(BTreeMap<String, StepText>),
    /// As it is.
    Body(StepText),
}

/// A text in a step.
#[derive(Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum StepText {
    /// In the file as it is.
    Plain(String),
    /// Somewhere else: `{ env = "NAME" }`, `{ file = "/path" }`, `{ credential = "name" }`.
    Secret(Secret),
    /// What an earlier step took: `{ taken = "NAME" }`.
    Taken {
        /// The name of the value.
        taken: String,
    },
    /// One text made of several: `{ join = ["Bearer ", { taken = "token" }] }`.
    Join {
        /// The parts.
        join: Vec<StepText>,
    },
}

impl fmt::Debug for StepText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(text) => f.write_str(text),
            Self::Secret(secret) => secret.fmt(f),
            Self::Taken { taken } => write!(f, "taken {taken}"),
            Self::Join { join } => join.fmt(f),
        }
    }
}

impl StepText {
    fn from_table<'de, A: de::MapAccess<'de>>(mut table: A) -> Result<Self, A::Error> {
        let key: Option<String> = table.next_key()?;
        let text = match key.as_deref() {
            Some("env") => Self::Secret(Secret::Env(table.next_value()?)),
            Some("file") => Self::Secret(Secret::File(table.next_value()?)),
            Some("credential") => Self::Secret(Secret::Credential(table.next_value()?)),
            Some("taken") => Self::Taken { taken: table.next_value()? },
            Some("join") => Self::Join { join: table.next_value()? },
            Some(other) => return Err(de::Error::unknown_field(other, &REFERENCE_KEYS)),
            None => return Err(de::Error::custom("expected one of env, file, credential, taken, join")),
        };
        match table.next_key::<String>()? {
            Some(extra_key) => Err(de::Error::custom(format!("`{extra_key}` is one too many: a value has one source"))),
            None => Ok(text),
        }
    }
}

impl<'de> Deserialize<'de> for StepText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        UntaggedEnumVisitor::new()
            .expecting(
                "a text without a secret, { env = \"NAME\" }, { file = \"/path\" }, \
                 { credential = \"name\" }, { taken = \"NAME\" } or { join = [..] }",
            )
            .string(|text| Ok(Self::Plain(text.to_owned())))
            .map(|table| Self::from_table(table))
            .deserialize(deserializer)
    }
}

impl StepText {
    /// Returns true if the text contains a secret reference.
    pub fn has_secret(&self) -> bool {
        match self {
            Self::Secret(_) => true,
            Self::Join { join } => join.iter().any(Self::has_secret),
            Self::Plain(_) | Self::Taken { .. } => false,
        }
    }

    /// Returns the parts in order, with joins flattened.
    pub fn parts(&self) -> Vec<&Self> {
        match self {
            Self::Join { join } => join.iter().flat_map(Self::parts).collect(),
            other => vec![other],
        }
    }
}

impl HttpSend {
    /// Returns the strings in the body, each with its JSON pointer (`/NAME` for a form) and key.
    ///
    /// # Errors
    /// Fails if a reference table is malformed.
    pub(crate) fn body_fields(&self) -> Result<Vec<BodyField>, InvalidReference> {
        let mut body_fields = Vec::new();
        match self {
            Self::Body(text) => {
                body_fields.push(BodyField { pointer: String::new(), name: String::new(), text: text.clone() });
            }
            Self::Form(fields) => body_fields.extend(fields.iter().map(|(name, text)| BodyField {
                pointer: format!("/{}", escape_pointer(name)),
                name: name.clone(),
                text: text.clone(),
            })),
            Self::Json(value) => collect_texts(value, String::new(), "", &mut body_fields)?,
        }
        Ok(body_fields)
    }
}

/// A table in a request body that has the key of a reference, but not its form.
#[derive(Debug, thiserror::Error)]
#[error("the table at `{pointer}` is not a valid reference: write for example {{ env = \"NAME\" }}")]
pub struct InvalidReference {
    pointer: String,
}

/// A string within a request body.
#[derive(Clone, Debug)]
pub struct BodyField {
    /// The location, as a JSON pointer (RFC 6901).
    pub pointer: String,
    /// The key of the string, or empty if it has none.
    pub name: String,
    /// The string or reference.
    pub text: StepText,
}

fn escape_pointer(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

fn collect_texts(
    value: &Value,
    pointer: String,
    name: &str,
    body_fields: &mut Vec<BodyField>,
) -> Result<(), InvalidReference> {
    let field = |text| BodyField { pointer: pointer.clone(), name: name.to_owned(), text };
    match value {
        Value::String(text) => body_fields.push(field(StepText::Plain(text.clone()))),
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_texts(item, format!("{pointer}/{index}"), name, body_fields)?;
            }
        }
        Value::Object(table) => {
            let reference_key =
                table.keys().next().filter(|key| table.len() == 1 && REFERENCE_KEYS.contains(&key.as_str()));
            if reference_key.is_some() {
                // Discard the deserializer's message, which could quote the content.
                let text = StepText::deserialize(value).map_err(|_| InvalidReference { pointer: pointer.clone() })?;
                body_fields.push(field(text));
                return Ok(());
            }
            for (key, inner) in table {
                collect_texts(inner, format!("{pointer}/{}", escape_pointer(key)), key, body_fields)?;
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    Ok(())
}

impl HttpSequenceProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        let steps = path.key("steps");
        if self.steps.is_empty() || self.steps.len() > MAX_STEPS {
            report.error(
                "how_many_steps",
                &steps,
                format!("a sequence has 1 to {MAX_STEPS} steps, and this one has {}", self.steps.len()),
                "leave some out, or make two probes of it",
            );
        }
        let mut taken = BTreeSet::new();
        for (index, step) in self.steps.iter().enumerate() {
            step.validate(&steps.index(index), report, &taken);
            taken.extend(step.take.keys().map(String::as_str));
        }
        validate_nonzero(report, &path.key("max_latency"), self.max_latency);
        if let Some(latency) = self.max_latency.filter(|latency| *latency >= timeout) {
            report.warn(
                "never_slow",
                &path.key("max_latency"),
                format!("a sequence that takes {latency} has already exceeded the timeout of {timeout}"),
                "write a `max_latency` that is shorter than `timeout`",
            );
        }
        validate_file(report, &path.key("ca_file"), self.ca_file.as_deref());
    }
}

impl HttpStep {
    fn validate(&self, path: &Path, report: &mut Report<'_>, taken: &BTreeSet<&str>) {
        secret_validators::validate_url(report, &path.key("url"), &self.url, &["https", "http"]);
        if let Some(method_name) = &self.method {
            validate_method(report, &path.key("method"), method_name);
        }
        self.validate_headers(&path.key("headers"), report, taken);
        self.validate_send(&path.key("send"), report, taken);
        validate_statuses(report, &path.key("status"), &self.status);
        validate_regex(report, &path.key("matches"), self.matches.as_deref());
        for pointer in self.json.keys() {
            validate_json_pointer(report, &path.key("json").key(pointer), pointer, true);
        }
        let take = path.key("take");
        if self.take.len() > MAX_CAPTURES {
            report.error(
                "too_many",
                &take,
                format!("this step takes {} values", self.take.len()),
                format!("take {MAX_CAPTURES} at most"),
            );
        }
        for (name, pointer) in &self.take {
            validate_name_key(report, &take.key(name), name);
            validate_json_pointer(report, &take.key(name), pointer, false);
        }
    }

    fn validate_headers(&self, path: &Path, report: &mut Report<'_>, taken: &BTreeSet<&str>) {
        for (name, text) in &self.headers {
            let single_header = |text| BTreeMap::from([(name.clone(), text)]);
            match text {
                StepText::Plain(plain) => {
                    secret_validators::validate_headers(report, path, &single_header(SecretText::Plain(plain.clone())))
                }
                StepText::Secret(secret) => secret_validators::validate_headers(
                    report,
                    path,
                    &single_header(SecretText::Reference(secret.clone())),
                ),
                StepText::Taken { .. } | StepText::Join { .. } => {
                    secret_validators::validate_header_name(report, &path.key(name), name);
                    validate_text(report, &path.key(name), name, text, taken);
                }
            }
        }
    }

    fn validate_send(&self, path: &Path, report: &mut Report<'_>, taken: &BTreeSet<&str>) {
        let Some(send) = &self.send else { return };
        let key = match send {
            HttpSend::Json(_) => "json",
            HttpSend::Form(_) => "form",
            HttpSend::Body(_) => "body",
        };
        let path = path.key(key);
        match send.body_fields() {
            Ok(texts) => {
                for BodyField { name, text, .. } in &texts {
                    let field_path = if matches!(send, HttpSend::Form(_)) { path.key(name) } else { path.clone() };
                    validate_text(report, &field_path, name, text, taken);
                }
            }
            Err(error) => report.error("wrong_value", &path, error.to_string(), "see `failoverd probes http_sequence`"),
        }
        if matches!(self.method.as_deref(), Some("GET" | "HEAD")) {
            report.error(
                "contradiction",
                &path,
                "GET and HEAD send no body",
                "leave `method` out (then it is POST), or leave `send` out",
            );
        }
    }
}

/// Validates that captured values come from an earlier step and that no secret is in plaintext.
fn validate_text(report: &mut Report<'_>, path: &Path, name: &str, text: &StepText, taken: &BTreeSet<&str>) {
    let parts = text.parts();
    let has_references = parts.iter().any(|part| !matches!(part, StepText::Plain(_)));
    for part in parts {
        match part {
            StepText::Plain(plain) => {
                // A literal such as `Bearer ` before a reference is not a secret, whatever the header's name.
                let name = if has_references && is_secret_key(name) { "" } else { name };
                secret_validators::validate_text(report, path, name, &SecretText::Plain(plain.clone()));
            }
            StepText::Secret(secret) => {
                secret_validators::validate_text(report, path, name, &SecretText::Reference(secret.clone()));
            }
            StepText::Taken { taken: wanted } if !taken.contains(wanted.as_str()) => {
                let fix = if taken.is_empty() {
                    format!("add `take = {{ {wanted} = \"/pointer\" }}` to a step before this one")
                } else {
                    crate::sdk::config::diagnostics::suggest::fix(wanted, "taken value", taken.iter().copied())
                };
                report.error("unknown_name", path, format!("no earlier step takes `{wanted}`"), fix);
            }
            StepText::Taken { .. } | StepText::Join { .. } => {}
        }
    }
}
