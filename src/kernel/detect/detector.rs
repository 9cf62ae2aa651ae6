//! Rise and fall: turns one vantage's observations of one probe into its vote.
//!
//! The terms are HAProxy's and keepalived's: `fall` consecutive failures conclude Down, and `rise` consecutive
//! successes conclude Up again. An Unknown observation counts as neither.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::detect::flap::FlapState;
use crate::detect::local_failover::LocalFailoverReport;
use crate::detect::replication::earlier_lag::EarlierLag;
use crate::detect::replication::log_history::LogHistory;
use crate::detect::replication::positions::Positions;
use crate::detect::replication::replica_position::ReplicaPosition;
use crate::detect::replication::setback::Setback;
use crate::detect::settings_ref::SettingsRef;
use crate::detect::sparse::{Empty, Sparse};
use crate::detect::voting::last_up::LastUpByDomain;
use crate::model::{
    Cause, CauseKind, Epoch, Follower, Health, Lag, MonoTime, ProbeFacts, ProbeName, ProbeObservation, Role, Symptom,
    Vote,
};

/// Maximum number of lag samples: twenty minutes at a 2 s interval.
const MAX_LAG_SAMPLES: usize = 600;

type LagSamples = VecDeque<(MonoTime, Lag)>;

impl Empty for LagSamples {
    fn empty() -> &'static Self {
        static EMPTY: LagSamples = VecDeque::new();
        &EMPTY
    }
}

/// The effect of an observation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The observation was late or a duplicate, and was dropped.
    Late,
    /// The vote is unchanged.
    Same,
    /// The vote's health or the target's replication state changed, or doubt started or ended.
    Changed,
}

/// The newest observation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LatestObservation {
    pub(crate) started: MonoTime,
    pub(crate) cause: Option<Cause>,
}

/// The standbys that a primary's commits wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WaitsFor {
    /// Reported by the primary.
    #[serde(rename = "Told")]
    Reported(Vec<Follower>),
    /// The probes of the standbys, restored from the journal.
    #[serde(rename = "Recalled")]
    Restored(Vec<ProbeName>),
}

/// The interval at which a probe runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Pace {
    /// Every `interval`.
    #[serde(rename = "Usual")]
    Normal,
    /// Every `fast_interval`.
    Fast,
}

