//! Expectations for an HTTP response.

pub(crate) mod freshness;
mod refusal;
pub(super) mod status_list;

use std::collections::BTreeMap;
use std::time::Duration;

use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;

pub(crate) use self::refusal::RequestAuth;
use super::transport::coding::{self, Content};
use super::transport::response::Response;
use crate::sdk::net::http_body::{self, BodyMismatch};
use crate::sdk::prober::ProbeBuildError;
use crate::sdk::prober::classify::ProbeError;
use model::{CauseKind, HumanDuration};

/// Maximum size of a compiled regular expression.
const MAX_PATTERN_BYTES: usize = 1 << 20;
/// A body with a stated length up to this must arrive whole, even if nothing is expected of it.
const SHORT_BODY_BYTES: u64 = 64 << 10;
/// The media types of bodies that never end.
const STREAM_TYPES: [&str; 4] =
    ["text/event-stream", "application/x-ndjson", "application/stream+json", "multipart/x-mixed-replace"];

/// The expectations as configured.
#[derive(Default)]
pub(crate) struct ExpectConfig<'a> {
    pub(crate) status: &'a [u16],
    pub(crate) contains: Option<&'a str>,
    pub(crate) matches: Option<&'a str>,
    pub(crate) not_matches: Option<&'a str>,
    pub(crate) json: Option<&'a BTreeMap<String, Value>>,
    pub(crate) json_matches: Option<&'a BTreeMap<String, String>>,
    pub(crate) header_matches: Option<&'a BTreeMap<String, String>>,
    pub(crate) header_not_matches: Option<&'a BTreeMap<String, String>>,
    pub(crate) max_latency: Option<HumanDuration>,
    /// True if the caller reads values from the body.
    pub(crate) needs_whole_body: bool,
}

/// The compiled expectations of one request. `None` expects a status from 200 to 299 and nothing else.
pub(crate) struct Expect(Option<Box<Rules>>);

struct Rules {
    status: Box<[u16]>,
    max_latency: Option<HumanDuration>,
    /// The rules for headers come before those for the body.
    content: Box<[Rule]>,
}

enum Rule {
    HeaderMatches(Box<str>, Regex),
    HeaderNotMatches(Box<str>, Regex),
    Contains(Box<str>),
    Matches(Regex),
    NotMatches(Regex),
    Json(BTreeMap<String, Value>),
    JsonMatches(Box<str>, Regex),
    WholeBody,
}

impl Expect {
    /// Validates and compiles the expectations.
    pub(crate) fn new(config: &ExpectConfig<'_>) -> Result<Self, ProbeBuildError> {
        if let Some(status) = config.status.iter().find(|status| !(100..=599).contains(*status)) {
            return Err(ProbeBuildError::new("status", format!("{status} is not a status between 100 and 599")));
        }
        let mut content = compile_table("header_matches", config.header_matches, Rule::HeaderMatches)?;
        content.extend(compile_table("header_not_matches", config.header_not_matches, Rule::HeaderNotMatches)?);
        content.extend(config.contains.map(|text| Rule::Contains(text.into())));
        content.extend(config.matches.map(|pattern| compile("matches", pattern)).transpose()?.map(Rule::Matches));
        let not_matches = config.not_matches.map(|pattern| compile("not_matches", pattern));
        content.extend(not_matches.transpose()?.map(Rule::NotMatches));
        if let Some(json) = config.json.filter(|json| !json.is_empty()) {
            if let Some(pointer) = json.keys().find(|pointer| !pointer.is_empty() && !pointer.starts_with('/')) {
                let reason = format!("is not a JSON pointer (RFC 6901); write `/{pointer}`");
                return Err(ProbeBuildError::new(format!("json.{pointer}"), reason));
            }
            content.push(Rule::Json(json.clone()));
        }
        content.extend(compile_table("json_matches", config.json_matches, Rule::JsonMatches)?);
        if config.needs_whole_body {
            content.push(Rule::WholeBody);
        }
        let is_default = config.status.is_empty() && config.max_latency.is_none() && content.is_empty();
        let rules = || Rules { status: config.status.into(), max_latency: config.max_latency, content: content.into() };
        Ok(Self((!is_default).then(rules).map(Box::new)))
    }

    /// Returns true if the status is an expected one.
    pub(crate) fn accepts(&self, status: u16) -> bool {
        match &self.0 {
            Some(rules) if !rules.status.is_empty() => rules.status.contains(&status),
            _ => (200..300).contains(&status),
        }
    }

    fn rules(&self) -> &[Rule] {
        self.0.as_ref().map_or(&[], |rules| &rules.content)
    }

    /// Returns true if the part of the body that has arrived is enough to check the response.
    pub(crate) fn is_met_by_prefix(&self, response: &Response) -> bool {
        if response.declared_length().is_some_and(|length| length <= SHORT_BODY_BYTES) {
            return false;
        }
        let mut rules = self.rules().iter().filter(|rule| rule.reads_body()).peekable();
        if rules.peek().is_none() {
            return true;
        }
        // The rest of the body cannot be decoded either.
        let Ok(content) = coding::decode(response) else { return true };
        let media_type = response.header("content-type").unwrap_or_default().to_ascii_lowercase();
        let is_stream = STREAM_TYPES.iter().any(|name| media_type.starts_with(name.as_bytes()));
        rules.all(|rule| match rule {
            Rule::WholeBody => false,
            // What follows can change the result of a pattern, but a stream has no end to wait for.
            Rule::NotMatches(_) => is_stream,
            Rule::Matches(pattern) if !is_stream && pattern.as_str().contains('$') => false,
            _ => rule.check(response, &content.bytes).is_ok(),
        })
    }

