//! Lets a probe ask its scheduler for an attempt ahead of time.

use std::sync::Arc;

use model::ProbeName;

/// The scheduler's side of a [`RecheckTrigger`].
pub(crate) trait RecheckQueue: Send + Sync {
    fn request(&self, probe: &ProbeName);
}

/// Requests an immediate attempt after a probe's cached connection was closed. Honoured at most once per probe
/// interval, so that a server that closes idle connections cannot cause a storm of attempts.
#[derive(Clone)]
pub struct RecheckTrigger {
    pub(crate) queue: Arc<dyn RecheckQueue>,
    pub(crate) probe: ProbeName,
}

impl RecheckTrigger {
    /// Requests an attempt.
    pub fn fire(&self) {
        self.queue.request(&self.probe);
    }
}
