//! Expectations for an HTTP response.

use std::collections::BTreeMap;
use std::time::Duration;

use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;

use super::transport::Response;
use crate::sdk::net::http_body;
use crate::sdk::prober::ProbeBuildError;
use crate::sdk::prober::classify::ProbeError;
use kernel::model::{CauseKind, HumanDuration};

/// Maximum size of a compiled regular expression.
const MAX_PATTERN_BYTES: usize = 1 << 20;

/// The credentials that a request carries. A server that rejects them is still alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequestAuth {
    /// The request has no credentials.
    Anonymous,
    /// The request has configured credentials in its URL or headers.
    Credentials,
    /// The request has credentials in its body. Servers reject such logins with more status codes.
    Login,
}

/// The expectations as configured.
pub(crate) struct ExpectConfig<'a> {
    pub(crate) status: &'a [u16],
    pub(crate) contains: Option<&'a str>,
    pub(crate) matches: Option<&'a str>,
    pub(crate) json: &'a BTreeMap<String, Value>,
    pub(crate) max_latency: Option<HumanDuration>,
}

/// The compiled expectations of one request.
pub(crate) struct Expect {
    status: Vec<u16>,
    contains: Option<String>,
    matches: Option<Regex>,
    json: BTreeMap<String, Value>,
    max_latency: Option<HumanDuration>,
}

impl Expect {
    /// Validates and compiles the expectations.
    pub(crate) fn new(config: &ExpectConfig<'_>) -> Result<Self, ProbeBuildError> {
        if let Some(status) = config.status.iter().find(|status| !(100..=599).contains(*status)) {
            return Err(ProbeBuildError::new("status", format!("{status} is not a status between 100 and 599")));
        }
        let matches = match config.matches {
            Some(pattern) => Some(
                RegexBuilder::new(pattern)
                    .size_limit(MAX_PATTERN_BYTES)
                    .dfa_size_limit(MAX_PATTERN_BYTES)
                    .build()
                    .map_err(|error| ProbeBuildError::new("matches", error.to_string()))?,
            ),
            None => None,
        };
        if let Some(pointer) = config.json.keys().find(|pointer| !pointer.is_empty() && !pointer.starts_with('/')) {
            return Err(ProbeBuildError::new(
                format!("json.{pointer}"),
                format!("is not a JSON pointer (RFC 6901); write `/{pointer}`"),
            ));
        }
        Ok(Self {
            status: config.status.to_vec(),
            contains: config.contains.map(str::to_owned),
            matches,
            json: config.json.clone(),
            max_latency: config.max_latency,
        })
    }

    /// Checks a response and returns the first mismatch.
    ///
    /// Rejected credentials are a local error: the server is alive, and they may have expired on this side.
    pub(crate) fn check(&self, response: &Response, latency: Duration, auth: RequestAuth) -> Result<(), ProbeError> {
        let status = response.status;
        let status_ok =
            if self.status.is_empty() { (200..300).contains(&status) } else { self.status.contains(&status) };
        let auth_rejected = match auth {
            RequestAuth::Anonymous => false,
            RequestAuth::Credentials => matches!(status, 401 | 407),
            RequestAuth::Login => matches!(status, 400 | 401 | 403 | 407 | 422),
        };
        if !status_ok && auth_rejected {
            let text = format!("the status is {status}: our credentials were not taken");
            return Err(ProbeError::local(CauseKind::AuthenticationFailed, text));
        }
        if !status_ok {
            return Err(ProbeError::target(CauseKind::HttpStatus, format!("the status is {status}")));
        }
        self.check_body(response)?;
        match self.max_latency {
            Some(HumanDuration(max_latency)) if latency > max_latency => Err(ProbeError::target(
                CauseKind::Slow,
                format!("it took {}, more than {}", HumanDuration(latency), HumanDuration(max_latency)),
            )),
            _ => Ok(()),
        }
    }

    fn check_body(&self, response: &Response) -> Result<(), ProbeError> {
        let body = &response.body[..];
        let body_error = |text: String| {
            let truncation_note =
                if response.is_complete { "" } else { " (only the first 1 MiB of the body was looked at)" };
            ProbeError::target(CauseKind::HttpBody, format!("{text}{truncation_note}"))
        };
        if let Some(text) = &self.contains
            && !http_body::contains(body, text.as_bytes())
        {
            return Err(body_error(format!("the body does not contain `{text}`")));
        }
        if let Some(pattern) = &self.matches
            && !pattern.is_match(body)
        {
            return Err(body_error(format!("the body does not match `{pattern}`")));
        }
        http_body::check_json(body, &self.json).map_err(|mismatch| body_error(mismatch.to_string()))
    }
}
