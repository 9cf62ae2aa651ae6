//! The released view of [`ProbeFacts`], which the API shows and earlier recordings hold. It has no fields for symptoms,
//! epochs and the like, and lists them among its figures. Only this file translates those.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::{Epoch, Follower, Fork, Lag, Measurement, OffsetUnit, ProbeFacts, Role, Symptom, WallTime};

/// State that a target reports about itself.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Facts {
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
    /// Replica only: the data received but not yet replayed, deliberately or not. A promotion must replay it first.
    pub to_replay: Option<Lag>,
    /// Primary only: true if each commit waits for a standby (`sync_state` of `sync` or `quorum`, and
    /// `synchronous_commit` at least `on`); `waits_for` names the standby. `None` while commits would wait but no
    /// standby is connected: they hang, and nothing is acknowledged.
    pub synchronous: Option<bool>,
    /// Primary only: the replicas without which it acknowledges no commit. Excludes replicas that can substitute for
    /// each other.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits_for: Vec<Follower>,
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
    /// The number of keys (Redis).
    pub keys: Option<u64>,
    /// Settings that must be at least as large on a standby as on its primary, or the standby stops (PostgreSQL).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, u64>,
    /// Reported measurements (a plugin's performance data); finite values only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub figures: Vec<Measurement>,
}

impl Facts {
    /// The name of the figure that a `route` probe reports: 1 if its target gets the traffic, otherwise 0.
    pub const TRAFFIC: &str = "traffic";
    /// The name of the figure with which a provider's API reports on a primary: the seconds that its own failover
    /// within the region may take, or 0 if it has none.
    pub const LOCAL_FAILOVER: &str = "local_failover";
    /// The name of the figure that is present while that provider reboots, patches, fails over or recovers the primary.
    pub const REPAIRING: &str = "repairing";

    /// The name of the figure that is present while a primary refuses writes only because it has restarted, and waits
    /// for its role to be confirmed.
    pub const HELD: &str = "held";
    /// The name of the figure that is present beside it if the PostgreSQL agent has set that hold.
    #[doc(hidden)]
    pub const HELD_BY_AGENT: &str = "held_by_agent";

    /// The name of the figure that is present while a standby fails to replicate, although nobody has stopped it.
    pub const REPLICATION_BROKEN: &str = "replication_broken";
    /// The name of the figure that is present if a standby holds other writes than its primary at the same positions.
    #[doc(hidden)]
    pub const DIVERGED: &str = "diverged";
    /// The name of the figure that is present if the server's manager overwrites the former primary after a promotion,
    /// whatever the daemon does.
    pub const PROMOTION_IS_FINAL: &str = "promotion_is_final";
    /// The name of the figure that is present if `commits_hang` is for want of disk or memory, and not of a standby.
    #[doc(hidden)]
    pub const STORAGE_FULL: &str = "storage_full";
    /// The name of the figure that holds [`Self::epoch`].
    const EPOCH: &str = "failoverd_epoch";
    /// The prefix of the figures that name [`Self::other_daemons`].
    const OTHER_DAEMON: &str = "failoverd_daemon:";

    /// True if the figure of this name is present.
    #[cfg_attr(clippy, deprecated = "use `ProbeFacts::has`")]
    pub fn has_flag(&self, name: &str) -> bool {
        self.figures.iter().any(|figure| figure.name == name)
    }

    /// Reports a figure that says something by its presence.
    #[cfg_attr(clippy, deprecated = "use `ProbeFacts::set`")]
    pub fn set_flag(&mut self, name: &str) {
        self.figures.push(Measurement { name: name.into(), value: 1.0, unit: String::new() });
    }

    /// Returns the highest epoch that the target holds: zero if it holds none, and `None` if that was not read.
    #[cfg_attr(clippy, deprecated = "use `ProbeFacts::epoch`")]
    pub fn epoch(&self) -> Option<Epoch> {
        self.figures.iter().find(|figure| figure.name == Self::EPOCH).map(|figure| Epoch(figure.value as u64))
    }

    /// Reports the highest epoch that the target holds.
    #[cfg_attr(clippy, deprecated = "use `ProbeFacts::epoch`")]
    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.clear_epoch();
        self.figures.push(Measurement { name: Self::EPOCH.into(), value: epoch.0 as f64, unit: String::new() });
    }

    /// Reports that the target's epoch was not read.
    #[cfg_attr(clippy, deprecated = "use `ProbeFacts::epoch`")]
    pub fn clear_epoch(&mut self) {
        self.figures.retain(|figure| figure.name != Self::EPOCH);
    }

    /// Returns the names of the live daemons that may change the target and do not share this daemon's journal.
    #[cfg_attr(clippy, deprecated = "use `ProbeFacts::other_daemons`")]
    pub fn other_daemons(&self) -> impl Iterator<Item = &str> {
        self.figures.iter().filter_map(|figure| figure.name.strip_prefix(Self::OTHER_DAEMON))
    }

    /// Reports the mark of such a daemon.
    #[cfg_attr(clippy, deprecated = "use `ProbeFacts::other_daemons`")]
    pub fn add_other_daemon(&mut self, name: &str) {
        let name = format!("{}{name}", Self::OTHER_DAEMON);
        self.figures.push(Measurement { name, value: 1.0, unit: String::new() });
    }

    /// Returns the permanent identifier of the cluster. Redis has none: its replication id identifies a history, and
    /// each new master starts a new one.
    pub fn identity(&self) -> Option<&str> {
        self.cluster.as_deref().filter(|cluster| self.history.as_deref() != Some(cluster))
    }
}

