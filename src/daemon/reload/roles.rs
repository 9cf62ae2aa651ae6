//! Loads the configuration again when a run has changed the roles of its targets, or a service that they follow has moved.

use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::config::load::{Loaded, RoleSource};
use kernel::journal::state::ledger::Ledger;
use kernel::model::Assignments;
use providers::sdk::config::Diagnostics;

/// Keeps the configuration in use in step with the roles in the journal.
pub(crate) struct RoleFollower {
    source: Option<Arc<RoleSource>>,
    /// The roles of the configuration that is in use, or that `loading` will return.
    roles: Assignments,
    /// The journal record at which the roles were last compared.
    compared_at: u64,
    loading: Option<JoinHandle<Result<Loaded, Diagnostics>>>,
}

impl RoleFollower {
    /// Starts to follow the roles for a configuration that was read from the files. Also returns that configuration
    /// with the journal's roles, if there are any.
    pub(crate) fn new(loaded: &Loaded, ledger: &Ledger) -> (Self, Option<Loaded>) {
        let (source, roles) = (loaded.role_source.clone(), loaded.stored_roles(ledger));
        let is_moved = !roles.is_empty();
        let moved = is_moved.then(|| tokio::task::block_in_place(|| loaded.with_roles(&roles))).and_then(log_failure);
        // After a failure, the next check tries again, and pages.
        let roles = if moved.is_some() { roles } else { Assignments::new() };
        (Self { source, roles, compared_at: 0, loading: None }, moved)
    }

    /// Starts a load in the background if the roles have changed. Changes during a load share the next one.
    pub(crate) fn check(&mut self, ledger: &Ledger) {
        let Some(source) = self.source.as_ref() else { return };
        if self.loading.is_some() {
            return;
        }
        if std::mem::replace(&mut self.compared_at, ledger.seq) == ledger.seq {
            return;
        }
        let roles = source.roles.stored_in(ledger);
        if roles != self.roles {
            self.roles.clone_from(&roles);
            let source = Arc::clone(source);
            self.loading = Some(tokio::task::spawn_blocking(move || source.load(&roles)));
        }
    }

    /// Waits for the configuration with the new roles. Returns `None` if it could not be loaded. Cancel-safe.
    pub(crate) async fn next_config(&mut self) -> Option<Loaded> {
        let Some(loading) = &mut self.loading else { return std::future::pending().await };
        let result = loading.await;
        self.loading = None;
        result.ok().and_then(log_failure)
    }
}

fn log_failure(result: Result<Loaded, Diagnostics>) -> Option<Loaded> {
    result.inspect_err(|error| tracing::error!("the new roles of the targets cannot be loaded:\n{error}")).ok()
}
