//! `[templates]`: user-defined message templates for each audience.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use model::{Audience, NoticeKind};

/// Message templates for each audience. If a template is missing, the built-in text is used.
///
/// Every template can use the variables `kind`, `stage`, `incident`, `at`, `outage_start`, `opened`, `next_update` and
/// `duration`, the time until the service was back. Those for `internal` and `executives` can also use `daemon`,
/// `importance`, `scenario`, `severity`, `run`, `subject`, `body`, `known`, `doing` and `answered_by`. `check` refuses
/// any other variable, so customers never read an internal name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Templates {
    /// For the people who operate the service.
    pub internal: Option<AudienceTemplates>,
    /// For the people who are responsible for the service.
    pub executives: Option<AudienceTemplates>,
    /// For the people who use the service.
    pub customers: Option<AudienceTemplates>,
    /// For a public status page.
    #[serde(rename = "status-page")]
    pub status_page: Option<AudienceTemplates>,
}

impl Templates {
    /// Returns the templates of an audience.
    pub fn for_audience(&self, audience: Audience) -> Option<&AudienceTemplates> {
        match audience {
            Audience::Internal => self.internal.as_ref(),
            Audience::Executives => self.executives.as_ref(),
            Audience::Customers => self.customers.as_ref(),
            Audience::StatusPage => self.status_page.as_ref(),
        }
    }
}

/// Message templates for one audience.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AudienceTemplates {
    /// Subject line.
    pub subject: Option<String>,
    /// Text of the message.
    pub body: Option<String>,
    /// Other templates for single kinds of notification, for example `[templates.customers.kinds.incident_closed]`.
    #[serde(default)]
    pub kinds: BTreeMap<NoticeKind, Template>,
}

/// Message template for one kind of notification.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Template {
    /// Subject line (default: that of the audience).
    pub subject: Option<String>,
    /// Text of the message (default: that of the audience).
    pub body: Option<String>,
}
