//! The `http.request` action.

use std::sync::Arc;
use std::time::{Duration, Instant};

use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Method, RequestBuilder};
use serde_json::Value;

use super::HttpRequest;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind, Redactor};
use crate::sdk::config::SecretText;
use crate::sdk::failure::{WriteFailure, one_line};
use crate::sdk::net::http::{HttpResponse, MAX_BODY_BYTES, send};
use crate::sdk::net::http_body::{self, BodyMismatch};
use crate::sdk::readiness::reachability;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, Permit, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Outputs, Verified};

/// Maximum length of a response body in evidence and errors.
const MAX_BODY_EXCERPT_CHARS: usize = 200;

/// Maximum size of an output value.
const MAX_OUTPUT_BYTES: usize = 4096;

/// Sends an HTTP request. It carries `failoverd-epoch`, `failoverd-run` and `idempotency-key` (the same for each
/// attempt of a step), so that a server can reject an overtaken run or a duplicate.
pub struct Request {
    params: HttpRequest,
    method: Method,
    clients: Arc<Clients>,
}

/// The reason that the outputs cannot be read from a response.
#[derive(Debug, thiserror::Error)]
enum OutputError {
    #[error("the answer is not JSON: {0}")]
    NotJson(#[from] serde_json::Error),
    #[error("there is no {0} in the answer")]
    Missing(String),
    #[error("{0} is neither a string nor a number")]
    NotScalar(String),
    #[error("{0} is longer than {MAX_OUTPUT_BYTES} bytes")]
    TooLong(String),
    #[error("{0} holds a secret, which cannot be an output")]
    Secret(String),
}

/// The state of the target, as a read-only request found it.
struct TargetState {
    is_done: bool,
    evidence: String,
    outputs: Result<Outputs, OutputError>,
}

impl Request {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if the method or a header name is invalid, or if both `body` and `json` are set.
    pub(crate) fn try_new(params: HttpRequest, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let method = Method::from_bytes(params.method.to_uppercase().as_bytes())
            .map_err(|_| ParameterError::invalid(&params.method, "an HTTP method"))?;
        if params.body.is_some() && params.json.is_some() {
            return Err(ParameterError::Constraint("`body` and `json` exclude each other"));
        }
        if let Some(name) = params.headers.keys().find(|name| HeaderName::from_bytes(name.as_bytes()).is_err()) {
            return Err(ParameterError::invalid(name, "the name of a header"));
        }
        Ok(Self { params, method, clients })
    }

    /// Builds a request. Secrets are read now and added to the redactor before any response can arrive.
    fn prepare(
        &self,
        context: &ActionContext,
        method: &Method,
        url: &SecretText,
        redactor: &mut Redactor,
    ) -> Result<RequestBuilder, Failure> {
        let denied = |error: crate::sdk::config::values::secret::SecretError| {
            Failure::new(FailureKind::Denied, error.to_string())
        };
        let address = url.read().map_err(denied)?;
        if matches!(url, SecretText::Reference(_)) {
            redactor.hide_url(&address);
        }
        let mut headers = HeaderMap::new();
        add_fencing_headers(context, &mut headers);
        for (name, value) in &self.params.headers {
            let text = value.read().map_err(denied)?;
            if matches!(value, SecretText::Reference(_)) {
                redactor.hide(&text);
            }
            let name = HeaderName::from_bytes(name.as_bytes())
                .map_err(|_| Failure::refused("http: the name of a header has invalid characters"))?;
            let mut value = HeaderValue::from_str(&text).map_err(|_| {
                Failure::refused(format!("http: the value of the header {name} has invalid characters"))
            })?;
            value.set_sensitive(true);
            headers.insert(name, value);
        }
        let client = self.clients.http(self.params.ca_file.as_deref())?;
        Ok(client.request(method.clone(), address).headers(headers))
    }

    fn with_body(&self, request: RequestBuilder) -> RequestBuilder {
        match (&self.params.body, &self.params.json) {
            (_, Some(json)) => {
                let has_content_type = self.params.headers.keys().any(|name| name.eq_ignore_ascii_case("content-type"));
                let request = request.body(json.to_string());
                if has_content_type { request } else { request.header(CONTENT_TYPE, "application/json") }
            }
            (Some(body), None) => request.body(body.clone()),
            (None, None) => request,
        }
    }

    /// Checks the body against `expect`.
    fn check_body(&self, response: &HttpResponse) -> Result<(), BodyMismatch> {
        let Some(expect) = &self.params.expect else { return Ok(()) };
        let body = response.body.as_bytes();
        match &expect.contains {
            Some(text) if !http_body::contains(body, text.as_bytes()) => Err(BodyMismatch::MissingText(text.clone())),
            _ => http_body::check_json(body, &expect.json),
        }
    }