/// The symptoms that 0.3.0 showed. A later one needs no row.
const SYMPTOM_FIGURES: [(Symptom, &str); 7] = [
    (Symptom::Repairing, Facts::REPAIRING),
    (Symptom::Held, Facts::HELD),
    (Symptom::HeldByAgent, Facts::HELD_BY_AGENT),
    (Symptom::ReplicationBroken, Facts::REPLICATION_BROKEN),
    (Symptom::Diverged, Facts::DIVERGED),
    (Symptom::PromotionIsFinal, Facts::PROMOTION_IS_FINAL),
    (Symptom::StorageFull, Facts::STORAGE_FULL),
];

fn to_figures(facts: &ProbeFacts) -> Vec<Measurement> {
    let mut figures = facts.measurements.clone();
    let mut add = |name: &str, value: f64, unit: &str| {
        // Facts that were made from a view still have its figures.
        if !figures.iter().any(|figure| figure.name == name) {
            figures.push(Measurement { name: name.into(), value, unit: unit.into() });
        }
    };
    if facts.is_route {
        add(Facts::TRAFFIC, if facts.role == Some(Role::Primary) { 1.0 } else { 0.0 }, "");
    }
    if let Some(grace) = facts.local_failover {
        add(Facts::LOCAL_FAILOVER, grace.as_secs_f64(), "s");
    }
    for (symptom, name) in SYMPTOM_FIGURES {
        if facts.has(symptom) {
            add(name, 1.0, "");
        }
    }
    if let Some(epoch) = facts.epoch {
        add(Facts::EPOCH, epoch.0 as f64, "");
    }
    for daemon in &facts.other_daemons {
        add(&format!("{}{daemon}", Facts::OTHER_DAEMON), 1.0, "");
    }
    figures
}

impl From<ProbeFacts> for Facts {
    fn from(facts: ProbeFacts) -> Self {
        Self {
            figures: to_figures(&facts),
            role: facts.role,
            lag: facts.lag,
            streaming: facts.streaming,
            last_message: facts.last_message,
            missing: facts.missing,
            to_replay: facts.to_replay,
            synchronous: facts.synchronous,
            waits_for: facts.waits_for,
            follower: facts.follower,
            source: facts.source,
            commits_hang: facts.commits_hang,
            read_only: facts.read_only,
            offset: facts.offset,
            offset_unit: facts.offset_unit,
            transaction: facts.transaction,
            completed: facts.completed,
            history: facts.history,
            promoted_at: facts.promoted_at,
            replay_ended_at: facts.replay_ended_at,
            fork: facts.fork,
            last_commit: facts.last_commit,
            cluster: facts.cluster,
            keys: facts.keys,
            limits: facts.limits,
        }
    }
}

impl From<Facts> for ProbeFacts {
    fn from(view: Facts) -> Self {
        let symptoms = SYMPTOM_FIGURES.into_iter().filter(|(_, name)| view.has_flag(name));
        let local_failover = view.figures.iter().find(|figure| figure.name == Facts::LOCAL_FAILOVER);
        Self {
            symptoms: symptoms.map(|(symptom, _)| symptom).collect(),
            epoch: view.epoch(),
            other_daemons: view.other_daemons().map(str::to_owned).collect(),
            local_failover: local_failover.and_then(|figure| Duration::try_from_secs_f64(figure.value).ok()),
            is_route: view.role.is_some() && view.has_flag(Facts::TRAFFIC),
            measurements: view.figures,
            role: view.role,
            lag: view.lag,
            streaming: view.streaming,
            last_message: view.last_message,
            missing: view.missing,
            to_replay: view.to_replay,
            message_delay: None,
            synchronous_for: None,
            replay_time: None,
            instance: None,
            announcement: None,
            ttl: None,
            replication_error: None,
            synchronous: view.synchronous,
            waits_for: view.waits_for,
            follower: view.follower,
            source: view.source,
            commits_hang: view.commits_hang,
            read_only: view.read_only,
            offset: view.offset,
            offset_unit: view.offset_unit,
            transaction: view.transaction,
            completed: view.completed,
            history: view.history,
            promoted_at: view.promoted_at,
            replay_ended_at: view.replay_ended_at,
            fork: view.fork,
            last_commit: view.last_commit,
            cluster: view.cluster,
            keys: view.keys,
            limits: view.limits,
            ..Self::default()
        }
    }
}

/// Reads the facts in a checkpoint. Up to recording format 3, they were stored as the view.
#[doc(hidden)]
pub fn deserialize_stored<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Box<ProbeFacts>>, D::Error> {
    let Some(stored) = Option::<serde_json::Value>::deserialize(input)? else { return Ok(None) };
    let facts = match stored.get("figures") {
        Some(_) => serde_json::from_value::<Facts>(stored).map(ProbeFacts::from),
        None => serde_json::from_value(stored),
    };
    facts.map(|facts| Some(Box::new(facts))).map_err(serde::de::Error::custom)
}
