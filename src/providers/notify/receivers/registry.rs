//! The configuration of a receiver, and the released kinds. A new kind is a row of `registry::added`.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Requirements;
use crate::notify::Templates;
use crate::notify::parameters::{NotifierContext, ReceiverParameters};
use crate::notify::templating::notifier::TemplatedNotifier;
use crate::notify::templating::renderer::Renderer;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::traits::AnyNotifier;
use model::Audience;

/// Declares the receiver type with its common fields and one optional field per kind.
macro_rules! receivers {
    (
        $(#[$about:meta])* pub struct NotifyRoute { $($own:tt)* }
        $( $kind:ident: $parameters:ident, )+
    ) => {
        $(#[$about])*
        pub struct NotifyRoute {
            $($own)*
            $(
                #[serde(default)]
                #[schemars(extend("description" = <super::$kind::$parameters as ReceiverParameters>::ABOUT))]
                #[allow(missing_docs, reason = "each kind is documented at its own type")]
                pub $kind: Option<super::$kind::$parameters>,
            )+
        }

        /// The receiver kinds, as spelled in the configuration.
        pub const KINDS: &[&str] = &[$( stringify!($kind), )+];

        impl NotifyRoute {
            /// Returns the kinds that are configured. A valid receiver has exactly one.
            pub fn kinds(&self) -> Vec<&'static str> {
                [$( self.$kind.as_ref().map(|_| stringify!($kind)), )+].into_iter().flatten().collect()
            }

            /// Returns true if the receiver pages on-call staff.
            pub fn pages(&self) -> bool {
                $( (self.$kind.is_some() && super::$kind::$parameters::PAGES) )||+
            }

            /// Returns the permissions required for delivery.
            pub fn needs(&self) -> Vec<Requirements> {
                [$( self.$kind.as_ref().map(ReceiverParameters::needs), )+].into_iter().flatten().collect()
            }

            /// Validates the parameters at `path`. Returns the service that delivery depends on, or `None` if the
            /// receiver pages no one.
            pub fn validate(&self, path: &Path, report: &mut Report<'_>) -> Option<String> {
                let mut dependency = None;
                $(
                    if let Some(parameters) = &self.$kind {
                        dependency = parameters.check(&path.key(stringify!($kind)), report, self.audience());
                    }
                )+
                // A public audience is never paged.
                if self.audience().is_public() { None } else { dependency }
            }

            /// Returns true if the notifier renders notices for its audience itself.
            fn renders_notices(&self) -> bool {
                [$( self.$kind.as_ref().is_some_and(ReceiverParameters::says_itself), )+].contains(&true)
            }

            /// Builds the notifier of each configured kind.
            fn build_kinds(&self, context: &NotifierContext<'_>) -> Vec<Result<Box<dyn AnyNotifier>, String>> {
                [$( self.$kind.clone().map(|parameters| parameters.build(context)), )+].into_iter().flatten().collect()
            }
        }
    };
}

receivers! {
    /// A receiver of notifications. It has exactly one of `sns`, `webhook`, `slack`, `pagerduty`, `opsgenie`,
    /// `alertmanager`, `statuspage`, `email`, `s3`, `teams`, `jsm` and `eventbridge`.
    #[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct NotifyRoute {
        /// Which notifications the receiver gets. `page` (default): only what needs an operator now. `info`:
        /// everything.
        pub from: Option<NotifyFrom>,
        /// The one person who reads this receiver and may approve. Each approval request carries a signed link (see
        /// `[console]`), and whoever has the link can approve in this person's name.
        pub approver: Option<String>,
        /// Who reads this receiver. This determines what they get, and in which words (default `internal`; for a status
        /// page `status-page`).
        pub audience: Option<Audience>,
        /// Receiver that is also notified if this one has failed several times. `failoverd notices` lists what was not
        /// delivered.
        pub fallback: Option<String>,
        /// With `s3`: store the report of each incident when it closes, as Markdown, HTML and JSON, instead of
        /// notifications.
        #[serde(default)]
        pub reports: bool,
        /// ARN of a role that failoverd assumes for the AWS calls of this receiver (default: its own credentials).
        pub role_arn: Option<String>,
        /// External ID that the role asks for.
        pub external_id: Option<String>,
        /// Profile of the shared AWS configuration files to use. With `role_arn`, it is the profile that assumes the role.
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
    /// Returns the AWS identity of the receiver, or `None` for the daemon's own.
    pub fn role(&self) -> Option<model::AwsRole> {
        crate::sdk::config::values::aws_identity::from_keys([&self.role_arn, &self.external_id, &self.profile])
    }

    /// Returns true if the provider's alerts can be acknowledged, after which they stop paging.
    pub fn supports_acknowledgement(&self) -> bool {
        self.pagerduty.is_some() || self.opsgenie.is_some() || self.jsm.is_some()
    }

    /// Returns the receiver's audience.
    pub fn audience(&self) -> Audience {
        let default_audience = if self.statuspage.is_some() { Audience::StatusPage } else { Audience::Internal };
        self.audience.unwrap_or(default_audience)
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

/// An error building a receiver. `check` reports it before a notice can be lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// The receiver has no kind, or more than one.
    #[error("a receiver has exactly one of {}", KINDS.join(", "))]
    NotOne,
    /// The parameters contradict each other.
    #[error("{0}")]
    Invalid(String),
}

/// Builds the notifier of a receiver, with the templates for its audience. Performs no I/O.
pub fn build(
    route: &NotifyRoute,
    daemon: &str,
    templates: &Templates,
    clients: &Arc<Clients>,
) -> Result<Box<dyn AnyNotifier>, BuildError> {
    build_with(route, daemon, templates, clients, route.renders_notices(), |context| {
        let [notifier] = <[_; 1]>::try_from(route.build_kinds(context)).map_err(|_| BuildError::NotOne)?;
        notifier.map_err(BuildError::Invalid)
    })
}

/// Calls `build_kind` with the receiver's identity and audience, and adds the templates unless it `renders_notices`.
pub(crate) fn build_with(
    route: &NotifyRoute,
    daemon: &str,
    templates: &Templates,
    clients: &Arc<Clients>,
    renders_notices: bool,
    build_kind: impl FnOnce(&NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, BuildError>,
) -> Result<Box<dyn AnyNotifier>, BuildError> {
    let renderer = Renderer::new(route.audience(), templates);
    let clients = &Arc::new(clients.acting_as(route.role().as_ref()));
    let notifier = build_kind(&NotifierContext { daemon, words: &renderer, clients })?;
    if renderer.is_passthrough() || renders_notices {
        return Ok(notifier);
    }
    Ok(Box::new(TemplatedNotifier::new(renderer, daemon, notifier)))
}
