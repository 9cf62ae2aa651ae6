//! The heartbeat to an outside service, which raises the alarm when the heartbeats stop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::delivery::{Delivery, ProviderRequest};
use super::error::DeliveryError;
use super::parameters::{validate_endpoint, validate_secret_key};
use crate::sdk::clients::Clients;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use model::HumanDuration;

/// A dead man's switch: the daemon requests this URL regularly, and the service behind it alerts when the requests
/// stop. They stop when the daemon is gone or hangs, and when none of its receivers for operators is ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Heartbeat {
    /// URL that gets a GET request.
    pub url: SecretText,
    /// Headers of the request, such as `Authorization`.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// Time between two requests, at least 1s. Let the service wait for about three times as long.
    #[serde(default = "default_every")]
    pub every: HumanDuration,
}

fn default_every() -> HumanDuration {
    HumanDuration::secs(60)
}

impl Heartbeat {
    /// Validates the table at `path`.
    pub fn validate(&self, path: &Path, report: &mut Report<'_>) {
        validate_endpoint(report, &path.key("url"), &self.url);
        for (name, value) in self.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("authorization")) {
            validate_secret_key(report, &path.key("headers"), name, Some(value));
        }
        if self.every.get() < Duration::from_secs(1) {
            report.error("bad_value", &path.key("every"), "this is shorter than 1s", "write \"1m\"");
        }
    }

    /// Sends one heartbeat.
    ///
    /// # Errors
    /// Fails if a secret cannot be read, or the service does not respond with a 2xx status.
    pub async fn send(&self, clients: &Arc<Clients>) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new("heartbeat", clients);
        let url = delivery.read_url(&self.url)?;
        let headers = delivery.read_headers(&self.headers)?;
        delivery
            .send_ok(ProviderRequest { method: Method::GET, url: &url, headers: &headers, body: None })
            .await
            .map(drop)
    }
}
