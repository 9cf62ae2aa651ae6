//! Validators for URLs, headers and other values that may hold a secret. They keep plaintext secrets out of the
//! configuration (S14).

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path as FilePath, PathBuf};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::trust;
use crate::sdk::config::trust::FilePurpose;
use crate::sdk::config::values::secret::{Secret, SecretText};
use crate::sdk::net::database_url;
use crate::sdk::sanitize::redact::{is_secret_key, redact};

/// Validates that a URL has one of `schemes` and contains no secret. Diagnostics never echo the URL, since even a
/// malformed one may hold a password.
pub fn validate_url(report: &mut Report<'_>, path: &Path, text: &SecretText, schemes: &[&str]) {
    let plain = match text {
        SecretText::Plain(plain) => plain,
        SecretText::Reference(Secret::At(server)) => return validate_url(report, path, &server.url, schemes),
        SecretText::Reference(secret) => return validate_reference(report, path, secret),
    };
    let expected = schemes.iter().map(|scheme| format!("`{scheme}://…`")).collect::<Vec<_>>().join(" or ");
    let parsed = url::Url::parse(&database_url::normalize(plain).unwrap_or(plain.into()));
    let secret = redact(plain, &[]) != *plain
        || parsed.as_ref().is_ok_and(|url| {
            url.password().is_some_and(|password| !password.is_empty())
                // In HTTP URLs the user name may be a token. In other schemes it is not a secret.
                || (!url.username().is_empty() && matches!(url.scheme(), "http" | "https"))
                || url.query_pairs().any(|(key, _)| is_secret_key(&key))
        });
    if secret {
        report.error_in_secret(
            "plain_secret",
            path,
            "a secret is written plainly into the configuration",
            "move the whole address into a file of mode 0600 and write { file = \"/path\" }, or { env = \"NAME\" } or { credential = \"name\" }; then change the secret: it was readable",
        );
        return;
    }
    let scheme = plain.split_once("://").map(|(scheme, _)| scheme);
    if !scheme.is_some_and(|scheme| schemes.contains(&scheme)) {
        report.error_in_secret(
            "bad_url",
            path,
            format!("this is not an address of the form {expected}"),
            format!("write {expected}"),
        );
        return;
    }
    if schemes.contains(&"postgresql") && count_hosts(plain) > 1 {
        report.error_in_secret(
            "several_hosts",
            path,
            "this address names several hosts, and it is undefined which of them is used",
            "write one address for each server: one is watched, or promoted, at a time",
        );
        return;
    }
    match parsed {
        Err(error) => {
            report.error_in_secret(
                "bad_url",
                path,
                format!("this is not an address: {error}"),
                format!("write {expected}"),
            );
        }
        Ok(url) if url.host_str().is_none_or(str::is_empty) && !plain.contains("host=") => {
            report.error_in_secret("bad_url", path, "this address has no host", format!("write {expected}"));
        }
        Ok(_) => {}
    }
}

/// Counts the hosts in a PostgreSQL URL. libpq accepts lists both in the authority and in parameters.
fn count_hosts(plain: &str) -> usize {
    let rest = plain.split_once("://").map_or(plain, |(_, rest)| rest);
    let rest = rest.split_once('@').map_or(rest, |(_, rest)| rest);
    let (before_query, query) = rest.split_once('?').unwrap_or((rest, ""));
    let count_list = |text: &str| text.split(',').filter(|host| !host.is_empty()).count();
    let count_in_query = |name: &str| {
        url::form_urlencoded::parse(query.as_bytes())
            .filter(|(key, _)| key == name)
            .map(|(_, value)| count_list(&value))
            .sum::<usize>()
    };
    let authority = before_query.split('/').next().unwrap_or_default();
    (count_list(authority) + count_in_query("host")).max(count_in_query("hostaddr"))
}

/// Validates header names and values. Secret headers must be references.
pub fn validate_headers(report: &mut Report<'_>, path: &Path, headers: &BTreeMap<String, SecretText>) {
    for (name, value) in headers {
        let header_path = path.key(name);
        validate_header_name(report, &header_path, name);
        match value {
            SecretText::Plain(_) if is_secret_key(name) => report.error_in_secret(
                "plain_secret",
                &header_path,
                format!("the secret of the header `{name}` is written plainly into the configuration"),
                "write { file = \"/path\" }, { env = \"NAME\" } or { credential = \"name\" }; then change the secret: it was readable",
            ),
            SecretText::Plain(text) if text.contains(['\r', '\n']) => {
                report.error("bad_header", &header_path, "a header cannot hold a line break", "write it on one line");
            }
            SecretText::Plain(_) => {}
            SecretText::Reference(secret) => validate_reference(report, &header_path, secret),
        }
    }
}

/// Validates the name of an HTTP header.
pub fn validate_header_name(report: &mut Report<'_>, path: &Path, name: &str) {
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c)) {
        report.error_at_key("bad_header", path, format!("{name:?} is not the name of a header"), "see RFC 9110, 5.1");
    }
}

/// Validates a named string, which must be a reference if it is or contains a secret.
pub fn validate_text(report: &mut Report<'_>, path: &Path, name: &str, text: &SecretText) {
    let plain = match text {
        SecretText::Plain(plain) => plain,
        SecretText::Reference(secret) => return validate_reference(report, path, secret),
    };
    let has_password =
        url::Url::parse(plain).is_ok_and(|url| url.password().is_some_and(|password| !password.is_empty()));
    if is_secret_key(name) || has_password || redact(plain, &[]) != *plain {
        report.error_in_secret(
            "plain_secret",
            path,
            "a secret is written plainly into the configuration",
            "write { file = \"/path\" }, { env = \"NAME\" } or { credential = \"name\" }; then change the secret: it was readable",
        );
    }
}

