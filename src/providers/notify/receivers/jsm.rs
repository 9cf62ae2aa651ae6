//! Jira Service Management, whose integrations implement the Opsgenie Alert API.
//! <https://developer.atlassian.com/cloud/jira/service-desk-ops/rest/v1/api-group-integration-events/>

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::opsgenie::{NotifyOpsgenie, Opsgenie};
use crate::notify::parameters::{NotifierContext, ReceiverParameters, validate_api_url, validate_secret_key};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::traits::AnyNotifier;
use model::Audience;

pub(crate) const DEFAULT_API_URL: &str = "https://api.atlassian.com/jsm/ops/integration";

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
    pub url: Option<String>,
}

impl ReceiverParameters for NotifyJsm {
    const ABOUT: &'static str = "Jira Service Management.";
    const PAGES: bool = true;

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_secret_key(report, path, "key", Some(&self.key));
        validate_api_url(report, path, self.url.as_deref());
        Some("Jira Service Management".to_owned())
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        let params = NotifyOpsgenie {
            key: self.key,
            teams: self.teams,
            url: self.url.or_else(|| Some(DEFAULT_API_URL.to_owned())),
        };
        let mut notifier = Opsgenie::new(params, context.daemon, context.clients());
        notifier.provider = "jsm";
        Ok(Box::new(notifier))
    }
}
