//! State that a target reports about itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::symptom::Symptom;
use crate::ids::Epoch;
use crate::time::WallTime;

// The form that the API shows.
pub use crate::compat::facts::Facts;

/// The name of the figure that says whether a process runs: 1 or 0.
#[doc(hidden)]
pub const PROCESS_RUNNING: &str = "process_running";
#[doc(hidden)]
pub use crate::compat::facts::deserialize_stored;

/// The replication role of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Accepts writes.
    Primary,
    /// Replicates from a primary.
    Replica,
}

/// Sentinel's statement that a server is the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Announcement {
    /// The configuration epoch. All sentinels adopt the highest in the end.
    pub epoch: u64,
    /// True if the sentinel that says so reaches a majority of its group.
    pub has_majority: bool,
}

/// State that a target reports about itself.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct ProbeFacts {
    /// Primary or replica.
    pub role: Option<Role>,
    /// Replica only: the lag behind its primary. `None` while it is not streaming, because it cannot measure data that
    /// it has not received.
    pub lag: Option<Lag>,
    /// For a replica, true if it streams from its primary. For a primary, true if any replica streams from it.
    pub streaming: Option<bool>,
    /// Streaming replica only: an upper bound on the time since the last message from its primary, by the replica's
    /// clock. This shows that the primary is alive, unlike `streaming`, which stays true for a while after the primary
    /// goes silent.
    pub last_message: Option<Duration>,
    /// Replica only: the data that it has not received from its source and would lose. The rest of `lag` is received
    /// but not yet replayed, which delays a promotion but loses nothing. `None` if the two cannot be distinguished.
    pub missing: Option<Lag>,
    /// Streaming replica only: the time for which the last message of its primary was held up on the way, if it was.
    /// `missing` is as of when that message was sent.
    pub message_delay: Option<Duration>,
    /// Replica only: the data received but not yet replayed, deliberately or not. A promotion must replay it first.
    pub to_replay: Option<Lag>,
    /// Replica only: the time that this replay would take at its measured rate, if that is more than a few seconds.
    pub replay_time: Option<Duration>,
    /// Primary only: true if each commit waits for a standby (`sync_state` of `sync` or `quorum`, and
    /// `synchronous_commit` at least `on`); `waits_for` names the standby. `None` while commits would wait but no
    /// standby is connected: they hang, and nothing is acknowledged.
    pub synchronous: Option<bool>,
    /// Primary only: the replicas without which it acknowledges no commit. Excludes replicas that can substitute for
    /// each other.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits_for: Vec<Follower>,
    /// Primary only: the time after which its commits may stop waiting for them, if they have a timeout (MySQL).
    pub synchronous_for: Option<Duration>,
    /// Replica only: the identity under which it replicates from its source.
    pub follower: Option<Follower>,
    /// For a replica, the address of its source. For a `route` probe, the targets that a record has instead of its own.
    pub source: Option<String>,
    /// Primary only: the time that the oldest commit has waited for a synchronous standby or for storage.
    pub commits_hang: Option<Duration>,
    /// For a primary, true if it rejects writes because it was fenced. For a replica, false if it accepts writes.
    pub read_only: Option<bool>,
    /// The replication position (PostgreSQL LSN, Redis offset, the number of MySQL GTIDs).
    pub offset: Option<u64>,
    /// The unit of `offset` (default: bytes).
    #[serde(default, skip_serializing_if = "OffsetUnit::is_bytes")]
    pub offset_unit: OffsetUnit,
    /// The next transaction ID (PostgreSQL's snapshot `xmax`): the point that a replica has replayed to, or that a
    /// primary has assigned up to.
    pub transaction: Option<u64>,
    /// Primary only: a counter of the completed transactions. While this is constant, nothing written to the log has
    /// been acknowledged to a client.
    pub completed: Option<u64>,
    /// The history that the log belongs to (PostgreSQL's timeline, Redis' replication id). Positions in different
    /// histories are not comparable.
    pub history: Option<String>,
    /// For a primary promoted since its server started: the position up to which it had received its former primary's
    /// log, in the unit of `offset`.
    pub promoted_at: Option<u64>,
    /// A promoted primary that could not replay all it had received: the position at which its replay ended.
    pub replay_ended_at: Option<u64>,
    /// The start of its timeline, if the server allows reading it.
    pub fork: Option<Fork>,
    /// Commit time of the newest transaction, by the clock of the primary that committed it. For a promoted primary,
    /// that of the newest inherited transaction. `None` if commit times are not tracked.
    pub last_commit: Option<WallTime>,
    /// The cluster identifier (PostgreSQL's system identifier, Redis' replication id).
    pub cluster: Option<String>,
    /// Identifies the running server, however it was reached. A clone has another one, and so has each restart.
    pub instance: Option<String>,
    /// Primary only: set if its manager sends the clients to it.
    pub announcement: Option<Announcement>,
    /// The number of keys (Redis).
    pub keys: Option<u64>,
    /// Settings that must be at least as large on a standby as on its primary, or the standby stops (PostgreSQL).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, u64>,
    /// What is wrong or unusual about the target.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub symptoms: BTreeSet<Symptom>,
    /// Replica only: why its replication is broken, as far as the server says.
    pub replication_error: Option<String>,
    /// The highest epoch that the target holds: zero if it holds none, and `None` if that was not read.
    pub epoch: Option<Epoch>,
    /// The names of the live daemons that may change the target and do not share this daemon's journal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_daemons: Vec<String>,
    /// For a primary that is probed through its provider's API: the time that the provider's own failover within the
    /// region may take, or zero if it has none.
    pub local_failover: Option<Duration>,
    /// True for a `route` probe, whose role is that of a primary while its destination gets the traffic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_route: bool,
    /// For a `route` probe of a DNS record: the TTL that the record has now.
    pub ttl: Option<Duration>,
    /// Finite values for people to read, such as a plugin's performance data. No decision depends on them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub measurements: Vec<Measurement>,
}

