//! A snapshot of the engine state that is not in the journal. A recording of the engine's inputs starts with one.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::decide::decider::Decider;
use crate::decide::state::ScenarioState;
use crate::detect::detector::Detector;
use crate::detect::monitor::MonitorState;
use crate::detect::voting::quorum::PeerVote;
use crate::engine::Engine;
use crate::engine::cluster::membership::Visibility;
use crate::journal::notifications::schedule::{Reminders, ScenarioNotices};
use crate::journal::state::ledger::IllegalRecord;
use crate::journal::times::MonotonicTimes;
use crate::model::{IncidentId, Membership, MonoTime, Now, ProbeName, Record, Settings, Truth, VantageId};
use crate::run::budgets::Budgets;
use crate::run::driver::Driver;

/// A snapshot of the engine. It excludes the durable state, which is in the journal up to `seq`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The daemon version that made it. Another version may legitimately decide differently.
    pub version: String,
    /// The last journal record that the engine had applied.
    pub seq: u64,
    /// The time of the snapshot.
    pub now: Now,
    /// The number of inputs before it that were not recorded.
    pub lost: u64,
    /// The time at which the engine was created.
    #[serde(rename = "made")]
    created_at: Now,
    /// The settings in effect.
    pub settings: Arc<Settings>,
    /// The daemon's role in the cluster.
    #[serde(default)]
    membership: Membership,
    /// The in-memory state. `None` at process start.
    volatile: Option<VolatileState>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct VolatileState {
    detectors: Vec<Detector>,
    peers: Vec<Vec<PeerVote>>,
    #[serde(rename = "watches")]
    scenarios: Vec<ScenarioSnapshot>,
    times: MonotonicTimes,
    #[serde(rename = "heard")]
    last_ballots: HashMap<VantageId, MonoTime>,
    orphans: Vec<IncidentId>,
    /// The first active run. The others have their own field, because the first recording format had only one.
    driver: Option<Driver>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    more_drivers: Vec<Driver>,
    started: Now,
    #[serde(rename = "store_trouble", default)]
    store_error: Option<String>,
    #[serde(rename = "one_at_a_time", default, skip_serializing_if = "std::ops::Not::not")]
    serial_runs_only: bool,
    #[serde(default, rename = "sight")]
    visibility: Visibility,
    tilt_until: Option<MonoTime>,
    doubt: Option<String>,
    #[serde(rename = "ending")]
    shutting_down: bool,
    #[serde(with = "crate::journal::state::ledger::pairs")]
    reminders: Reminders,
    #[serde(rename = "wanted")]
    pending_approval: Option<crate::engine::commands::two_person_rule::PendingCommand>,
    #[serde(rename = "telling")]
    notification_schedule: crate::journal::notifications::schedule::NotificationSchedule,
    drill_clock: crate::run::drills::schedule::DrillScheduler,
    #[serde(rename = "evidence")]
    budgets: Budgets,
    #[serde(rename = "attentive")]
    needs_every_observation: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_pending: bool,
    #[serde(rename = "is_news", default)]
    dirty: bool,
    next_call: u64,
    wake: Option<MonoTime>,
}

/// A scenario's state and notices, serialized under the names of the first recording format.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ScenarioSnapshot {
    truth: Truth,
    #[serde(rename = "is_alone")]
    lacks_quorum: bool,
    is_flapping: bool,
    #[serde(rename = "held_since")]
    met_since: Option<MonoTime>,
    unknown_since: Option<MonoTime>,
    #[serde(rename = "blind")]
    is_unevaluable: bool,
    #[serde(rename = "noticed")]
    reasons: BTreeSet<Cow<'static, str>>,
    #[serde(rename = "vain")]
    failed_prechecks: u32,
    #[serde(default)]
    has_two_primaries: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    second_primaries: Vec<crate::model::ProbeName>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_fence_started: bool,
    not_before: Option<MonoTime>,
    wake: Option<MonoTime>,
}

impl ScenarioSnapshot {
    fn from_parts((state, notices): (&ScenarioState, &ScenarioNotices)) -> Self {
        let ScenarioState { truth, lacks_quorum, met_since, unknown_since, not_before, wake, .. } = *state;
        let ScenarioNotices {
            is_flapping,
            is_unevaluable,
            has_two_primaries,
            second_primaries,
            is_fence_started,
            reasons,
            failed_prechecks,
        } = notices.clone();
        Self {
            truth,
            lacks_quorum,
            is_flapping,
            met_since,
            unknown_since,
            is_unevaluable,
            reasons,
            failed_prechecks,
            has_two_primaries,
            second_primaries,
            is_fence_started,
            not_before,
            wake,
        }
    }

