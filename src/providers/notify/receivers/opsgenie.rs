//! Opsgenie, through its Alert API.

use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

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
use model::{AlertStatus, Audience, Notice, NoticeKind};

/// Opsgenie (Alert API).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyOpsgenie {
    /// Key of an API integration.
    pub key: SecretText,
    /// Names of the teams to page (default: those of the integration).
    #[serde(default)]
    pub teams: Vec<String>,
    /// URL of the API (default `https://api.opsgenie.com`; in the EU `https://api.eu.opsgenie.com`).
    pub url: Option<String>,
}

impl ReceiverParameters for NotifyOpsgenie {
    const ABOUT: &'static str = "Opsgenie.";
    const PAGES: bool = true;

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_secret_key(report, path, "key", Some(&self.key));
        validate_api_url(report, path, self.url.as_deref());
        Some("Opsgenie".to_owned())
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Opsgenie::new(self, context.daemon, context.clients())))
    }
}

pub(crate) const DEFAULT_API_URL: &str = "https://api.opsgenie.com";
/// Maximum length of `message`.
const MAX_MESSAGE_CHARS: usize = 130;
/// Maximum length of `description`.
const MAX_DESCRIPTION_CHARS: usize = 15_000;

/// Creates, acknowledges and closes one alert for each cause, identified by its alias. Intermediate notices are added as
/// notes, because creating an alert again only increments its count. <https://docs.opsgenie.com/docs/alert-api>
pub struct Opsgenie {
    /// The prefix of error messages.
    pub(crate) provider: &'static str,
    params: NotifyOpsgenie,
    daemon: String,
    clients: Arc<Clients>,
}

impl Opsgenie {
    /// Creates the notifier.
    pub fn new(params: NotifyOpsgenie, daemon: &str, clients: Arc<Clients>) -> Self {
        Self { provider: "opsgenie", params, daemon: daemon.to_owned(), clients }
    }
}

fn priority(notice: &Notice) -> &'static str {
    match alert_level(notice) {
        AlertLevel::Critical => "P1",
        AlertLevel::Error => "P2",
        AlertLevel::Warning => "P3",
        AlertLevel::Info => "P5",
    }
}

impl TryNotifier for Opsgenie {
    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _warmed = self.clients.http(None);
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new(self.provider, &self.clients);
        let headers = [("authorization", format!("GenieKey {}", delivery.read_secret(&self.params.key)?))];
        let alerts_url = format!("{}/v2/alerts", base_url(self.params.url.as_deref(), DEFAULT_API_URL));
        let alias = dedup_key(&self.daemon, notice);
        let alert_url = |operation: &str| {
            format!("{alerts_url}/{}/{operation}?identifierType=alias", utf8_percent_encode(&alias, NON_ALPHANUMERIC))
        };
        let note = json!({ "source": self.daemon, "note": notice.subject });
        match notice.alert().status {
            AlertStatus::Resolved => return delivery.post(&alert_url("close"), &headers, &note).await.map(drop),
            AlertStatus::Acknowledged => {
                return delivery.post(&alert_url("acknowledge"), &headers, &note).await.map(drop);
            }
            AlertStatus::Firing => {}
        }
        let alert = json!({
            "message": truncate(&notice.subject, MAX_MESSAGE_CHARS),
            "alias": alias,
            "description": truncate(&format!("{}\n\n{}", notice.subject, notice.body), MAX_DESCRIPTION_CHARS),
            "priority": priority(notice),
            "source": self.daemon,
            "entity": notice.scenario,
            "tags": [notice.kind.name()],
            "responders": self.params.teams.iter().map(|team| json!({ "type": "team", "name": team })).collect::<Vec<_>>(),
            "details": { "incident": notice.incident, "run": notice.run, "severity": notice.severity },
        });
        delivery.post(&alerts_url, &headers, &alert).await?;
        if notice.kind != NoticeKind::IncidentOpened && notice.incident.is_some() {
            delivery.post(&alert_url("notes"), &headers, &note).await?;
        }
        Ok(())
    }
}
