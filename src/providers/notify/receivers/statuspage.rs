//! A public status page, through Statuspage's API.

use std::sync::Arc;

use reqwest::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::notify::delivery::{Delivery, ProviderRequest, base_url};
use crate::notify::error::DeliveryError;
use crate::notify::lifecycle::{AlertLevel, alert_level, dedup_key};
use crate::notify::parameters::{NotifierContext, ReceiverParameters, validate_api_url, validate_secret_key};
use crate::notify::templating::renderer::{Renderer, stage};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Clients;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_not_empty;
use crate::sdk::traits::AnyNotifier;
use model::{Audience, Notice, NoticeKind, Stage};

/// A public status page (Statuspage API). Customers read it, so it shows only these texts and the message templates for
/// its audience.
///
/// The `components` show `major_outage` (`partial_outage` from severity 3 on) until the service has recovered. They
/// then show `operational`, unless another unresolved incident on the page affects them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyStatuspage {
    /// API key.
    pub key: SecretText,
    /// ID of the page.
    pub page: String,
    /// Title of the incident on the page, for example `Checkout is not available`.
    pub title: String,
    /// IDs of the affected components. They show an outage until the service has recovered.
    #[serde(default)]
    pub components: Vec<String>,
    /// Text when the incident opens.
    pub investigating: Option<String>,
    /// Text when the failover starts.
    pub identified: Option<String>,
    /// Text when the service has recovered.
    pub monitoring: Option<String>,
    /// Text when the incident is over.
    pub resolved: Option<String>,
    /// URL of the API (default `https://api.statuspage.io`).
    pub url: Option<String>,
}

impl ReceiverParameters for NotifyStatuspage {
    const ABOUT: &'static str = "A public status page.";

    fn says_itself(&self) -> bool {
        true
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_secret_key(report, path, "key", Some(&self.key));
        validate_api_url(report, path, self.url.as_deref());
        validate_not_empty(report, &path.key("page"), &self.page);
        validate_not_empty(report, &path.key("title"), &self.title);
        // A status page pages no one, so it does not count towards the two required receivers.
        None
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Statuspage::new(self, context.daemon, context.words.clone(), context.clients())))
    }
}

pub(crate) const DEFAULT_API_URL: &str = "https://api.statuspage.io";
/// The default of `per_page`.
const PER_PAGE: usize = 100;
const MAX_PAGES: usize = 20;

/// Creates, updates and resolves one Statuspage incident per failoverd incident. Customers read it, so it shows only
/// the configured texts and templates, never hosts, plans or operators. The incident's key is stored in its metadata
/// and looked up before each change, so a repeated delivery creates no duplicate.
/// <https://developer.statuspage.io/#tag/incidents>
pub struct Statuspage {
    params: NotifyStatuspage,
    daemon: String,
    renderer: Renderer,
    clients: Arc<Clients>,
}

impl Statuspage {
    /// Creates the notifier.
    pub fn new(params: NotifyStatuspage, daemon: &str, renderer: Renderer, clients: Arc<Clients>) -> Self {
        Self { params, daemon: daemon.to_owned(), renderer, clients }
    }

    /// Returns the status and text to publish, or `None` if the notice is not for customers.
    fn render_update(&self, notice: &Notice) -> Option<(Stage, String)> {
        notice.incident.as_ref()?;
        if !Audience::StatusPage.receives(notice.kind) {
            return None;
        }
        let texts = &self.params;
        let stage = stage(notice);
        let custom_text = match stage {
            Stage::Investigating => &texts.investigating,
            Stage::Identified => &texts.identified,
            Stage::Monitoring => &texts.monitoring,
            Stage::Resolved => &texts.resolved,
        };
        // The configured text is published once. Periodic updates use the template, which includes the time of the next
        // update.
        let custom_text = if notice.kind == NoticeKind::StatusUpdate { None } else { custom_text.clone() };
        Some((stage, custom_text.unwrap_or_else(|| self.renderer.render(notice, &self.daemon).body)))
    }

