//! Validators that many parameters share.

use std::collections::BTreeSet;
use std::path::Path as FilePath;

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::diagnostics::suggest;
use crate::sdk::config::path::Path;
use crate::sdk::config::trust;
use crate::sdk::config::trust::FilePurpose;
use model::HumanDuration;

/// Reports an error if the duration is zero.
pub fn validate_nonzero(report: &mut Report<'_>, path: &Path, duration: Option<HumanDuration>) {
    if duration == Some(HumanDuration::ZERO) {
        report.error("zero", path, "this must be longer than 0s", "write a duration, for example `2s`");
    }
}

/// Reports an error if the count is zero.
pub fn validate_at_least_one(report: &mut Report<'_>, path: &Path, count: Option<u32>) {
    if count == Some(0) {
        report.error("zero", path, "this must be at least 1", "write 1 or more");
    }
}

/// Reports an error if the string is empty or blank.
pub fn validate_not_empty(report: &mut Report<'_>, path: &Path, text: &str) {
    if text.trim().is_empty() {
        report.error("empty", path, "this is empty", "write something here, or leave the key out");
    }
}

/// Validates a `host:port` address.
pub fn validate_address(report: &mut Report<'_>, path: &Path, text: &str) {
    let is_valid = text.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        let bare = !host.is_empty() && !host.contains([':', '/', ' ', '@']);
        (bracketed || bare) && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if !is_valid {
        report.error(
            "bad_address",
            path,
            format!("`{text}` is not an address"),
            "write `host:port`, for example `db.example:5432` or `[2001:db8::1]:443`",
        );
    }
}

/// Validates an HTTP method.
pub fn validate_method(report: &mut Report<'_>, path: &Path, method: &str) {
    const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    if !METHODS.contains(&method) {
        let fix = crate::sdk::config::diagnostics::suggest::fix(method, "method", METHODS);
        report.error("bad_method", path, format!("`{method}` is not an HTTP method"), fix);
    }
}

/// Validates HTTP status codes.
pub fn validate_statuses(report: &mut Report<'_>, path: &Path, statuses: &[u16]) {
    for (index, status) in statuses.iter().enumerate() {
        if !(100..=599).contains(status) {
            report.error(
                "bad_status",
                &path.index(index),
                format!("{status} is not an HTTP status"),
                "write a number from 100 to 599",
            );
        }
    }
}

/// Validates a file path. An unreadable file is only a warning, because `check` may run on another machine.
pub fn validate_file(report: &mut Report<'_>, path: &Path, file: Option<&FilePath>) {
    let Some(file) = file else { return };
    if !report.inspects() {
        return;
    }
    if let Err(error) = std::fs::File::open(file) {
        report.warn(
            "file_not_readable",
            path,
            format!("cannot read {}: {error}", file.display()),
            "make it readable for the user that failoverd runs as",
        );
    }
    trust::validate(report, path, file, FilePurpose::Decision);
}

/// Warns about a malformed AWS region name, which would otherwise surface only on the first call, during an outage.
pub fn validate_aws_region(report: &mut Report<'_>, path: &Path, region: &str) {
    let parts: Vec<&str> = region.split('-').collect();
    let is_lowercase_word = |part: &&str| !part.is_empty() && part.chars().all(|c| c.is_ascii_lowercase());
    let is_valid = match parts.as_slice() {
        [words @ .., number] if words.len() >= 2 => {
            words.iter().all(is_lowercase_word) && !number.is_empty() && number.chars().all(|c| c.is_ascii_digit())
        }
        _ => false,
    };
    if !is_valid {
        report.warn(
            "odd_region",
            path,
            format!("`{region}` does not look like an AWS region"),
            "write it like `us-west-2`",
        );
    }
}

const NAME_FIX: &str =
    "use letters, digits, `.`, `_` and `-` only: names become metric labels and command-line arguments";

/// Validates the characters of a name that is used as a key.
pub fn validate_name_key(report: &mut Report<'_>, path: &Path, name: &str) {
    if !suggest::is_plain_name(name) {
        report.error_at_key("bad_name", path, format!("{name:?} is not a name"), NAME_FIX);
    }
}

/// Validates the characters of a value that is used as a name.
pub fn validate_name_value(report: &mut Report<'_>, path: &Path, name: &str) {
    if !suggest::is_plain_name(name) {
        report.error("bad_name", path, format!("{name:?} is not a name"), NAME_FIX);
    }
}

/// Reports a reference to an undefined name.
pub fn report_unknown_name(report: &mut Report<'_>, path: &Path, kind: &str, name: &str, names: &BTreeSet<String>) {
    report.error(
        "unknown_name",
        path,
        format!("there is no {kind} `{name}`"),
        suggest::fix(name, kind, names.iter().map(String::as_str)),
    );
}