    /// Checks a response and returns the first mismatch.
    ///
    /// The error is local if the response says nothing about what other clients get: the server refuses only the probe,
    /// a cache has answered for it, or the body is beyond the probe's limits.
    pub(crate) fn check(&self, response: &Response, latency: Duration, auth: RequestAuth) -> Result<(), ProbeError> {
        let status = response.status();
        let is_accepted = self.accepts(status);
        if !is_accepted || status < 400 {
            refusal::check_bot_filter(response)?;
        }
        if !is_accepted {
            refusal::check_status(response, auth)?;
            return Err(ProbeError::target(CauseKind::HttpStatus, format!("the status is {status}")));
        }
        self.check_content(response)?;
        if let Some(limit) = self.0.as_ref().and_then(|rules| rules.max_latency).filter(|limit| latency > limit.get()) {
            let detail = format!("it took {}, more than {limit}", HumanDuration(latency));
            return Err(ProbeError::target(CauseKind::Slow, detail));
        }
        freshness::check(response.headers())
    }

    fn check_content(&self, response: &Response) -> Result<(), ProbeError> {
        let (header_rules, body_rules) = self.rules().split_at(self.rules().partition_point(|rule| !rule.reads_body()));
        header_rules.iter().try_for_each(|rule| rule.check(response, &[]))?;
        if body_rules.is_empty() {
            return Ok(());
        }
        let Content { bytes, is_truncated } = coding::decode(response)?;
        let mut is_undecided = false;
        for rule in body_rules {
            // The start of a body proves that a text is there, but not that it is absent.
            match (rule, rule.check(response, &bytes)) {
                (_, result) if !is_truncated => result?,
                (Rule::NotMatches(_), Err(error)) => return Err(error),
                (Rule::Contains(_) | Rule::Matches(_), Ok(())) => {}
                _ => is_undecided = true,
            }
        }
        if is_undecided {
            let detail = "the body is longer than the 1 MiB that is read; probe a URL with a shorter response";
            return Err(ProbeError::local(CauseKind::HttpBody, detail));
        }
        Ok(())
    }
}

impl Rule {
    fn reads_body(&self) -> bool {
        !matches!(self, Self::HeaderMatches(..) | Self::HeaderNotMatches(..))
    }

    /// The error quotes no header value, which may be a secret.
    fn check(&self, response: &Response, body: &[u8]) -> Result<(), ProbeError> {
        let any_matches =
            |name: &str, pattern: &Regex| response.header_values(name).any(|value| pattern.is_match(value));
        let mismatch = match self {
            Self::HeaderMatches(name, _) if response.header(name).is_none() => format!("the header {name} is missing"),
            Self::HeaderMatches(name, pattern) if !any_matches(name, pattern) => {
                format!("the header {name} does not match `{pattern}`")
            }
            Self::HeaderNotMatches(name, pattern) if any_matches(name, pattern) => {
                format!("the header {name} matches `{pattern}`")
            }
            Self::Contains(text) if !http_body::contains(body, text.as_bytes()) => {
                BodyMismatch::MissingText(text.to_string()).to_string()
            }
            Self::Matches(pattern) if !pattern.is_match(body) => format!("the body does not match `{pattern}`"),
            Self::NotMatches(pattern) if pattern.is_match(body) => format!("the body matches `{pattern}`"),
            Self::Json(expected) => match http_body::check_json(body, expected) {
                Ok(()) => return Ok(()),
                Err(mismatch) => mismatch.to_string(),
            },
            Self::JsonMatches(pointer, pattern) => match http_body::json_at(body, pointer) {
                Ok(Value::String(text)) if pattern.is_match(text.as_bytes()) => return Ok(()),
                Ok(other) if !other.is_string() && pattern.is_match(other.to_string().as_bytes()) => return Ok(()),
                Ok(_) => format!("{pointer} does not match `{pattern}`"),
                Err(mismatch) => mismatch.to_string(),
            },
            _ => return Ok(()),
        };
        Err(ProbeError::target(CauseKind::HttpBody, mismatch))
    }
}

fn compile(field: &str, pattern: &str) -> Result<Regex, ProbeBuildError> {
    let compiled = RegexBuilder::new(pattern).size_limit(MAX_PATTERN_BYTES).dfa_size_limit(MAX_PATTERN_BYTES).build();
    compiled.map_err(|error| ProbeBuildError::new(field, error.to_string()))
}

/// Compiles a table of patterns into one rule for each key.
fn compile_table(
    field: &str,
    table: Option<&BTreeMap<String, String>>,
    rule: fn(Box<str>, Regex) -> Rule,
) -> Result<Vec<Rule>, ProbeBuildError> {
    let entries = table.into_iter().flatten();
    entries.map(|(key, pattern)| Ok(rule(key.as_str().into(), compile(&format!("{field}.{key}"), pattern)?))).collect()
}
