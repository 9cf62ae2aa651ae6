//! Tells which receivers a notice would reach, without building them.

use std::sync::Arc;

use super::fallback::Fallback;
use super::route::{ReceiverKind, Route, receivers_of};
use crate::config::raw::File;
use kernel::model::Notice;
use providers::notify::NotifyFrom;
use providers::sdk::traits::Notifier;

/// The receivers of a configuration, with the daemon's rules for addressing. It reads no secret and sends nothing.
pub(crate) struct AddressBook(Vec<Route>);

struct Discard;

impl Notifier for Discard {
    async fn deliver(&self, _notice: &Notice) -> Result<(), String> {
        Ok(())
    }
}

impl AddressBook {
    pub(crate) fn new(file: &File) -> Self {
        let routes = file.notify.iter().map(|(name, receiver)| Route {
            name: name.clone(),
            min_importance: receiver.from.unwrap_or(NotifyFrom::Page),
            kind: if receiver.reports { ReceiverKind::Reports } else { ReceiverKind::Channel },
            audience: receiver.audience(),
            fallback: Fallback::of(file, name),
            destination: String::new(),
            console: None,
            notifier: Arc::new(Discard),
        });
        Self(routes.collect())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|route| route.name.as_str())
    }

    pub(crate) fn receivers_of(&self, notice: &Notice) -> Vec<String> {
        receivers_of(&self.0, notice).into_iter().map(|route| route.name.clone()).collect()
    }

    /// Returns the receiver that gets a notice which `name` cannot take.
    pub(crate) fn fallback_for(&self, name: &str, notice: &Notice) -> Option<&str> {
        self.0.iter().find(|route| route.name == name)?.fallback_for(notice)
    }
}
