//! A receiver of any kind, released or added.

use std::sync::Arc;

use serde_json::Value;

use super::added::ADDED;
use super::added::rows::AnyReceiverTable;
use crate::Requirements;
use crate::notify::receivers::registry::build_with;
use crate::notify::{self, BuildError, NotifyRoute, Templates};
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::traits::AnyNotifier;
use model::Readiness;

/// Returns the kinds of receiver, as spelled in the configuration.
#[doc(hidden)]
pub fn receiver_kinds() -> Vec<&'static str> {
    let added = ADDED.receivers.iter().map(|row| row.addition.name).filter(|name| !notify::KINDS.contains(name));
    notify::KINDS.iter().copied().chain(added).collect()
}

/// One table of `[notify]`. Its methods are those of [`NotifyRoute`] that depend on the kind.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Receiver {
    /// The keys that all kinds share, and the released kinds.
    pub route: NotifyRoute,
    kinds: Vec<&'static str>,
    added: Option<Arc<dyn AnyReceiverTable>>,
}

#[doc(hidden)]
impl Receiver {
    /// Joins the released keys of a table with its `additions`.
    pub fn new(route: &NotifyRoute, additions: &Value) -> Self {
        let mut receiver = Self { route: route.clone(), kinds: route.kinds(), added: None };
        for row in &ADDED.receivers {
            let Some(table) = row.addition.find(additions) else { continue };
            receiver.added = (row.parse)(table).ok();
            if !receiver.kinds.contains(&row.addition.name) {
                receiver.kinds.push(row.addition.name);
            }
        }
        receiver
    }

    pub fn kinds(&self) -> &[&'static str] {
        &self.kinds
    }

    pub fn pages(&self) -> bool {
        self.added.as_deref().map_or_else(|| self.route.pages(), |added| added.pages())
    }

    pub fn needs(&self) -> Vec<Requirements> {
        self.added.as_deref().map_or_else(|| self.route.needs(), |added| vec![added.needs()])
    }

    pub fn validate(&self, at: &Path, report: &mut Report<'_>) -> Option<String> {
        let Some(added) = self.added.as_deref() else { return self.route.validate(at, report) };
        let audience = self.route.audience();
        let dependency = added.check(&at.key(self.kinds.last()?), report, audience);
        if audience.is_public() { None } else { dependency }
    }

    pub fn build(
        &self,
        daemon: &str,
        templates: &Templates,
        clients: &Arc<Clients>,
    ) -> Result<Box<dyn AnyNotifier>, BuildError> {
        let Some(added) = self.added.as_deref() else { return notify::build(&self.route, daemon, templates, clients) };
        build_with(&self.route, daemon, templates, clients, added.renders_notices(), |context| {
            added.build(context).map_err(BuildError::Invalid)
        })
    }

    pub async fn hosts(&self, clients: &Clients) -> Vec<String> {
        let mut hosts = notify::hosts(&self.route, clients).await;
        hosts.extend(self.added.iter().flat_map(|added| added.hosts()));
        hosts
    }

    pub async fn check_readiness(&self, clients: &Clients, simulate_iam: bool) -> Readiness {
        match &self.added {
            Some(added) if self.route.kinds().is_empty() => {
                added.check_readiness(&clients.acting_as(self.route.role().as_ref())).await
            }
            _ => self.route.check_readiness(clients, simulate_iam).await,
        }
    }
}
