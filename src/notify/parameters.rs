//! What the parameters of every kind of route tell, and what the kinds share in their checks.

use std::sync::Arc;

use super::words::Words;
use crate::clients::Clients;
use crate::ports::AnyNotifier;
use crate::services::Needs;
use crate::settings::path::Path;
use crate::settings::report::Report;
use crate::settings::{SecretText, secrets};
use kernel::model::Audience;

/// What a route is built for.
pub struct Route<'a> {
    /// The daemon's name.
    pub daemon: &'a str,
    /// The words of its audience.
    pub words: &'a Words,
    /// How providers are reached.
    pub clients: &'a Arc<Clients>,
}

impl<'a> Route<'a> {
    pub(super) fn clients(&self) -> Arc<Clients> {
        Arc::clone(self.clients)
    }

    /// Who reads what everybody may know is not told the daemon's name either.
    pub(super) fn shown(&self) -> &'a str {
        if self.words.audience().is_public() { "" } else { self.daemon }
    }
}

/// The parameters of a kind of route.
pub trait RouteParameters: Sized {
    /// What it is, in one line.
    const ABOUT: &'static str;
    /// Does it page whoever is on call? Then it is no way to the public.
    const PAGES: bool = false;

    /// Does it put notices into the words of its audience itself?
    fn says_itself(&self) -> bool {
        false
    }

    /// What it has to be permitted in order to deliver.
    fn needs(&self) -> Needs {
        Needs::default()
    }

    /// Tells what is wrong with them; `at` is their path. Gives back what a notice goes through, and is lost with;
    /// `None` where nobody is paged by it.
    fn check(&self, at: &Path, report: &mut Report<'_>, audience: Audience) -> Option<String>;

    /// What delivers. Reads nothing and calls nothing.
    ///
    /// # Errors
    /// Where they contradict each other.
    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String>;
}

/// What is nothing but a secret: by reference, and not for others to write.
pub(super) fn secret(report: &mut Report<'_>, table: &Path, key: &str, value: Option<&SecretText>) {
    if let Some(value) = value {
        secrets::secret(report, &table.key(key), value);
    }
}

/// Checks an address that may be secret; tells its host, or where it is written.
pub(super) fn address(report: &mut Report<'_>, at: &Path, url: &SecretText) -> String {
    secrets::address(report, at, url, &["https", "http"]);
    match url {
        SecretText::Plain(url) => {
            url::Url::parse(url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default()
        }
        SecretText::Reference(secret) => secret.to_string(),
    }
}

/// Where a provider's API is, where that is written.
pub(super) fn api(report: &mut Report<'_>, table: &Path, url: Option<&str>) {
    if let Some(url) = url {
        secrets::address(report, &table.key("url"), &SecretText::Plain(url.to_owned()), &["https", "http"]);
    }
}
