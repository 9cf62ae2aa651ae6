//! The event loop: waits for the next event and passes it to the part that handles it.

use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::clock::sleep_until;
use super::cluster::member::ClusterMember;
use super::commands::Commands;
use super::delivery::audit_anchors::AnchorSchedule;
use super::delivery::fatal_alert::{FatalAlert, RECOVERED_AFTER};
use super::driver::EngineDriver;
use super::executor::CallResult;
use super::handle::{DaemonHandle, Request};
use super::readiness::announced::AnnouncedFile;
use super::readiness::monitor::ReadinessMonitor;
use super::readiness::unproved::UnprovedNotices;
use super::reload::loader::{Accepted, ConfigLoader};
use super::reload::reloader::Reloader;
use super::reload::reply::{ReloadSender, send_changes};
use super::reload::roles::RoleFollower;
use super::servers::health::heartbeat_timer;
use super::signals::{SignalAction, Signals};
use super::tasks::heartbeat::HeartbeatSender;
use super::voting::ballot_server::VoteRequest;
use super::voting::cert_renewal::RenewalRequest;
use super::voting::exchange::VoteExchange;
use crate::api::health::Heartbeat;
use crate::config::Loaded;
use crate::daemon::readiness::standby_reminder::StandbyReminder;
use crate::readiness::ReadinessConfig;
use crate::store::etcd::ClusterEvent;
use crate::vantage::poll::PollResult;
use kernel::model::{AlertCause, Importance, Notice};
use kernel::report::protection::Announcer;
use kernel::report::view::FileEdit;
use kernel::{EngineEvent, Refusal};
use providers::scheduler::SchedulerEvent;
use providers::sdk::traits::JournalError;

/// Maximum number of probe reports or call outcomes processed before other events get a turn.
const MAX_BATCH_SIZE: usize = 256;
/// Time that shutdown waits for pending notices.
const NOTICE_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The event sources of the event loop.
pub(crate) struct Inputs {
    pub(crate) call_results: mpsc::UnboundedReceiver<CallResult>,
    pub(crate) signals: Signals,
    pub(crate) store_events: mpsc::Receiver<ClusterEvent>,
    pub(crate) votes: mpsc::Receiver<PollResult>,
    pub(crate) vote_requests: mpsc::Receiver<VoteRequest>,
    pub(crate) requests: mpsc::Receiver<Request>,
    pub(crate) readiness: mpsc::Receiver<Notice>,
    pub(crate) checked_moves: mpsc::UnboundedReceiver<EngineEvent>,
    pub(crate) renewals: mpsc::Receiver<RenewalRequest>,
    pub(crate) reports: mpsc::Receiver<SchedulerEvent>,
}

/// The parts that the event loop calls. `start` assembles them.
pub(crate) struct EventLoop {
    pub(crate) driver: EngineDriver,
    /// `None` if this daemon is not part of a cluster.
    pub(crate) member: Option<ClusterMember>,
    pub(crate) voting: VoteExchange,
    pub(crate) handle: DaemonHandle,
    pub(crate) loader: ConfigLoader,
    pub(crate) reloader: Reloader,
    pub(crate) roles: RoleFollower,
    pub(crate) readiness: ReadinessMonitor,
    pub(crate) protection: Announcer,
    pub(crate) announced: AnnouncedFile,
    pub(crate) unproved: UnprovedNotices,
    pub(crate) standby_reminder: StandbyReminder,
    pub(crate) anchors: AnchorSchedule,
    pub(crate) outside_heartbeat: HeartbeatSender,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) shutdown_grace: Duration,
    pub(crate) shutdown_deadline: Option<Instant>,
    pub(crate) started: Instant,
}

enum LoopEvent {
    CallResult(CallResult),
    Signal(SignalAction),
    Edited(Vec<FileEdit>),
    RolesLoaded(Option<Box<Loaded>>),
    Heartbeat,
    Tick,
    Publish,
    Store(ClusterEvent),
    Votes(PollResult),
    VoteRequest(VoteRequest),
    Request(Request),
    Readiness(Notice),
    MoveChecked(Box<EngineEvent>),
    Renewal(RenewalRequest),
    Report(SchedulerEvent),
}

