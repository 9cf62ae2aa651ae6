//! A webhook that accepts JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_lc_rs::hmac;
use reqwest::Method;
use reqwest::header::HeaderName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::notify::delivery::{Delivery, ProviderRequest};
use crate::notify::error::DeliveryError;
use crate::notify::parameters::{NotifierContext, ReceiverParameters, validate_endpoint, validate_secret_key};
use crate::notify::templating::renderer::{Renderer, validate_json_template};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::hex;
use crate::sdk::traits::AnyNotifier;
use model::{Audience, Notice};

/// A webhook. It receives each notification as JSON in a POST request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyWebhook {
    /// URL of the webhook. If it contains a secret, write a reference to it.
    pub url: SecretText,
    /// HTTP headers to add. For a secret value, write a reference.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// Secret that signs each delivery: `x-failoverd-signature: t=SECONDS,v1=HEX`, the HMAC-SHA-256 of `SECONDS.BODY`.
    pub secret: Option<SecretText>,
    /// Body to send in place of the notification, for example to your own status page. Its texts can use the variables
    /// of message templates, with `subject` and `body` as the audience reads them.
    pub json: Option<serde_json::Value>,
    /// Send each notification as a CloudEvent 1.0 of the type `failoverd.KIND`, in structured mode. The body is its
    /// `data`.
    #[serde(default)]
    pub cloudevents: bool,
}

impl ReceiverParameters for NotifyWebhook {
    const ABOUT: &'static str = "A webhook that accepts JSON.";

    fn says_itself(&self) -> bool {
        self.json.is_some()
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, audience: Audience) -> Option<String> {
        validate_secret_key(report, path, "secret", self.secret.as_ref());
        secret_validators::validate_headers(report, &path.key("headers"), &self.headers);
        if let Some(error) = self.json.as_ref().and_then(|json| validate_json_template(json, audience)) {
            let fix = "see `Message templates` in docs/notifications.md";
            report.error("bad_template", &path.key("json"), error, fix);
        }
        Some(validate_endpoint(report, &path.key("url"), &self.url))
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Webhook::new(self, context.daemon, context.words.clone(), context.clients())?))
    }
}

/// The header that carries the signature.
const SIGNATURE_HEADER: &str = "x-failoverd-signature";

/// POSTs each notice as JSON: the fields of [`Notice`], or the configured body. Any 2xx status counts as delivered.
/// With a `secret`, each delivery is signed together with the time of delivery, so that the receiver can reject
/// replays.
pub struct Webhook {
    params: NotifyWebhook,
    daemon: String,
    renderer: Renderer,
    clients: Arc<Clients>,
}

impl Webhook {
    /// Creates the notifier.
    ///
    /// # Errors
    /// Fails if a header name is invalid.
    pub fn new(params: NotifyWebhook, daemon: &str, renderer: Renderer, clients: Arc<Clients>) -> Result<Self, String> {
        match params.headers.keys().find(|name| HeaderName::from_bytes(name.as_bytes()).is_err()) {
            Some(name) => Err(format!("`{name}` is not the name of a header")),
            None => Ok(Self { params, daemon: daemon.to_owned(), renderer, clients }),
        }
    }
}

/// Wraps `data` in a CloudEvent. A redelivered notice has the same `id`, so the receiver can deduplicate it.
/// <https://github.com/cloudevents/spec/blob/v1.0.2/cloudevents/spec.md#required-attributes>
fn cloud_event(notice: &Notice, daemon: &str, data: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut event = serde_json::json!({
        "specversion": "1.0",
        "id": hex::sha256_prefix(serde_json::to_vec(notice)?, 16),
        "source": format!("/failoverd/{}", url::form_urlencoded::byte_serialize(daemon.as_bytes()).collect::<String>()),
        "type": format!("failoverd.{}", serde_json::to_value(notice.kind)?.as_str().unwrap_or_default()),
        "time": notice.at,
        "datacontenttype": "application/json",
        "data": serde_json::from_slice::<serde_json::Value>(data)?,
    });
    if let Some(incident) = &notice.incident {
        event["subject"] = incident.as_str().into();
    }
    serde_json::to_vec(&event)
}

/// Returns `t=SECONDS,v1=HEX`, the HMAC-SHA-256 of `SECONDS.BODY`.
fn signature(secret: &str, seconds: i64, body: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let mut context = hmac::Context::with_key(&key);
    context.update(format!("{seconds}.").as_bytes());
    context.update(body);
    format!("t={seconds},v1={}", hex::encode(context.sign()))
}

impl TryNotifier for Webhook {
    async fn warm(&self) {
        let _warmed = self.clients.http(None);
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new("webhook", &self.clients);
        let url = delivery.read_url(&self.params.url)?;
        let body = match &self.params.json {
            Some(template) => self
                .renderer
                .render_json(template, notice, &self.daemon)
                .map_err(DeliveryError::Template)?
                .to_string()
                .into_bytes(),
            None => serde_json::to_vec(notice)?,
        };
        let mut headers = Vec::with_capacity(self.params.headers.len() + 1);
        let body = if self.params.cloudevents {
            headers.push(("content-type", "application/cloudevents+json".to_owned()));
            cloud_event(notice, &self.daemon, &body)?
        } else {
            body
        };
        for (name, value) in &self.params.headers {
            headers.push((name.as_str(), delivery.read_secret(value)?));
        }
        if let Some(secret) = &self.params.secret {
            let secret = delivery.read_secret(secret)?;
            let now = jiff::Timestamp::now().as_second();
            headers.push((SIGNATURE_HEADER, signature(&secret, now, &body)));
        }
        let request = ProviderRequest { method: Method::POST, url: &url, headers: &headers, body: Some(body) };
        delivery.send_ok(request).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected value is from `printf '1700000000.{"a":1}' | openssl dgst -sha256 -hmac hunter2`.
    #[test]
    fn signature_matches_openssl() {
        assert_eq!(
            signature("hunter2", 1_700_000_000, br#"{"a":1}"#),
            "t=1700000000,v1=56b25cbf563812b38800e5f4dd1febfde087d36841155e70b3aa285517e1570a"
        );
    }
}
