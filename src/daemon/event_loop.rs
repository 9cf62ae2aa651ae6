//! The event loop: receives an event, reads the clock, runs the engine and executes its effects in order.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;

use super::clock::Clock;
use super::cluster::membership::{ClusterInputs, ClusterState};
use super::delivery::audit_anchors::AnchorSchedule;
use super::delivery::fatal_alert::FatalAlert;
use super::delivery::notices::NoticeDispatcher;
use super::executor::{CallResult, Executor, is_mutating};
use super::handle::Request;
use super::reload;
use super::reload::Reloader;
use super::signals::{SignalAction, Signals};
use super::systemd::Systemd;
use super::tasks::readiness::ReadinessMonitor;
use super::telemetry::history::HistoryRecorder;
use super::telemetry::recording::InputRecorder;
use super::telemetry::vote_log::VoteLog;
use super::voting::cert_renewal::{CertificateWatcher, RenewalRequest};
use super::voting::vote_publisher::VoteRequest;
use super::voting::witness_poller::WitnessPoller;
use crate::api::health::Heartbeat;
use crate::metrics::Metrics;
use crate::readiness::ReadinessConfig;
use crate::store::etcd::StoreEvent;
use crate::vantage::poll;
use kernel::model::access::Role;
use kernel::model::{Importance, Notice, NoticeKind, Record, WallTime};
use kernel::report::protection::Announcer;
use kernel::report::view::StatusView;
use kernel::{Answer, Command, Effect, Engine, Event, Refusal};
use providers::sdk::prober::runner::{Pace, RunnerEvent, RunnerHandle};
use providers::sdk::traits::{AddressedNotice, Journal, JournalError};

/// Maximum interval between heartbeats of the event loop.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The status is republished for values that change without a decision (latencies, lags). The interval is one second
/// per this many probes.
const PROBES_PER_REFRESH_SECOND: usize = 1_000;
/// Upper bound on that refresh interval, in seconds.
const MAX_REFRESH_SECS: usize = 5;
/// Minimum interval between publications for changes that affect only probing. Building the view of a thousand probes
/// takes a millisecond, and an outage changes the pace of all of them.
const MIN_PUBLISH_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of probe reports or call outcomes processed before other events get a turn.
const MAX_BATCH_SIZE: usize = 256;
/// Evaluations are nearly instant, except when a thousand services fail at once. Inputs are then batched for this
/// multiple of the last evaluation time, capped at [`MIN_PUBLISH_INTERVAL`]. The cap rises up to fourfold if evaluation
/// would otherwise take more than a fifth of the time.
const BATCH_WINDOW_FACTOR: u32 = 9;
/// Publishing the status takes at most one part in this many of the loop's time. With a thousand services running
/// plans, no reader needs it more than once a second.
const PUBLISH_COST_FACTOR: u32 = 25;
/// Evaluations shorter than this are not batched.
const BATCHING_THRESHOLD: Duration = Duration::from_micros(500);

/// The event sources of the event loop.
pub(crate) struct Inputs {
    pub(crate) call_results: mpsc::UnboundedReceiver<CallResult>,
    pub(crate) reports: mpsc::Receiver<RunnerEvent>,
    pub(crate) votes: mpsc::Receiver<poll::PollResult>,
    pub(crate) requests: mpsc::Receiver<Request>,
    pub(crate) readiness: mpsc::Receiver<Notice>,
    pub(crate) signals: Signals,
    pub(crate) renewals: mpsc::Receiver<RenewalRequest>,
    pub(crate) members: ClusterInputs,
}

