//! The registry of all secrets that this process has read, used to redact external strings (S14).
//!
//! Code that reads a secret registers it with [`register`]. Every external response passes through [`clean`], even if a
//! different client sent the secret. Redaction covers the secret and its secret parts (the password of a URL, the token
//! after `Bearer`, the value of a key such as `password`), whether plain, escaped (JSON, HTML, `%2F`), inside a longer
//! Base64 string, or in hexadecimal.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::{LazyLock, PoisonError, RwLock};

use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::Url;

use super::redact::is_secret_key;
use super::secret_set;
use super::secret_set::SecretSet;
use crate::sdk::net::database_url;
use model::{Applied, Cause, Finding, Observed, ProbeObservation, Readiness, Verified};

/// Number of values retained per source. Responses to requests that used an earlier value may still arrive.
const MAX_VALUES_PER_SOURCE: usize = 3;
/// Maximum number of lines of a secret that are redacted individually.
const MAX_LINES: usize = 64;
/// Minimum length at which a line or a URL component counts as a secret by itself.
const MIN_PART_LEN: usize = 16;

static REGISTRY: LazyLock<RwLock<SecretRegistry>> = LazyLock::new(RwLock::default);

#[derive(Default)]
struct SecretRegistry {
    /// The values read from each source, newest last.
    sources: HashMap<String, VecDeque<String>>,
    /// All secrets, in sets of different sizes, so that adding one does not rebuild the matcher for all others.
    sets: Vec<SecretSet>,
    /// Number of secrets that are still in `sets` but were evicted from their source.
    evicted: usize,
}

/// Registers a secret read from `source`, so that it is redacted from all external strings from now on.
pub fn register(source: &str, secret: &str) {
    let is_last = |registry: &SecretRegistry| {
        registry.sources.get(source).is_some_and(|values| values.back().is_some_and(|last| last == secret))
    };
    if is_last(&REGISTRY.read().unwrap_or_else(PoisonError::into_inner)) {
        return;
    }
    REGISTRY.write().unwrap_or_else(PoisonError::into_inner).register(source, secret);
}

impl SecretRegistry {
    fn register(&mut self, source: &str, secret: &str) {
        let values = self.sources.entry(source.to_owned()).or_default();
        values.retain(|value| value != secret);
        values.push_back(secret.to_owned());
        if values.len() > MAX_VALUES_PER_SOURCE {
            values.pop_front();
            self.evicted += 1;
        }
        // Rebuild the sets so that regularly rotated secrets do not accumulate.
        if self.evicted > self.sources.len() {
            self.evicted = 0;
            let mut rebuilt = SecretSet::default();
            self.sources.values().flatten().for_each(|secret| add_secret(&mut rebuilt, secret));
            self.sets = vec![rebuilt];
            return;
        }
        let mut new = SecretSet::default();
        add_secret(&mut new, secret);
        while self.sets.last().is_some_and(|last| last.len() <= new.len() * 2) {
            new.merge(self.sets.pop().unwrap_or_default());
        }
        if !new.is_empty() {
            self.sets.push(new);
        }
    }
}

/// Returns `text` with all registered secrets redacted.
pub fn clean(text: &str) -> Cow<'_, str> {
    secret_set::clean(&REGISTRY.read().unwrap_or_else(PoisonError::into_inner).sets, text)
}

/// Masks suspected secrets ([`super::redact`]), registered secrets and the given ranges with `*`. Byte offsets are
/// preserved.
pub fn redact(text: &str, extra_ranges: &[Range<usize>]) -> String {
    let registered = secret_set::find(&REGISTRY.read().unwrap_or_else(PoisonError::into_inner).sets, text);
    super::redact::redact(text, &[extra_ranges, &registered].concat())
}

/// Redacts registered secrets from `text` in place.
pub fn scrub(text: &mut String) {
    if let Cow::Owned(clean) = clean(text) {
        *text = clean;
    }
}

/// Adds all secret parts of `secret` to the set.
fn add_secret(set: &mut SecretSet, secret: &str) {
    let secret = secret.trim();
    if secret.lines().nth(1).is_some() {
        secret.lines().filter(|line| line.trim().len() >= MIN_PART_LEN).take(MAX_LINES).for_each(|line| set.add(line));
    }
    if let Ok(value) = serde_json::from_str::<Value>(secret)
        && (value.is_object() || value.is_array())
    {
        return add_values(set, &value);
    }
    if secret.contains("://")
        && let Ok(text) = database_url::normalize(secret)
        && let Ok(url) = Url::parse(&text)
    {
        return add_url(set, &url);
    }
    let pairs =
        || secret.split(|c: char| c.is_whitespace() || c == ';' || c == '&').filter_map(|pair| pair.split_once('='));
    if pairs().any(|(key, _)| is_secret_key(key)) {
        pairs().filter(|(key, _)| is_secret_key(key)).for_each(|(_, value)| set.add(value.trim_matches(['"', '\''])));
        return;
    }
    set.add(secret);
    // `Bearer TOKEN`, `Basic BASE64`
    if let Some((scheme, rest)) = secret.split_once(' ')
        && scheme.len() <= 16
        && !rest.trim().contains(' ')
    {
        set.add(rest);
        if let Some((_, password)) = decode_base64(rest).as_deref().and_then(|pair| pair.split_once(':')) {
            set.add(password);
        }
    }
}

