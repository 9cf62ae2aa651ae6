//! Prometheus Alertmanager, through its API v2.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::notify::delivery::Delivery;
use crate::notify::error::DeliveryError;
use crate::notify::lifecycle::{UNIQUE_SOURCE_MARK, alert_source};
use crate::notify::parameters::{NotifierContext, ReceiverParameters, validate_endpoint};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::traits::AnyNotifier;
use model::{AlertCause, AlertLabels, AlertStatus, Audience, Importance, Notice, WallTime};

/// Prometheus Alertmanager (API v2).
///
/// Open alerts are sent again every 30 s, and one that is not sent for an hour ends. Their labels do not change.
/// `alertname` is `FailoverdIncident` for incidents, runs and whatever waits for an operator, and otherwise
/// `FailoverdNotice`, with a `kind` such as `blind` or `readiness`. An incident's own alert has the label `incident`,
/// and every other alert has its key in `failoverd_alert`. `severity` is that of the scenario, or else `critical` or
/// `info`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyAlertmanager {
    /// URL of Alertmanager, with its path prefix if it has one, for example `http://alertmanager.example:9093`.
    pub url: SecretText,
    /// HTTP headers to add. For a secret value, write a reference.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// Labels to add to each alert, besides `alertname`, `daemon`, `incident`, `kind`, `failoverd_alert`, `scenario`
    /// and `severity`.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// Returns true if `name` is a valid label name that failoverd does not set itself.
/// <https://prometheus.io/docs/concepts/data_model/#metric-names-and-labels>
fn is_custom_label(name: &str) -> bool {
    let valid_chars = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let reserved = ["alertname", "daemon", "incident", "scenario", "severity", "kind", "failoverd_alert"];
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
                "letters, digits and `_`, not beginning with a digit; not alertname, daemon, incident, scenario, severity, kind, failoverd_alert",
            );
        }
        Some(validate_endpoint(report, &path.key("url"), &self.url))
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Alertmanager::new(self, context.daemon, context.clients())))
    }
}

/// Time after which Alertmanager ends an alert that is not sent again. It outlasts a restart of the daemon.
const ALERT_TTL: Duration = Duration::from_secs(3600);

/// Sends one alert for each cause, with the same labels from its first notice to its last. Alertmanager notifies once
/// for each set of labels and keeps alerts only in memory, so the caller sends open alerts again and again. Routing,
/// grouping and silences are left to Alertmanager. <https://prometheus.io/docs/alerting/latest/alerts_api/>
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

    fn alert(&self, notice: &Notice, now: WallTime) -> Value {
        use AlertCause as Cause;
        let alert = notice.alert();
        let mut labels = Map::new();
        let mut label = |name: &str, value: &str| drop(labels.insert(name.to_owned(), value.into()));
        let kind = match alert.key.cause {
            Cause::Incident | Cause::Question | Cause::Escalation | Cause::Stopped | Cause::Overdue => None,
            Cause::Outage | Cause::Run | Cause::Task | Cause::Duty => None,
            Cause::Event => alert.key.subject.split('/').next(),
            cause if cause.can_storm() || cause == Cause::TwoPrimaries => Some(cause.name()),
            Cause::Conflict => Some("protection"),
            _ => Some("daemon"),
        };
        label("alertname", if kind.is_some() { "FailoverdNotice" } else { "FailoverdIncident" });
        kind.iter().for_each(|kind| label("kind", kind));
        label(if alert.key.cause == Cause::Incident { "incident" } else { "failoverd_alert" }, &alert.key.to_string());
        // Routes and silences match the plain name.
        let source = alert_source(&self.daemon, &alert);
        let name = match source.rsplit_once(UNIQUE_SOURCE_MARK) {
            Some((name, _)) if source != self.daemon => name,
            _ => source,
        };
        label("daemon", name);
        let AlertLabels { scenario, severity, pages, .. } = alert.labels.clone().unwrap_or_else(|| AlertLabels {
            cluster: None,
            scenario: notice.scenario.clone(),
            severity: notice.severity.clone(),
            pages: notice.importance == Importance::Page,
        });
        scenario.iter().for_each(|scenario| label("scenario", scenario.as_str()));
        let default_severity = if pages { "critical" } else { "info" };
        label("severity", severity.as_ref().map_or(default_severity, |severity| &severity.0));
        self.params.labels.iter().for_each(|(name, value)| label(name, value));
        let ends_at = if alert.status == AlertStatus::Resolved { notice.at } else { now.max(notice.at) + ALERT_TTL };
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
        self.try_send(std::slice::from_ref(notice)).await
    }

    async fn try_send(&self, notices: &[Notice]) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new("alertmanager", &self.clients);
        let url = delivery.read_url(&self.params.url)?;
        let url = format!("{}/api/v2/alerts", url.trim_end_matches('/'));
        let mut headers = Vec::with_capacity(self.params.headers.len());
        for (name, value) in &self.params.headers {
            headers.push((name.as_str(), delivery.read_secret(value)?));
        }
        let now = WallTime(jiff::Timestamp::now().as_millisecond());
        let alerts: Value = notices.iter().map(|notice| self.alert(notice, now)).collect();
        delivery.post(&url, &headers, &alerts).await.map(drop)
    }
}