/// The event loop and the components that it drives.
pub(crate) struct EventLoop {
    pub(crate) engine: Engine,
    pub(crate) clock: Clock,
    pub(crate) journal: Box<dyn Journal>,
    pub(crate) executor: Executor,
    pub(crate) notices: NoticeDispatcher,
    pub(crate) runner: RunnerHandle,
    pub(crate) metrics: Metrics,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) status: watch::Sender<Arc<StatusView>>,
    pub(crate) tokens: watch::Sender<Vec<kernel::model::token::Token>>,
    pub(crate) systemd: Systemd,
    pub(crate) reloader: Reloader,
    pub(crate) witnesses: WitnessPoller,
    pub(crate) renewals: CertificateWatcher,
    pub(crate) vote_log: VoteLog,
    pub(crate) open_alerts: super::delivery::open_alerts::OpenAlerts,
    pub(crate) protection: Announcer,
    pub(crate) history: HistoryRecorder,
    pub(crate) readiness: ReadinessMonitor,
    pub(crate) recording: InputRecorder,
    pub(crate) anchors: AnchorSchedule,
    /// `None` if this daemon is not part of a cluster.
    pub(crate) members: Option<ClusterState>,
    pub(crate) shutdown_grace: Duration,
    pub(crate) last_published: Instant,
    /// True if the status changed since it was last published.
    pub(crate) status_dirty: bool,
    /// Time taken to build the last status view.
    pub(crate) view_build_time: Duration,
    /// Probe reports are batched until this time.
    pub(crate) batch_until: Instant,
    /// True if batched events may have changed votes that are not yet published to other vantages.
    pub(crate) votes_dirty: bool,
    pub(crate) shutdown_deadline: Option<Instant>,
}

enum LoopEvent {
    CallResult(CallResult),
    Report(RunnerEvent),
    Votes(poll::PollResult),
    Request(Request),
    Readiness(Notice),
    Store(StoreEvent),
    VoteRequest(VoteRequest),
    SignalAction(SignalAction),
    Renewal(RenewalRequest),
    Heartbeat,
    Wake,
    Publish,
}

/// Records and notices to be written in one transaction.
#[derive(Default)]
struct WriteBatch {
    records: Vec<Record>,
    notices: Vec<AddressedNotice>,
}

type Reply = Result<Answer, Refusal>;

