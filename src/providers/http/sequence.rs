//! The probe that sends HTTP requests in sequence, passing values and cookies from each step to the next.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hyper::Method;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, COOKIE, HeaderName, HeaderValue};
use serde_json::Value;

use super::client::{Client, Exchange, Reader};
use super::cookies::CookieJar;
use super::expect::{Expect, ExpectConfig, RequestAuth};
use super::sequence_settings::MAX_STEPS;
use super::transport::coding;
use super::transport::connector::Connector;
use super::transport::request::{
    RequestParts, invalid_header_value, parse_header_name, parse_method, parse_url, sensitive_value,
};
use super::transport::response::Response;
use super::{BodyField, HttpSend, HttpSequenceProbe, HttpStep, StepText};
use crate::sdk::clients::Redactor;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::net::http_body::{BodyMismatch, json_at};
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::{set_step, step_prefix};
use crate::sdk::prober::tls::TlsOptions;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, read_secret};
use crate::sdk::sanitize::redact::is_secret_key;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeObservation};

/// Maximum size of a captured value.
const MAX_CAPTURED_BYTES: usize = 16 * 1024;

const HTTP_SEQUENCE_CAUSES: &[CauseRow] = &[
    down(CauseKind::HttpStatus, "the status code of a step is not one of its `status`"),
    down(
        CauseKind::HttpBody,
        "the body does not meet `contains`, `matches` or `json` of the step, or has no value to `take`",
    ),
    down(CauseKind::Slow, "all responses were correct, but together took longer than `max_latency`"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid HTTP"),
    unknown(
        CauseKind::AuthenticationFailed,
        "credentials were rejected with 401, 403 or 407 (if they are in `send`, also with 400 or 422), or a bot filter answered",
    ),
    unknown(CauseKind::LocalThrottled, "the target limits the request rate (status 429)"),
    unknown(CauseKind::TooOld, "a cache answered with a stale response"),
];

impl ProbeParameters for HttpSequenceProbe {
    const ABOUT: &'static str = "Sends several HTTP requests in order, for example to log in and then read data.";
    const CAUSES: &'static [&'static [CauseRow]] = &[HTTP_SEQUENCE_CAUSES, CONNECTION, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        self.validate(path, report, timeout);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(HttpSequence::new(self, context)?))
    }
}

/// See [`HttpSequenceProbe`].
pub(crate) struct HttpSequence {
    steps: Vec<Step>,
    max_latency: Option<HumanDuration>,
    client: Client,
    timeout: Duration,
}

struct Step {
    url: SecretText,
    method: Method,
    headers: Vec<(HeaderName, StepText)>,
    send: Option<(HttpSend, Vec<BodyField>)>,
    expect: Expect,
    take: BTreeMap<String, String>,
}

/// The state that one attempt carries from step to step.
#[derive(Default)]
struct SequenceState {
    captured: BTreeMap<String, String>,
    cookies: CookieJar,
    redactor: Redactor,
}

impl HttpSequence {
    /// Validates the parameters and builds the probe.
    pub(crate) fn new(config: &HttpSequenceProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        if config.steps.is_empty() || config.steps.len() > MAX_STEPS {
            return Err(ProbeBuildError::new("steps", format!("there must be 1 to {MAX_STEPS}")));
        }
        let steps = config.steps.iter().enumerate().map(|(index, step)| {
            let prefix_field =
                |error: ProbeBuildError| ProbeBuildError { field: format!("steps[{index}].{}", error.field), ..error };
            Step::new(step).map_err(prefix_field)
        });
        let steps = steps.collect::<Result<_, _>>()?;
        let tls = TlsOptions { ca_file: config.ca_file.as_deref(), ..TlsOptions::default() }.client_config(context)?;
        Ok(Self {
            steps,
            max_latency: config.max_latency,
            client: Client { connector: Connector::new(context, Some(tls), None), proxy: None, http2: false },
            timeout: context.timeout,
        })
    }