    /// Returns the status of each component at `stage`. A recovery leaves out those that another incident still affects.
    fn component_statuses(&self, notice: &Notice, stage: Stage, others: &[Value]) -> Value {
        let is_recovered = stage >= Stage::Monitoring;
        let status = match alert_level(notice) {
            _ if is_recovered => "operational",
            AlertLevel::Critical | AlertLevel::Error => "major_outage",
            AlertLevel::Warning | AlertLevel::Info => "partial_outage",
        };
        let is_free = |component: &&String| !is_recovered || !others.iter().any(|other| affects(other, component));
        Value::Object(self.params.components.iter().filter(is_free).map(|id| (id.clone(), status.into())).collect())
    }

    /// Returns the page's unresolved incidents.
    async fn unresolved_incidents(
        &self,
        delivery: &Delivery<'_>,
        incidents_url: &str,
        headers: &[(&str, String)],
    ) -> Result<Vec<Value>, DeliveryError> {
        let mut incidents = Vec::new();
        for page in 1..=MAX_PAGES {
            let url = if page == 1 {
                format!("{incidents_url}/unresolved")
            } else {
                format!("{incidents_url}/unresolved?page={page}")
            };
            let response =
                delivery.send_ok(ProviderRequest { method: Method::GET, url: &url, headers, body: None }).await?;
            if !response.whole {
                return Err(DeliveryError::IncidentListTruncated);
            }
            let unresolved: Vec<Value> =
                serde_json::from_str(&response.body).map_err(|_| delivery.rejection(&response))?;
            let is_last = unresolved.len() < PER_PAGE;
            incidents.extend(unresolved);
            if is_last {
                return Ok(incidents);
            }
        }
        Err(DeliveryError::TooManyIncidents(MAX_PAGES * PER_PAGE))
    }
}

/// True if an unresolved incident names the component and has not recovered.
fn affects(incident: &Value, component: &str) -> bool {
    let listed = |field: &str| incident[field].as_array().into_iter().flatten();
    let mut ids = listed("components").map(|component| &component["id"]).chain(listed("component_ids"));
    incident["status"] != Stage::Monitoring.name() && ids.any(|id| id == component)
}

fn impact(notice: &Notice) -> &'static str {
    match alert_level(notice) {
        AlertLevel::Critical => "critical",
        AlertLevel::Error => "major",
        AlertLevel::Warning | AlertLevel::Info => "minor",
    }
}

impl TryNotifier for Statuspage {
    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _warmed = self.clients.http(None);
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let Some((stage, body)) = self.render_update(notice) else { return Ok(()) };
        let mut delivery = Delivery::new("statuspage", &self.clients);
        let headers = [("authorization", format!("OAuth {}", delivery.read_secret(&self.params.key)?))];
        let incidents_url = format!(
            "{}/v1/pages/{}/incidents",
            base_url(self.params.url.as_deref(), DEFAULT_API_URL),
            self.params.page
        );
        let incident_key = dedup_key(&self.daemon, notice);
        let unresolved = self.unresolved_incidents(&delivery, &incidents_url, &headers).await?;
        let (ours, others): (Vec<Value>, Vec<Value>) =
            unresolved.into_iter().partition(|incident| incident["metadata"]["failoverd"]["key"] == incident_key);
        // Each update is mailed to the page's subscribers, so a repeated delivery must not post another.
        if notice.kind != NoticeKind::StatusUpdate && ours.first().is_some_and(|ours| ours["status"] == stage.name()) {
            return Ok(());
        }
        let existing_id = ours.first().and_then(|incident| incident["id"].as_str());
        let (method, url) = match (existing_id, stage) {
            (Some(id), _) => (Method::PATCH, format!("{incidents_url}/{id}")),
            // There is no open incident to resolve.
            (None, Stage::Resolved) => return Ok(()),
            (None, _) => (Method::POST, incidents_url.clone()),
        };
        let mut incident = json!({ "status": stage.name(), "body": body });
        if !self.params.components.is_empty() {
            incident["component_ids"] = json!(self.params.components);
            incident["components"] = self.component_statuses(notice, stage, &others);
        }
        if existing_id.is_none() {
            incident["name"] = json!(self.params.title);
            incident["impact_override"] = json!(impact(notice));
            incident["metadata"] = json!({ "failoverd": { "key": incident_key } });
        }
        let body = Some(json!({ "incident": incident }).to_string().into_bytes());
        delivery.send_ok(ProviderRequest { method, url: &url, headers: &headers, body }).await.map(drop)
    }
}
