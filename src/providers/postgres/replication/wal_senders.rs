//! Remembers the replication slot of each WAL sender.
//!
//! An exiting sender releases its slot while `pg_stat_replication` still lists it as streaming. Without this cache, the
//! last response of a dying primary would identify a different standby than the one that its commits waited for.

use std::sync::{Mutex, PoisonError};

use serde::Deserialize;

use model::Follower;

/// A row of `pg_stat_replication`.
#[derive(Deserialize)]
pub(crate) struct WalSender {
    pub(crate) state: Option<String>,
    pub(crate) sync_state: Option<String>,
    /// The sender's PID and start time. The standby's name is not unique.
    process: Option<String>,
    #[serde(flatten)]
    follower: Follower,
}

impl WalSender {
    pub(crate) fn is_streaming(&self) -> bool {
        self.state.as_deref() == Some("streaming")
    }
}

/// The WAL senders that commits last waited for.
#[derive(Default)]
pub(crate) struct WalSenderCache(Mutex<Vec<WalSender>>);

impl WalSenderCache {
    /// Returns the standbys of these senders, filling in a missing slot from the cache.
    pub(crate) fn followers(&self, mut current: Vec<WalSender>) -> Vec<Follower> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for sender in current.iter_mut().filter(|sender| sender.process.is_some() && sender.follower.slot.is_none()) {
            let previous = cached.iter().find(|previous| previous.process == sender.process);
            sender.follower.slot = previous.and_then(|previous| previous.follower.slot.clone());
        }
        let followers = current.iter().map(|sender| sender.follower.clone()).collect();
        // Attempts overlap, so an older response may arrive after the one in which the sender is gone.
        if !current.is_empty() {
            *cached = current;
        }
        followers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_is_cached_by_process_not_name() {
        let senders = WalSenderCache::default();
        let slot = |process: &str, slot: Option<&str>| {
            let rows = serde_json::json!([{ "process": process, "name": "west", "slot": slot }]);
            senders.followers(serde_json::from_value(rows).expect("senders")).remove(0).slot
        };
        assert_eq!(slot("7 100", Some("a")).as_deref(), Some("a"));
        assert_eq!(senders.followers(Vec::new()), []);
        assert_eq!(slot("7 100", None).as_deref(), Some("a"));
        assert_eq!(slot("7 200", None), None);
    }
}
