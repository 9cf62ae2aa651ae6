//! PagerDuty, through its Events API v2.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::notify::delivery::{Delivery, base_url, truncate};
use crate::notify::error::DeliveryError;
use crate::notify::lifecycle::{AlertLevel, alert_level, dedup_key};
use crate::notify::parameters::{NotifierContext, ReceiverParameters, validate_api_url, validate_secret_key};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Clients;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::traits::AnyNotifier;
use model::{AlertStatus, Audience, Notice};

/// A PagerDuty service (Events API v2).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyPagerduty {
    /// Integration key of the service.
    pub routing_key: SecretText,
    /// URL of the API (default `https://events.pagerduty.com`; in the EU `https://events.eu.pagerduty.com`).
    pub url: Option<String>,
}

impl ReceiverParameters for NotifyPagerduty {
    const ABOUT: &'static str = "A PagerDuty service.";
    const PAGES: bool = true;

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_secret_key(report, path, "routing_key", Some(&self.routing_key));
        validate_api_url(report, path, self.url.as_deref());
        Some("PagerDuty".to_owned())
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Pagerduty::new(self, context.daemon, context.clients())))
    }
}

pub(crate) const DEFAULT_API_URL: &str = "https://events.pagerduty.com";
/// Maximum length of `payload.summary`.
const MAX_SUMMARY_CHARS: usize = 1024;

/// Triggers, acknowledges and resolves one alert for each cause, identified by its dedup key, so that many notices
/// about one cause page once.
/// <https://developer.pagerduty.com/docs/events-api-v2/trigger-events/>
pub struct Pagerduty {
    params: NotifyPagerduty,
    daemon: String,
    clients: Arc<Clients>,
}

impl Pagerduty {
    /// Creates the notifier.
    pub fn new(params: NotifyPagerduty, daemon: &str, clients: Arc<Clients>) -> Self {
        Self { params, daemon: daemon.to_owned(), clients }
    }

    fn event(&self, routing_key: &str, notice: &Notice) -> Value {
        let action = match notice.alert().status {
            AlertStatus::Firing => "trigger",
            AlertStatus::Acknowledged => "acknowledge",
            AlertStatus::Resolved => "resolve",
        };
        let mut event = json!({
            "routing_key": routing_key,
            "event_action": action,
            "dedup_key": dedup_key(&self.daemon, notice),
            "client": "failoverd",
        });
        if notice.alert().status == AlertStatus::Firing {
            event["payload"] = json!({
                "summary": truncate(&notice.subject, MAX_SUMMARY_CHARS),
                "source": self.daemon,
                "severity": severity(notice),
                "timestamp": notice.at.to_string(),
                "component": notice.scenario,
                "class": notice.kind.name(),
                "custom_details": {
                    "incident": notice.incident,
                    "scenario": notice.scenario,
                    "severity": notice.severity,
                    "run": notice.run,
                    "timeline": notice.body,
                },
            });
        }
        event
    }
}

fn severity(notice: &Notice) -> &'static str {
    match alert_level(notice) {
        AlertLevel::Info => "info",
        AlertLevel::Warning => "warning",
        AlertLevel::Error => "error",
        AlertLevel::Critical => "critical",
    }
}

impl TryNotifier for Pagerduty {
    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _warmed = self.clients.http(None);
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new("pagerduty", &self.clients);
        let key = delivery.read_secret(&self.params.routing_key)?;
        let url = format!("{}/v2/enqueue", base_url(self.params.url.as_deref(), DEFAULT_API_URL));
        delivery.post(&url, &[], &self.event(&key, notice)).await.map(drop)
    }
}