/// Validates that a value that is always secret is given by reference.
pub fn validate_secret(report: &mut Report<'_>, path: &Path, value: &SecretText) {
    match value {
        SecretText::Plain(_) => report.error_in_secret(
            "plain_secret",
            path,
            "a secret is written plainly into the configuration",
            "write { file = \"/path\" }, { env = \"NAME\" } or { credential = \"name\" }; then change the secret: it was readable",
        ),
        SecretText::Reference(secret) => validate_reference(report, path, secret),
    }
}

/// Validates the name of a program's environment variable, and that its value has no plaintext secret.
pub fn validate_variable(report: &mut Report<'_>, path: &Path, name: &str, value: &SecretText) {
    let variable_path = path.key(name);
    let mut chars = name.chars();
    let valid_start = chars.next().is_some_and(|c| c.is_ascii_alphabetic() || c == '_');
    if !valid_start || !chars.all(|c| c.is_ascii_alphanumeric() || c == '_') {
        let text = format!("{name:?} is not the name of a variable");
        report.error_at_key("bad_variable", &variable_path, text, "use letters, digits and `_`, not a digit first");
    }
    let as_assignment = |text: &str| format!("{name}=\"{text}\"");
    match value {
        SecretText::Plain(text) if redact(&as_assignment(text), &[]) != as_assignment(text) => report.error_in_secret(
            "plain_secret",
            &variable_path,
            format!("the secret of the variable `{name}` is written plainly into the configuration"),
            "write { file = \"/path\" }, { env = \"NAME\" } or { credential = \"name\" }; then change the secret: it was readable",
        ),
        SecretText::Plain(_) => {}
        SecretText::Reference(secret) => validate_reference(report, &variable_path, secret),
    }
}

/// Validates the target of a secret reference. A missing target is only a warning, because `check` may run on another
/// machine or in another environment.
pub fn validate_reference(report: &mut Report<'_>, path: &Path, secret: &Secret) {
    if let Secret::Env(name) | Secret::Credential(name) = secret
        && name.is_empty()
    {
        report.error("empty", path, "the reference to the secret has no name", "write its name");
        return;
    }
    if !report.inspects() {
        return;
    }
    match secret {
        Secret::File(file) => validate_secret_file(report, path, file),
        Secret::At(server) => {
            if let SecretText::Reference(url) = &server.url {
                validate_reference(report, path, url);
            }
        }
        Secret::Env(name) if std::env::var_os(name).is_none() => report.warn(
            "secret_not_there",
            path,
            format!("the environment variable {name} is not set here"),
            "set it for the daemon (systemd: Environment= or EnvironmentFile=)",
        ),
        Secret::Credential(_) if std::env::var_os("CREDENTIALS_DIRECTORY").is_some() => {
            if let Err(error) = secret.read() {
                report.warn("secret_not_there", path, error.to_string(), "add LoadCredential= to the unit");
            }
            if let Some(file) = secret.path() {
                trust::validate(report, path, &file, FilePurpose::Secret);
            }
        }
        // Credentials cannot be checked without systemd.
        Secret::Env(_) | Secret::Credential(_) => {}
    }
}

/// Validates a file that holds a secret. A missing file is only a warning, because `check` may run on another machine.
pub fn validate_secret_file(report: &mut Report<'_>, path: &Path, file: &FilePath) {
    if !report.inspects() {
        return;
    }
    let problem = match std::fs::metadata(file) {
        Err(error) => Some(error.to_string()),
        Ok(metadata) if metadata.is_dir() => Some("it is a directory".to_owned()),
        // Opening a pipe would block.
        Ok(metadata) if !metadata.is_file() => None,
        Ok(_) => std::fs::File::open(file).err().map(|error| error.to_string()).or_else(|| {
            let (uid, gid) = report.reader()?;
            let closed = closed_to(file, uid, gid)?;
            Some(format!("failoverd runs as uid {uid}, which has no access to {}", closed.display()))
        }),
    };
    if let Some(problem) = problem {
        let fix = if file.is_file() {
            "make the user that failoverd runs as its owner (chown), with mode 0600"
        } else {
            "create it with mode 0600, owned by the user that failoverd runs as"
        };
        report.warn(
            "secret_not_there",
            path,
            format!("cannot read the secret file {}: {problem}", file.display()),
            fix,
        );
    }
    trust::validate(report, path, file, FilePurpose::Secret);
}

/// Returns the file, or a directory above it, whose mode keeps a user out. The user may be in any group but root's.
fn closed_to(file: &FilePath, uid: u32, gid: u32) -> Option<PathBuf> {
    let file = std::fs::canonicalize(file).ok()?;
    let is_closed = |path: &&FilePath| {
        std::fs::metadata(path).is_ok_and(|metadata| {
            let needed = if metadata.is_dir() { 0o1 } else { 0o4 };
            let group = if metadata.gid() != 0 || gid == 0 { metadata.mode() >> 3 } else { 0 };
            let granted = if metadata.uid() == uid { metadata.mode() >> 6 } else { metadata.mode() | group };
            granted & needed == 0
        })
    };
    file.ancestors().find(is_closed).map(FilePath::to_owned)
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn private_file_is_closed_to_other_users() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let owner = file.as_file().metadata().unwrap().uid();
        file.as_file().set_permissions(Permissions::from_mode(0o600)).unwrap();
        assert_eq!(closed_to(file.path(), owner, 7), None);
        assert_eq!(closed_to(file.path(), owner + 1, 7), Some(file.path().canonicalize().unwrap()));
    }
}