/// The rise/fall state of one probe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Detector {
    pub(crate) settings: SettingsRef,
    /// The concluded health; `None` before the first conclusion.
    health: Option<Health>,
    since: MonoTime,
    #[serde(rename = "good")]
    success_streak: u32,
    #[serde(rename = "bad")]
    failure_streak: u32,
    #[serde(rename = "unknown")]
    unknown_streak: u32,
    /// The start of the current series of failed observations.
    first_bad: Option<MonoTime>,
    /// The first failed observation since the last success. It is not a vote, so dropping votes after a stall keeps it.
    failing_since: Option<MonoTime>,
    /// The duration of that failed attempt, unless it timed out.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_after: Option<Duration>,
    /// The first of those failures in which the target's machine answered, as by refusing the connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    refusing_since: Option<MonoTime>,
    /// The last of them that the network of this daemon may explain, if it may explain all before it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    isolated_until: Option<MonoTime>,
    /// The last attempt at which the target itself said that it cannot serve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) not_serving_at: Option<MonoTime>,
    /// The number of further attempts without an answer after which a failing target no longer counts as answering.
    #[serde(skip_serializing_if = "Option::is_none")]
    answering_for: Option<NonZeroU32>,
    /// The start of the newest observation that supports the concluded health.
    seen: MonoTime,
    pub(crate) latest: Option<LatestObservation>,
    pub(crate) last_up: Option<MonoTime>,
    /// The last times that other vantages observed the target up.
    #[serde(rename = "elsewhere", default)]
    pub(crate) peer_last_up: LastUpByDomain,
    pub(crate) last_bad: Option<MonoTime>,
    pub(crate) latency: Option<Duration>,
    #[serde(default, deserialize_with = "crate::model::detection::facts::deserialize_stored")]
    pub(crate) facts: Option<Box<ProbeFacts>>,
    /// The time at which `facts` was reported.
    #[serde(rename = "told_at")]
    pub(crate) facts_at: Option<MonoTime>,
    /// The target's log positions.
    pub(crate) positions: Sparse<Positions>,
    lags: Sparse<LagSamples>,
    /// The lag sample that applies while the primary is down, pinned because later samples evict it from `lags`.
    #[serde(rename = "kept_lag")]
    pinned_lag: Option<Box<(MonoTime, Lag)>>,
    /// For a streaming replica: the time of its last observation, and a lower bound on the time of the last message
    /// from its primary.
    #[serde(rename = "primary_heard")]
    pub(crate) primary_contact: Option<(MonoTime, MonoTime)>,
    /// The flap damping state of the verdict.
    pub(crate) flap: FlapState,
    /// The pace last requested from the probe runner.
    pub(crate) pace: Pace,
    /// The window, if the probe is computed from other probes.
    pub(crate) window: Option<Box<crate::detect::window::Window>>,
    /// Primary only: the history of its log position.
    #[serde(rename = "trail", default)]
    pub(crate) log_history: Sparse<LogHistory>,
    /// Replica only: the position up to which it has the log.
    pub(crate) received: Option<Box<ReplicaPosition>>,
    /// The last time that the target was observed as a replica.
    pub(crate) replica_at: Option<MonoTime>,
    /// The last time that it was observed to stream from a primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) streamed_at: Option<MonoTime>,
    /// Primary only: the last time that it went backwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) setback: Option<Box<Setback>>,
    /// Primary only: the period in which an earlier process saw it down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_downtime: Option<Box<Range<MonoTime>>>,
    /// The last time at which another server process answered than before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) restarted_at: Option<MonoTime>,
    /// Replica only: its lag as the journal has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_lag: Option<Box<EarlierLag>>,
    /// Primary only: true if it refused writes already before the restart that has left it held.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_fenced_before_hold: bool,
    /// Replica only: its identity at its source. `source` holds the source's address.
    pub(crate) follower: Option<Box<Follower>>,
    pub(crate) source: Option<String>,
    /// The time at which the target was found empty under a new history, because its primary restarted without data.
    #[serde(rename = "emptied")]
    pub(crate) emptied_at: Option<MonoTime>,
    /// The last reported cluster identity.
    pub(crate) cluster: Option<String>,
    /// Primary only: the standbys that commits last waited for, and the time of that observation.
    waits_for: Option<Box<(MonoTime, WaitsFor)>>,
    /// Primary only: what its provider last reported about its own failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) local_failover: Option<Box<LocalFailoverReport>>,
    /// Primary only: the start of the last attempt at which its operator was restarting it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) restarting_at: Option<MonoTime>,
    /// The number of consecutive degraded responses. `healthy_streak` counts the healthy ones.
    #[serde(rename = "unwell")]
    degraded_streak: u32,
    #[serde(rename = "well")]
    healthy_streak: u32,
    /// True if the target is serving but degraded. Uses the same `fall` and `rise` as Down.
    degraded: bool,
}

