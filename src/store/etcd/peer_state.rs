//! The state that members exchange directly, without etcd. The rules are in [`Peers`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ability::Ability;
use super::shared::{Shared, now};
use super::standalone_journal;
use crate::sync::lock;
use kernel::journal::cluster::peers::{PeerStatus, Peers};
use kernel::model::{JournalRecord, Now, VantageId, WallTime};
use providers::sdk::traits::JournalError;

/// A member's status, for its peers and for `failoverd cluster check`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberReport {
    /// The status on which the peers base their decisions.
    pub standing: PeerStatus,
    /// True if the member holds the lease.
    pub leads: bool,
    /// Latency of the member's last etcd read, or the reason why it cannot use etcd.
    pub store: Result<Duration, String>,
    /// The member's `etcd.ttl`.
    pub ttl: Duration,
    /// The peers that respond to this member.
    pub hears: BTreeSet<VantageId>,
    /// Warnings about peers whose clocks differ.
    pub clocks: BTreeMap<VantageId, String>,
    /// A hash of each section of the member's configuration.
    pub decides: BTreeMap<String, String>,
}

/// A handle to the known state of the other members.
#[derive(Clone)]
pub struct PeerState(pub(super) Arc<Shared>);

impl PeerState {
    /// Runs `query` on the current state of the peers.
    pub fn query<T>(&self, query: impl FnOnce(&Peers, Now) -> T) -> T {
        query(&lock(&self.0.peers), Now { mono: now(), wall: WallTime(jiff::Timestamp::now().as_millisecond()) })
    }

    /// Returns this member's status.
    pub fn report(&self) -> MemberReport {
        let (info, is_leader) = (self.0.member_info(), self.0.may_act().is_ok());
        let store = lock(&self.0.store_health).clone();
        self.query(|peers, now| MemberReport {
            standing: PeerStatus {
                wall: now.wall,
                records: info.records,
                can_lead: is_leader || store.is_ok(),
                apart: info.apart,
                awaited: peers.awaited(),
            },
            leads: is_leader,
            store,
            ttl: self.0.ttl,
            hears: peers.responding().map(|(name, _)| name.clone()).collect(),
            clocks: peers.clock_warnings(now),
            decides: info.decides,
        })
    }

    /// Records the result and latency of a request to a peer.
    pub fn record_response(&self, name: &VantageId, latency: Duration, status: Option<PeerStatus>) {
        self.update(|peers| peers.record_response(name, (now().minus(latency), now()), status));
    }

    /// Stores what a member, which may be this one, has reported about the services that it could fail over.
    pub(crate) fn set_ability(&self, name: &VantageId, ability: Option<Ability>) {
        let mut abilities = lock(&self.0.abilities);
        match ability {
            Some(ability) => abilities.insert(name.clone(), ability),
            None => abilities.remove(name),
        };
    }

    pub(crate) fn ability(&self, name: &VantageId) -> Option<Ability> {
        lock(&self.0.abilities).get(name).cloned()
    }

    pub(crate) fn own_ability(&self) -> Option<Ability> {
        self.ability(&self.0.local_member.name)
    }

    /// See [`Peers::retain`].
    pub fn retain(&self, is_polled: impl Fn(&VantageId) -> bool) {
        self.update(|peers| peers.retain(is_polled));
    }

    /// See [`Peers::on_replicated`].
    #[doc(hidden)]
    pub fn on_replicated(&self, records: u64, new_records: &[JournalRecord]) {
        self.update(|peers| peers.on_replicated(records, new_records));
    }

    /// Applies an update, and persists the set of awaited members before it becomes visible.
    fn update(&self, apply: impl FnOnce(&mut Peers)) {
        let mut peers = lock(&self.0.peers);
        let before = peers.awaited();
        apply(&mut peers);
        if peers.awaited() != before {
            let contents: String = peers.awaited().iter().map(|name| format!("{name}\n")).collect();
            if let Err(error) = standalone_journal::write_atomically(&self.0.awaited_path, contents.as_bytes()) {
                tracing::error!(
                    "{}: {error}; a restart would forget who leads without the cluster",
                    self.0.awaited_path.display()
                );
            }
        }
    }
}

/// Loads the set of members that were awaited before a restart.
pub(super) fn load_awaited(path: &Path) -> Result<BTreeSet<VantageId>, JournalError> {
    let contents = standalone_journal::read_or_empty(path)
        .map_err(|error| JournalError::Open { path: path.display().to_string(), reason: error.to_string() })?;
    Ok(String::from_utf8_lossy(&contents).lines().map(VantageId::from).collect())
}
