//! An imported probe: its validation, and its text in the draft.

use serde_json::{Map, Value, json};

use crate::ProbeKind;
use crate::discovery::draft::{Draft, ProbeTarget};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::sources::Layers;
use crate::sdk::prober::{ProbeClients, ProbeContext};
use crate::sdk::sanitize::redact::{is_secret_key, redact};
use model::HumanDuration;

/// A translated check.
#[derive(Debug)]
pub(super) struct ImportedProbe {
    pub(super) kind: &'static str,
    pub(super) parameters: Map<String, Value>,
    pub(super) interval: HumanDuration,
    pub(super) timeout: HumanDuration,
    /// The value of `fall` and `rise`.
    pub(super) threshold: Option<u64>,
    /// The files that the operator must create, each with a description of its content.
    pub(super) secrets: Vec<(String, String)>,
}

impl ImportedProbe {
    pub(super) fn new(kind: &'static str, timeout: HumanDuration) -> Self {
        let interval = timeout.max(HumanDuration::secs(10));
        Self { kind, parameters: Map::new(), interval, timeout, threshold: None, secrets: Vec::new() }
    }

    /// Sets a parameter, unless the value is null or empty.
    pub(super) fn set(&mut self, key: &str, value: impl Into<Value>) {
        let value = value.into();
        if ![Value::Null, json!([]), json!({})].contains(&value) {
            self.parameters.insert(key.to_owned(), value);
        }
    }

    /// Returns a reference to a new file for a secret. The configuration is readable by everybody.
    pub(super) fn secret(&mut self, check: &str, content: &str) -> Value {
        let plain: String = check.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
        let file = format!("/etc/failoverd/{plain}.secret{}", self.secrets.len() + 1);
        self.secrets.push((file.clone(), content.to_owned()));
        json!({ "file": file })
    }

    /// Returns the text itself, or a reference if it seems to hold a secret.
    pub(super) fn text_or_secret(&mut self, check: &str, content: &str, text: String) -> Value {
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c));
        let names_secret = words.any(|word| {
            ["AUTH", "PASS", "LOGIN", "Bearer"].contains(&word)
                || is_secret_key(word)
                || word.rsplit('_').next().is_some_and(is_secret_key)
        });
        if names_secret || redact(&text, &[]) != text { self.secret(check, content) } else { text.into() }
    }

    /// Returns the reason that `failoverd check` would reject the probe. With `inspects`, its files must exist.
    pub(super) fn problem(&self, inspects: bool, clients: &ProbeClients) -> Option<String> {
        // Any other deserializer than the loader's would add a copy of the code of all probes and actions.
        let kind: ProbeKind = match serde_path_to_error::deserialize(&json!({ self.kind: self.parameters })) {
            Ok(kind) => kind,
            Err(error) => return Some(error.inner().to_string()),
        };
        let layers = Layers::default();
        let mut report = Report::new(&layers, inspects);
        kind.check(&Path::from_keys(&[]), &mut report, self.timeout);
        let error = report.errors().next().map(|(path, message, _)| format!("{path}: {message}"));
        let context = ProbeContext::new(clients.clone(), self.timeout.get());
        error.or_else(|| inspects.then(|| kind.build(&context).err())?.map(|error| error.to_string()))
    }

    pub(super) fn lines(&self) -> String {
        let threshold = self.threshold.map(|count| format!("fall = {count}\nrise = {count}\n")).unwrap_or_default();
        let parameters = inline_toml(&Value::Object(self.parameters.clone()));
        format!(
            "interval = \"{}\"\ntimeout = \"{}\"\n{threshold}{} = {parameters}",
            self.interval.literal(),
            self.timeout.literal(),
            self.kind
        )
    }

    /// Adds the probe and returns its name. A probe that is not valid on this host is added as a comment instead.
    pub(super) fn add(&self, draft: &mut Draft, name: &str, clients: &ProbeClients) -> Option<String> {
        let Some(problem) = self.problem(true, clients) else {
            return Some(draft.add_probe(name, &ProbeTarget { lines: self.lines(), region: None }));
        };
        draft.open_questions.push(format!("The probe for {name} is commented out: {problem}"));
        self.suggest(draft, name, &problem);
        None
    }

    /// Adds the probe as a comment.
    pub(super) fn suggest(&self, draft: &mut Draft, name: &str, reason: &str) {
        draft.suggest("probes", name, reason, &self.lines().replace('\n', "\n#"));
        draft.probe_count += 1;
    }
}

/// Formats a value as TOML on one line.
fn inline_toml(value: &Value) -> String {
    // A JSON string is a TOML string, except that TOML has more characters that must not appear as they are.
    let quote = |text: &str| -> String {
        let escape = |c: char| if c.is_control() { format!("\\u{:04X}", u32::from(c)) } else { c.to_string() };
        Value::from(text).to_string().chars().map(escape).collect()
    };
    match value {
        Value::String(text) => quote(text),
        Value::Array(items) => format!("[{}]", items.iter().map(inline_toml).collect::<Vec<_>>().join(", ")),
        Value::Object(table) => {
            let entry = |(key, value): (&String, &Value)| {
                let is_bare = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
                format!("{} = {}", if is_bare { key.clone() } else { quote(key) }, inline_toml(value))
            };
            format!(
                "{{ {} }}",
                table.iter().filter(|(_, value)| !value.is_null()).map(entry).collect::<Vec<_>>().join(", ")
            )
        }
        _ => value.to_string(),
    }
}