impl Detector {
    pub(crate) fn new(settings: impl Into<SettingsRef>) -> Self {
        Self {
            settings: settings.into(),
            health: None,
            since: MonoTime::ZERO,
            success_streak: 0,
            failure_streak: 0,
            unknown_streak: 0,
            first_bad: None,
            failing_since: None,
            failed_after: None,
            refusing_since: None,
            isolated_until: None,
            not_serving_at: None,
            answering_for: None,
            seen: MonoTime::ZERO,
            latest: None,
            last_up: None,
            peer_last_up: LastUpByDomain::default(),
            last_bad: None,
            latency: None,
            facts: None,
            facts_at: None,
            positions: Sparse::default(),
            lags: Sparse::default(),
            pinned_lag: None,
            primary_contact: None,
            flap: FlapState::default(),
            pace: Pace::Normal,
            window: None,
            log_history: Sparse::default(),
            received: None,
            replica_at: None,
            streamed_at: None,
            setback: None,
            earlier_downtime: None,
            earlier_lag: None,
            restarted_at: None,
            was_fenced_before_hold: false,
            follower: None,
            source: None,
            emptied_at: None,
            cluster: None,
            waits_for: None,
            local_failover: None,
            restarting_at: None,
            degraded_streak: 0,
            healthy_streak: 0,
            degraded: false,
        }
    }

    /// Records an observation.
    pub(crate) fn observe(&mut self, started: MonoTime, observation: ProbeObservation) -> Change {
        if self.latest.as_ref().is_some_and(|latest| started <= latest.started) {
            return Change::Late;
        }
        let was_in_doubt = self.in_doubt();
        let before = (self.health, self.degraded, self.replication_state());
        let health = observation.health();
        let hangs =
            matches!(&observation, ProbeObservation::Down { facts: Some(facts), .. } if facts.has(Symptom::Hangs));
        let cause = match observation {
            ProbeObservation::Up { latency, facts, degraded } => {
                // The latency is zero if the configuration maps a failure to Up.
                self.latency = Some(latency).filter(|latency| !latency.is_zero()).or(self.latency);
                self.record_facts(started, facts);
                degraded
            }
            ProbeObservation::Down { cause, facts } => {
                self.record_facts(started, facts.filter(|_| !hangs));
                Some(cause)
            }
            ProbeObservation::Unknown { cause } => Some(cause),
        };
        match health {
            Health::Up => self.record_success(started),
            Health::Down => self.record_failure(started),
            Health::Unknown => self.record_unknown(started),
        }
        if health == Health::Up {
            self.update_degraded(cause.is_none());
        }
        self.latest = Some(LatestObservation { started, cause });
        if health == Health::Down && self.was_refused() {
            self.refusing_since.get_or_insert(started);
        }
        if self.latest_cause() == Some(CauseKind::NotServing) {
            self.not_serving_at = Some(started);
        }
        self.answering_for = match health {
            Health::Up if self.health != Some(Health::Down) => None,
            Health::Down if self.got_no_answer() && !hangs => {
                self.answering_for.and_then(|left| NonZeroU32::new(left.get() - 1))
            }
            Health::Up | Health::Down => NonZeroU32::new(self.settings.fall),
            Health::Unknown => self.answering_for,
        };
        if (self.health, self.degraded, self.replication_state()) == before && self.in_doubt() == was_in_doubt {
            Change::Same
        } else {
            Change::Changed
        }
    }

    /// Records that the result of the newest attempt had arrived by `now`, unless an earlier time is known.
    pub(crate) fn record_arrival(&mut self, now: MonoTime) {
        if let Some(received) = &mut self.received {
            received.replayed_by.get_or_insert(now);
        }
        let first_failure = self.latest.as_ref().filter(|latest| Some(latest.started) == self.failing_since);
        if let Some(LatestObservation { started, cause: Some(cause) }) = first_failure
            && cause.kind != CauseKind::Timeout
        {
            self.failed_after.get_or_insert(now.since(*started).min(self.settings.timeout.get()));
        }
    }

    /// Returns how long the target may have kept working after the first failed attempt started. If that attempt timed
    /// out, this is the latency of the last success: a target that worked for longer would have responded.
    pub(crate) fn time_to_failure(&self) -> Duration {
        self.failed_after.or(self.latency).unwrap_or_default()
    }

    /// Returns the last reported role.
    pub(crate) fn role(&self) -> Option<Role> {
        self.facts.as_ref().and_then(|facts| facts.role)
    }

