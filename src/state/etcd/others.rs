//! What this member says to the others directly, and keeps of what they say. The rules are in [`Peers`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cluster::{Shared, now};
use super::journal::lock;
use super::side;
use crate::ports::JournalError;
use kernel::journal::peers::{Peers, Standing};
use kernel::model::{Now, Record, VantageId, WallTime};

/// How a member stands, for the others and for `failoverd cluster check`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberReport {
    /// What the others decide by.
    pub standing: Standing,
    /// It holds the lease.
    pub leads: bool,
    /// How long its last look at the store took, or why it cannot use it.
    pub store: Result<Duration, String>,
    /// Its `etcd.ttl`.
    pub ttl: Duration,
    /// The members that answer it.
    pub hears: BTreeSet<VantageId>,
    /// Whose clock differs.
    pub clocks: BTreeMap<VantageId, String>,
    /// A hash of each part of its configuration.
    pub decides: BTreeMap<String, String>,
}

/// The other members.
#[derive(Clone)]
pub struct Others(pub(super) Arc<Shared>);

impl Others {
    /// Asks what is known of them now.
    pub fn ask<T>(&self, question: impl FnOnce(&Peers, Now) -> T) -> T {
        question(&lock(&self.0.peers), Now { mono: now(), wall: WallTime(jiff::Timestamp::now().as_millisecond()) })
    }

    /// How this member stands.
    pub fn report(&self) -> MemberReport {
        let (card, leads) = (self.0.card(), self.0.may_act().is_ok());
        let store = lock(&self.0.store).clone();
        self.ask(|peers, now| MemberReport {
            standing: Standing {
                wall: now.wall,
                records: card.records,
                can_lead: leads || store.is_ok(),
                apart: card.apart,
                awaited: peers.awaited(),
            },
            leads,
            store,
            ttl: self.0.ttl,
            hears: peers.answering().map(|(name, _)| name.clone()).collect(),
            clocks: peers.clock_warnings(now),
            decides: card.decides,
        })
    }

    /// A question to a member has ended, after so long.
    pub fn heard(&self, name: &VantageId, took: Duration, standing: Option<Standing>) {
        self.change(|peers| peers.heard(name, (now().minus(took), now()), standing));
    }

    /// See [`Peers::only`].
    pub fn only(&self, is_asked: impl Fn(&VantageId) -> bool) {
        self.change(|peers| peers.only(is_asked));
    }

    /// See [`Peers::copied`].
    pub fn copied(&self, records: u64, new: &[Record]) {
        self.change(|peers| peers.copied(records, new));
    }

    /// Who is awaited is on disk before anybody is told so.
    fn change(&self, change: impl FnOnce(&mut Peers)) {
        let mut peers = lock(&self.0.peers);
        let before = peers.awaited();
        change(&mut peers);
        if peers.awaited() != before {
            let text: String = peers.awaited().iter().map(|name| format!("{name}\n")).collect();
            if let Err(error) = side::replace(&self.0.awaited, text.as_bytes()) {
                tracing::error!(
                    "{}: {error}; a restart would forget who leads without the cluster",
                    self.0.awaited.display()
                );
            }
        }
    }
}

/// Who was awaited before a restart.
pub(super) fn awaited(path: &Path) -> Result<BTreeSet<VantageId>, JournalError> {
    let text = side::read(path)
        .map_err(|error| JournalError::Open { path: path.display().to_string(), reason: error.to_string() })?;
    Ok(String::from_utf8_lossy(&text).lines().map(VantageId::from).collect())
}