    /// Returns the URL that outputs are read from: that of `observe`, or the request's own if it is a GET.
    fn outputs_url(&self) -> Option<&SecretText> {
        match &self.params.observe {
            Some(observe) => Some(&observe.url),
            None => (self.params.is_get() && !self.params.outputs.is_empty()).then_some(&self.params.url),
        }
    }

    /// Extracts the outputs for later steps.
    fn extract_outputs(&self, response: &HttpResponse, redactor: &Redactor) -> Result<Outputs, OutputError> {
        if self.params.outputs.is_empty() {
            return Ok(Outputs::new());
        }
        let value: Value = serde_json::from_str(&response.body)?;
        let extract = |(name, pointer): (&String, &String)| {
            let text = match value.pointer(pointer) {
                Some(Value::String(text)) => text.clone(),
                Some(scalar @ (Value::Number(_) | Value::Bool(_))) => scalar.to_string(),
                Some(_) => return Err(OutputError::NotScalar(pointer.clone())),
                None => return Err(OutputError::Missing(pointer.clone())),
            };
            if text.len() > MAX_OUTPUT_BYTES {
                return Err(OutputError::TooLong(pointer.clone()));
            }
            if redactor.clean(&text) != text {
                return Err(OutputError::Secret(pointer.clone()));
            }
            Ok((name.clone(), text))
        };
        self.params.outputs.iter().map(extract).collect()
    }

    fn is_expected_status(&self, status: u16) -> bool {
        if self.params.status.is_empty() { (200..300).contains(&status) } else { self.params.status.contains(&status) }
    }

    /// Maps the response to the outcome of the change.
    fn classify_response(&self, response: &HttpResponse, redactor: &Redactor) -> Applied {
        let text = describe_response(response, redactor);
        match response.status {
            status if self.is_expected_status(status) => {
                let Err(mismatch) = self.check_body(response) else { return Applied::Accepted { evidence: text } };
                let note = if response.whole { "" } else { " (the answer broke off, or is longer than 64 KiB)" };
                let reason = format!("{}: {text}", redactor.clean(&format!("{mismatch}{note}")));
                if self.params.observe.is_none() && self.params.is_idempotent() {
                    // The server itself reports a failure, and repeating the request is harmless.
                    Applied::Refused { reason, again: true }
                } else {
                    Applied::Unknown { reason }
                }
            }
            // RFC 6585: a 429 was not processed. A 503 gives no such guarantee, even with `Retry-After`: a proxy also
            // sends it if the server behind it failed mid-request.
            429 => Applied::Refused { reason: text, again: true },
            // 408: the server timed out, possibly in the middle of the work.
            408 => Applied::Unknown { reason: text },
            // Many servers respond with 302 or 303 after executing a POST. The other redirects ask for the same request
            // elsewhere, so this one was not executed.
            302 | 303 => Applied::Unknown { reason: format!("redirects are not followed: {text}") },
            300..=399 => Applied::Refused { reason: format!("redirects are not followed: {text}"), again: false },
            400..=499 => Applied::Refused { reason: text, again: false },
            _ => Applied::Unknown { reason: text },
        }
    }

    /// Reads `url` to see whether the change was made.
    async fn fetch_state(&self, context: &ActionContext, url: &SecretText) -> Result<TargetState, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let mut redactor = Redactor::default();
        let exchange = async {
            let request = self.prepare(context, &Method::GET, url, &mut redactor)?;
            send("http observe", deadline, request).await
        };
        let response = exchange.await.map_err(|failure| redactor.clean_failure(failure))?;
        let evidence = describe_response(&response, &redactor);
        let is_expected = self.params.observe.is_none() && self.is_expected_status(response.status);
        if !response.is_success() && !is_expected {
            return match response.status {
                404 | 410 => Ok(TargetState { is_done: false, evidence, outputs: Ok(Outputs::new()) }),
                _ => Err(Failure::unknown(format!("http observe: {evidence}"))),
            };
        }
        let is_done = match &self.params.observe {
            Some(observe) => response.body.contains(&observe.contains),
            None => self.check_body(&response).is_ok(),
        };
        // Treating a truncated response as "not done" would repeat the request (S8).
        if !is_done && !response.whole {
            return Err(Failure::unknown(format!(
                "http observe: the answer broke off or is longer than {} KiB, and the received part is inconclusive: {evidence}",
                MAX_BODY_BYTES / 1024
            )));
        }
        Ok(TargetState { is_done, evidence, outputs: self.extract_outputs(&response, &redactor) })
    }
}