    /// Returns the facts whose change calls for an evaluation.
    fn replication_state(&self) -> impl PartialEq + use<> {
        let streaming = self.facts.as_ref().and_then(|facts| facts.streaming);
        let flags = [Symptom::Held, Symptom::ReplicationBroken, Symptom::Stopped].map(|symptom| self.has(symptom));
        let role = (self.role(), self.is_fenced(), self.is_writable_replica(), flags);
        let marks = (self.epoch(), self.other_daemon().is_some(), self.setback.as_deref().copied());
        let streaming = if self.role() == Some(Role::Replica) { streaming } else { None };
        (role, streaming, marks)
    }

    /// Returns the epoch that the target last reported.
    pub(crate) fn epoch(&self) -> Option<Epoch> {
        self.facts.as_ref()?.epoch
    }

    /// Returns another daemon whose mark the target last reported.
    pub(crate) fn other_daemon(&self) -> Option<&str> {
        self.facts.as_ref()?.other_daemons.first().map(String::as_str)
    }

    /// True if the target last reported this symptom.
    pub(crate) fn has(&self, symptom: Symptom) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.has(symptom))
    }

    pub(crate) fn is_writable_replica(&self) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.role == Some(Role::Replica) && facts.read_only == Some(false))
    }

    /// Returns true if the newest attempt succeeded, even if the probe has not risen yet.
    pub(crate) fn is_responding(&self) -> bool {
        self.last_up.is_some() && self.last_up >= self.attempted_at()
    }

    /// True if the probe is down, and its newest attempt got no connection or no answer.
    pub(crate) fn is_out_of_reach(&self) -> bool {
        self.health == Some(Health::Down) && self.got_no_answer()
    }

    /// True if the target fails, but has answered one of the last `fall` attempts, or accepted its connection.
    pub(crate) fn fails_with_answer(&self) -> bool {
        self.answering_for.is_some()
    }

    /// True if the newest call of a provider's API got no answer. Throttling and missing rights say nothing about its
    /// region.
    pub(crate) fn is_api_silent(&self) -> bool {
        matches!(self.latest_cause(), Some(CauseKind::ControlPlane | CauseKind::LocalResolver))
    }

    pub(crate) fn latest_cause(&self) -> Option<CauseKind> {
        Some(self.latest.as_ref()?.cause.as_ref()?.kind)
    }

    /// True if the newest attempt has failed in another way than by silence.
    pub(crate) fn was_refused(&self) -> bool {
        self.latest_cause().is_some_and(|cause| !matches!(cause, CauseKind::Timeout | CauseKind::Unreachable))
    }

    fn got_no_answer(&self) -> bool {
        use CauseKind::{ConnectionRefused, ConnectionReset, Timeout, Unreachable};
        matches!(self.latest_cause(), Some(ConnectionRefused | ConnectionReset | Timeout | Unreachable))
    }

    /// Returns true if the target last reported that it rejects writes.
    pub(crate) fn is_fenced(&self) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.read_only == Some(true))
    }

    /// Returns the start time of the newest attempt.
    pub(crate) fn attempted_at(&self) -> Option<MonoTime> {
        self.latest.as_ref().map(|latest| latest.started)
    }

    /// Returns true if the facts come from the newest attempt and that attempt is recent.
    pub(crate) fn has_current_facts(&self, now: MonoTime) -> bool {
        self.facts_at.is_some_and(|at| Some(at) >= self.attempted_at() && now.since(at) <= self.settings.max_age.get())
    }

    fn record_success(&mut self, started: MonoTime) {
        self.last_up = Some(started);
        self.forget_failures();
        self.failure_streak = 0;
        self.unknown_streak = 0;
        self.success_streak = self.success_streak.saturating_add(1);
        // The first observation needs no hysteresis, because there is no earlier conclusion to contradict.
        let needed = if self.health.is_none() { 1 } else { self.settings.rise };
        if self.health == Some(Health::Up) {
            self.first_bad = None;
            self.seen = started;
        } else if self.success_streak >= needed {
            self.first_bad = None;
            self.conclude(Health::Up, started);
        }
    }

    fn forget_failures(&mut self) {
        (self.failing_since, self.failed_after, self.refusing_since, self.isolated_until) = (None, None, None, None);
    }

    fn update_degraded(&mut self, is_healthy: bool) {
        (self.healthy_streak, self.degraded_streak) = if is_healthy {
            (self.healthy_streak.saturating_add(1), 0)
        } else {
            (0, self.degraded_streak.saturating_add(1))
        };
        if self.degraded_streak >= self.settings.fall {
            self.degraded = true;
        } else if self.healthy_streak >= self.settings.rise {
            self.degraded = false;
        }
    }

    fn record_failure(&mut self, started: MonoTime) {
        self.last_bad = Some(started);
        self.failing_since.get_or_insert(started);
        self.success_streak = 0;
        self.unknown_streak = 0;
        if self.failure_streak == 0 && self.health != Some(Health::Down) {
            self.first_bad = Some(started);
        }
        self.failure_streak = self.failure_streak.saturating_add(1);
        if self.health == Some(Health::Down) {
            self.seen = started;
        } else if self.failure_streak >= self.settings.fall {
            self.conclude(Health::Down, started);
        }
    }

    fn record_unknown(&mut self, started: MonoTime) {
        // Unknown neither breaks nor extends a series, but after `fall` of them the vantage abstains.
        self.unknown_streak = self.unknown_streak.saturating_add(1);
        if self.unknown_streak >= self.settings.fall && self.health != Some(Health::Unknown) {
            self.success_streak = 0;
            self.failure_streak = 0;
            self.first_bad = None;
            self.forget_failures();
            self.conclude(Health::Unknown, started);
        }
    }

    fn conclude(&mut self, health: Health, started: MonoTime) {
        self.health = Some(health);
        self.since = started;
        self.seen = started;
    }

    fn record_facts(&mut self, started: MonoTime, facts: Option<Box<ProbeFacts>>) {
        let Some(facts) = facts else { return };
        if facts.has(Symptom::Restarting) {
            // The database has said nothing itself, so what it last said still counts.
            self.restarting_at = Some(started);
            return;
        }
        if let Some(report) = LocalFailoverReport::next(self.local_failover.as_deref(), started, &facts) {
            self.local_failover = Some(Box::new(report));
            if facts.role.is_none() {
                // The database is down for repair, and has said nothing itself.
                return;
            }
        }
        if let Some(lag) = facts.missing.or(facts.lag) {
            // A silent source may have written since, while the replica still believes that it is caught up.
            let silence = facts.last_message.unwrap_or_default();
            self.lags.push_back((started, Lag { time: lag.time.max(silence), ..lag }));
            if self.lags.len() > MAX_LAG_SAMPLES {
                self.lags.pop_front();
            }
        }
        self.positions.record(started, &facts);
        // The response came after the attempt started, so this is a lower bound.
        let age = if facts.streaming == Some(true) { facts.last_message } else { None };
        self.primary_contact = age.map(|age| (started, started.minus(age)));
        if facts.synchronous.is_some() {
            self.waits_for = Some(Box::new((started, WaitsFor::Reported(facts.waits_for.clone()))));
        } else if let (Some(Role::Primary), Some(_), Some((at, _))) =
            (facts.role, facts.streaming, self.waits_for.as_deref_mut())
        {
            // The primary reports its replicas but no synchronous state: commits hang, and nothing is acknowledged.
            *at = started;
        }
        match (facts.role, facts.offset) {
            (Some(Role::Primary), Some(offset)) => {
                // The offset of a Redis master that has had no replica since its start stands still.
                if facts.keys.is_some() && facts.streaming == Some(false) {
                    self.log_history.record_unlogged(started, offset, facts.completed);
                }
                self.log_history.record(started, facts.history.as_deref(), offset, facts.completed);
            }
            (Some(Role::Replica), Some(offset)) => {
                let previous = self.received.take().map(|previous| *previous);
                self.received = Some(Box::new(ReplicaPosition::next(previous, started, offset, &facts)));
            }
            _ => {}
        }
        if let Some(keys) = facts.keys {
            let previous =
                self.facts.as_ref().filter(|previous| previous.keys > Some(0) && previous.history != facts.history);
            if keys > 0 {
                self.emptied_at = None;
            } else if previous.is_some() {
                self.emptied_at = Some(started);
            }
        }
        if facts.role == Some(Role::Replica) && facts.streaming == Some(true) {
            (self.streamed_at, self.setback) = (Some(started), None);
        } else if let Some(setback) = self.facts.as_ref().and_then(|before| Setback::between(before, &facts, started)) {
            self.setback = Some(Box::new(setback));
        }
        if self.instance().zip(facts.instance.as_deref()).is_some_and(|(before, now)| before != now) {
            self.restarted_at = Some(started);
        }
        self.cluster = facts.identity().map(str::to_owned).or(self.cluster.take());
        if facts.role == Some(Role::Replica) {
            self.replica_at = Some(started);
            self.follower = facts.follower.clone().map(Box::new).or(self.follower.take());
            self.source = facts.source.clone().or(self.source.take());
        }
        if !self.has(Symptom::Held) {
            self.was_fenced_before_hold = facts.has(Symptom::Held) && self.is_fenced();
        }
        self.facts_at = Some(started);
        self.facts = Some(facts);
    }

    /// Returns the identity of the server process that answered last.
    pub(crate) fn instance(&self) -> Option<&str> {
        self.facts.as_ref()?.instance.as_deref()
    }

    /// Returns true while failures have not yet reached `fall`, or successes have not yet reached `rise`.
    pub(crate) fn in_doubt(&self) -> bool {
        match self.health {
            Some(Health::Down) => self.success_streak > 0,
            Some(Health::Up) | None => self.failure_streak > 0,
            Some(Health::Unknown) => self.success_streak > 0 || self.failure_streak > 0,
        }
    }

    /// Returns the vote, or `None` before the first conclusion.
    pub(crate) fn vote(&self) -> Option<Vote> {
        let health = self.health?;
        let cause = self.latest.as_ref().and_then(|latest| latest.cause.clone());
        let degraded = self.is_degraded();
        Some(Vote { health, degraded, since: self.since, first_bad: self.first_bad, seen: self.seen, cause })
    }

    /// Returns true if the target is Up but degraded.
    pub(crate) fn is_degraded(&self) -> bool {
        self.degraded && self.health == Some(Health::Up)
    }

    /// Returns the concluded health without cloning the cause.
    pub(crate) fn health(&self) -> Option<Health> {
        self.health
    }

    pub(crate) fn since(&self) -> MonoTime {
        self.since
    }

    /// Returns the time at which the vote expires unless it is renewed.
    pub(crate) fn expires(&self) -> Option<MonoTime> {
        self.health.map(|_| self.seen + self.settings.max_age.get())
    }

    pub(crate) fn is_fresh(&self, now: MonoTime) -> bool {
        self.expires().is_some_and(|expires| now <= expires)
    }

    pub(crate) fn seen(&self) -> MonoTime {
        self.seen
    }

    pub(crate) fn first_bad(&self) -> Option<MonoTime> {
        self.first_bad
    }

    /// Returns the start of the failures observed since the last success.
    pub(crate) fn failing_since(&self) -> Option<MonoTime> {
        self.failing_since
    }

    pub(crate) fn refusing_since(&self) -> Option<MonoTime> {
        self.refusing_since
    }

    pub(crate) fn isolated_until(&self) -> Option<MonoTime> {
        self.isolated_until
    }

    /// Notes that the network of this daemon may explain the failures so far.
    pub(crate) fn note_isolation(&mut self) {
        (self.isolated_until, self.refusing_since) = (self.attempted_at(), None);
    }

    /// True if an earlier process has seen it down, and nobody has seen it up since.
    pub(crate) fn has_stayed_down(&self) -> bool {
        self.earlier_downtime.as_deref().is_some_and(|down| self.last_up <= Some(down.start))
    }

    /// Returns the highest lag that was measured from `since` on.
    pub(crate) fn peak_lag(&self, since: MonoTime) -> Option<Duration> {
        self.lags.iter().rev().take_while(|(measured, _)| *measured >= since).map(|(_, lag)| lag.time).max()
    }

    /// Returns the newest lag measured no later than `at`.
    ///
    /// Later samples are useless as a forecast, because a disconnected standby believes for a while that it is caught
    /// up.
    pub(crate) fn lag_at(&self, at: MonoTime) -> Option<(MonoTime, Lag)> {
        let newest = self.lags.iter().rev().find(|(measured, _)| *measured <= at);
        newest.or(self.pinned_lag.as_deref().filter(|(measured, _)| *measured <= at)).copied()
    }

    /// Pins the lag as of `at`, so that later samples do not evict it.
    pub(crate) fn pin_lag(&mut self, at: MonoTime) {
        self.pinned_lag = self.lag_at(at).map(Box::new).or(self.pinned_lag.take());
    }

    /// Returns true if commits waited for `standby` at the last observation, and that was no earlier than `from`.
    pub(crate) fn waited_for(&self, standby: &Self, from: MonoTime) -> bool {
        self.waits_for.as_deref().is_some_and(|(at, waits)| {
            *at >= from
                && match waits {
                    WaitsFor::Reported(followers) => standby
                        .follower
                        .as_ref()
                        .is_some_and(|standby| followers.iter().any(|follower| follower.is_same_replica(standby))),
                    WaitsFor::Restored(probes) => probes.contains(&standby.settings.name),
                }
        })
    }

    /// Restores the last Up time from an earlier incarnation, unless a newer one is known.
    pub(crate) fn restore_last_up(&mut self, at: MonoTime) {
        self.last_up = self.last_up.max(Some(at));
    }

    /// Restores a lag sample if there is none yet. See [`Detector::restore_last_up`].
    pub(crate) fn restore_lag(&mut self, at: MonoTime, lag: Lag) {
        if self.lags.is_empty() {
            self.lags.push_back((at, lag));
        }
    }

    /// Restores that commits waited for `standby`. See [`Detector::restore_last_up`].
    pub(crate) fn restore_waits_for(&mut self, at: MonoTime, standby: &ProbeName) {
        match self.waits_for.as_deref_mut() {
            Some((_, WaitsFor::Restored(probes))) => probes.push(standby.clone()),
            Some((_, WaitsFor::Reported(_))) => {}
            None => self.waits_for = Some(Box::new((at, WaitsFor::Restored(vec![standby.clone()])))),
        }
    }

    /// Applies new settings for the same target and keeps its history. If `rise` or `fall` changed, the vote is reset.
    pub(crate) fn reconfigure(&mut self, settings: impl Into<SettingsRef>) {
        let settings = settings.into();
        if (settings.fall, settings.rise) != (self.settings.fall, self.settings.rise) {
            self.reset_vote();
        }
        self.settings = settings;
    }

    /// Resets the vote but keeps the history, so that health is concluded again after a tilt.
    pub(crate) fn reset_vote(&mut self) {
        self.health = None;
        self.success_streak = 0;
        self.failure_streak = 0;
        self.unknown_streak = 0;
        self.first_bad = None;
        (self.degraded_streak, self.healthy_streak, self.degraded) = (0, 0, false);
    }
}

#[cfg(test)]
mod tests;
