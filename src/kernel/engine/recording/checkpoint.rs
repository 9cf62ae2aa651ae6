//! A snapshot of the engine state that is not in the journal. A recording of the engine's inputs starts with one.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::decide::downtime::Downtime;
use crate::decide::placement::alert_state::Notified;
use crate::decide::state::ScenarioState;
use crate::detect::detector::Detector;
use crate::detect::monitor::MonitorState;
use crate::detect::voting::quorum::PeerVote;
use crate::engine::Engine;
use crate::engine::cluster::visibility::Visibility;
use crate::engine::dependencies::Scope;
use crate::journal::state::ledger::IllegalRecord;
use crate::journal::times::MonotonicTimes;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::order::Orders;
use crate::model::{
    IncidentId, JournalFormat, JournalRecord, Membership, MonoTime, Now, ProbeName, ScenarioName, ServiceName,
    Settings, Truth, VantageId,
};
use crate::notify::notifier::{HangingCommits, NotificationSchedule, ProbeDown, Reminders, ScenarioNotices};
use crate::run::runs::RunsSnapshot;
use crate::run::state::budgets::Budgets;
use crate::run::state::drill_schedule::DrillScheduler;
use crate::run::state::driver::Driver;
use crate::run::state::waiting::WaitingMoves;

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
    /// True if every member could read [`JournalFormat::Typed`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    all_read_typed_records: bool,
    /// True if the daemon checks the planned moves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    checks_moves: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_alert_only_flag: bool,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unlike_standbys: BTreeSet<ScenarioName>,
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
    #[serde(rename = "store_trouble")]
    store_error: Option<String>,
    #[serde(rename = "one_at_a_time", default, skip_serializing_if = "std::ops::Not::not")]
    serial_runs_only: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    cannot_skip_epochs: bool,
    #[serde(default, rename = "sight")]
    visibility: Visibility,
    tilt_until: Option<MonoTime>,
    doubt: Option<String>,
    #[serde(rename = "ending")]
    shutting_down: bool,
    #[serde(with = "crate::model::serde_helpers::pairs")]
    reminders: Reminders,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    hanging_commits: BTreeMap<ProbeName, HangingCommits>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    notified: BTreeMap<ServiceName, Notified>,
    #[serde(default, skip_serializing_if = "Orders::is_empty")]
    unrecorded_orders: Orders,
    #[serde(default, skip_serializing_if = "WaitingMoves::is_empty")]
    waiting_moves: WaitingMoves,
    #[serde(skip_serializing_if = "Option::is_none")]
    databases_visited_at: Option<MonoTime>,
    #[serde(rename = "telling")]
    notification_schedule: NotificationSchedule,
    #[serde(rename = "drill_clock")]
    drill_schedule: DrillScheduler,
    #[serde(rename = "evidence")]
    budgets: Budgets,
    /// The units that the next evaluation covers, by their first scenarios. `None` if it covers more than those.
    #[serde(skip_serializing_if = "Option::is_none")]
    reported: Option<BTreeSet<ScenarioIndex>>,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    cleared_since: Option<MonoTime>,
    #[serde(rename = "blind")]
    is_unevaluable: bool,
    #[serde(rename = "noticed")]
    reasons: BTreeSet<Cow<'static, str>>,
    #[serde(rename = "vain")]
    failed_prechecks: u32,
    #[serde(default)]
    has_two_primaries: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    second_primaries: Vec<ProbeName>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_fence_started: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    probe_down: Option<ProbeDown>,
    not_before: Option<MonoTime>,
    #[serde(default, skip_serializing_if = "Downtime::is_empty")]
    downtime: Downtime,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_silenced: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    silenced_until: Option<MonoTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    differs_since: Option<MonoTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    astray_since: Option<MonoTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reports_requested: Option<MonoTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    working_parts: Option<Vec<ProbeName>>,
    wake: Option<MonoTime>,
}

