//! A route as the file has it: one of the kinds in the list below.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::parameters::{Route, RouteParameters};
use super::worded::Worded;
use super::words::Words;
use super::{BuildError, Templates};
use crate::clients::Clients;
use crate::ports::AnyNotifier;
use crate::services::Needs;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::Audience;

/// Declares a route: what all have, and the parameters of each kind.
macro_rules! route {
    (
        $(#[$about:meta])* pub struct NotifyRoute { $($own:tt)* }
        $( $kind:ident: $parameters:ident, )+
    ) => {
        $(#[$about])*
        pub struct NotifyRoute {
            $($own)*
            $(
                #[serde(default)]
                #[schemars(extend("description" = <super::$kind::$parameters as RouteParameters>::ABOUT))]
                #[allow(missing_docs, reason = "the kind says at its own place what it is")]
                pub $kind: Option<super::$kind::$parameters>,
            )+
        }

        /// The kinds of routes, as written in the file.
        pub const KINDS: &[&str] = &[$( stringify!($kind), )+];

        impl NotifyRoute {
            /// The kinds that are written in it; a right one has one.
            pub fn kinds(&self) -> Vec<&'static str> {
                [$( self.$kind.as_ref().map(|_| stringify!($kind)), )+].into_iter().flatten().collect()
            }

            /// Does it page whoever is on call?
            pub fn pages(&self) -> bool {
                $( (self.$kind.is_some() && super::$kind::$parameters::PAGES) )||+
            }

            /// What it has to be permitted in order to deliver.
            pub fn needs(&self) -> Vec<Needs> {
                [$( self.$kind.as_ref().map(RouteParameters::needs), )+].into_iter().flatten().collect()
            }

            /// Tells what is wrong with its parameters; `at` is its path. Gives back what its notices go through,
            /// and are lost with; `None` where nobody is paged by it.
            pub fn check(&self, at: &Path, report: &mut Report<'_>) -> Option<String> {
                let mut through = None;
                $(
                    if let Some(parameters) = &self.$kind {
                        through = parameters.check(&at.key(stringify!($kind)), report, self.audience());
                    }
                )+
                // Who is told only what everybody may know is paged by nothing.
                through.filter(|_| !self.audience().is_public())
            }

            /// Does it put notices into the words of its audience itself?
            fn says_itself(&self) -> bool {
                [$( self.$kind.as_ref().is_some_and(RouteParameters::says_itself), )+].contains(&true)
            }

            fn built(&self, route: &Route<'_>) -> Vec<Result<Box<dyn AnyNotifier>, String>> {
                [$( self.$kind.clone().map(|parameters| parameters.build(route)), )+].into_iter().flatten().collect()
            }
        }
    };
}

route! {
/// A route for notifications. It has exactly one of `sns`, `webhook`, `slack`, `pagerduty`, `opsgenie`, `alertmanager`,
/// `statuspage`, `email`, `s3`, `teams`, `jsm` and `eventbridge`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyRoute {
    /// Which notices the route gets. `page` (default): only what needs a person now. `info`: everything.
    #[serde(default)]
    pub from: Option<NotifyFrom>,
    /// The one person who reads this route and may approve. Each request for approval carries a signed link (see
    /// `[links]`), and whoever has the link can answer as this person.
    #[serde(default)]
    pub approver: Option<String>,
    /// Who reads the route. This determines what they are told, and in which words (default `internal`; for a status
    /// page `status-page`).
    #[serde(default)]
    pub audience: Option<Audience>,
    /// Route that is used in addition if this one has failed several times. `failoverd notices` lists what was not
    /// delivered.
    #[serde(default)]
    pub fallback: Option<String>,
        /// With `s3`: store the report of each incident when it closes, as Markdown, HTML and JSON, instead of notices.
        #[serde(default)]
        pub reports: bool,
        /// ARN of a role that failoverd assumes for the AWS calls of this route (default: its own credentials).
        #[serde(default)]
        pub role_arn: Option<String>,
        /// External ID that the role asks for.
        #[serde(default)]
        pub external_id: Option<String>,
        /// Profile of the shared AWS configuration files to use. With `role_arn`, it is the profile that assumes the role.
        #[serde(default)]
        pub profile: Option<String>,
}
sns: NotifySns,
webhook: NotifyWebhook,
slack: NotifySlack,
pagerduty: NotifyPagerduty,
opsgenie: NotifyOpsgenie,
alertmanager: NotifyAlertmanager,
statuspage: NotifyStatuspage,
email: NotifyEmail,
s3: NotifyS3,
    teams: NotifyTeams,
    jsm: NotifyJsm,
    eventbridge: NotifyEventbridge,
}

impl NotifyRoute {
    /// Whom AWS takes it for; `None`: the daemon.
    pub fn role(&self) -> Option<kernel::model::AwsRole> {
        crate::settings::identity::written([&self.role_arn, &self.external_id, &self.profile])
    }

    /// Do people acknowledge its alerts, which then page no more?
    pub fn is_acknowledged(&self) -> bool {
        self.pagerduty.is_some() || self.opsgenie.is_some() || self.jsm.is_some()
    }

    /// For whom it is.
    pub fn audience(&self) -> Audience {
        let usual = if self.statuspage.is_some() { Audience::StatusPage } else { Audience::Internal };
        self.audience.unwrap_or(usual)
    }
}

/// Minimum importance of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NotifyFrom {
    /// Every notice.
    Info,
    /// Only what needs a person now.
    Page,
}

/// Builds a route of the daemon of this name, with the words for its audience. Reads nothing and calls nothing.
///
/// # Errors
/// [`BuildError`].
pub fn build(
    route: &NotifyRoute,
    daemon: &str,
    templates: &Templates,
    clients: &Arc<Clients>,
) -> Result<Box<dyn AnyNotifier>, BuildError> {
    let words = Words::new(route.audience(), templates);
    let clients = &Arc::new(clients.acting_as(route.role().as_ref()));
    let mut built = route.built(&Route { daemon, words: &words, clients });
    match (built.pop(), built.is_empty()) {
        (Some(one), true) if words.is_plain() || route.says_itself() => one.map_err(BuildError::Invalid),
        (Some(one), true) => Ok(Box::new(Worded::new(words, daemon, one.map_err(BuildError::Invalid)?))),
        _ => Err(BuildError::NotOne),
    }
}