#[doc(hidden)]
impl ProbeFacts {
    pub fn has(&self, symptom: Symptom) -> bool {
        self.symptoms.contains(&symptom)
    }

    pub fn set(&mut self, symptom: Symptom) {
        self.symptoms.insert(symptom);
    }

    /// Returns the permanent identifier of the cluster. Redis has none: its replication id identifies a history, and
    /// each new master starts a new one.
    pub fn identity(&self) -> Option<&str> {
        self.cluster.as_deref().filter(|cluster| self.history.as_deref() != Some(cluster))
    }
}

/// The unit of a log position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OffsetUnit {
    /// Bytes of the log.
    #[default]
    Bytes,
    /// Committed transactions.
    Transactions,
}

impl OffsetUnit {
    pub(crate) fn is_bytes(&self) -> bool {
        *self == Self::Bytes
    }
}

/// The start of a timeline. Two servers that were promoted separately have timelines of the same number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fork {
    /// The timeline, as in `history`.
    pub history: String,
    /// The position at which it forked from its parent.
    pub offset: u64,
}

/// The identity of a replica as seen by its primary.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Follower {
    /// The replica's `application_name`.
    pub name: Option<String>,
    /// The replication slot that it reads from.
    pub slot: Option<String>,
}

impl Follower {
    /// Returns true if both identify the same replica. A slot has only one reader. Names need not be unique, so they
    /// are compared only if neither has a slot.
    pub fn is_same_replica(&self, other: &Self) -> bool {
        match (&self.slot, &other.slot) {
            (Some(slot), Some(other)) => slot == other,
            (None, None) => self.name.is_some() && self.name == other.name,
            _ => false,
        }
    }
}

/// A measurement reported by a target.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Figure")]
pub struct Measurement {
    /// The name, as reported by the target.
    pub name: String,
    /// The measured value.
    pub value: f64,
    /// The unit, as reported by the target; empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unit: String,
}

/// Replication lag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lag {
    /// Age of the replica's newest transaction while the primary has newer ones; zero if the replica is caught up.
    pub time: Duration,
    /// Bytes that the replica has not applied, where known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}
