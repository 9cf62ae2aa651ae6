//! JSON requests to notification providers, with bounded size and time and redacted one-line errors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use serde_json::Value;

use super::error::DeliveryError;
use crate::sdk::clients::{Clients, Redactor};
use crate::sdk::config::SecretText;
use crate::sdk::failure::one_line;
use crate::sdk::net::http;
use crate::sdk::net::http::HttpResponse;

/// Timeout of one delivery, unless the caller sets a shorter one.
pub(crate) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a response. A page of incidents includes all their updates.
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// Maximum length of an error response in a message.
const MAX_ERROR_CHARS: usize = 200;

/// One delivery, with its deadline and the secrets to redact from its errors.
pub(crate) struct Delivery<'a> {
    provider: &'static str,
    clients: &'a Arc<Clients>,
    redactor: Redactor,
    deadline: Instant,
}

/// An HTTP request to a provider.
pub(crate) struct ProviderRequest<'a> {
    pub(crate) method: Method,
    pub(crate) url: &'a str,
    pub(crate) headers: &'a [(&'a str, String)],
    pub(crate) body: Option<Vec<u8>>,
}

impl<'a> Delivery<'a> {
    /// Starts a delivery. `provider` is the prefix of its errors.
    pub(crate) fn new(provider: &'static str, clients: &'a Arc<Clients>) -> Self {
        Self { provider, clients, redactor: Redactor::default(), deadline: Instant::now() + DELIVERY_TIMEOUT }
    }

    /// Reads a secret and redacts it from all later errors. Spaces around it come from pasting: no key has any.
    pub(crate) fn read_secret(&mut self, text: &SecretText) -> Result<String, DeliveryError> {
        let value = text.read()?.trim().to_owned();
        if matches!(text, SecretText::Reference(_)) {
            self.redactor.hide(&value);
        }
        Ok(value)
    }

    /// Reads a URL that may hold a secret, and redacts it from all later errors.
    pub(crate) fn read_url(&mut self, text: &SecretText) -> Result<String, DeliveryError> {
        let value = text.read()?.trim().to_owned();
        if matches!(text, SecretText::Reference(_)) {
            self.redactor.hide_url(&value);
        }
        Ok(value)
    }

    /// Reads the values of headers, which may be secrets.
    pub(crate) fn read_headers<'h>(
        &mut self,
        headers: &'h BTreeMap<String, SecretText>,
    ) -> Result<Vec<(&'h str, String)>, DeliveryError> {
        headers.iter().map(|(name, value)| Ok((name.as_str(), self.read_secret(value)?))).collect()
    }

    /// Sends a request and returns the response, whatever its status.
    ///
    /// # Errors
    /// Returns a redacted reason if there is no response.
    pub(crate) async fn send(&self, call: ProviderRequest<'_>) -> Result<HttpResponse, DeliveryError> {
        let mut headers = HeaderMap::new();
        if call.body.is_some() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        for (name, value) in call.headers {
            let invalid_header = || DeliveryError::InvalidHeader((*name).to_owned());
            let mut value = HeaderValue::from_str(value).map_err(|_| invalid_header())?;
            value.set_sensitive(true);
            headers.insert(HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid_header())?, value);
        }
        let client = self.clients.http(None)?;
        let request = client.request(call.method, call.url).headers(headers).body(call.body.unwrap_or_default());
        let result = http::send_with_limit(self.provider, self.deadline, request, MAX_RESPONSE_BYTES).await;
        Ok(result.map_err(|failure| self.redactor.clean_failure(failure))?.0)
    }

    /// Sends a request and expects a 2xx status.
    ///
    /// # Errors
    /// Returns the status and the provider's message on one line.
    pub(crate) async fn send_ok(&self, call: ProviderRequest<'_>) -> Result<HttpResponse, DeliveryError> {
        let response = self.send(call).await?;
        if response.is_success() { Ok(response) } else { Err(self.rejection(&response)) }
    }

    /// POSTs JSON and expects a 2xx status.
    pub(crate) async fn post(
        &self,
        url: &str,
        headers: &[(&str, String)],
        body: &Value,
    ) -> Result<HttpResponse, DeliveryError> {
        self.send_ok(ProviderRequest { method: Method::POST, url, headers, body: Some(body.to_string().into_bytes()) })
            .await
    }

    /// Returns the error for a response in which the provider rejects the request.
    pub(crate) fn rejection(&self, response: &HttpResponse) -> DeliveryError {
        let message: String = one_line(&self.redactor.clean(&response.body)).chars().take(MAX_ERROR_CHARS).collect();
        let (provider, status) = (self.provider, response.status);
        match response.retry_after {
            Some(wait) => DeliveryError::Throttled { provider, status, wait, message },
            None => DeliveryError::Rejected { provider, status, message },
        }
    }
}

/// Truncates `text` to at most `max_chars` characters, ending with an ellipsis if it was cut.
pub(crate) fn truncate(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        None => text.to_owned(),
        Some(_) => text.chars().take(max_chars.saturating_sub(1)).chain(['…']).collect(),
    }
}

/// Returns the configured or default base URL without a trailing slash.
pub(crate) fn base_url<'a>(configured: Option<&'a str>, default_url: &'a str) -> &'a str {
    configured.unwrap_or(default_url).trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let parse = |value| http::parse_retry_after(value, "2026-10-21T07:28:00Z".parse().unwrap());
        assert_eq!(parse(" 20"), Some(Duration::from_secs(20)));
        assert_eq!(parse("Wed, 21 Oct 2026 07:29:00 GMT"), Some(Duration::from_secs(60)));
        assert_eq!((parse("Wed, 21 Oct 2026 07:27:00 GMT"), parse("-1"), parse("soon")), (None, None, None));
    }

    #[test]
    fn truncates_at_character_boundary() {
        assert_eq!(truncate("übung", 5), "übung");
        assert_eq!(truncate("übungen", 5), "übun…");
    }
}
