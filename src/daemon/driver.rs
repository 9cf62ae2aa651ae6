//! Drives the engine: reads the clock, feeds it events and executes its effects in order.

use std::time::Instant;

use super::clock::Clock;
use super::delivery::notices::NoticeDispatcher;
use super::delivery::open_alerts::OpenAlerts;
use super::delivery::route::Route;
use super::drill_guard::Production;
use super::early_login::EarlyLogins;
use super::executor::{CallResult, Executor, is_mutating};
use super::pacing::Pacing;
use super::probes;
use super::readiness::move_checks::MoveChecks;
use super::shared_attempts::Attempts;
use super::systemd::Systemd;
use super::telemetry::history::HistoryRecorder;
use super::telemetry::journal_metrics;
use super::telemetry::recording::InputRecorder;
use super::telemetry::status::StatusPublisher;
use super::telemetry::vote_log::VoteLog;
use super::voting::ever_up::EverUp;
use super::voting::vote_publisher::VotePublisher;
use crate::metrics::Metrics;
use crate::readiness::PlannedRun;
use crate::store::etcd::Reply;
use crate::store::journal::JournalStore;
use kernel::engine::summaries::Summaries;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{
    Alert, AlertCause, AlertKey, CallOutcome, Importance, JournalEntry, JournalRecord, Notice, NoticeKind, Now,
    VantageId,
};
use kernel::report::protection::Protection;
use kernel::report::view::{ConfigView, StatusView};
use kernel::{Engine, EngineEffect, EngineEvent, Membership, OperatorCommand, StepDownReason};
use providers::scheduler::SchedulerEvent;
use providers::sdk::traits::{AddressedNotice, JournalError};

/// Above this many scenarios, the commands for the services of a region share their evaluations.
const MAX_SCENARIOS_UNQUEUED: usize = 500;

/// The adapters that execute the engine's effects and record its activity.
pub(crate) struct Adapters {
    pub(crate) journal: Box<dyn JournalStore>,
    pub(crate) executor: Executor,
    pub(crate) move_checks: MoveChecks,
    pub(crate) notices: NoticeDispatcher,
    pub(crate) alerts: OpenAlerts,
    pub(crate) attempts: Attempts,
    pub(crate) ever_up: EverUp,
    /// `None` if no other vantage polls this daemon.
    pub(crate) votes: Option<VotePublisher>,
    pub(crate) status: StatusPublisher,
    pub(crate) history: HistoryRecorder,
    pub(crate) recording: InputRecorder,
    pub(crate) metrics: Metrics,
    pub(crate) systemd: Systemd,
}

/// The engine with its clock and its adapters. Every change of the engine passes through here.
pub(crate) struct EngineDriver {
    engine: Engine,
    clock: Clock,
    adapters: Adapters,
    pacing: Pacing,
    vote_log: VoteLog,
    summaries: Summaries,
    early_logins: EarlyLogins,
    /// A requested leadership transfer, performed once all earlier effects are executed.
    requested_transfer: Option<(Option<VantageId>, StepDownReason)>,
}

