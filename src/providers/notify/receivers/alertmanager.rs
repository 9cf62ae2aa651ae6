//! Prometheus Alertmanager, through its API v2.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::notify::delivery::Delivery;
use crate::notify::error::DeliveryError;
use crate::notify::lifecycle::{AlertAction, AlertLevel, alert_action, alert_level, kind_name};
use crate::notify::parameters::{NotifierContext, ReceiverParameters, validate_endpoint};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::traits::AnyNotifier;
use kernel::model::{Audience, Notice, WallTime};

/// Prometheus Alertmanager (API v2).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyAlertmanager {
    /// URL of Alertmanager, with its path prefix if it has one, for example `http://alertmanager.example:9093`.
    pub url: SecretText,
    /// HTTP headers to add. For a secret value, write a reference.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// Labels to add to each alert, besides `alertname`, `daemon`, `incident`, `scenario` and `severity`.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// Returns true if `name` is a valid label name that failoverd does not set itself.
/// <https://prometheus.io/docs/concepts/data_model/#metric-names-and-labels>
fn is_custom_label(name: &str) -> bool {
    let valid_chars = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let reserved = ["alertname", "daemon", "incident", "scenario", "severity", "kind"];
    valid_chars && !name.is_empty() && !name.as_bytes()[0].is_ascii_digit() && !reserved.contains(&name)
}

impl ReceiverParameters for NotifyAlertmanager {
    const ABOUT: &'static str = "Prometheus Alertmanager.";
    const PAGES: bool = true;

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        secret_validators::validate_headers(report, &path.key("headers"), &self.headers);
        for name in self.labels.keys().filter(|name| !is_custom_label(name)) {
            report.error_at_key(
                "bad_label",
                &path.key("labels").key(name),
                format!("`{name}` is not the name of a label, or one that failoverd gives itself"),
                "letters, digits and `_`, not beginning with a digit; not alertname, daemon, incident, scenario, severity, kind",
            );
        }
        Some(validate_endpoint(report, &path.key("url"), &self.url))
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Alertmanager::new(self, context.daemon, context.clients())))
    }
}

/// Time after which an incident's alert expires if it is not closed. Each notice renews it.
const INCIDENT_ALERT_TTL: Duration = Duration::from_secs(24 * 3600);
/// Time after which an alert without an incident expires.
const NOTICE_ALERT_TTL: Duration = Duration::from_secs(15 * 60);

/// Sends one alert per incident, with the same labels from its first notice to its last. Routing, grouping and silences
/// are left to Alertmanager. <https://prometheus.io/docs/alerting/latest/alerts_api/>
pub struct Alertmanager {
    params: NotifyAlertmanager,
    daemon: String,
    clients: Arc<Clients>,
}

impl Alertmanager {
    /// Creates the notifier.
    pub fn new(params: NotifyAlertmanager, daemon: &str, clients: Arc<Clients>) -> Self {
        Self { params, daemon: daemon.to_owned(), clients }
    }

    fn alert(&self, notice: &Notice) -> Value {
        let mut labels = Map::new();
        let mut label = |name: &str, value: String| labels.insert(name.to_owned(), Value::String(value));
        // Labels identify an alert and must not change while it is open, so they include neither the kind nor the
        // level.
        match &notice.incident {
            Some(incident) => {
                label("alertname", "FailoverdIncident".into());
                label("incident", incident.to_string());
            }
            None => {
                label("alertname", "FailoverdNotice".into());
                label("kind", kind_name(notice));
            }
        }
        label("daemon", self.daemon.clone());
        notice.scenario.iter().for_each(|scenario| drop(label("scenario", scenario.to_string())));
        if let Some(severity) = &notice.severity {
            label("severity", severity.to_string());
        } else {
            label("severity", if alert_level(notice) == AlertLevel::Info { "info".into() } else { "critical".into() });
        }
        for (name, value) in &self.params.labels {
            label(name, value.clone());
        }
        let ends_at: WallTime = match (alert_action(notice), &notice.incident) {
            (AlertAction::Close, _) => notice.at,
            (_, Some(_)) => notice.at + INCIDENT_ALERT_TTL,
            (_, None) => notice.at + NOTICE_ALERT_TTL,
        };
        // Without `startsAt`, Alertmanager uses the end time as the start.
        let starts_at = notice.situation.as_ref().map_or(notice.at, |situation| situation.outage_start.min(notice.at));
        json!({
            "labels": labels,
            "annotations": { "summary": notice.subject, "description": notice.body },
            "startsAt": starts_at.to_string(),
            "endsAt": ends_at.to_string(),
        })
    }
}

impl TryNotifier for Alertmanager {
    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _warmed = self.clients.http(None);
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new("alertmanager", &self.clients);
        let url = delivery.read_url(&self.params.url)?;
        let url = format!("{}/api/v2/alerts", url.trim_end_matches('/'));
        let mut headers = Vec::with_capacity(self.params.headers.len());
        for (name, value) in &self.params.headers {
            headers.push((name.as_str(), delivery.read_secret(value)?));
        }
        delivery.post(&url, &headers, &json!([self.alert(notice)])).await.map(drop)
    }
}