/// Validates a regular expression.
pub fn validate_regex(report: &mut Report<'_>, path: &Path, pattern: Option<&str>) {
    if let Some(Err(error)) = pattern.map(regex::Regex::new) {
        // The regex error spans several lines, and the last one has the reason.
        let reason = error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
        report.error(
            "bad_pattern",
            path,
            format!("this is not a regular expression: {reason}"),
            "see https://docs.rs/regex/#syntax",
        );
    }
}

/// Validates a JSON pointer that is used as a key or as a value.
pub fn validate_json_pointer(report: &mut Report<'_>, path: &Path, pointer: &str, is_key: bool) {
    let escapes_are_valid = pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    if (pointer.is_empty() || pointer.starts_with('/')) && escapes_are_valid {
        return;
    }
    let text = format!("{pointer:?} is not a JSON pointer");
    let fix = format!(
        "write it like `/status` (RFC 6901): `\"/{}\"`?",
        pointer.trim_start_matches(['$', '.']).replace('.', "/")
    );
    if is_key {
        report.error_at_key("bad_pointer", path, text, fix);
    } else {
        report.error("bad_pointer", path, text, fix);
    }
}

/// Reports an error unless exactly one of the keys is set.
pub fn validate_exactly_one(report: &mut Report<'_>, path: &Path, keys: &[(&str, bool)]) {
    if keys.iter().filter(|(_, is_set)| *is_set).count() != 1 {
        let names: Vec<_> = keys.iter().map(|(name, _)| format!("`{name}`")).collect();
        let error_path =
            keys.iter().rfind(|(_, is_set)| *is_set).map_or_else(|| path.clone(), |(name, _)| path.key(name));
        report.error(
            "not_exactly_one",
            &error_path,
            format!("set exactly one of {}", names.join(", ")),
            "add the one that is missing, or remove the others",
        );
    }
}

/// Validates a fraction: above 0 and at most 1.
pub fn validate_fraction(report: &mut Report<'_>, path: &Path, fraction: Option<f64>) {
    if fraction.is_some_and(|fraction| !(fraction > 0.0 && fraction <= 1.0)) {
        report.error("bad_share", path, "a share is above 0 and at most 1", "write for example 0.8");
    }
}

/// Validates that at least one threshold is set, that none is NaN, and that some value can satisfy them.
pub fn validate_thresholds(report: &mut Report<'_>, path: &Path, thresholds: &[(&str, Option<f64>)]) {
    let keys: Vec<_> = thresholds.iter().map(|(key, _)| format!("`{key}`")).collect();
    if thresholds.iter().all(|(_, value)| value.is_none()) {
        report.error(
            "no_threshold",
            path,
            format!("there is no threshold: set one of {}", keys.join(", ")),
            "add one, for example `above = 5`",
        );
    }
    for (key, _) in thresholds.iter().filter(|(_, value)| value.is_some_and(f64::is_nan)) {
        report.error("not_a_number", &path.key(key), "no value can be compared with nan", "write a number");
    }
    let value_of = |name: &str| thresholds.iter().find(|(key, _)| *key == name).and_then(|(_, value)| *value);
    if let (Some(above), Some(below)) = (value_of("above"), value_of("below"))
        && above < below
    {
        report.error(
            "always_crossed",
            &path.key("above"),
            format!("every value is above {above} or below {below}"),
            "write an `above` that is not smaller than `below`",
        );
    }
}

/// Returns true if `text` is a host name or IP address without scheme, port or path.
pub fn is_host(text: &str) -> bool {
    let literal = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let label = |label: &str| {
        !label.is_empty()
            && label.len() <= 63
            && label.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
    };
    literal.parse::<std::net::IpAddr>().is_ok()
        || (text.len() <= 253 && text.strip_suffix('.').unwrap_or(text).split('.').all(label))
}

/// Warns that a replication lag limit is set on a primary.
pub fn warn_lag_on_primary(report: &mut Report<'_>, path: &Path) {
    report.warn("lag_of_primary", path, "a primary is never behind", "move it to the probe of the replica");
}

/// Validates a host with an optional port.
pub(crate) fn validate_host_with_optional_port(report: &mut Report<'_>, at: &Path, text: &str) {
    let has_port = text.rsplit_once(':').is_some_and(|(host, port)| {
        !port.is_empty() && port.chars().all(|c| c.is_ascii_digit()) && (!host.contains(':') || host.ends_with(']'))
    });
    if has_port {
        validate_address(report, at, text);
    } else if text.is_empty() || text.contains(['/', '@', '?', '#', ' ', ',']) {
        report.error(
            "bad_host",
            at,
            format!("{text:?} is not a host"),
            "write it like `db.example` or `db.example:5432`",
        );
    }
}