fn decode_base64(text: &str) -> Option<String> {
    use base64::Engine;
    let bytes = base64::engine::general_purpose::STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')).ok()?;
    String::from_utf8(bytes).ok()
}

/// Adds the password of a URL and the random-looking parts of its path and query.
fn add_url(set: &mut SecretSet, url: &Url) {
    let mut add_raw_and_decoded = |text: &str| {
        set.add(text);
        set.add(&percent_decode_str(text).decode_utf8_lossy());
    };
    match url.password() {
        Some(password) => add_raw_and_decoded(password),
        // `https://TOKEN@host`
        None if looks_random(url.username()) => add_raw_and_decoded(url.username()),
        None => {}
    }
    url.path_segments().into_iter().flatten().filter(|part| looks_random(part)).for_each(&mut add_raw_and_decoded);
    let secret_pairs = url.query_pairs().filter(|(key, value)| is_secret_key(key) || looks_random(value));
    secret_pairs.for_each(|(_, value)| add_raw_and_decoded(&value));
}

/// Adds the values of secret keys and all random-looking strings.
fn add_values(set: &mut SecretSet, value: &Value) {
    match value {
        Value::Array(items) => items.iter().for_each(|value| add_values(set, value)),
        Value::Object(items) => items.iter().for_each(|(key, value)| match value {
            Value::String(text) if is_secret_key(key) || looks_random(text) => add_secret(set, text),
            value => add_values(set, value),
        }),
        Value::String(text) if looks_random(text) => set.add(text),
        _ => {}
    }
}

/// Returns true if `text` contains a word that looks randomly generated. Region and host names do not.
fn looks_random(text: &str) -> bool {
    text.split(['-', '_', '.', ':', '/']).any(|word| {
        let has = |kind: fn(&char) -> bool| word.chars().any(|c| kind(&c));
        let digits = has(char::is_ascii_digit);
        let (upper, lower) = (has(char::is_ascii_uppercase), has(char::is_ascii_lowercase));
        (word.len() >= 8 && digits && upper && lower) || (word.len() >= MIN_PART_LEN && digits && (upper || lower))
    })
}

/// A value from an external system whose strings must be redacted.
pub trait Scrub {
    /// Redacts secrets from all strings of the value. Data that later steps use is not altered.
    fn scrub(&mut self);
}

impl Scrub for String {
    fn scrub(&mut self) {
        scrub(self);
    }
}

impl<T: Scrub, E: Scrub> Scrub for Result<T, E> {
    fn scrub(&mut self) {
        match self {
            Ok(value) => value.scrub(),
            Err(error) => error.scrub(),
        }
    }
}

impl Scrub for () {
    fn scrub(&mut self) {}
}

impl<T: Scrub> Scrub for Vec<T> {
    fn scrub(&mut self) {
        self.iter_mut().for_each(T::scrub);
    }
}

impl Scrub for Cause {
    fn scrub(&mut self) {
        scrub(&mut self.detail);
    }
}

impl Scrub for ProbeObservation {
    fn scrub(&mut self) {
        match self {
            Self::Up { degraded: Some(cause), .. } | Self::Down { cause, .. } | Self::Unknown { cause } => {
                cause.scrub()
            }
            Self::Up { degraded: None, .. } => {}
        }
        let facts = match self {
            Self::Up { facts, .. } | Self::Down { facts, .. } => facts.as_mut(),
            Self::Unknown { .. } => None,
        };
        let Some(facts) = facts else { return };
        facts.other_daemons.scrub();
        for measurement in &mut facts.measurements {
            scrub(&mut measurement.name);
            scrub(&mut measurement.unit);
        }
    }
}

impl Scrub for Observed {
    fn scrub(&mut self) {
        match self {
            Self::Done { evidence } | Self::NotDone { evidence, .. } | Self::InProgress { evidence } => scrub(evidence),
            Self::Impossible { reason } | Self::Unknown { reason } | Self::Unsuccessful { reason, .. } => scrub(reason),
            Self::Unobservable => {}
        }
    }
}

impl Scrub for Applied {
    fn scrub(&mut self) {
        match self {
            Self::Accepted { evidence } => scrub(evidence),
            Self::Refused { reason, .. } | Self::Unknown { reason } => scrub(reason),
        }
    }
}

impl Scrub for Verified {
    fn scrub(&mut self) {
        match self {
            Self::Yes { evidence, outputs } => {
                // Outputs are written to the journal. Only random-looking values are dropped, because a weak password
                // may also be part of a host name.
                outputs.retain(|name, value| {
                    let is_secret = looks_random(value) && clean(value) != *value;
                    if is_secret {
                        evidence.push_str(&format!("; its output {name} is left out: it holds a secret"));
                    }
                    !is_secret
                });
                scrub(evidence);
            }
            Self::NotYet { evidence } => scrub(evidence),
            Self::Failed { reason } | Self::Lost { reason } => scrub(reason),
        }
    }
}

