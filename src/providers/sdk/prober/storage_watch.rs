//! Follows whether a primary that answers can still store what its clients write. Reads go on working on a full disk,
//! so that takes a check of its own, which runs less often than the probe.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::sdk::sync::lock;
use model::{ProbeFacts, Role, Symptom};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A server's counts of the writes that it has stored and refused.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteCounts {
    pub(crate) stored: u64,
    pub(crate) refused: u64,
}

pub(crate) struct StorageWatch(Mutex<StorageState>);

struct StorageState {
    checked_at: Instant,
    counts: Option<WriteCounts>,
    full_since: Option<Instant>,
}

impl StorageWatch {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(StorageState { checked_at: Instant::now(), counts: None, full_since: None }))
    }

    /// True if it is time for the next check. Only a primary that is meant to take writes gets one.
    pub(crate) fn is_due(&self, facts: &ProbeFacts) -> bool {
        let mut state = lock(&self.0);
        if facts.role != Some(Role::Primary) || facts.read_only == Some(true) {
            (state.counts, state.full_since) = (None, None);
            return false;
        }
        let is_due = state.checked_at.elapsed() >= CHECK_INTERVAL;
        if is_due {
            state.checked_at = Instant::now();
        }
        is_due
    }

    /// Takes new counts. Returns true if the server has refused writes since the last ones, and stored none.
    pub(crate) fn has_only_refused(&self, counts: WriteCounts) -> bool {
        let earlier = lock(&self.0).counts.replace(counts);
        earlier.is_some_and(|earlier| counts.stored == earlier.stored && counts.refused > earlier.refused)
    }

    /// Takes a new count. Returns true if the server has stored nothing since the last one.
    pub(crate) fn has_stored_nothing(&self, stored: u64) -> bool {
        lock(&self.0).counts.replace(WriteCounts { stored, refused: 0 }).is_some_and(|earlier| earlier.stored == stored)
    }

    pub(crate) fn is_full(&self) -> bool {
        lock(&self.0).full_since.is_some()
    }

    /// Takes the result of a check.
    pub(crate) fn set_full(&self, is_full: bool) {
        let mut state = lock(&self.0);
        state.full_since = is_full.then(|| state.full_since.unwrap_or_else(Instant::now));
    }

    /// Adds the result of the last check to the facts.
    pub(crate) fn report(&self, facts: &mut ProbeFacts) {
        if let Some(since) = lock(&self.0).full_since {
            facts.commits_hang = Some(since.elapsed());
            facts.set(Symptom::StorageFull);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refusals_without_any_stored_write_are_suspect() {
        let watch = StorageWatch::new();
        let suspect = [(5, 1), (5, 1), (6, 2), (6, 3)]
            .map(|(stored, refused)| watch.has_only_refused(WriteCounts { stored, refused }));
        assert_eq!(suspect, [false, false, false, true]);
    }

    #[test]
    fn fence_ends_the_report() {
        let watch = StorageWatch::new();
        let is_reported = |read_only| {
            let mut facts =
                ProbeFacts { role: Some(Role::Primary), read_only: Some(read_only), ..ProbeFacts::default() };
            watch.is_due(&facts);
            watch.report(&mut facts);
            facts.has(Symptom::StorageFull) && facts.commits_hang.is_some()
        };
        watch.set_full(true);
        assert_eq!([false, true, false].map(is_reported), [true, false, false]);
    }
}
