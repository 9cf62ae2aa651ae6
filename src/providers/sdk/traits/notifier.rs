//! The trait that notification receivers implement.

use std::future::ready;
use std::sync::Arc;

use kernel::model::{IncidentId, Notice};

/// Delivers notices to one receiver.
pub trait Notifier: Send + Sync {
    /// Delivers one notice. The caller enforces the timeout.
    ///
    /// # Errors
    /// Returns a one-line reason that contains no secret.
    fn deliver(&self, notice: &Notice) -> impl Future<Output = Result<(), String>> + Send;

    /// Returns true if the provider tracks its own incident for each of ours. It must then receive acknowledgements and
    /// resolutions, whatever their severity.
    fn follows_incidents(&self) -> bool {
        false
    }

    /// Provides the store that maps incidents to the provider's threads, if the provider has threads.
    fn keep_threads(&self, _threads: Arc<dyn Threads>) {}

    /// See [`Action::warm`](super::Action::warm).
    fn warm(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }
}

/// Maps incidents to a provider's threads for one receiver. Durability is best effort: a lost thread is started again.
pub trait Threads: Send + Sync {
    /// Returns the thread ID of an incident.
    fn thread(&self, incident: &IncidentId) -> Option<String>;

    /// Stores the thread ID of an incident.
    fn keep(&self, incident: &IncidentId, thread: &str);
}
