//! Warns of `${NAME}` in a URL. Other tools fill it in from the environment, while we send it as it is written.
//!
//! It is no error, because a server may expect that text, and earlier releases have loaded it.

use serde_json::Value;

use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;

/// Returns the name of the first variable in `text`, if that is a URL.
fn variable_in_url(text: &str) -> Option<&str> {
    let is_word = |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let (scheme, rest) = text.split_once("://")?;
    let (_, variable) = rest.split_once("${")?;
    // A default, as in `${TOKEN:-x}`, may be a secret, and is no part of the name.
    let (name, _) = variable.split_once(['}', ':'])?;
    (is_word(scheme) && is_word(name)).then_some(name)
}

/// Reports each URL at or below `at` that contains a variable.
pub(super) fn warn_of_variables(value: &Value, at: &Path, report: &mut Report<'_>) {
    match value {
        Value::String(text) => {
            // `${region}` has a message of its own, which proposes `{region}`.
            let Some(name) = variable_in_url(text).filter(|name| *name != "region") else { return };
            // The rest of such a URL may be a secret.
            report.hide(at);
            let message = format!("`${{{name}}}` is not filled in: the URL is used as it is written");
            let fix = "write the value itself, or keep the whole URL in a secret: `url = { env = \"NAME\" }`";
            report.warn("variable_in_url", at, message, fix);
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                warn_of_variables(item, &at.index(index), report);
            }
        }
        Value::Object(table) => {
            for (key, entry) in table {
                warn_of_variables(entry, &at.key(key), report);
            }
        }
        _ => {}
    }
}
