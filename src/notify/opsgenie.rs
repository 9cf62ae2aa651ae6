//! Opsgenie, through its Alert API.

use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::lifecycle::{Level, Turn, kind, level, pager_key, turn};
use super::parameters::{Route, RouteParameters, api, secret};
use super::post::{Delivery, base, cut};
use crate::clients::Clients;
use crate::ports::{AnyNotifier, Notifier};
use crate::settings::SecretText;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{Audience, Notice, NoticeKind};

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
    #[serde(default)]
    pub url: Option<String>,
}

impl RouteParameters for NotifyOpsgenie {
    const ABOUT: &'static str = "Opsgenie.";
    const PAGES: bool = true;

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        secret(report, at, "key", Some(&self.key));
        api(report, at, self.url.as_deref());
        Some("Opsgenie".to_owned())
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Opsgenie::new(self, route.daemon, route.clients())))
    }
}

const API: &str = "https://api.opsgenie.com";
/// `message` is at most so long, in characters.
const MESSAGE: usize = 130;
/// `description` is.
const DESCRIPTION: usize = 15_000;

/// Creates, acknowledges and closes one alert for each incident, by its alias. What comes between is
/// added as a note: Opsgenie shows nothing of an alert that is created a second time but its count.
/// <https://docs.opsgenie.com/docs/alert-api>
pub struct Opsgenie {
    /// What its errors begin with.
    pub(super) what: &'static str,
    params: NotifyOpsgenie,
    daemon: String,
    clients: Arc<Clients>,
}

impl Opsgenie {
    /// The route for these parameters.
    pub fn new(params: NotifyOpsgenie, daemon: &str, clients: Arc<Clients>) -> Self {
        Self { what: "opsgenie", params, daemon: daemon.to_owned(), clients }
    }
}

fn priority(notice: &Notice) -> &'static str {
    match level(notice) {
        Level::Critical => "P1",
        Level::Error => "P2",
        Level::Warning => "P3",
        Level::Info => "P5",
    }
}

impl Notifier for Opsgenie {
    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _told_when_it_counts = self.clients.http(None);
    }

    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let mut delivery = Delivery::new(self.what, &self.clients);
        let headers = [("authorization", format!("GenieKey {}", delivery.secret(&self.params.key)?))];
        let alerts = format!("{}/v2/alerts", base(self.params.url.as_deref(), API));
        let alias = pager_key(&self.daemon, notice);
        let of_alert = |verb: &str| {
            format!("{alerts}/{}/{verb}?identifierType=alias", utf8_percent_encode(&alias, NON_ALPHANUMERIC))
        };
        let note = json!({ "source": self.daemon, "note": notice.subject });
        match turn(notice) {
            Turn::Close => return delivery.post(&of_alert("close"), &headers, &note).await.map(drop),
            Turn::Acknowledge => return delivery.post(&of_alert("acknowledge"), &headers, &note).await.map(drop),
            Turn::Open => {}
        }
        let alert = json!({
            "message": cut(&notice.subject, MESSAGE),
            "alias": alias,
            "description": cut(&format!("{}\n\n{}", notice.subject, notice.body), DESCRIPTION),
            "priority": priority(notice),
            "source": self.daemon,
            "entity": notice.scenario,
            "tags": [kind(notice)],
            "responders": self.params.teams.iter().map(|team| json!({ "type": "team", "name": team })).collect::<Vec<_>>(),
            "details": { "incident": notice.incident, "run": notice.run, "severity": notice.severity },
        });
        delivery.post(&alerts, &headers, &alert).await?;
        if notice.kind != NoticeKind::IncidentOpened && notice.incident.is_some() {
            delivery.post(&of_alert("notes"), &headers, &note).await?;
        }
        Ok(())
    }
}