impl EventLoop {
    /// Runs until shutdown is requested or the journal cannot be written.
    pub(crate) async fn run(&mut self, mut inputs: Inputs) -> Result<(), JournalError> {
        let mut timer = heartbeat_timer(self.driver.systemd());
        while !self.should_exit() {
            let event = tokio::select! {
                biased;
                Some(call_result) = inputs.call_results.recv() => LoopEvent::CallResult(call_result),
                action = inputs.signals.next() => LoopEvent::Signal(action),
                Some(edits) = self.loader.next_edit() => LoopEvent::Edited(edits),
                loaded = self.roles.next_config() => LoopEvent::RolesLoaded(loaded.map(Box::new)),
                _ = timer.tick() => LoopEvent::Heartbeat,
                () = sleep_until(self.driver.next_tick()) => LoopEvent::Tick,
                () = sleep_until(self.driver.next_publication()) => LoopEvent::Publish,
                Some(event) = inputs.store_events.recv() => LoopEvent::Store(event),
                Some(votes) = inputs.votes.recv() => LoopEvent::Votes(votes),
                Some(vote_request) = inputs.vote_requests.recv() => LoopEvent::VoteRequest(vote_request),
                Some(request) = inputs.requests.recv() => LoopEvent::Request(request),
                Some(notice) = inputs.readiness.recv() => LoopEvent::Readiness(notice),
                Some(result) = inputs.checked_moves.recv() => LoopEvent::MoveChecked(Box::new(result)),
                Some(renewal) = inputs.renewals.recv() => LoopEvent::Renewal(renewal),
                Some(report) = inputs.reports.recv() => LoopEvent::Report(report),
            };
            self.heartbeat.beat();
            let result = self.dispatch(event, &mut inputs).await;
            match &self.member {
                // A command may have requested a leadership transfer.
                Some(member) => result
                    .and_then(|()| member.transfer_if_requested(&mut self.driver))
                    .or_else(|error| member.recover_from_write_error(&mut self.driver, error))?,
                None => result?,
            }
            self.roles.check(self.driver.engine().ledger());
        }
        Ok(())
    }

    fn should_exit(&self) -> bool {
        self.shutdown_deadline
            .is_some_and(|deadline| self.driver.mutations_in_flight() == 0 || Instant::now() >= deadline)
    }

    async fn dispatch(&mut self, event: LoopEvent, inputs: &mut Inputs) -> Result<(), JournalError> {
        let driver = &mut self.driver;
        // Reports have the lowest priority and pile up behind a long evaluation. The next one must see them, or votes
        // and prechecks would expire although their results have arrived. Nor must they count for a new server.
        if matches!(
            event,
            LoopEvent::Tick
                | LoopEvent::Heartbeat
                | LoopEvent::RolesLoaded(_)
                | LoopEvent::Votes(_)
                | LoopEvent::Request(Request::Command { .. })
        ) {
            for _ in 0..inputs.reports.len() {
                let Ok(report) = inputs.reports.try_recv() else { break };
                driver.on_probe_report(report, true)?;
            }
        }
        // Send errors are ignored, because the requester may be gone.
        match event {
            LoopEvent::Report(first) => {
                let next = || inputs.reports.try_recv().ok();
                drain_batch(first, next, |report, has_more| driver.on_probe_report(report, has_more))?;
            }
            LoopEvent::CallResult(first) => {
                let (next, is_shutting_down) =
                    (|| inputs.call_results.try_recv().ok(), self.shutdown_deadline.is_some());
                drain_batch(first, next, |result, has_more| driver.on_call_result(result, has_more, is_shutting_down))?;
            }
            LoopEvent::Votes(result) => {
                if let Some(ballot) = self.voting.on_poll_result(result, driver.clock(), driver.engine().settings()) {
                    driver.feed(ballot)?;
                }
            }
            LoopEvent::Store(event) => {
                if let Some(member) = &mut self.member {
                    member.on_store_event(driver, event, self.reloader.gate(), self.voting.poller())?;
                }
            }
            LoopEvent::VoteRequest(reply) => drop(reply.send(driver.engine().own_votes(driver.now()))),
            LoopEvent::Renewal(reply) => {
                self.member.iter().for_each(ClusterMember::publish_member_list);
                drop(reply.send(self.voting.renew_certificates(driver.engine().settings())));
            }
            // Every member checks readiness, but only the leader notifies.
            LoopEvent::Readiness(notice) => driver.send_as_leader(notice)?,
            LoopEvent::MoveChecked(result) => driver.on_move_checked(*result)?,
            LoopEvent::Tick => driver.feed(EngineEvent::Tick)?,
            LoopEvent::Publish => driver.publish_status(),
            LoopEvent::Heartbeat => self.on_heartbeat()?,
            LoopEvent::Edited(edits) => {
                if self.loader.on_edit(edits, driver) {
                    self.reload(None).await?;
                }
            }
            LoopEvent::RolesLoaded(Some(loaded)) => self.apply_roles(&loaded)?,
            LoopEvent::RolesLoaded(None) => {
                let problem = "cannot follow the new roles of its targets, and holds the plans that name them";
                let subject = format!("{} {problem}. The log says why", driver.name());
                driver.page(subject)?;
            }
            LoopEvent::Request(Request::Reload(reply)) => self.reload(Some(reply)).await?,
            LoopEvent::Request(request) => self.commands().on_request(request)?,
            LoopEvent::Signal(SignalAction::Failover) => {
                let handle = self.handle.clone();
                self.commands().on_failover_signal(handle)?;
            }
            LoopEvent::Signal(SignalAction::FailoverDuringStart) => {
                self.commands().refuse_failover_signal("it came while the daemon was starting")?;
            }
            LoopEvent::Signal(SignalAction::TogglePause) => self.commands().on_pause_signal()?,
            LoopEvent::Signal(SignalAction::Reload) => self.reload(None).await?,
            LoopEvent::Signal(SignalAction::Shutdown) => self.begin_shutdown()?,
        }
        Ok(())
    }