    async fn run_steps(&self) -> Result<Duration, ProbeError> {
        let mut state = SequenceState::default();
        let (mut latency, deadline) = (Duration::ZERO, Instant::now() + self.timeout);
        // There are at most eight steps.
        let total = u8::try_from(self.steps.len()).unwrap_or(u8::MAX);
        for (number, step) in (1..=total).zip(&self.steps) {
            set_step(number, total);
            let elapsed = step.execute(&self.client, deadline, &mut state).await.map_err(|error| ProbeError {
                detail: format!("{}{}", step_prefix(number, total), state.redactor.clean(&error.detail)),
                ..error
            })?;
            latency += elapsed;
        }
        match self.max_latency {
            Some(max_latency) if latency > max_latency.get() => Err(ProbeError::target(
                CauseKind::Slow,
                format!("all {total} steps took {}, more than {max_latency}", HumanDuration(latency)),
            )),
            _ => Ok(latency),
        }
    }
}

impl Prober for HttpSequence {
    async fn attempt(&self) -> ProbeObservation {
        match self.run_steps().await {
            Ok(latency) => ProbeObservation::up(latency),
            Err(error) => error.into(),
        }
    }
}

impl Step {
    fn new(config: &HttpStep) -> Result<Self, ProbeBuildError> {
        if let SecretText::Plain(text) = &config.url {
            parse_url(text).map_err(|reason| ProbeBuildError::new("url", reason))?;
        }
        let default = if config.send.is_some() { "POST" } else { "GET" };
        let method = parse_method(config.method.as_deref().unwrap_or(default))?;
        let mut headers = Vec::with_capacity(config.headers.len());
        for (name, text) in &config.headers {
            headers.push((parse_header_name("headers", name)?, text.clone()));
        }
        let send = match &config.send {
            Some(send) => {
                let texts = send.body_fields().map_err(|error| ProbeBuildError::new("send", error.to_string()))?;
                Some((send.clone(), texts))
            }
            None => None,
        };
        let expect = Expect::new(&ExpectConfig {
            status: &config.status,
            contains: config.contains.as_deref(),
            matches: config.matches.as_deref(),
            json: Some(&config.json),
            needs_whole_body: !config.take.is_empty(),
            ..ExpectConfig::default()
        })?;
        Ok(Self { url: config.url.clone(), method, headers, send, expect, take: config.take.clone() })
    }

    /// Runs the step and returns its latency, excluding name resolution.
    async fn execute(
        &self,
        client: &Client,
        deadline: Instant,
        state: &mut SequenceState,
    ) -> Result<Duration, ProbeError> {
        let (call, auth) = self.build_request(state).await?;
        let Exchange { response, latency } = client.fetch(&call, Reader { expect: &self.expect, deadline }).await?;
        state.cookies.store(&call.url, &response.cookies());
        // Capture first, so that the values are redacted from any error about the response.
        let captured = self.capture_values(&response, state);
        self.expect.check(&response, latency, auth)?;
        captured.map(|()| latency)
    }

