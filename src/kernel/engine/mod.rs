//! The engine: events and `now` go in, effects come out.
//!
//! [`Engine`] owns the kernel's parts, and no part refers to another. A function that reads one or two of them takes
//! them as arguments. Any other borrows the context of its layer: `NotifyContext`, `DecideContext` or `RunContext` to
//! change state, and `Inputs` to read it.
//!
//! This module holds the order of evaluation (`evaluate`, `scenario`), operator commands (`commands`), status views
//! (`views`), cluster membership (`cluster`), and recordings (`recording`).

pub(crate) mod cluster;
pub(crate) mod commands;
mod dependencies;
pub(crate) mod evaluate;
mod hanging_commits;
pub(crate) mod observe;
mod probe_down;
mod readers;
pub mod recording;
mod scenario;
mod shared_limits;
#[doc(hidden)]
pub mod summaries;
pub(crate) mod views;

use std::sync::Arc;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::decider::Decider;
use crate::decide::decision::restore_notified_reasons;
use crate::decide::regions::edited::reset_edited_roles;
use crate::decide::replication::evidence::{renew_replication, restore_replication};
use crate::decide::replication::lagging::record_lagging_standbys;
use crate::decide::replication::role_sync::sync_roles;
use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum::PeerVote;
use crate::engine::cluster::follower::{not_leading, on_store_status, replicate};
use crate::engine::cluster::standalone::authorize_standalone;
use crate::engine::cluster::visibility::Visibility;
use crate::engine::dependencies::{Dependencies, Scope};
use crate::engine::readers::Readers;
use crate::engine::shared_limits::{SharedLimits, sharing_groups};
use crate::event::buffer::Effects;
use crate::event::permissions::Caller;
use crate::event::{EngineEffect, EngineEvent, OperatorCommand};
use crate::journal::cluster::status::DaemonStatus;
use crate::journal::state::ledger::{IllegalRecord, Ledger};
use crate::journal::writer::{Journal, nothing_depends_on};
use crate::model::{JournalEntry, JournalFormat, JournalRecord, MonoTime, Now, Settings, WallTime};
use crate::notify::context::{Emitter, NotifyContext};
use crate::notify::notifier::Notifier;
use crate::plan::Units;
use crate::plan::units::apply_strictest;
use crate::run::context::RunContext;
use crate::run::drills::schedule::report_missed_drills;
use crate::run::drive::on_outcome;
use crate::run::parameters::ActionFacts;
use crate::run::runs::Runs;
use crate::run::start::recover_runs;
use crate::wording::views::RecordText;

/// All decision logic, as one synchronous value.
#[derive(Debug)]
pub struct Engine {
    settings: Arc<Settings>,
    shared_limits: Option<SharedLimits>,
    monitor: Monitor,
    journal: Journal,
    status: DaemonStatus,
    notifier: Notifier,
    decider: Decider,
    runs: Runs,
    /// The effects of the event being handled.
    effects: Effects,
    /// The leader's ability to observe its targets.
    leader_visibility: Visibility,
    /// True if an ingested event still needs an evaluation.
    is_pending: bool,
    /// The scenarios that the events since the last evaluation may have changed.
    dirty: Scope,
    dependencies: Dependencies,
    readers: Readers,
    scenario_evaluations: u64,
    /// The last time at which the databases' lags and identities were compared with the journal.
    databases_visited_at: Option<MonoTime>,
    wake: Option<MonoTime>,
}

impl Engine {
    /// Creates an engine by replaying the journal's records.
    ///
    /// # Errors
    /// Returns [`IllegalRecord`] for the first record that is invalid after those before it.
    #[doc(hidden)]
    pub fn from_records(settings: Settings, records: &[JournalRecord], now: Now) -> Result<Self, IllegalRecord> {
        Ok(Self::from_ledger(settings, Ledger::from_records(records)?, records.last().map(|record| record.at), now))
    }

    /// Creates an engine from a replayed ledger. `last` is the time of the journal's last record.
    pub fn from_ledger(settings: Settings, ledger: Ledger, last: Option<WallTime>, now: Now) -> Self {
        let settings = Arc::new(settings);
        let monitor = Monitor::new(Arc::clone(&settings), now);
        let mut engine = Self {
            dependencies: Dependencies::new(&settings, &monitor),
            monitor,
            decider: Decider::new(Arc::clone(&settings), &ledger),
            journal: Journal::new(ledger, now),
            status: DaemonStatus::default(),
            notifier: Notifier::new(&settings),
            runs: Runs::new(last),
            effects: Effects::default(),
            settings,
            leader_visibility: Visibility::Never,
            readers: Readers::default(),
            is_pending: false,
            dirty: Scope::All,
            scenario_evaluations: 0,
            databases_visited_at: None,
            shared_limits: None,
            wake: Some(now.mono),
        };
        sync_roles(&mut engine.decide_context());
        restore_replication(&mut engine.decide_context(), now);
        engine.index_resources();
        engine.apply_shared_limits();
        engine
    }

