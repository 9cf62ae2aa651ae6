//! Jira Service Management. Its integrations speak the Alert API of Opsgenie.
//! <https://developer.atlassian.com/cloud/jira/service-desk-ops/rest/v1/api-group-integration-events/>

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::opsgenie::{NotifyOpsgenie, Opsgenie};
use super::parameters::{Route, RouteParameters, api, secret};
use crate::ports::AnyNotifier;
use crate::settings::SecretText;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::Audience;

const API: &str = "https://api.atlassian.com/jsm/ops/integration";

/// Alerts in Jira Service Management.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyJsm {
    /// Key of an API integration.
    pub key: SecretText,
    /// Names of the teams to page (default: those of the integration).
    #[serde(default)]
    pub teams: Vec<String>,
    /// URL of the API (default `https://api.atlassian.com/jsm/ops/integration`).
    #[serde(default)]
    pub url: Option<String>,
}

impl RouteParameters for NotifyJsm {
    const ABOUT: &'static str = "Jira Service Management.";
    const PAGES: bool = true;

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        secret(report, at, "key", Some(&self.key));
        api(report, at, self.url.as_deref());
        Some("Jira Service Management".to_owned())
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        let params =
            NotifyOpsgenie { key: self.key, teams: self.teams, url: self.url.or_else(|| Some(API.to_owned())) };
        let mut alerts = Opsgenie::new(params, route.daemon, route.clients());
        alerts.what = "jsm";
        Ok(Box::new(alerts))
    }
}
