//! Which slot a WAL sender reads from.
//!
//! A sender that exits releases its slot while `pg_stat_replication` still lists it as streaming. The last answer of a
//! dying primary would so name another standby than the one that its commits waited for.

use std::sync::{Mutex, PoisonError};

use serde::Deserialize;

use kernel::model::Follower;

/// A sender that commits wait for.
#[derive(Deserialize)]
pub(super) struct Sender {
    /// Its pid and when it started. A standby's name would not do: two may have the same.
    process: Option<String>,
    #[serde(flatten)]
    follower: Follower,
}

/// Those that were seen last.
#[derive(Default)]
pub(crate) struct Senders(Mutex<Vec<Sender>>);

impl Senders {
    /// Whom these send to; one that had a slot keeps it.
    pub(super) fn followers(&self, mut seen: Vec<Sender>) -> Vec<Follower> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for sender in seen.iter_mut().filter(|sender| sender.process.is_some() && sender.follower.slot.is_none()) {
            let before = known.iter().find(|before| before.process == sender.process);
            sender.follower.slot = before.and_then(|before| before.follower.slot.clone());
        }
        let followers = seen.iter().map(|sender| sender.follower.clone()).collect();
        // Attempts overlap: an older answer may come after the one in which the sender is gone.
        if !seen.is_empty() {
            *known = seen;
        }
        followers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_stays_with_its_process_and_not_with_its_name() {
        let senders = Senders::default();
        let slot = |process: &str, slot: Option<&str>| {
            let told = serde_json::json!([{ "process": process, "name": "west", "slot": slot }]);
            senders.followers(serde_json::from_value(told).expect("senders")).remove(0).slot
        };
        assert_eq!(slot("7 100", Some("a")).as_deref(), Some("a"));
        assert_eq!(senders.followers(Vec::new()), []);
        assert_eq!(slot("7 100", None).as_deref(), Some("a"));
        assert_eq!(slot("7 200", None), None);
    }
}