    /// Sets the facts about actions. Without them, no parameter value that an operator supplies is rejected.
    pub fn set_action_facts(&mut self, facts: ActionFacts) {
        self.decider.set_record_ttl(facts.record_ttl());
        self.runs.set_facts(facts);
        self.index_resources();
        self.apply_shared_limits();
    }

    /// Makes each planned move that the engine starts by itself wait for the answer to [`EngineEffect::CheckMove`].
    #[doc(hidden)]
    pub fn check_planned_moves(&mut self) {
        self.runs.checks_moves = true;
    }

    /// Records that the settings are in mode `alert-only` because of the daemon's flag.
    #[doc(hidden)]
    pub fn set_alert_only_flag(&mut self, is_set: bool) {
        self.status.has_alert_only_flag = is_set;
    }

    /// Recomputes which changes require several approvers and which services share a database, from the settings and
    /// the resources that actions change.
    fn index_resources(&mut self) {
        let shared = Units::new(&self.settings, &|spec, parameters| self.runs.facts().touches(spec, parameters));
        self.readers = Readers::new(&self.settings, &self.monitor, self.decider.parts(), &shared);
        self.decider.set_units(shared);
        self.await_results();
        self.widen_scope(Scope::Unsettled);
        let raised = self.runs.update_approval_requirements(&self.settings);
        self.decider.set_raised_approvals(raised);
    }

    /// Returns the first effects of a process: records its start and resumes the runs that a crash left.
    #[must_use]
    #[doc(hidden)]
    pub fn start(&mut self, now: Now, version: &str) -> Vec<EngineEffect> {
        if self.status.is_follower() {
            self.evaluate_as_follower(now);
            return self.take_effects();
        }
        nothing_depends_on(self.commit(now, JournalEntry::DaemonStarted { version: version.to_owned() }));
        restore_notified_reasons(&mut self.decide_context());
        reset_edited_roles(&mut self.decide_context(), now);
        recover_runs(&mut self.run_context(), now, &RecordText::DaemonExitedInCall.to_string());
        report_missed_drills(&mut self.run_context(), now);
        self.reconcile(now);
        self.take_effects()
    }

    /// Applies an observation, a vote or a call outcome, and defers the evaluation to the next event. A thousand probes
    /// that fail at once are thus evaluated once.
    #[doc(hidden)]
    pub fn defer(&mut self, now: Now, event: EngineEvent) {
        let needs_evaluation = self.apply_event(now, event);
        self.is_pending |= needs_evaluation || !self.effects.is_empty();
    }

    /// True if an ingested event awaits evaluation by the next handled event.
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Handles an event and returns the effects to execute, in order.
    #[must_use]
    #[doc(hidden)]
    pub fn process(&mut self, now: Now, event: EngineEvent) -> Vec<EngineEffect> {
        if matches!(event, EngineEvent::QueuedOperatorCommand { .. } | EngineEvent::QueuedCommand { .. }) {
            self.defer(now, event);
        } else if self.apply_event(now, event) | std::mem::take(&mut self.is_pending) {
            self.reconcile(now);
        }
        self.take_effects()
    }

    /// Applies an event. Returns true if an evaluation is needed.
    fn apply_event(&mut self, now: Now, event: EngineEvent) -> bool {
        self.decider.invalidate_caches();
        let sets_dirty_itself = matches!(
            event,
            EngineEvent::Probed { .. }
                | EngineEvent::Observed { .. }
                | EngineEvent::PeerVote { .. }
                | EngineEvent::Ballot { .. }
                | EngineEvent::Tick
                | EngineEvent::Outcome { .. }
        );
        let is_queued = matches!(event, EngineEvent::QueuedOperatorCommand { .. } | EngineEvent::QueuedCommand { .. });
        if !sets_dirty_itself {
            self.dirty = Scope::All;
        }
        if !sets_dirty_itself && !is_queued {
            self.runs.invalidate_index();
        }
        // The inputs of one batch share the roles of the last evaluation, because deriving them visits every scenario.
        if !(self.is_pending && (sets_dirty_itself || is_queued)) {
            sync_roles(&mut self.decide_context());
        }
        self.monitor.invalidate_extents();
        self.decider.invalidate_caches();
        self.dispatch_event(now, event)
    }

