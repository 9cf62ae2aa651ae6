//! Prometheus Alertmanager, through its API v2.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::lifecycle::{Level, Turn, kind, level, turn};
use super::parameters::{Route, RouteParameters, address};
use super::post::Delivery;
use crate::clients::Clients;
use crate::ports::{AnyNotifier, Notifier};
use crate::settings::path::Path;
use crate::settings::report::Report;
use crate::settings::{SecretText, secrets};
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

/// <https://prometheus.io/docs/concepts/data_model/#metric-names-and-labels>
fn is_label(name: &str) -> bool {
    let well = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let ours = ["alertname", "daemon", "incident", "scenario", "severity", "kind"];
    well && !name.is_empty() && !name.as_bytes()[0].is_ascii_digit() && !ours.contains(&name)
}

impl RouteParameters for NotifyAlertmanager {
    const ABOUT: &'static str = "Prometheus Alertmanager.";
    const PAGES: bool = true;

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        secrets::headers(report, &at.key("headers"), &self.headers);
        for name in self.labels.keys().filter(|name| !is_label(name)) {
            report.error_at_key(
                "bad_label",
                &at.key("labels").key(name),
                format!("`{name}` is not the name of a label, or one that failoverd gives itself"),
                "letters, digits and `_`, not beginning with a digit; not alertname, daemon, incident, scenario, severity, kind",
            );
        }
        Some(address(report, &at.key("url"), &self.url))
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Alertmanager::new(self, route.daemon, route.clients())))
    }
}

/// An incident that nobody closed ends there by itself after so long; each notice renews it.
const OPEN_FOR: Duration = Duration::from_secs(24 * 3600);
/// What is of no incident ends after so long.
const SHOWN_FOR: Duration = Duration::from_secs(15 * 60);

/// One alert for each incident, with the same labels from its first notice to its last; who is told,
/// grouping and silences are Alertmanager's.
/// <https://prometheus.io/docs/alerting/latest/alerts_api/>
pub struct Alertmanager {
    params: NotifyAlertmanager,
    daemon: String,
    clients: Arc<Clients>,
}

impl Alertmanager {
    /// The route for these parameters.
    pub fn new(params: NotifyAlertmanager, daemon: &str, clients: Arc<Clients>) -> Self {
        Self { params, daemon: daemon.to_owned(), clients }
    }

    fn alert(&self, notice: &Notice) -> Value {
        let mut labels = Map::new();
        let mut label = |name: &str, value: String| labels.insert(name.to_owned(), Value::String(value));
        // What tells one alert from another must not change while it is open: neither kind nor level.
        match &notice.incident {
            Some(incident) => {
                label("alertname", "FailoverdIncident".into());
                label("incident", incident.to_string());
            }
            None => {
                label("alertname", "FailoverdNotice".into());
                label("kind", kind(notice));
            }
        }
        label("daemon", self.daemon.clone());
        notice.scenario.iter().for_each(|scenario| drop(label("scenario", scenario.to_string())));
        if let Some(severity) = &notice.severity {
            label("severity", severity.to_string());
        } else {
            label("severity", if level(notice) == Level::Info { "info".into() } else { "critical".into() });
        }
        for (name, value) in &self.params.labels {
            label(name, value.clone());
        }
        let ends: WallTime = match (turn(notice), &notice.incident) {
            (Turn::Close, _) => notice.at,
            (_, Some(_)) => notice.at + OPEN_FOR,
            (_, None) => notice.at + SHOWN_FOR,
        };
        // Without it Alertmanager takes the end for the beginning.
        let starts = notice.situation.as_ref().map_or(notice.at, |situation| situation.outage_start.min(notice.at));
        json!({
            "labels": labels,
            "annotations": { "summary": notice.subject, "description": notice.body },
            "startsAt": starts.to_string(),
            "endsAt": ends.to_string(),
        })
    }
}

impl Notifier for Alertmanager {
    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _told_when_it_counts = self.clients.http(None);
    }

    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let mut delivery = Delivery::new("alertmanager", &self.clients);
        let url = delivery.address(&self.params.url)?;
        let url = format!("{}/api/v2/alerts", url.trim_end_matches('/'));
        let mut headers = Vec::with_capacity(self.params.headers.len());
        for (name, value) in &self.params.headers {
            headers.push((name.as_str(), delivery.secret(value)?));
        }
        delivery.post(&url, &headers, &json!([self.alert(notice)])).await.map(drop)
    }
}