    fn into_parts(self) -> (ScenarioState, ScenarioNotices) {
        let notices = ScenarioNotices {
            is_flapping: self.is_flapping,
            is_unevaluable: self.is_unevaluable,
            has_two_primaries: self.has_two_primaries,
            second_primaries: self.second_primaries,
            is_fence_started: self.is_fence_started,
            reasons: self.reasons,
            failed_prechecks: self.failed_prechecks,
        };
        let Self { truth, lacks_quorum, met_since, unknown_since, not_before, wake, .. } = self;
        (ScenarioState { truth, lacks_quorum, met_since, unknown_since, not_before, wake, is_settled: false }, notices)
    }
}

impl Checkpoint {
    /// True if the checkpoint was taken at process start, so that [`Engine::begin`] comes next.
    pub fn is_initial(&self) -> bool {
        self.volatile.is_none()
    }
}

impl Engine {
    /// Returns a snapshot of the state that is not in the journal.
    pub fn checkpoint(&self, now: Now, version: &str) -> Checkpoint {
        let Decider { monitor, journal, scenarios, orphans, .. } = &self.decider;
        let MonitorState { detectors, peers, last_ballots, started, tilt_until } = monitor.state();
        let volatile = VolatileState {
            detectors,
            peers,
            scenarios: scenarios.iter().zip(&journal.notices).map(ScenarioSnapshot::from_parts).collect(),
            times: journal.times.clone(),
            last_ballots,
            orphans: orphans.clone(),
            driver: self.runs.drivers.first().cloned(),
            more_drivers: self.runs.drivers.iter().skip(1).cloned().collect(),
            started,
            store_error: journal.store_error.clone(),
            serial_runs_only: journal.serial_runs_only,
            visibility: self.leader_visibility,
            tilt_until,
            doubt: journal.doubt.clone(),
            shutting_down: journal.shutting_down,
            reminders: journal.reminders.clone(),
            pending_approval: self.pending_approval.clone(),
            notification_schedule: journal.notification_schedule.clone(),
            drill_clock: self.runs.drill_clock.clone(),
            budgets: self.runs.budgets.clone(),
            needs_every_observation: self.needs_every_observation,
            is_pending: self.is_pending,
            dirty: self.dirty,
            next_call: self.runs.next_call,
            wake: self.wake,
        };
        Checkpoint { volatile: Some(volatile), ..self.initial_checkpoint(now, version) }
    }

    /// Returns the checkpoint of a newly created engine, before [`Engine::begin`].
    pub fn initial_checkpoint(&self, now: Now, version: &str) -> Checkpoint {
        Checkpoint {
            version: version.to_owned(),
            seq: self.decider.journal.ledger.seq,
            now,
            lost: 0,
            created_at: self.decider.monitor.started(),
            settings: Arc::clone(self.decider.monitor.settings()),
            membership: self.decider.journal.membership.clone(),
            volatile: None,
        }
    }

    /// Restores the engine from a checkpoint. `records` is the journal up to [`Checkpoint::seq`].
    ///
    /// # Errors
    /// Returns [`IllegalRecord`] for the first record that is invalid after those before it.
    pub fn restore(checkpoint: Checkpoint, records: &[Record]) -> Result<Self, IllegalRecord> {
        let mut engine = Self::new(Settings::clone(&checkpoint.settings), records, checkpoint.created_at)?;
        engine.decider.journal.membership = checkpoint.membership;
        let Some(saved) = checkpoint.volatile else { return Ok(engine) };
        let Decider { monitor, journal, scenarios, orphans, .. } = &mut engine.decider;
        (*scenarios, journal.notices) = saved.scenarios.into_iter().map(ScenarioSnapshot::into_parts).unzip();
        *orphans = saved.orphans;
        let VolatileState { detectors, peers, last_ballots, started, tilt_until, .. } = saved;
        monitor.restore(MonitorState { detectors, peers, last_ballots, started, tilt_until });
        journal.times = saved.times;
        journal.times.rebuild_indexes(&journal.ledger);
        journal.store_error = saved.store_error;
        journal.serial_runs_only = saved.serial_runs_only;
        journal.doubt = saved.doubt;
        journal.shutting_down = saved.shutting_down;
        journal.reminders = saved.reminders;
        journal.notification_schedule = saved.notification_schedule;
        // These effects were emitted before the checkpoint.
        journal.effects.clear();
        let runs = &mut engine.runs;
        runs.drivers = saved.driver.into_iter().chain(saved.more_drivers).collect();
        runs.drill_clock = saved.drill_clock;
        runs.budgets = saved.budgets;
        runs.next_call = saved.next_call;
        engine.leader_visibility = saved.visibility;
        engine.pending_approval = saved.pending_approval;
        engine.needs_every_observation = saved.needs_every_observation;
        engine.is_pending = saved.is_pending;
        engine.dirty = saved.dirty;
        engine.wake = saved.wake;
        Ok(engine)
    }

    /// Returns the index of a probe in the settings.
    pub fn probe_index(&self, probe: &ProbeName) -> Option<usize> {
        self.decider.monitor.index_of(probe)
    }

    /// True if an incident is open or a run is active.
    pub fn is_busy(&self) -> bool {
        !self.runs.drivers.is_empty() || self.decider.journal.ledger.open_incidents().next().is_some()
    }
}