    fn commands(&mut self) -> Commands<'_> {
        Commands::new(&mut self.driver, self.member.as_ref(), self.voting.poller())
    }

    fn on_heartbeat(&mut self) -> Result<(), JournalError> {
        self.driver.feed_watchdog();
        // The outbox also writes to the store, and the file may have been removed.
        self.driver.journal().sound()?;
        if let Some(member) = &mut self.member {
            member.on_heartbeat(&mut self.driver)?;
            member.compare_abilities(&mut self.driver, &self.readiness)?;
        }
        self.driver.on_heartbeat()?;
        if self.anchors.is_due() {
            self.send_anchor()?;
        }
        let status = self.driver.status().latest();
        self.reloader.probes().update_marks(self.driver.engine().settings(), status.mode);
        self.outside_heartbeat.send_if_due(&status.receivers, self.driver.metrics());
        let unlike = self.readiness.unlike_standbys(&status);
        if unlike != *self.driver.engine().unlike_standbys() {
            self.driver.feed(EngineEvent::StandbysCompared { unlike })?;
        }
        let protections = self.readiness.protection_to_announce(&status);
        let changes = self.protection.update_each(self.driver.now(), &protections, |protection| {
            let usual = if self.driver.has_paged(protection) {
                Importance::Info
            } else {
                self.readiness.importance_of_broken_claim()
            };
            self.readiness.importance_of(protection, self.driver.engine(), &status).unwrap_or(usual)
        });
        let has_changed = !changes.is_empty();
        let reminder = self.standby_reminder.update(self.driver.now(), &status.placements, self.readiness.importance());
        changes.into_iter().chain(reminder).try_for_each(|notice| self.driver.send_as_leader(notice))?;
        if has_changed {
            self.announced.store(&self.protection);
        }
        // A region's outage must not wait for this.
        if self.unproved.is_due() && status.run.is_none() && self.readiness.is_automatic() {
            let now = self.driver.now();
            let claims = self.driver.status().build_claims(self.driver.engine(), now);
            if let Some(notice) = self.unproved.update(now.wall, &claims) {
                self.driver.send_as_leader(notice)?;
                self.unproved.store();
            }
        }
        self.driver.observe_alerts(AlertCause::Protection, |key| {
            if *key == StandbyReminder::alert_key() {
                self.standby_reminder.is_alert_open()
            } else {
                self.protection.is_alert_open(key, &status.protection)
            }
        });
        self.driver.observe_alerts(AlertCause::Readiness, |key| self.readiness.is_alert_open(key));
        self.driver.observe_alerts(AlertCause::Exited, |_| self.started.elapsed() < RECOVERED_AFTER);
        match &mut self.member {
            Some(member) => member.notify_config_drift(&mut self.driver)?,
            // This daemon has left its cluster.
            None => [AlertCause::ConfigDrift, AlertCause::Clock]
                .into_iter()
                .for_each(|cause| self.driver.observe_alerts(cause, |_| false)),
        }
        self.driver.send_summaries()?;
        self.driver.reconcile_alerts()
    }

    /// Sends a journal anchor if the journal has grown since the last one.
    fn send_anchor(&mut self) -> Result<(), JournalError> {
        if self.driver.is_follower() {
            return Ok(());
        }
        let newest = self.driver.journal().newest();
        let notice = self.anchors.next_notice(newest, self.driver.name().as_str(), self.driver.now().wall);
        notice.map_or(Ok(()), |notice| self.driver.send_notice(notice))
    }

    /// Loads the files again. `reply` gets the result, if an operator has asked for the reload.
    async fn reload(&mut self, reply: Option<ReloadSender>) -> Result<(), JournalError> {
        self.driver.systemd().reloading();
        match self.loader.load(&mut self.driver).await? {
            Ok(accepted) => self.apply_config(accepted, reply)?,
            Err(error) => {
                let message =
                    format!("{} refuses the configuration, and keeps the previous one:\n{error}", self.driver.name());
                // The requester may have disconnected.
                drop(reply.map(|reply| reply.send(Err(Refusal { code: "configuration".into(), message }))));
            }
        }
        self.driver.systemd().ready(&self.driver.status().summary());
        Ok(())
    }

    fn apply_config(&mut self, accepted: Accepted, reply: Option<ReloadSender>) -> Result<(), JournalError> {
        let Accepted { loaded: written, changes, previous } = accepted;
        let (roles, moved) = RoleFollower::new(&written, self.driver.engine().ledger());
        self.roles = roles;
        let loaded = moved.as_ref().unwrap_or(&written);
        let is_complete = self.voting.reconfigure(loaded);
        self.driver.metrics().config_reload(is_complete);
        self.readiness.reconfigure(ReadinessConfig::from_config(loaded));
        self.anchors.reconfigure(loaded.file.audit.clone());
        self.outside_heartbeat.reconfigure(loaded.file.heartbeat.clone());
        self.member.iter_mut().for_each(|member| member.reconfigure(loaded));
        self.reloader.apply(loaded, &mut self.driver)?;
        let caveat = if is_complete { "" } else { ", except for the certificates: the previous ones stay in use" };
        tracing::info!(hash = %loaded.hash, "configuration reloaded{caveat}; what is running keeps its plan: {changes}");
        self.driver.publish_status();
        if let Some(reply) = reply {
            let warning = (!is_complete)
                .then(|| "the new certificates cannot be used, so the previous ones stay in use".to_owned());
            send_changes(reply, self.loader.options(), previous, written, warning.into_iter().collect());
        }
        Ok(())
    }

    /// Points the probes, the plans and their checks to the servers that have the roles now.
    fn apply_roles(&mut self, loaded: &Loaded) -> Result<(), JournalError> {
        self.voting.reconfigure(loaded);
        self.readiness.reconfigure(ReadinessConfig::from_config(loaded));
        self.member.iter_mut().for_each(|member| member.reconfigure(loaded));
        self.reloader.apply_roles(loaded, &mut self.driver)?;
        tracing::info!("probes and plans follow the new roles of their targets");
        self.driver.publish_status();
        crate::config::lists::release_schema();
        Ok(())
    }

    fn begin_shutdown(&mut self) -> Result<(), JournalError> {
        if self.shutdown_deadline.is_some() {
            tracing::warn!("second termination signal: exiting now");
            self.shutdown_deadline = Some(Instant::now());
            return Ok(());
        }
        let in_flight = self.driver.mutations_in_flight();
        tracing::info!(calls = in_flight, "shutting down; an active run continues after the next start");
        self.driver.systemd().stopping("ending");
        self.driver.systemd().extend_timeout(self.shutdown_grace);
        self.shutdown_deadline = Some(Instant::now() + self.shutdown_grace);
        self.driver.feed(EngineEvent::Ending)
    }

    /// Shuts the parts down after [`Self::run`] has ended with `result`. `stop` cancels the background tasks.
    pub(crate) async fn finish(
        &mut self,
        result: &Result<(), JournalError>,
        stop: &CancellationToken,
        alert: &FatalAlert,
    ) {
        self.driver.systemd().stopping("ended");
        self.member.iter_mut().for_each(ClusterMember::shutdown);
        stop.cancel();
        self.driver.finish_recording(result.is_ok());
        if self.started.elapsed() >= RECOVERED_AFTER {
            alert.forget();
        }
        if let Err(error) = result {
            let run = self.driver.engine().ledger().active_runs().next().map(|run| run.id.clone());
            let notice = FatalAlert::notice(self.driver.name().as_str(), "stops", error, run);
            return alert.send(self.driver.notices().routes(), &notice).await;
        }
        if let Err(error) = self.send_anchor() {
            tracing::error!(%error, "the last anchor of the journal could not be sent");
        }
        self.driver.notices().finish(NOTICE_DRAIN_TIMEOUT).await;
        tracing::info!("ended");
    }
}

/// Passes `first` and the items queued behind it to `handle`, with a flag that is true if another one follows.
fn drain_batch<T>(
    first: T,
    next: impl FnMut() -> Option<T>,
    mut handle: impl FnMut(T, bool) -> Result<(), JournalError>,
) -> Result<(), JournalError> {
    let mut current = first;
    for following in std::iter::from_fn(next).take(MAX_BATCH_SIZE - 1) {
        handle(std::mem::replace(&mut current, following), true)?;
    }
    handle(current, false)
}