    fn dispatch_event(&mut self, now: Now, event: EngineEvent) -> bool {
        match event {
            EngineEvent::Probed { probe, started, observation } => {
                self.on_observation(now, &probe, started, observation)
            }
            EngineEvent::PeerVote { vantage, domain, probe, health, seen, first_bad, degraded, cause } => {
                // A fast clock on the peer must not produce a vote that never expires.
                let seen = seen.min(now.mono);
                self.on_peer_vote(&probe, PeerVote { vantage, domain, health, seen, first_bad, degraded, cause })
            }
            EngineEvent::Ballot { vantage, domain, votes } => self.on_ballot(now, vantage, &domain, votes),
            EngineEvent::Tick => {
                // The tick that ends a batch evaluates what the batch has brought.
                if !self.is_pending {
                    self.widen_scope(Scope::Unsettled);
                }
                self.mark_affected(self.wake.is_some_and(|wake| wake <= now.mono));
                true
            }
            EngineEvent::Outcome { call, outcome, blocker } => {
                on_outcome(&mut self.run_context(), now, call, outcome, blocker);
                self.widen_scope(Scope::Unsettled);
                true
            }
            EngineEvent::OperatorCommand { by, role, command: OperatorCommand::LeadWithoutCluster }
                if self.status.is_follower() =>
            {
                let reply = authorize_standalone(&mut self.run_context(), now, Caller { by: &by, role });
                self.effects.push(EngineEffect::Reply(reply));
                false
            }
            EngineEvent::LeadsApart { by } => {
                self.lead_standalone(now, by);
                true
            }
            EngineEvent::OperatorCommand { .. } | EngineEvent::QueuedOperatorCommand { .. }
                if self.status.is_follower() =>
            {
                let refusal = not_leading(&self.settings, &self.status);
                self.effects.push(EngineEffect::Reply(Err(refusal)));
                false
            }
            EngineEvent::OperatorCommand { by, role, command } => {
                let reply = self.handle_command(now, Caller { by: &by, role }, command);
                self.reconcile(now);
                self.effects.push(EngineEffect::Reply(reply));
                false
            }
            EngineEvent::QueuedOperatorCommand { by, role, command } => {
                let reply = self.handle_queued_command(now, Caller { by: &by, role }, command);
                self.effects.push(EngineEffect::Reply(reply));
                true
            }
            EngineEvent::Observed { probe, started, observation } => {
                self.on_observation(now, &probe, started, observation.into())
            }
            EngineEvent::Command { by, role, command } => {
                self.dispatch_event(now, EngineEvent::OperatorCommand { by, role, command: command.into() })
            }
            EngineEvent::QueuedCommand { by, role, command } => {
                self.dispatch_event(now, EngineEvent::QueuedOperatorCommand { by, role, command: command.into() })
            }
            EngineEvent::MoveChecked { service, obstacles } => {
                self.runs.waiting.record_result(now, &service, obstacles);
                true
            }
            EngineEvent::StandbysCompared { unlike } => {
                self.status.unlike_standbys = unlike;
                true
            }
            EngineEvent::Stalled { by } => {
                self.tilt(now, by);
                true
            }
            EngineEvent::Reload(settings) => {
                self.reload(*settings);
                reset_edited_roles(&mut self.decide_context(), now);
                true
            }
            EngineEvent::Refused { by, what } => {
                let result = RecordText::CommandNotPermitted.to_string();
                nothing_depends_on(
                    self.commit(now, JournalEntry::Command { by, command: what, result, orders: Vec::new() }),
                );
                false
            }
            EngineEvent::Ending => {
                self.status.begin_shutdown();
                renew_replication(&mut self.decide_context(), now);
                record_lagging_standbys(&mut self.decide_context(), now);
                true
            }
            EngineEvent::Leads { term } => {
                self.become_leader(now, term);
                self.apply_shared_limits();
                reset_edited_roles(&mut self.decide_context(), now);
                true
            }
            EngineEvent::Follows { leader } => {
                self.status.set_leader(leader);
                false
            }
            EngineEvent::Replicated { records, within } => {
                replicate(&mut self.run_context(), now, &records, within);
                true
            }
            EngineEvent::StoreReached { trouble: error } => {
                on_store_status(&mut self.run_context(), now, error);
                false
            }
            EngineEvent::JournalReadable { format } => {
                self.status.set_readable_format(JournalFormat::readable_by(format));
                true
            }
            EngineEvent::StateInDoubt { what } => {
                self.status.set_doubt(&mut self.effects, now, what);
                true
            }
        }
    }

