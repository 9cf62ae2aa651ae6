//! The trait that every receiver's parameters implement, and their shared validators.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::templating::renderer::Renderer;
use crate::Requirements;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::traits::AnyNotifier;
use model::{Audience, Readiness};

/// The inputs for building a notifier.
pub struct NotifierContext<'a> {
    /// The daemon's name.
    pub daemon: &'a str,
    /// The renderer for the receiver's audience.
    pub words: &'a Renderer,
    /// The API clients.
    pub clients: &'a Arc<Clients>,
}

impl<'a> NotifierContext<'a> {
    pub(crate) fn clients(&self) -> Arc<Clients> {
        Arc::clone(self.clients)
    }

    /// Returns the daemon's name, or an empty string for a public audience.
    pub(crate) fn display_name(&self) -> &'a str {
        if self.words.audience().is_public() { "" } else { self.daemon }
    }
}

/// The parameters of one kind of receiver.
pub trait ReceiverParameters: Sized {
    /// A one-line description of the kind.
    const ABOUT: &'static str;
    /// True if the receiver pages on-call staff, so that it cannot have a public audience.
    const PAGES: bool = false;

    /// Returns true if the notifier renders notices for its audience itself.
    fn says_itself(&self) -> bool {
        false
    }

    /// Returns the permissions required for delivery.
    fn needs(&self) -> Requirements {
        Requirements::default()
    }

    /// Validates the parameters at `path`. Returns the service that delivery depends on, or `None` if the receiver
    /// pages no one.
    fn check(&self, path: &Path, report: &mut Report<'_>, audience: Audience) -> Option<String>;

    /// Builds the notifier without performing any I/O.
    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String>;
}

/// How a receiver in `registry::added` is reached. Further keys of a released kind keep the answers of that kind.
pub(crate) trait ReceiverAddress {
    /// Returns the hosts that a delivery resolves, so that they can be resolved in advance.
    fn hosts(&self) -> Vec<String>;

    /// Checks that the receiver could be notified now, without notifying anyone.
    fn check_readiness<'a>(&'a self, clients: &'a Clients) -> BoxFuture<'a, Readiness>;
}

/// Validates that a secret is given by reference and cannot be modified by other users.
pub(crate) fn validate_secret_key(report: &mut Report<'_>, table: &Path, key: &str, value: Option<&SecretText>) {
    if let Some(value) = value {
        secret_validators::validate_secret(report, &table.key(key), value);
    }
}

/// Validates a URL that may be secret. Returns its host, or the location of the reference.
pub(crate) fn validate_endpoint(report: &mut Report<'_>, path: &Path, url: &SecretText) -> String {
    secret_validators::validate_url(report, path, url, &["https", "http"]);
    match url {
        SecretText::Plain(url) => {
            url::Url::parse(url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default()
        }
        SecretText::Reference(secret) => secret.to_string(),
    }
}

/// Validates the override of a provider's API URL, if there is one.
pub(crate) fn validate_api_url(report: &mut Report<'_>, table: &Path, url: Option<&str>) {
    if let Some(url) = url {
        secret_validators::validate_url(
            report,
            &table.key("url"),
            &SecretText::Plain(url.to_owned()),
            &["https", "http"],
        );
    }
}
