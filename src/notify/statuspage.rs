//! A public status page, through Statuspage's API.

use std::sync::Arc;

use reqwest::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::lifecycle::{Level, key, level};
use super::parameters::{Route, RouteParameters, api, secret};
use super::post::{Call, Delivery, base};
use super::words::{Words, stage};
use crate::clients::Clients;
use crate::ports::{AnyNotifier, Notifier};
use crate::settings::SecretText;
use crate::settings::common::not_empty;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{Audience, Notice, NoticeKind, Stage};

/// A public status page (Statuspage API). Customers read it, so it shows only these texts and the message templates for
/// its audience.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyStatuspage {
    /// API key.
    pub key: SecretText,
    /// ID of the page.
    pub page: String,
    /// Title of the incident on the page, for example `Checkout is not available`.
    pub title: String,
    /// IDs of the affected components.
    #[serde(default)]
    pub components: Vec<String>,
    /// Text when the incident opens.
    #[serde(default)]
    pub investigating: Option<String>,
    /// Text when the failover starts.
    #[serde(default)]
    pub identified: Option<String>,
    /// Text when the service has recovered.
    #[serde(default)]
    pub monitoring: Option<String>,
    /// Text when the incident is over.
    #[serde(default)]
    pub resolved: Option<String>,
    /// URL of the API (default `https://api.statuspage.io`).
    #[serde(default)]
    pub url: Option<String>,
}

impl RouteParameters for NotifyStatuspage {
    const ABOUT: &'static str = "A public status page.";

    fn says_itself(&self) -> bool {
        true
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        secret(report, at, "key", Some(&self.key));
        api(report, at, self.url.as_deref());
        not_empty(report, &at.key("page"), &self.page);
        not_empty(report, &at.key("title"), &self.title);
        // Customers read it, and nobody is paged by it: it is no second route.
        None
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Statuspage::new(self, route.daemon, route.words.clone(), route.clients())))
    }
}

const API: &str = "https://api.statuspage.io";
/// The default of `per_page`.
const PER_PAGE: usize = 100;
const PAGES: usize = 20;

/// Creates, updates and resolves one incident of the page for each incident of ours. Customers read it:
/// it says what the file or its templates say, and nothing of hosts, plans and people. Which incident of the page is
/// whose is written into its metadata and looked up before each change, so that a notice that is
/// delivered twice makes no second one.
/// <https://developer.statuspage.io/#tag/incidents>
pub struct Statuspage {
    params: NotifyStatuspage,
    daemon: String,
    words: Words,
    clients: Arc<Clients>,
}

impl Statuspage {
    /// The route for these parameters.
    pub fn new(params: NotifyStatuspage, daemon: &str, words: Words, clients: Arc<Clients>) -> Self {
        Self { params, daemon: daemon.to_owned(), words, clients }
    }

    /// What customers are told; `None` where it is none of theirs.
    fn said(&self, notice: &Notice) -> Option<(&'static str, String)> {
        notice.incident.as_ref()?;
        if !Audience::StatusPage.hears_of(notice.kind) {
            return None;
        }
        let texts = &self.params;
        let stage = stage(notice);
        let own = match stage {
            Stage::Investigating => &texts.investigating,
            Stage::Identified => &texts.identified,
            Stage::Monitoring => &texts.monitoring,
            Stage::Resolved => &texts.resolved,
        };
        // The text of the route is said once; what is repeated comes with the time of the next one.
        let own = own.clone().filter(|_| notice.kind != NoticeKind::StatusUpdate);
        Some((stage.name(), own.unwrap_or_else(|| self.words.say(notice, &self.daemon).body)))
    }

    /// The id of the page's incident that is ours.
    async fn find(
        &self,
        delivery: &Delivery<'_>,
        incidents: &str,
        headers: &[(&str, String)],
        ours: &str,
    ) -> Result<Option<String>, String> {
        for page in 1..=PAGES {
            let url = if page == 1 {
                format!("{incidents}/unresolved")
            } else {
                format!("{incidents}/unresolved?page={page}")
            };
            let answer = delivery.take(Call { method: Method::GET, url: &url, headers, body: None }).await?;
            if !answer.whole {
                return Err("statuspage: the list of open incidents broke off, or is longer than 8 MiB".into());
            }
            let known: Vec<Value> = serde_json::from_str(&answer.body).map_err(|_| delivery.refused(&answer))?;
            let found = known.iter().find(|incident| incident["metadata"]["failoverd"]["key"] == ours);
            if found.is_some() || known.len() < PER_PAGE {
                return Ok(found.and_then(|incident| incident["id"].as_str().map(str::to_owned)));
            }
        }
        Err(format!("statuspage: {} or more incidents are open; resolve some", PAGES * PER_PAGE))
    }
}

fn impact(notice: &Notice) -> &'static str {
    match level(notice) {
        Level::Critical => "critical",
        Level::Error => "major",
        Level::Warning | Level::Info => "minor",
    }
}

impl Notifier for Statuspage {
    fn follows_incidents(&self) -> bool {
        true
    }

    async fn warm(&self) {
        let _told_when_it_counts = self.clients.http(None);
    }

    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let Some((status, body)) = self.said(notice) else { return Ok(()) };
        let mut delivery = Delivery::new("statuspage", &self.clients);
        let headers = [("authorization", format!("OAuth {}", delivery.secret(&self.params.key)?))];
        let incidents = format!("{}/v1/pages/{}/incidents", base(self.params.url.as_deref(), API), self.params.page);
        let ours = key(&self.daemon, notice);
        let known = self.find(&delivery, &incidents, &headers, &ours).await?;
        let (method, url) = match (&known, status) {
            (Some(id), _) => (Method::PATCH, format!("{incidents}/{id}")),
            // Nothing is open that could be resolved.
            (None, "resolved") => return Ok(()),
            (None, _) => (Method::POST, incidents.clone()),
        };
        let mut incident = json!({ "status": status, "body": body });
        if known.is_none() {
            incident["name"] = json!(self.params.title);
            incident["impact_override"] = json!(impact(notice));
            incident["metadata"] = json!({ "failoverd": { "key": ours } });
            incident["component_ids"] = json!(self.params.components);
        }
        let body = Some(json!({ "incident": incident }).to_string().into_bytes());
        delivery.take(Call { method, url: &url, headers: &headers, body }).await.map(drop)
    }
}