/// Sends the request that makes the change.
fn send_change(
    permit: Permit,
    request: RequestBuilder,
    redactor: &Redactor,
    deadline: Instant,
) -> impl Future<Output = Result<HttpResponse, WriteFailure>> + Send {
    permit.send(async move { send("http", deadline, request).await.map_err(|failure| redactor.clean_failure(failure)) })
}

/// Sleeps for the `Retry-After` of a 429 or 503, but not past `deadline`.
async fn honour_retry_after(response: &HttpResponse, deadline: Instant) {
    if let (429 | 503, Some(wait)) = (response.status, response.retry_after) {
        let remaining = deadline.saturating_duration_since(Instant::now());
        tokio::time::sleep(wait.min(remaining)).await;
    }
}

/// Adds the headers that let a server reject an overtaken run or a duplicate. The step's own headers take precedence.
fn add_fencing_headers(context: &ActionContext, headers: &mut HeaderMap) {
    headers.insert("failoverd-epoch", HeaderValue::from(context.epoch.0));
    let Some(run) = &context.run else { return };
    if let Ok(value) = HeaderValue::from_str(run.as_str()) {
        headers.insert("failoverd-run", value);
    }
    if let Ok(value) = HeaderValue::from_str(&format!("{run}/{}", context.step)) {
        headers.insert("idempotency-key", value);
    }
}

/// Formats the status and the start of the body. Secrets are redacted before truncation, so that no fragment of one
/// remains.
fn describe_response(response: &HttpResponse, redactor: &Redactor) -> String {
    let body = one_line(&redactor.clean(&response.body));
    let excerpt: String = body.chars().take(MAX_BODY_EXCERPT_CHARS).collect();
    if excerpt.is_empty() {
        format!("status {}", response.status)
    } else {
        format!("status {}: {excerpt}", response.status)
    }
}

impl TryAction for Request {
    /// Does not send the request itself, only that of `observe`.
    async fn try_ready(&self, ready_context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let address =
            self.params.url.read().map_err(|error| Finding::not_ready("address", Aspect::Exists, error.to_string()))?;
        let url =
            url::Url::parse(&address).map_err(|_| Finding::not_ready("address", Aspect::Matches, "it is not a URL"))?;
        let host = url.host_str().unwrap_or_default().trim_start_matches('[').trim_end_matches(']').to_owned();
        let ports = [url.port_or_known_default().unwrap_or(443)];
        let target = reachability::Target {
            host: &host,
            ports: &ports,
            tls: if url.scheme() == "https" { |_| true } else { |_| false },
            name: &host,
            ca_file: self.params.ca_file.as_deref(),
            certificate_left: ready_context.limits.certificate_left,
        };
        let mut findings =
            reachability::check_serving(&target, call_deadline(&ready_context.context, READ_TIMEOUT)).await;
        if self.params.observe.is_some() {
            let observed = self.try_observe(&ready_context.context).await.unwrap_or_else(ActionError::into_observed);
            findings.push(Finding::from_observed(&ready_context.subject, observed));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let Some(observe) = &self.params.observe else { return Ok(Observed::Unobservable) };
        let TargetState { is_done, evidence, .. } = self.fetch_state(context, &observe.url).await?;
        Ok(if is_done { Observed::Done { evidence } } else { Observed::NotDone { evidence, before: Value::Null } })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut redactor = Redactor::default();
        let request = self.prepare(context, &self.method, &self.params.url, &mut redactor);
        let request = self.with_body(request.map_err(|failure| redactor.clean_failure(failure))?);
        let permit = context.acquire_permit()?;
        let response = send_change(permit, request, &redactor, deadline).await?;
        honour_retry_after(&response, deadline).await;
        Ok(self.classify_response(&response, &redactor))
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        // `verify` is called only after a response with an expected status.
        let Some(url) = self.outputs_url() else {
            return Ok(Verified::yes("answered as expected; there is nothing to verify"));
        };
        let TargetState { is_done, evidence, outputs } = self.fetch_state(context, url).await?;
        Ok(match outputs {
            _ if !is_done => Verified::NotYet { evidence },
            Ok(outputs) => Verified::Yes { evidence, outputs },
            Err(error) => Verified::NotYet { evidence: format!("{error}: {evidence}") },
        })
    }

    async fn warm(&self) {
        let _warmed = self.clients.http(self.params.ca_file.as_deref());
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