impl EngineDriver {
    /// Starts the engine and executes its first effects.
    pub(crate) fn start(engine: Engine, clock: Clock, adapters: Adapters) -> Result<Self, JournalError> {
        let now = clock.now();
        let mut driver = Self {
            engine,
            clock,
            adapters,
            pacing: Pacing::new(Instant::now()),
            vote_log: VoteLog::default(),
            summaries: Summaries::default(),
            early_logins: EarlyLogins::default(),
            requested_transfer: None,
        };
        driver.restore_alerts();
        driver.publish_verified_backups();
        driver.adapters.recording.begin(now, &driver.engine);
        let effects = driver.engine.start(now, env!("CARGO_PKG_VERSION"));
        driver.adapters.recording.record_effects(&effects);
        driver.execute_effects(effects)?;
        driver.adapters.recording.commit(now, &driver.engine);
        Ok(driver)
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(crate) fn now(&self) -> Now {
        self.clock.now()
    }

    pub(crate) fn name(&self) -> &VantageId {
        &self.engine.settings().name
    }

    pub(crate) fn journal(&mut self) -> &mut dyn JournalStore {
        self.adapters.journal.as_mut()
    }

    pub(crate) fn notices(&self) -> &NoticeDispatcher {
        &self.adapters.notices
    }

    pub(crate) fn status(&self) -> &StatusPublisher {
        &self.adapters.status
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.adapters.metrics
    }

    pub(crate) fn systemd(&self) -> &Systemd {
        &self.adapters.systemd
    }

    pub(crate) fn feed_watchdog(&mut self) {
        self.adapters.systemd.feed();
    }

    /// Returns true if this daemon leaves decisions to another member.
    pub(crate) fn is_follower(&self) -> bool {
        matches!(self.engine.membership(), Membership::Follows { .. })
    }

    /// Returns true if this daemon is the elected leader of a cluster.
    pub(crate) fn is_elected(&self) -> bool {
        matches!(self.engine.membership(), Membership::Leads { .. })
    }

    /// Returns true if this daemon leads without its cluster.
    pub(crate) fn is_standalone(&self) -> bool {
        *self.engine.membership() == Membership::Apart
    }

    pub(crate) fn mutations_in_flight(&self) -> usize {
        self.adapters.executor.mutations_in_flight()
    }

    /// Takes the successor and the reason of a leadership transfer that the engine has requested.
    pub(crate) fn take_requested_transfer(&mut self) -> Option<(Option<VantageId>, StepDownReason)> {
        self.requested_transfer.take()
    }

    /// Returns the time at which the engine needs an [`EngineEvent::Tick`].
    pub(crate) fn next_tick(&self) -> Option<Instant> {
        let timer = self.engine.next_wake().map(|at| self.clock.instant(at));
        self.pacing.next_evaluation(timer, self.engine.is_pending())
    }

    /// Returns the time at which [`Self::publish_status`] is due.
    pub(crate) fn next_publication(&self) -> Option<Instant> {
        self.pacing.next_publication()
    }

    /// Handles a report of the probe runner. With `has_more`, it is evaluated together with the reports that follow.
    pub(crate) fn on_probe_report(&mut self, event: SchedulerEvent, has_more: bool) -> Result<(), JournalError> {
        for copy in self.adapters.attempts.copies_of(&event) {
            self.observe(copy, true)?;
        }
        self.observe(event, has_more)
    }

    fn observe(&mut self, mut event: SchedulerEvent, has_more: bool) -> Result<(), JournalError> {
        // The last attempt of a probe that a reload has removed would bring its metrics back.
        if matches!(&event, SchedulerEvent::Report(report) if self.engine.probe_index(&report.probe).is_none()) {
            return Ok(());
        }
        self.adapters.ever_up.review(&mut event, &self.engine.settings().probes);
        let now = self.now();
        let can_wait = match &event {
            SchedulerEvent::Report(report) => {
                if let Some(probe) = self.engine.settings().probes.get(report.index) {
                    let at = now.wall_of(self.clock.mono(report.started));
                    let elapsed = report.finished.saturating_duration_since(report.started);
                    self.adapters.history.record(&report.probe, at, probe.interval.get(), &report.observation, elapsed);
                }
                has_more || self.pacing.is_batching(Instant::now())
            }
            SchedulerEvent::Stalled { lasted } => {
                tracing::warn!(?lasted, "the event loop stood still");
                false
            }
        };
        self.enqueue_or_feed(now, probes::to_engine_event(event, &self.clock, self.metrics()), can_wait)
    }

    /// Handles the outcome of a call. With `has_more`, it is evaluated together with the outcomes that follow.
    pub(crate) fn on_call_result(
        &mut self,
        CallResult { call, outcome, blocker }: CallResult,
        has_more: bool,
        is_shutting_down: bool,
    ) -> Result<(), JournalError> {
        if !matches!(outcome, CallOutcome::Progress { .. }) {
            self.adapters.executor.acknowledge(call);
        }
        // During shutdown the daemon exits once no call is in flight, so nothing may be left for a later write.
        let can_wait = has_more || (!is_shutting_down && self.pacing.is_batching(Instant::now()));
        self.enqueue_or_feed(self.now(), EngineEvent::Outcome { call, outcome, blocker }, can_wait)
    }

    /// Handles the result of checking a planned move. Those of a region's services share their evaluations.
    pub(crate) fn on_move_checked(&mut self, result: EngineEvent) -> Result<(), JournalError> {
        self.enqueue_or_feed(self.now(), result, self.pacing.is_batching(Instant::now()))
    }

    /// Does the periodic work: checks the clock, refreshes the status and flushes the recorders.
    pub(crate) fn on_heartbeat(&mut self) -> Result<(), JournalError> {
        if let Some(stalled) = self.clock.detect_jump() {
            self.feed(stalled)?;
        }
        if self.pacing.is_refresh_due(self.engine.settings().probes.len(), Instant::now()) {
            self.publish_status();
        }
        if self.engine.is_pending() {
            // A new recording segment may start below, which requires that no input is pending.
            self.feed(EngineEvent::Tick)?;
        }
        let now = self.now();
        self.adapters.executor.reconcile_jobs(self.engine.ledger());
        self.adapters.executor.close_sessions(self.engine.ledger());
        self.log_in_early();
        self.adapters.history.tick(now.wall);
        self.adapters.recording.tick(now, &self.engine);
        Ok(())
    }

    /// Queues the event in the engine if it can wait for the next evaluation, and otherwise feeds it.
    fn enqueue_or_feed(&mut self, now: Now, event: EngineEvent, can_wait: bool) -> Result<(), JournalError> {
        if !can_wait {
            return self.feed(event);
        }
        let scope = VoteLog::scope_of(&event);
        self.adapters.votes.iter_mut().for_each(|votes| votes.note_event(&event));
        self.adapters.recording.record_queued(now, &event, &self.engine);
        self.engine.defer(now, event);
        self.vote_log.log_changes(scope, &self.engine, now);
        Ok(())
    }

    /// Feeds an event to the engine and executes the resulting effects.
    pub(crate) fn feed(&mut self, event: EngineEvent) -> Result<(), JournalError> {
        self.request(event).map(drop)
    }

    /// Like [`Self::feed`], and returns the engine's reply to a command.
    pub(crate) fn request(&mut self, event: EngineEvent) -> Result<Option<Reply>, JournalError> {
        let event = self.queue_if_busy(event);
        let is_queued = matches!(event, EngineEvent::QueuedOperatorCommand { .. });
        let (now, scope) = (self.now(), VoteLog::scope_of(&event));
        self.adapters.votes.iter_mut().for_each(|votes| votes.note_event(&event));
        self.adapters.recording.record_input(now, &event, &self.engine);
        let may_change_backups = match &event {
            EngineEvent::Replicated { records, .. } => records.iter().any(judges_drill),
            event => matches!(event, EngineEvent::Reload(_)),
        };
        let started = Instant::now();
        let effects = self.engine.process(now, event);
        if may_change_backups {
            self.publish_verified_backups();
        }
        if !is_queued {
            self.pacing.record_evaluation(started, Instant::now());
        }
        self.adapters.recording.record_effects(&effects);
        self.vote_log.log_changes(scope, &self.engine, now);
        if !is_queued {
            self.adapters.votes.iter_mut().for_each(|votes| votes.publish(now, &self.engine));
        }
        let reply = if effects.is_empty() { None } else { self.execute_effects(effects)? };
        self.adapters.recording.commit(now, &self.engine);
        Ok(reply)
    }

    /// `--region` sends one command for each service. An evaluation after each would visit all the others.
    fn queue_if_busy(&self, event: EngineEvent) -> EngineEvent {
        let is_busy = || {
            self.engine.settings().scenarios.len() > MAX_SCENARIOS_UNQUEUED && self.pacing.is_batching(Instant::now())
        };
        match event {
            EngineEvent::OperatorCommand { by, role, command } if is_per_service(&command) && is_busy() => {
                EngineEvent::QueuedOperatorCommand { by, role, command }
            }
            event => event,
        }
    }

    /// Makes the engine a follower and resets it from the journal, because a decision that is not durable was never
    /// made.
    pub(crate) fn reset_as_follower(&mut self, reason: &StepDownReason) -> Result<(), JournalError> {
        let records = self.adapters.journal.replay()?;
        let ledger = Ledger::from_records(&records).map_err(|error| JournalError::Corrupt {
            path: "this member's copy of the journal".to_owned(),
            seq: error.seq,
            reason: error.to_string(),
        })?;
        let now = self.now();
        let effects = self.engine.resign(now, ledger, reason);
        self.publish_verified_backups();
        self.adapters.recording.restart_segment(now, &self.engine);
        self.execute_effects(effects).map(drop)
    }

    /// Executes effects in order. Records are on disk before any external change (S2). All records of one evaluation go
    /// into one write, whether for one verdict or for the runs of a thousand services. Read-only effects (a probe, an
    /// observation) do not wait for the disk. A notice is stored with its record, so that a crash loses both or neither
    /// and the notice needs no extra write.
    fn execute_effects(&mut self, effects: Vec<EngineEffect>) -> Result<Option<Reply>, JournalError> {
        let (mut records, mut notices, mut mutations, mut reply) = (Vec::new(), Vec::new(), Vec::new(), None);
        let mut requested = Vec::new();
        let is_significant =
            effects.iter().any(|effect| !matches!(effect, EngineEffect::Pace { .. } | EngineEffect::ProbeNow(_)));
        for effect in effects {
            #[deny(clippy::wildcard_enum_match_arm, reason = "a new effect must be executed")]
            match effect {
                EngineEffect::Journal(more) => records.extend(more),
                EngineEffect::Notify(notice) => {
                    let (settings, ledger) = (self.engine.settings(), self.engine.ledger());
                    for notice in self.summaries.filter(settings, ledger, self.clock.now(), notice) {
                        self.address(notice, &mut notices);
                    }
                }
                EngineEffect::ProbeNow(probe) => requested.push(probe),
                EngineEffect::Call(call) if is_mutating(call.phase) => mutations.push(*call),
                EngineEffect::Call(call) => self.adapters.executor.start(*call),
                EngineEffect::Cancel(call) => self.adapters.executor.cancel(call),
                EngineEffect::Pace { probe, fast } => self.adapters.attempts.set_pace(&probe, fast),
                EngineEffect::HandOver { to, why: reason } => self.requested_transfer = Some((to, reason)),
                EngineEffect::CheckMove { service, command } => {
                    self.adapters.move_checks.start(service, PlannedRun::all_of(&command, &self.engine, self.now()));
                }
                EngineEffect::Reply(answer) => reply = Some(answer),
                _ => {}
            }
        }
        self.adapters.attempts.probe_now(&requested);
        self.commit(&records, &notices)?;
        if !records.is_empty() {
            self.adapters.executor.reconcile_jobs(self.engine.ledger());
            self.adapters.executor.close_sessions(self.engine.ledger());
        }
        if records.iter().any(|record| matches!(record.entry, JournalEntry::IncidentOpened { .. })) {
            self.log_in_early();
        }
        if records.iter().any(judges_drill) {
            self.publish_verified_backups();
        }
        for call in mutations {
            let production = Production::for_call(&self.engine, &call);
            self.adapters.executor.start_beside(call, production);
        }
        if self.pacing.record_change(is_significant, Instant::now()) {
            self.publish_status();
        }
        Ok(reply)
    }

    fn log_in_early(&mut self) {
        for login in self.early_logins.take_due(self.engine.settings(), self.engine.ledger()) {
            self.adapters.executor.log_in(login);
        }
    }

    /// Writes records and notices in one transaction.
    fn commit(&mut self, records: &[JournalRecord], notices: &[AddressedNotice]) -> Result<(), JournalError> {
        if records.is_empty() && notices.is_empty() {
            return Ok(());
        }
        let Adapters { journal, notices: dispatcher, metrics, .. } = &mut self.adapters;
        let started = Instant::now();
        // Block the loop: nothing that follows may start before the records are on disk.
        tokio::task::block_in_place(|| journal.append_and_tell(records, notices, dispatcher.outbox()))?;
        metrics.journal_append(started.elapsed());
        dispatcher.wake_workers(notices);
        records.iter().for_each(|record| journal_metrics::observe(metrics, self.engine.ledger(), record));
        Ok(())
    }

    /// Tells the metrics and the steps that delete old backups which ones have passed a drill.
    fn publish_verified_backups(&self) {
        let (ledger, mut kept) = (self.engine.ledger(), Vec::new());
        for (plan, taken) in ledger.verified_backups() {
            let taken = self.engine.settings().plan(plan).map(|_| *taken);
            self.adapters.metrics.set_verified_backup(plan, taken);
            kept.extend(taken.map(|taken| (taken, ledger.verified_file(plan).cloned())));
        }
        self.adapters.executor.clients().set_verified_backups(kept);
        self.adapters.metrics.set_backups(&self.engine.backups(self.clock.now()));
    }

    fn address(&mut self, notice: Notice, queue: &mut Vec<AddressedNotice>) {
        self.adapters.alerts.send(&self.engine, self.clock.now(), &self.adapters.notices, notice, queue);
    }

    /// Sends a notice that has no journal record.
    pub(crate) fn send_notice(&mut self, notice: Notice) -> Result<(), JournalError> {
        let mut notices = Vec::new();
        self.address(notice, &mut notices);
        self.commit(&[], &notices)
    }

    /// Sends a notice that every member of a cluster comes to, unless another member leads.
    pub(crate) fn send_as_leader(&mut self, notice: Notice) -> Result<(), JournalError> {
        if !self.is_follower() {
            return self.send_notice(notice);
        }
        tracing::debug!("{}", notice.subject);
        self.adapters.alerts.inherit_notice(&self.engine, self.clock.now(), notice);
        Ok(())
    }

    /// Pages about an event of the daemon itself.
    pub(crate) fn page(&mut self, subject: String) -> Result<(), JournalError> {
        self.send_notice(Notice::for_daemon(self.now().wall, NoticeKind::Daemon, Importance::Page, subject))
    }

    /// Pages about a lasting condition of the daemon itself. The engine or [`Self::observe_alerts`] ends the alert.
    pub(crate) fn raise(&mut self, key: impl Into<AlertKey>, subject: String) -> Result<(), JournalError> {
        let notice = Notice::for_daemon(self.now().wall, NoticeKind::Daemon, Importance::Page, subject);
        self.send_notice(notice.with_alert(Alert::firing(key)))
    }

    /// See [`OpenAlerts::observe`].
    pub(crate) fn observe_alerts(&mut self, cause: AlertCause, lasts: impl FnMut(&AlertKey) -> bool) {
        self.adapters.alerts.observe(self.clock.now(), cause, lasts);
    }

    /// See [`OpenAlerts::inherit`].
    pub(crate) fn inherit_alert(&mut self, cause: AlertCause) {
        self.adapters.alerts.inherit(&self.engine, self.clock.now(), &cause.into());
    }

    /// Sends the summaries that are due.
    pub(crate) fn send_summaries(&mut self) -> Result<(), JournalError> {
        let due = self.summaries.take_due(self.engine.settings(), self.engine.ledger(), self.clock.now());
        due.into_iter().try_for_each(|notice| self.send_as_leader(notice))
    }

    /// Resolves the alerts that have ended, and sends the open ones that a receiver lacks.
    pub(crate) fn reconcile_alerts(&mut self) -> Result<(), JournalError> {
        let notices = self.adapters.alerts.reconcile(&self.engine, self.clock.now(), &self.adapters.notices);
        self.commit(&[], &notices)
    }

    fn restore_alerts(&mut self) {
        self.adapters.metrics.follow_receivers(self.adapters.notices.routes().iter().map(|route| route.name.as_str()));
        self.adapters.notices.rank_severities(self.engine.settings());
        self.adapters.alerts.restore(&self.engine, self.clock.now(), &self.adapters.notices);
        // This process has loaded its configuration.
        self.observe_alerts(AlertCause::ConfigRejected, |_| false);
    }

    pub(crate) fn replace_routes(&mut self, routes: Vec<Route>) {
        self.adapters.notices.reconfigure(routes);
        self.restore_alerts();
    }

    /// Shows in the status how the files differ from the configuration in use.
    pub(crate) fn set_config_view(&mut self, view: &ConfigView) {
        self.adapters.status.config = (*view != ConfigView::default()).then(|| view.clone());
        self.publish_status();
    }

    /// True if a page has said already why this service is unprotected.
    pub(crate) fn has_paged(&self, protection: &Protection) -> bool {
        self.summaries.has_paged(self.engine.settings(), self.engine.ledger(), protection)
    }

    /// Builds a current status view without publishing it.
    pub(crate) fn status_view(&self) -> StatusView {
        self.adapters.status.build_view(&self.engine, self.now())
    }

    pub(crate) fn publish_status(&mut self) {
        let started = Instant::now();
        self.publish_tokens();
        let view = self.status_view();
        self.adapters.status.publish(view);
        self.pacing.record_publication(started, Instant::now());
        self.adapters.systemd.status(&self.adapters.status.summary());
    }

    pub(crate) fn publish_tokens(&self) {
        self.adapters.status.publish_tokens(self.engine.ledger());
    }

    /// Flushes the recorders at shutdown. `effects_executed` is false after a failed journal write.
    pub(crate) fn finish_recording(&mut self, effects_executed: bool) {
        self.adapters.history.finish(self.clock.now().wall);
        self.adapters.recording.finish(&self.engine, effects_executed);
    }
}

fn judges_drill(record: &JournalRecord) -> bool {
    matches!(record.entry, JournalEntry::DrillJudged { .. })
}

/// Returns true for the commands that a client sends once for each service of a region.
fn is_per_service(command: &OperatorCommand) -> bool {
    use OperatorCommand::{Approve, Deny, Execute, Failback, Failover, Reprotect, Switchover};
    matches!(
        command,
        Approve { .. }
            | Deny { .. }
            | Execute { .. }
            | Failback { .. }
            | Failover { .. }
            | Reprotect { .. }
            | Switchover { service: Some(_), .. }
    )
}