    /// Builds the request, with secrets and captured values filled in.
    async fn build_request(&self, state: &mut SequenceState) -> Result<(RequestParts, RequestAuth), ProbeError> {
        let address = read_secret(&self.url).await?;
        let mut auth = RequestAuth::Anonymous;
        if matches!(self.url, SecretText::Reference(_)) {
            state.redactor.hide_url(&address);
            auth = RequestAuth::Credentials;
        }
        let (mut call, has_credentials) = RequestParts::new(self.method.clone(), &address)?;
        if has_credentials {
            auth = RequestAuth::Credentials;
        }
        let jar = state.cookies.header(&call.url);
        if jar.is_some() || !state.captured.is_empty() {
            auth = auth.max(RequestAuth::Session);
        }
        call.headers.extend(jar.and_then(|text| sensitive_value(&text)).map(|value| (COOKIE, value)));
        for (name, text) in &self.headers {
            if is_credential(name.as_str(), text) {
                auth = auth.max(RequestAuth::Credentials);
            }
            let value = sensitive_value(&resolve_text(text, state).await?)
                .ok_or_else(|| self.header_value_error(name, text, state))?;
            call.headers.insert(name.clone(), value);
        }
        if let Some((send, texts)) = &self.send {
            if texts.iter().any(|field| is_credential(&field.name, &field.text)) {
                auth = RequestAuth::Login;
            }
            let (content_type, body) = build_body(send, texts, state).await?;
            if let Some(content_type) = content_type {
                call.headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(content_type));
            }
            call.body = body;
        }
        Ok((call, auth))
    }

    /// Returns the error for an invalid header value, attributed to the target if a captured value caused it.
    fn header_value_error(&self, name: &HeaderName, text: &StepText, state: &SequenceState) -> ProbeError {
        let is_invalid =
            |taken: &&String| state.captured.get(*taken).is_some_and(|value| sensitive_value(value).is_none());
        let names = text.parts().into_iter().filter_map(|part| match part {
            StepText::Taken { taken } => Some(taken),
            _ => None,
        });
        match names.into_iter().find(is_invalid) {
            Some(taken) => ProbeError::target(
                CauseKind::HttpBody,
                format!("the value that was taken as {taken} cannot be sent in the header {name}"),
            ),
            None => invalid_header_value(name),
        }
    }

    fn capture_values(&self, response: &Response, state: &mut SequenceState) -> Result<(), ProbeError> {
        if self.take.is_empty() {
            return Ok(());
        }
        let body_error = |text: String| ProbeError::target(CauseKind::HttpBody, text);
        let body = coding::decode(response)?.bytes;
        for (name, pointer) in &self.take {
            let text = match json_at(&body, pointer) {
                Ok(Value::String(text)) => text,
                Ok(scalar @ (Value::Number(_) | Value::Bool(_))) => scalar.to_string(),
                Ok(_) => {
                    return Err(body_error(format!(
                        "{pointer} in the body is not a string, so it cannot be taken as {name}"
                    )));
                }
                Err(BodyMismatch::NotJson(_)) => return Err(body_error("the body is not JSON".to_owned())),
                Err(_) => return Err(body_error(format!("there is no {pointer} in the body, to be taken as {name}"))),
            };
            if text.len() > MAX_CAPTURED_BYTES {
                return Err(body_error(format!("{pointer} in the body is longer than 16 KiB, too long for {name}")));
            }
            state.redactor.hide(&text);
            state.captured.insert(name.clone(), text);
        }
        Ok(())
    }
}

/// Returns true if `text` under `name` is a configured credential. A value captured from the target is not: a target
/// that rejects its own value is broken.
fn is_credential(name: &str, text: &StepText) -> bool {
    let is_literal = || text.parts().iter().all(|part| matches!(part, StepText::Plain(_)));
    text.has_secret() || (is_secret_key(name) && is_literal())
}

/// Resolves the secrets and captured values in `text`.
async fn resolve_text(text: &StepText, state: &mut SequenceState) -> Result<String, ProbeError> {
    let mut resolved = String::new();
    for part in text.parts() {
        match part {
            StepText::Plain(text) => resolved.push_str(text),
            StepText::Secret(secret) => {
                let text = read_secret(&SecretText::Reference(secret.clone())).await?;
                state.redactor.hide(&text);
                resolved.push_str(&text);
            }
            StepText::Taken { taken } => {
                let value = state.captured.get(taken).ok_or_else(|| {
                    let text = format!("no earlier step took `{taken}`");
                    ProbeError::local(CauseKind::LocalCredentials, text)
                })?;
                resolved.push_str(value);
            }
            // `parts` has already flattened joins.
            StepText::Join { .. } => {}
        }
    }
    Ok(resolved)
}

/// Builds the body and returns it with its content type, if that is implied.
async fn build_body(
    send: &HttpSend,
    texts: &[BodyField],
    state: &mut SequenceState,
) -> Result<(Option<&'static str>, Bytes), ProbeError> {
    match send {
        HttpSend::Body(text) => Ok((None, resolve_text(text, state).await?.into())),
        HttpSend::Form(_) => {
            let mut pairs = Vec::with_capacity(texts.len());
            for field in texts {
                pairs.push((&field.name, resolve_text(&field.text, state).await?));
            }
            let mut form = url::form_urlencoded::Serializer::new(String::new());
            form.extend_pairs(pairs);
            Ok((Some("application/x-www-form-urlencoded"), form.finish().into()))
        }
        HttpSend::Json(value) => {
            let mut value = value.clone();
            for field in texts {
                let text = resolve_text(&field.text, state).await?;
                if let Some(slot) = value.pointer_mut(&field.pointer) {
                    *slot = Value::String(text);
                }
            }
            Ok((Some("application/json"), value.to_string().into()))
        }
    }
}

#[cfg(test)]
mod tests;