impl EventLoop {
    /// Runs until shutdown is requested or the journal cannot be written.
    pub(crate) async fn run(&mut self, mut inputs: Inputs) -> Result<(), JournalError> {
        let mut ticker = tokio::time::interval(
            HEARTBEAT_INTERVAL.min(self.systemd.watchdog_interval().unwrap_or(HEARTBEAT_INTERVAL)),
        );
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            inputs.signals.watch_config(&self.reloader.options.file, self.reloader.reload_on_change);
            let batch_end = self.engine.is_pending().then_some(self.batch_until);
            // Under load, timers that fire during the batch window are evaluated together.
            let due = self.engine.next_wake().map(|at| self.clock.instant(at).max(self.batch_until));
            let wake = due.into_iter().chain(batch_end).min();
            let idle = Instant::now() + Duration::from_secs(3600);
            let event = tokio::select! {
                biased;
                Some(call_result) = inputs.call_results.recv() => LoopEvent::CallResult(call_result),
                action = inputs.signals.next() => LoopEvent::SignalAction(action),
                _ = ticker.tick() => LoopEvent::Heartbeat,
                () = tokio::time::sleep_until(wake.unwrap_or(idle).into()) => LoopEvent::Wake,
                () = tokio::time::sleep_until((self.last_published + MIN_PUBLISH_INTERVAL.max(self.view_build_time * PUBLISH_COST_FACTOR)).into()), if self.status_dirty => LoopEvent::Publish,
                Some(event) = inputs.members.store.recv() => LoopEvent::Store(event),
                Some(votes) = inputs.votes.recv() => LoopEvent::Votes(votes),
                Some(vote_request) = inputs.members.vote_requests.recv() => LoopEvent::VoteRequest(vote_request),
                Some(request) = inputs.requests.recv() => LoopEvent::Request(request),
                Some(notice) = inputs.readiness.recv() => LoopEvent::Readiness(notice),
                Some(renewal) = inputs.renewals.recv() => LoopEvent::Renewal(renewal),
                Some(report) = inputs.reports.recv() => LoopEvent::Report(report),
            };
            self.heartbeat.beat();
            let result = match event {
                LoopEvent::Report(first) => self.on_probe_reports(first, &mut inputs.reports),
                LoopEvent::CallResult(first) => self.on_call_results(first, &mut inputs.call_results),
                LoopEvent::SignalAction(action) => self.on_signal(action).await,
                other => self.dispatch(other),
            };
            // A command may have requested a leadership transfer.
            result.and_then(|()| self.transfer_if_requested()).or_else(|error| self.recover_from_write_error(error))?;
            if self.should_exit() {
                return Ok(());
            }
        }
    }

    fn should_exit(&self) -> bool {
        self.shutdown_deadline
            .is_some_and(|deadline| self.executor.mutations_in_flight() == 0 || Instant::now() >= deadline)
    }

    fn dispatch(&mut self, event: LoopEvent) -> Result<(), JournalError> {
        match event {
            LoopEvent::Votes(poll_result) => {
                let ballot_event = self.witnesses.on_poll_result(poll_result, &self.clock, self.engine.settings());
                if let Some(event) = ballot_event {
                    self.feed(event)?;
                }
            }
            LoopEvent::Request(request) => self.on_request(request)?,
            LoopEvent::Store(event) => self.on_store_event(event)?,
            // The requester may have disconnected.
            LoopEvent::VoteRequest(vote_request) => drop(vote_request.send(self.engine.own_votes(self.clock.now()))),
            // Every member checks readiness, but only the leader notifies.
            LoopEvent::Readiness(notice) if self.is_follower() => tracing::debug!("{}", notice.subject),
            LoopEvent::Readiness(notice) => {
                let notices = vec![self.notices.address(notice)];
                self.commit(&mut WriteBatch { records: Vec::new(), notices })?;
            }
            LoopEvent::Wake => {
                self.feed(Event::Tick)?;
            }
            LoopEvent::Heartbeat => self.on_heartbeat()?,
            LoopEvent::Publish => self.publish_status(),
            LoopEvent::Renewal(renewal) => self.renew_certificates(renewal),
            LoopEvent::Report(_) | LoopEvent::CallResult(_) | LoopEvent::SignalAction(_) => {}
        }
        Ok(())
    }

    fn on_heartbeat(&mut self) -> Result<(), JournalError> {
        self.systemd.feed();
        // The outbox also writes to the store, and the file may have been removed.
        self.journal.sound()?;
        self.check_lease()?;
        self.check_peers()?;
        if let Some(by) = self.clock.detect_jump() {
            tracing::warn!(?by, "the wall clock jumped");
            self.feed(Event::Stalled { by })?;
        }
        let refresh_secs = (self.engine.settings().probes.len() / PROBES_PER_REFRESH_SECOND).clamp(1, MAX_REFRESH_SECS);
        if self.last_published.elapsed() >= Duration::from_secs(refresh_secs as u64) {
            self.publish_status();
        }
        if self.engine.is_pending() {
            // A new recording segment may start below, which requires that no input is pending.
            self.feed(Event::Tick)?;
        }
        let now = self.clock.now();
        self.history.tick(now.wall);
        self.recording.tick(now, &self.engine);
        if self.anchors.is_due() {
            self.send_anchor()?;
        }
        let mut notices = self.open_alerts.take_resolutions();
        let status = Arc::clone(&self.status.borrow());
        let changes = self.protection.update(now, &status.protection, self.readiness.importance());
        notices.extend(changes.into_iter().map(|notice| self.notices.address(notice)));
        if !self.is_follower() {
            self.commit(&mut WriteBatch { records: Vec::new(), notices })?;
        }
        self.notify_config_drift(now.wall)
    }

    /// Pages if another member's configuration has drifted. Only the leader does this.
    fn notify_config_drift(&mut self, at: WallTime) -> Result<(), JournalError> {
        if self.is_follower() {
            return Ok(());
        }
        let local_name = &self.engine.settings().name;
        let Some(notice) = self.members.as_mut().and_then(|members| members.drift_notice(local_name, at)) else {
            return Ok(());
        };
        self.send_notice(notice)
    }

    /// Sends a notice that has no journal record.
    pub(crate) fn send_notice(&mut self, notice: Notice) -> Result<(), JournalError> {
        let notices = vec![self.notices.address(notice)];
        self.commit(&mut WriteBatch { records: Vec::new(), notices })
    }

    /// Sends a journal anchor if the journal has grown since the last one.
    pub(crate) fn send_anchor(&mut self) -> Result<(), JournalError> {
        if self.is_follower() {
            return Ok(());
        }
        let (name, at) = (self.engine.settings().name.to_string(), self.clock.now().wall);
        let Some(notice) = self.anchors.next_notice(self.journal.newest(), &name, at) else { return Ok(()) };
        let notices = vec![self.notices.address(notice)];
        self.commit(&mut WriteBatch { records: Vec::new(), notices })
    }

    fn on_probe_reports(
        &mut self,
        first: RunnerEvent,
        queue: &mut mpsc::Receiver<RunnerEvent>,
    ) -> Result<(), JournalError> {
        let mut next = Some(first);
        for _ in 0..MAX_BATCH_SIZE {
            let Some(report) = next else { break };
            next = queue.try_recv().ok();
            self.on_probe_report(report, next.is_some())?;
        }
        next.map_or(Ok(()), |last| self.on_probe_report(last, false))
    }

    /// Feeds a batch of call outcomes, possibly from many runs, to the engine.
    fn on_call_results(
        &mut self,
        first: CallResult,
        queue: &mut mpsc::UnboundedReceiver<CallResult>,
    ) -> Result<(), JournalError> {
        let mut next = Some(first);
        for count in 1..=MAX_BATCH_SIZE {
            let Some(CallResult { call, outcome }) = next else { break };
            next = if count < MAX_BATCH_SIZE { queue.try_recv().ok() } else { None };
            if !matches!(outcome, kernel::model::CallOutcome::Progress { .. }) {
                self.executor.acknowledge(call);
            }
            let event = Event::Outcome { call, outcome };
            match next {
                // During shutdown the daemon exits once no call is in flight, so nothing may be left for a later write.
                None if self.shutdown_deadline.is_some() || Instant::now() >= self.batch_until => {
                    self.feed(event).map(drop)?
                }
                _ => self.enqueue(event),
            }
        }
        Ok(())
    }

    /// If `has_more` is true, more reports are queued and are evaluated together with this one.
    fn on_probe_report(&mut self, event: RunnerEvent, has_more: bool) -> Result<(), JournalError> {
        match event {
            RunnerEvent::Report(report) => {
                let elapsed = report.finished.saturating_duration_since(report.started);
                self.metrics.probe_attempt(&report.probe, &report.observation, elapsed);
                let started = self.clock.mono(report.started);
                if let Some(probe) = self.engine.settings().probes.get(report.index) {
                    let at = self.clock.now().wall_of(started);
                    self.history.record(&report.probe, at, probe.interval.get(), &report.observation, elapsed);
                }
                let event = Event::Observed { probe: report.probe, started, observation: report.observation };
                if has_more || Instant::now() < self.batch_until {
                    self.enqueue(event);
                } else {
                    self.feed(event)?;
                }
            }
            RunnerEvent::Stalled { lasted } => {
                self.metrics.loop_stalled();
                tracing::warn!(?lasted, "we stood still");
                self.feed(Event::Stalled { by: lasted })?;
            }
        }
        Ok(())
    }

    fn on_request(&mut self, request: Request) -> Result<(), JournalError> {
        let now = self.clock.now();
        // Send errors are ignored, because the requester may have disconnected.
        match request {
            Request::Status(reply) => drop(reply.send(self.status_view())),
            Request::Incidents(page, reply) => drop(reply.send(self.engine.page_of_incidents(&page))),
            Request::Incident(id, reply) => drop(reply.send(self.engine.incident(&id))),
            Request::Runs(page, reply) => drop(reply.send(self.engine.page_of_runs(now, &page))),
            Request::Run(id, reply) => drop(reply.send(self.engine.run(now, &id))),
            Request::Notices(reply) => drop(reply.send(self.notices.undelivered())),
            Request::Evidence(reply) => drop(reply.send(self.engine.plan_evidence(now))),
            Request::Scorecard(page, reply) => drop(reply.send(self.engine.scorecard(&page))),
            Request::ReportContext(id, reply) => drop(reply.send(self.engine.report_data(&id).map(Box::new))),
            Request::Command { by, role, command: Command::LeadWithoutCluster, reply } => {
                self.lead_standalone(by, role, reply)?
            }
            Request::Command { by, role, command, reply } => {
                let Some((by, command, reply)) = self.forward_to_leader((by, role), command, reply) else {
                    return Ok(());
                };
                if let Some(answer) = self.submit_command(by, role, command)? {
                    self.publish_tokens();
                    drop(reply.send(answer));
                }
            }
            Request::Refused { by, what } => self.audit_denied(by, what)?,
        }
        Ok(())
    }

    async fn on_signal(&mut self, action: SignalAction) -> Result<(), JournalError> {
        match action {
            SignalAction::Reload => self.reload().await,
            SignalAction::Failover => match self.engine.settings().manual_scenario.clone() {
                Some(scenario) => {
                    self.submit_signal_command("SIGUSR1", Command::Failover { scenario, allow_data_loss: None })
                }
                None => {
                    tracing::error!("SIGUSR1: daemon.manual_scenario is not set, so there is nothing to carry out");
                    let what = "failover: daemon.manual_scenario is not set".to_owned();
                    self.audit_denied("signal SIGUSR1".into(), what)
                }
            },
            SignalAction::TogglePause => {
                let paused = self.engine.ledger().paused.is_some();
                self.submit_signal_command("SIGUSR2", if paused { Command::Resume } else { Command::Pause })
            }
            SignalAction::Shutdown => self.begin_shutdown(),
        }
    }

    fn submit_signal_command(&mut self, signal: &str, command: Command) -> Result<(), JournalError> {
        // The API counts its own commands, so only signals are counted here.
        let name = command.name();
        let (reply_tx, reply_rx) = tokio::sync::oneshot::channel();
        let Some((by, command, _)) =
            self.forward_to_leader((format!("signal {signal}"), Role::Approver), command, reply_tx)
        else {
            let (signal, metrics) = (signal.to_owned(), self.metrics.clone());
            tokio::spawn(async move {
                if let Ok(reply) = reply_rx.await {
                    log_signal_reply(&signal, name, &reply, &metrics);
                }
            });
            return Ok(());
        };
        if let Some(reply) = self.feed(Event::Command { by, role: Role::Approver, command })? {
            log_signal_reply(signal, name, &reply, &self.metrics);
        }
        Ok(())
    }

    fn begin_shutdown(&mut self) -> Result<(), JournalError> {
        if self.shutdown_deadline.is_some() {
            tracing::warn!("asked to end twice: not waiting any longer");
            self.shutdown_deadline = Some(Instant::now());
            return Ok(());
        }
        let in_flight = self.executor.mutations_in_flight();
        tracing::info!(calls = in_flight, "ending; a run that is active goes on after the next start");
        self.systemd.stopping("ending");
        self.systemd.extend_timeout(self.shutdown_grace);
        self.shutdown_deadline = Some(Instant::now() + self.shutdown_grace);
        self.feed(Event::Ending)?;
        Ok(())
    }

    async fn reload(&mut self) -> Result<(), JournalError> {
        self.systemd.reloading();
        let validated = self.reloader.load().await.and_then(|loaded| {
            // A full disk or a failed template leaves an empty file, which is valid on its own.
            let drops_all_scenarios =
                loaded.settings.scenarios.is_empty() && !self.engine.settings().scenarios.is_empty();
            let fingerprint = super::config_changes::ConfigFingerprint::new(&loaded);
            let in_outage = self.engine.ledger().open_incidents().next().is_some();
            if let Some(file) =
                self.reloader.active_config.truncated_file(&fingerprint).filter(|_| in_outage && !drops_all_scenarios)
            {
                let fix = "if it is meant, add a comment at its end";
                return Err(format!("{} looks cut off, and an incident is open; {fix}", file.display()));
            }
            match drops_all_scenarios {
                true => {
                    Err("it has no scenario any more: nothing would be watched for; restart failoverd if it is meant"
                        .into())
                }
                false => Ok((loaded, fingerprint)),
            }
        });
        match validated {
            Ok((loaded, fingerprint)) => {
                let changes = self.reloader.active_config.describe_changes(&fingerprint);
                self.reloader.active_config = fingerprint;
                self.reloader.reload_on_change = loaded.file.daemon.reload_on_change;
                self.reloader.last_rejection = None;
                let vantages_reloaded = self.reload_vantages(&loaded);
                self.metrics.config_reload(vantages_reloaded);
                self.readiness.reconfigure(ReadinessConfig::from_config(&loaded));
                self.anchors.reconfigure(loaded.file.audit.clone());
                if let Some(members) = &self.members {
                    members.cluster.set_config_hashes(super::cluster::config_drift::section_hashes(&loaded.settings));
                }
                let settings = self.reloader.apply(&loaded, &self.runner, &mut self.notices, &self.metrics);
                self.feed(Event::Reload(Box::new(settings)))?;
                loaded.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
                self.warm_clients();
                let caveat =
                    if vantages_reloaded { "" } else { ", but for the certificates, of which the former ones hold" };
                tracing::info!(hash = %loaded.hash, "configuration reloaded{caveat}; what is running keeps its plan: {changes}");
            }
            Err(error) => {
                self.metrics.config_reload(false);
                tracing::error!("the configuration was not reloaded, the old one holds:\n{error}");
                self.page_rejected_config(error)?;
            }
        }
        self.systemd.ready(&self.summary());
        Ok(())
    }

    /// Pages about a rejected configuration, once per reason. The operator may believe that it is active, and the next
    /// start will read it. The reason stays in the log, because it quotes the file.
    fn page_rejected_config(&mut self, reason: String) -> Result<(), JournalError> {
        if self.reloader.last_rejection.replace(reason) == self.reloader.last_rejection {
            return Ok(());
        }
        let name = &self.engine.settings().name;
        let subject = format!(
            "{name} refused its new configuration and keeps the old one. Correct it before the next restart: the log says why"
        );
        self.send_notice(Notice::for_daemon(self.clock.now().wall, NoticeKind::Daemon, Importance::Page, subject))
    }

    /// Initializes the clients that a run will need.
    pub(crate) fn warm_clients(&self) {
        reload::warm_clients(self.engine.settings(), self.notices.routes(), &self.reloader.clients);
    }

    /// Queues an event in the engine, to be evaluated with the next one.
    fn enqueue(&mut self, event: Event) {
        let (now, scope) = (self.clock.now(), VoteLog::scope_of(&event));
        self.votes_dirty |= self.members.as_ref().is_some_and(|members| !members.cannot_change_votes(&event));
        self.recording.record_queued(now, &event, &self.engine);
        self.engine.ingest(now, event);
        self.vote_log.log_changes(scope, &self.engine, now);
    }

    /// Feeds an event to the engine and executes the resulting effects.
    pub(crate) fn feed(&mut self, event: Event) -> Result<Option<Reply>, JournalError> {
        let (now, scope) = (self.clock.now(), VoteLog::scope_of(&event));
        let votes_unchanged = !std::mem::take(&mut self.votes_dirty)
            && self.members.as_ref().is_none_or(|members| members.cannot_change_votes(&event));
        self.recording.record_input(now, &event, &self.engine);
        let started = Instant::now();
        let effects = self.engine.handle(now, event);
        let eval_time = started.elapsed();
        if eval_time > BATCHING_THRESHOLD {
            self.batch_until = started
                + eval_time
                + (eval_time * BATCH_WINDOW_FACTOR)
                    .min((eval_time * 4).clamp(MIN_PUBLISH_INTERVAL, MIN_PUBLISH_INTERVAL * 4));
        }
        self.recording.record_effects(&effects);
        self.vote_log.log_changes(scope, &self.engine, now);
        if let Some(members) = self.members.as_mut().filter(|_| !votes_unchanged) {
            members.publish_votes(now, &self.engine);
        }
        let reply = if effects.is_empty() { None } else { self.execute_effects(effects)? };
        self.recording.commit(now, &self.engine);
        Ok(reply)
    }

    /// Executes effects in order. Records are on disk before any external change (S2). All records of one evaluation go
    /// into one write, whether for one verdict or for the runs of a thousand services. Read-only effects (a probe, an
    /// observation) do not wait for the disk. A notice is stored with its record, so that a crash loses both or neither
    /// and the notice needs no extra write.
    pub(crate) fn execute_effects(&mut self, effects: Vec<Effect>) -> Result<Option<Reply>, JournalError> {
        let mut reply = None;
        let (mut batch, mut mutations) = (WriteBatch::default(), Vec::new());
        let is_significant = effects.iter().any(|effect| !matches!(effect, Effect::Pace { .. } | Effect::ProbeNow(_)));
        for effect in effects {
            match effect {
                Effect::Journal(records) => batch.records.extend(records),
                Effect::Notify(notice) => batch.notices.push(self.notices.address(notice)),
                Effect::ProbeNow(probe) => self.runner.probe_now(&probe),
                Effect::Call(call) if is_mutating(call.phase) => mutations.push(*call),
                Effect::Call(call) => self.executor.start(*call),
                Effect::Cancel(call) => self.executor.cancel(call),
                Effect::Pace { probe, fast } => {
                    self.runner.set_pace(&probe, if fast { Pace::Fast } else { Pace::Normal });
                }
                Effect::HandOver { to, why: reason } => {
                    if let Some(members) = &mut self.members {
                        members.pending_transfer = Some((to, reason));
                    }
                }
                Effect::Reply(answer) => reply = Some(answer),
            }
        }
        self.commit(&mut batch)?;
        mutations.into_iter().for_each(|call| self.executor.start(call));
        self.status_dirty = true;
        // Publish changes that an operator or a program waits for immediately, unless building the view is slow.
        let is_view_cheap = self.view_build_time <= BATCHING_THRESHOLD * 4;
        if (is_significant && is_view_cheap)
            || self.last_published.elapsed() >= MIN_PUBLISH_INTERVAL.max(self.view_build_time * PUBLISH_COST_FACTOR)
        {
            self.publish_status();
        }
        Ok(reply)
    }

    fn commit(&mut self, batch: &mut WriteBatch) -> Result<(), JournalError> {
        let WriteBatch { records, notices } = std::mem::take(batch);
        if !records.is_empty() || !notices.is_empty() {
            let started = Instant::now();
            let (journal, outbox) = (&mut self.journal, self.notices.outbox());
            // Block the loop: nothing that follows may start before the records are on disk.
            tokio::task::block_in_place(|| journal.append_and_tell(&records, &notices, outbox))?;
            self.metrics.journal_append(started.elapsed());
            self.notices.wake_workers(&notices);
            self.open_alerts.record_sent(&notices);
        }
        records.iter().for_each(|record| self.record_metrics(record));
        Ok(())
    }

    /// Builds the final page for a journal that cannot be written, after which no decisions are made.
    pub(crate) fn fatal_notice(&self, error: &JournalError) -> Notice {
        let run = self.engine.ledger().active_runs().next().map(|run| run.id.clone());
        FatalAlert::notice(self.engine.settings().name.as_str(), "stops", error, self.clock.now().wall, run)
    }
}

fn log_signal_reply(signal: &str, name: &'static str, reply: &Reply, metrics: &Metrics) {
    metrics.command(name, if reply.is_ok() { "done" } else { "refused" });
    match reply {
        Ok(answer) => tracing::warn!("{signal}: {}", answer.text),
        Err(refusal) => tracing::error!("{signal}: refused: {refusal}"),
    }
}