impl ScenarioSnapshot {
    fn from_parts(state: &ScenarioState, notices: &ScenarioNotices) -> Self {
        let ScenarioState { truth, lacks_quorum, met_since, unknown_since, cleared_since, not_before, wake, .. } =
            *state;
        let ScenarioNotices {
            is_flapping,
            is_unevaluable,
            has_two_primaries,
            second_primaries,
            is_fence_started,
            reasons,
            failed_prechecks,
            probe_down,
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
            cleared_since,
            probe_down,
            not_before,
            downtime: state.downtime.clone(),
            is_silenced: state.is_silenced,
            silenced_until: state.silenced_until,
            differs_since: state.differs_since,
            astray_since: state.astray_since,
            reports_requested: state.reports_requested,
            working_parts: state.working_parts.clone(),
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
            probe_down: self.probe_down,
        };
        let Self { truth, lacks_quorum, met_since, unknown_since, not_before, wake, .. } = self;
        let state = ScenarioState {
            truth,
            lacks_quorum,
            met_since,
            unknown_since,
            cleared_since: self.cleared_since,
            not_before,
            downtime: self.downtime,
            is_silenced: self.is_silenced,
            silenced_until: self.silenced_until,
            differs_since: self.differs_since,
            astray_since: self.astray_since,
            reports_requested: self.reports_requested,
            working_parts: self.working_parts,
            wake,
            is_settled: false,
        };
        (state, notices)
    }
}

impl Checkpoint {
    /// Makes the restored engine write an earlier format.
    pub(crate) fn in_legacy_format(self) -> Self {
        Self { all_read_typed_records: false, ..self }
    }

    /// True if the checkpoint was taken at process start, so that [`Engine::start`] comes next.
    pub fn is_initial(&self) -> bool {
        self.volatile.is_none()
    }
}

impl Engine {
    /// Returns a snapshot of the state that is not in the journal.
    pub fn checkpoint(&self, now: Now, version: &str) -> Checkpoint {
        let Self { monitor, decider, .. } = self;
        let (drivers, runs) = (self.runs.drivers(), self.runs.snapshot());
        let MonitorState { detectors, peers, last_ballots, started, tilt_until } = monitor.state();
        let volatile = VolatileState {
            detectors,
            peers,
            scenarios: decider
                .states()
                .iter()
                .zip(self.notifier.all_scenarios())
                .map(|(state, notices)| ScenarioSnapshot::from_parts(state, notices))
                .collect(),
            times: self.journal.times().clone(),
            last_ballots,
            orphans: decider.orphans().to_vec(),
            driver: drivers.first().cloned(),
            more_drivers: drivers.iter().skip(1).cloned().collect(),
            started,
            store_error: self.status.store_error().map(str::to_owned),
            serial_runs_only: self.status.serial_runs_only(),
            cannot_skip_epochs: !self.status.can_skip_epochs(),
            visibility: self.leader_visibility,
            tilt_until,
            doubt: self.status.doubt().map(str::to_owned),
            shutting_down: self.status.is_shutting_down(),
            reminders: self.notifier.reminders().clone(),
            hanging_commits: self.notifier.hanging_commits.clone(),
            notified: decider.notified.clone(),
            unrecorded_orders: self.journal.unrecorded_orders.clone(),
            waiting_moves: self.runs.waiting.clone(),
            databases_visited_at: self.databases_visited_at,
            notification_schedule: self.notifier.schedule().clone(),
            drill_schedule: runs.drill_schedule,
            budgets: runs.budgets,
            reported: (self.dirty == Scope::Reported).then(|| self.readers.reported.clone()),
            is_pending: self.is_pending,
            dirty: self.dirty >= Scope::Affected,
            next_call: runs.next_call,
            wake: self.wake,
        };
        Checkpoint { volatile: Some(volatile), ..self.initial_checkpoint(now, version) }
    }

