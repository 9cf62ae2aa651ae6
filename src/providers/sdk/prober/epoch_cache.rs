//! Caches the epoch of a server between the attempts on one connection.

use std::time::{Duration, Instant};

use model::{Epoch, ProbeFacts, Role};

/// The age up to which an epoch that is cheap to read counts.
pub(crate) const USUAL_MAX_AGE: Duration = Duration::from_secs(2);

/// The epoch that a server held while it had a role and a fence.
#[derive(Clone, Copy)]
pub(crate) struct CachedEpoch {
    /// `None` if the server refused the read.
    epoch: Option<Epoch>,
    role: Option<Role>,
    read_only: Option<bool>,
    read_at: Instant,
}

impl CachedEpoch {
    /// Stores an epoch that was read after `facts`.
    pub(crate) fn new(epoch: Option<Epoch>, facts: &ProbeFacts) -> Self {
        Self { epoch, role: facts.role, read_only: facts.read_only, read_at: Instant::now() }
    }

    /// True if the epoch is recent, and neither the role nor the fence has changed since.
    pub(crate) fn is_current(&self, facts: &ProbeFacts, max_age: Duration) -> bool {
        (self.role, self.read_only) == (facts.role, facts.read_only) && self.read_at.elapsed() < max_age
    }

    pub(crate) fn report(&self, facts: &mut ProbeFacts) {
        facts.epoch = self.epoch;
    }
}