    /// Widens the next evaluation if verdicts may have changed.
    fn mark_affected(&mut self, has_changed: bool) {
        if has_changed {
            self.widen_scope(Scope::Affected);
        }
    }

    fn widen_scope(&mut self, scope: Scope) {
        self.dirty = self.dirty.max(scope);
    }

    /// Returns how often this engine has evaluated a scenario while in charge, as a measure of its work.
    pub fn scenario_evaluations(&self) -> u64 {
        self.scenario_evaluations
    }

    /// Returns the latest time at which [`EngineEvent::Tick`] is needed.
    pub fn next_wake(&self) -> Option<MonoTime> {
        self.wake
    }

    /// Returns what the last [`EngineEvent::StandbysCompared`] has said.
    #[doc(hidden)]
    pub fn unlike_standbys(&self) -> &std::collections::BTreeSet<crate::model::ScenarioName> {
        &self.status.unlike_standbys
    }

    /// Returns the durable state.
    pub fn ledger(&self) -> &Ledger {
        self.journal.ledger()
    }

    /// Returns the format of the next record. A cluster keeps to an earlier one until all members read the newest.
    #[doc(hidden)]
    pub fn journal_format(&self) -> JournalFormat {
        self.journal.format(&self.status)
    }

    /// Like [`EngineEvent::JournalReadable`], without an evaluation.
    #[doc(hidden)]
    pub fn set_readable_format(&mut self, format: JournalFormat) {
        self.status.set_readable_format(format);
    }

    /// Returns the newest format that every member can read.
    pub(crate) fn readable_format(&self) -> JournalFormat {
        self.status.readable_format()
    }

    /// Returns the current settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) fn earliest_wake(&self, now: MonoTime) -> Option<MonoTime> {
        let monitor_wakeups = self.monitor.wake_times(now).chain(self.leader_visibility.next_wakeup());
        let scenarios = self.decider.states().iter().filter_map(|state| state.wake);
        let wakeups = monitor_wakeups.chain(scenarios).chain(self.notifier.wakeups()).chain(self.runs.wakeups());
        wakeups.filter(|at| *at > now).min()
    }

    fn reload(&mut self, settings: Settings) {
        self.shared_limits = None;
        self.replace_settings(settings);
        self.apply_shared_limits();
    }

    /// Makes the settings follow the journal's list of shared servers.
    fn apply_shared_limits(&mut self) {
        let groups = sharing_groups(self.journal.ledger(), self.decider.units());
        if self.shared_limits.as_ref().map_or(groups.is_empty(), |applied| applied.groups == groups) {
            return;
        }
        let configured = self.shared_limits.take().map_or_else(|| Arc::clone(&self.settings), |old| old.configured);
        let mut settings = Settings::clone(&configured);
        apply_strictest(&mut settings, |service| groups.get(service).copied());
        self.replace_settings(settings);
        self.shared_limits = (!groups.is_empty()).then_some(SharedLimits { configured, groups });
    }

    fn replace_settings(&mut self, settings: Settings) {
        let old = std::mem::replace(&mut self.settings, Arc::new(settings));
        self.monitor.reconfigure(Arc::clone(&self.settings));
        self.dependencies = Dependencies::new(&self.settings, &self.monitor);
        self.notifier.reconfigure(&old, &self.settings);
        self.decider.reconfigure(Arc::clone(&self.settings), self.journal.ledger());
        self.runs.reconfigure();
        self.index_resources();
    }
}

/// The contexts that lend the engine's parts to the modules that work on them.
impl Engine {
    fn inputs(&self) -> Inputs<'_> {
        let Self { settings, monitor, journal, status, notifier, decider, .. } = self;
        Inputs { settings, monitor, ledger: journal.ledger(), times: journal.times(), status, notifier, decider }
    }

    fn decide_context(&mut self) -> DecideContext<'_> {
        let Self { settings, journal, status, notifier, effects, monitor, decider, .. } = self;
        DecideContext { settings, journal, status, notifier, effects, monitor, decider }
    }

    fn run_context(&mut self) -> RunContext<'_> {
        let Self { settings, journal, status, notifier, effects, monitor, decider, runs, .. } = self;
        RunContext { settings, journal, status, notifier, effects, monitor, decider, runs }
    }
}

impl Emitter for Engine {
    fn notify_context(&mut self) -> NotifyContext<'_> {
        let Self { settings, journal, status, notifier, effects, .. } = self;
        NotifyContext { settings, journal, status, notifier, effects }
    }
}