    /// Returns the checkpoint of a newly created engine, before [`Engine::start`].
    pub fn initial_checkpoint(&self, now: Now, version: &str) -> Checkpoint {
        Checkpoint {
            version: version.to_owned(),
            seq: self.journal.ledger().seq,
            now,
            lost: 0,
            created_at: self.monitor.started(),
            settings: Arc::clone(self.shared_limits.as_ref().map_or(&self.settings, |shared| &shared.configured)),
            membership: self.status.membership().clone(),
            all_read_typed_records: self.status.readable_format() == JournalFormat::Typed,
            checks_moves: self.runs.checks_moves,
            has_alert_only_flag: self.status.has_alert_only_flag,
            unlike_standbys: self.status.unlike_standbys.clone(),
            volatile: None,
        }
    }

    /// Restores the engine from a checkpoint. `records` is the journal up to [`Checkpoint::seq`].
    ///
    /// # Errors
    /// Returns [`IllegalRecord`] for the first record that is invalid after those before it.
    #[doc(hidden)]
    pub fn from_checkpoint(checkpoint: Checkpoint, records: &[JournalRecord]) -> Result<Self, IllegalRecord> {
        let mut engine = Self::from_records(Settings::clone(&checkpoint.settings), records, checkpoint.created_at)?;
        engine.status.set_membership(checkpoint.membership);
        let newest_format =
            if checkpoint.all_read_typed_records { JournalFormat::Typed } else { JournalFormat::SkippedEpochs };
        engine.status.set_readable_format(newest_format);
        engine.runs.checks_moves = checkpoint.checks_moves;
        engine.status.has_alert_only_flag = checkpoint.has_alert_only_flag;
        engine.status.unlike_standbys = checkpoint.unlike_standbys;
        let Some(saved) = checkpoint.volatile else { return Ok(engine) };
        let (states, notices) = saved.scenarios.into_iter().map(ScenarioSnapshot::into_parts).unzip();
        engine.journal.unrecorded_orders = saved.unrecorded_orders;
        engine.decider.restore(states, saved.orphans);
        engine.notifier.restore(notices, saved.reminders, saved.notification_schedule);
        engine.notifier.hanging_commits = saved.hanging_commits;
        engine.decider.notified = saved.notified;
        let monitor = &mut engine.monitor;
        let VolatileState { detectors, peers, last_ballots, started, tilt_until, .. } = saved;
        monitor.restore(MonitorState { detectors, peers, last_ballots, started, tilt_until });
        engine.journal.restore_times(saved.times);
        engine.status.restore(saved.store_error, saved.doubt, saved.shutting_down);
        engine.status.set_readable_format(match (saved.serial_runs_only, saved.cannot_skip_epochs) {
            (true, _) => JournalFormat::SerialRuns,
            (false, true) => JournalFormat::ConcurrentRuns,
            (false, false) => newest_format,
        });
        // These effects were emitted before the checkpoint.
        engine.effects.clear();
        let runs =
            RunsSnapshot { drill_schedule: saved.drill_schedule, budgets: saved.budgets, next_call: saved.next_call };
        engine.runs.restore(saved.driver.into_iter().chain(saved.more_drivers).collect(), runs);
        engine.leader_visibility = saved.visibility;
        engine.runs.waiting = saved.waiting_moves;
        engine.databases_visited_at = saved.databases_visited_at;
        engine.await_results();
        engine.is_pending = saved.is_pending;
        let has_windows =
            engine.notifier.maintenance.refresh(&engine.settings, engine.journal.ledger(), checkpoint.created_at);
        engine.dirty = match saved.reported {
            _ if saved.dirty || has_windows => Scope::All,
            Some(units) => {
                engine.readers.reported = units;
                Scope::Reported
            }
            None => Scope::Unsettled,
        };
        engine.wake = saved.wake;
        Ok(engine)
    }

    /// Returns the index of a probe in the settings.
    pub fn probe_index(&self, probe: &ProbeName) -> Option<usize> {
        self.monitor.index_of(probe)
    }

    /// True if an incident is open or a run is active.
    pub fn is_busy(&self) -> bool {
        !self.runs.drivers().is_empty() || self.journal.ledger().open_incidents().next().is_some()
    }
}