impl Scrub for Finding {
    fn scrub(&mut self) {
        scrub(&mut self.subject);
        if let Readiness::NotReady { reason } | Readiness::Unknown { reason } = &mut self.verdict {
            scrub(reason);
        }
        self.seen.values_mut().chain(self.measured.values_mut()).for_each(scrub);
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE};
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;

    use super::*;

    /// Returns the encodings in which servers and libraries echo a secret.
    fn echoed_encodings(secret: &str, user: &str) -> Vec<String> {
        let json = |text: &str| serde_json::json!(text).to_string();
        let percent = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let hex = |text: &str| text.bytes().map(|byte| format!("{byte:02x}")).collect::<String>();
        let plain = format!("\0{user}\0{secret}");
        vec![
            secret.to_owned(),
            json(secret),
            json(&json(secret)),
            percent(secret),
            percent(&percent(secret)),
            crate::sdk::sanitize::escape::html(secret),
            STANDARD.encode(secret),
            STANDARD.encode(format!("{user}:{secret}")),
            STANDARD_NO_PAD.encode(format!("{user}:{secret}")),
            URL_SAFE.encode(format!("{user}:{secret}@host")),
            STANDARD.encode(plain),
            hex(secret),
            hex(secret).to_uppercase(),
        ]
    }

    proptest! {
        /// At most a few characters of a secret survive, however a server encodes it and wherever a client truncates
        /// the response.
        #[test]
        fn every_encoding_of_a_secret_is_redacted(
            secret in "[a-zA-Z0-9%\"&<+/\\\\!ü]{4}Zx7Qcanary[a-z0-9?]{0,12}",
            user in "[a-z]{1,5}",
            before in "[a-z ]{0,20}",
            cut in 0usize..60,
        ) {
            let mut set = SecretSet::default();
            add_secret(&mut set, &secret);
            for form in echoed_encodings(&secret, &user) {
                let response = format!("{before} '{form}' has expired");
                let clean = set.clean(&response);
                prop_assert!(!clean.contains(&form) && clean.contains("[redacted]"), "{response}: {clean}");
                prop_assert!(clean.ends_with("' has expired"), "{response}: {clean}");
                let cut: String = format!("{before} {secret}").chars().take(cut).chain(['…']).collect();
                prop_assert!(!set.clean(&cut).contains("Zx7Q"), "{cut}");
            }
        }
    }

    #[test]
    fn redacts_only_the_secret_parts_of_a_value() {
        let clean = |secret: &str, text: &str| {
            let mut set = SecretSet::default();
            add_secret(&mut set, secret);
            set.clean(text).into_owned()
        };
        assert_eq!(clean("postgres://shop:p%40ss-word@db/shop", "shop at db: p@ss-word"), "shop at db: [redacted]");
        assert_eq!(clean("host=db user=shop password=opensesame", "db opensesame"), "db [redacted]");
        assert_eq!(clean("Bearer Zx7Qcanary", "Bearer: Zx7Qcanary"), "Bearer: [redacted]");
        assert_eq!(clean("Basic dTpaeDdRY2FuYXJ5", "it is Zx7Qcanary"), "it is [redacted]");
        assert_eq!(clean(r#"{"user":"shop","password":"opensesame"}"#, "shop opensesame"), "shop [redacted]");
        assert_eq!(
            clean("https://hooks.example/services/T0/Zx7Qcanary1", "services Zx7Qcanary1"),
            "services [redacted]"
        );
        assert_eq!(clean("abc", "abc of abcde"), "abc of abcde", "too short to be told from words");
        assert_eq!(clean("test", "the latest test"), "the latest [redacted]");
        assert_eq!(clean("5432", "port 5432"), "port 5432");
    }

    #[test]
    fn rotation_evicts_old_values() {
        let mut registry = SecretRegistry::default();
        for day in 0..1000 {
            registry.register("a file that is rotated", &format!("canary-of-day-{day:04}"));
        }
        let retained: usize = registry.sets.iter().map(SecretSet::len).sum();
        assert!(retained <= 2 * MAX_VALUES_PER_SOURCE, "{retained}");
        assert_eq!(secret_set::clean(&registry.sets, "canary-of-day-0999 canary-of-day-0998"), "[redacted] [redacted]");
    }

    #[test]
    fn drops_secret_outputs_but_keeps_addresses() {
        register("a test of outputs", "Zx7Qoutput");
        register("another test of outputs", "zx7q-db");
        let outputs = [("token", "Zx7Qoutput"), ("endpoint", "zx7q-db.eu-west-1.rds.example")];
        let outputs = outputs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let mut verified = Verified::Yes { evidence: "it said Zx7Qoutput".into(), outputs };
        verified.scrub();
        let Verified::Yes { evidence, outputs } = verified else { panic!("it was seen") };
        assert_eq!(evidence, "it said [redacted]; its output token is left out: it holds a secret");
        assert_eq!(outputs.into_keys().collect::<Vec<_>>(), ["endpoint"]);
    }
}
