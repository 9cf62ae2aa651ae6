//! `failoverd witness NAME`: runs the daemon's probes from another failure domain and serves its votes. It makes no
//! decisions, changes nothing and stores nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::clock::Clock;
use super::reload::{ProbeBuilder, load_config};
use super::signals::{SignalAction, Signals};
use super::start::{StartError, serve_health};
use super::systemd::Systemd;
use super::telemetry::logging;
use super::telemetry::vote_log::VoteLog;
use super::voting::cert_renewal::{CertificateWatcher, RenewalRequest};
use super::voting::vote_publisher;
use super::voting::vote_publisher::{VotePublisher, VoteRequest};
use crate::api::health::Heartbeat;
use crate::config::load::{LoadOptions, Loaded};
use crate::config::raw::Vantages;
use crate::metrics::Metrics;
use kernel::model::{Mode, Settings, VantageId};
use kernel::report::view::StatusView;
use kernel::{Effect, Engine, Event};
use providers::sdk::prober::runner::{Pace, ProbeRunner, RunnerEvent, RunnerHandle};

/// Maximum interval between heartbeats of the event loop.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the status behind `/metrics` is rebuilt.
const STATUS_REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Capacity of the queue of probe reports.
const REPORT_QUEUE_CAPACITY: usize = 1024;

struct Witness {
    name: VantageId,
    engine: Engine,
    clock: Clock,
    runner: RunnerHandle,
    load_options: LoadOptions,
    probe_builder: ProbeBuilder,
    metrics: Metrics,
    heartbeat: Heartbeat,
    status: watch::Sender<Arc<StatusView>>,
    vote_publisher: VotePublisher,
    renewals: CertificateWatcher,
    vote_log: VoteLog,
    systemd: Systemd,
    last_refresh: Instant,
}

/// Returns the engine settings of a witness: the probes, without anything that could be executed.
fn witness_settings(loaded: &Loaded, name: &VantageId) -> Result<Settings, StartError> {
    let configured = &loaded.settings;
    let local = configured.witnesses.iter().find(|witness| witness.name == *name).ok_or_else(|| {
        let names: Vec<&str> = configured.witnesses.iter().map(|witness| witness.name.as_str()).collect();
        let names = if names.is_empty() { "there is none".into() } else { format!("there is {}", names.join(", ")) };
        StartError::Configuration(format!("there is no [witnesses.{name}] in the configuration ({names})"))
    })?;
    Ok(Settings {
        name: local.name.clone(),
        domain: local.domain.clone(),
        mode: Mode::AlertOnly,
        quorum: 1,
        witnesses: Vec::new(),
        scenarios: Vec::new(),
        plans: Vec::new(),
        manual_scenario: None,
        drills: Default::default(),
        approvers: None,
        public_routes: Vec::new(),
        ..configured.clone()
    })
}

/// Runs a witness until shutdown is requested.
///
/// # Errors
/// Returns a [`StartError`] that names the remedy.
pub async fn run(loaded: Loaded, load_options: LoadOptions, name: &str) -> Result<(), StartError> {
    let log = logging::init(&loaded.file.log)?;
    run_witness(&loaded, load_options, &name.into()).await.map_err(|error| {
        if log.is_human_readable() {
            return error;
        }
        tracing::error!("{error}");
        StartError::Told { exit_code: error.exit_code() }
    })
}

async fn run_witness(loaded: &Loaded, load_options: LoadOptions, name: &VantageId) -> Result<(), StartError> {
    let config_error = |error: String| StartError::Configuration(error);
    let settings = witness_settings(loaded, name)?;
    let stop = CancellationToken::new();
    let clock = Clock::new();
    let metrics = Metrics::new().map_err(|error| config_error(error.to_string()))?;
    let mut probe_builder = ProbeBuilder::new(Arc::new(loaded.file.clients()));
    let engine = Engine::new(settings, &[], clock.now())
        .map_err(|source| StartError::Replay { path: "nothing".into(), source })?;
    let (report_tx, mut reports) = mpsc::channel(REPORT_QUEUE_CAPACITY);
    let (probe_runner, runner) = ProbeRunner::new(report_tx, stop.clone());
    let specs = probe_builder.build_specs(loaded, &runner).map_err(config_error)?;
    let vantages = Vantages::from_file(&loaded.file);
    let table = vantages.witnesses.get(name.as_str());
    let table = table.ok_or_else(|| config_error("it is not in the file".to_owned()))?;
    let (vote_publisher, mut vote_requests) =
        vote_publisher::listen(&vantages, name, (table, "witnesses.NAME.listen"), axum::Router::new(), &stop).await?;
    let (status, status_rx) = watch::channel(Arc::new(engine.status(clock.now())));
    let heartbeat = Heartbeat::new();
    serve_health(loaded.file.metrics.listen.as_deref(), &heartbeat, status_rx, &metrics, &stop).await?;
    heartbeat.set_state_open(true);
    let (renewals, mut renewal_requests) = CertificateWatcher::start(vantages, load_options.user, &stop);
    let mut signals =
        Signals::new().map_err(|source| StartError::System { what: "cannot listen to signals", source })?;
    signals.watch_config(&load_options.file, loaded.file.daemon.reload_on_change);
    runner.replace(specs);
    let spawn_error = |source| StartError::System { what: "cannot start the thread of the probes", source };
    probe_runner.spawn_on_thread().map_err(spawn_error)?;
    let mut witness = Witness {
        name: name.clone(),
        engine,
        clock,
        runner,
        load_options,
        probe_builder,
        metrics,
        heartbeat,
        status,
        vote_publisher,
        renewals,
        vote_log: VoteLog::default(),
        systemd: Systemd::from_env(),
        last_refresh: Instant::now(),
    };
    tracing::info!(version = env!("CARGO_PKG_VERSION"), hash = %loaded.hash, "{}", witness.summary());
    witness.systemd.ready(&witness.summary());
    witness.run(&mut reports, &mut vote_requests, &mut renewal_requests, &mut signals).await;
    witness.systemd.stopping("ended");
    stop.cancel();
    tracing::info!("ended");
    Ok(())
}

impl Witness {
    async fn run(
        &mut self,
        reports: &mut mpsc::Receiver<RunnerEvent>,
        vote_requests: &mut mpsc::Receiver<VoteRequest>,
        renewal_requests: &mut mpsc::Receiver<RenewalRequest>,
        signals: &mut Signals,
    ) {
        let mut ticker = tokio::time::interval(
            HEARTBEAT_INTERVAL.min(self.systemd.watchdog_interval().unwrap_or(HEARTBEAT_INTERVAL)),
        );
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let idle = Instant::now() + Duration::from_secs(3600);
            let wake = self.engine.next_wake().map_or(idle, |at| self.clock.instant(at));
            tokio::select! {
                biased;
                action = signals.next() => match action {
                    SignalAction::Shutdown => return,
                    SignalAction::Reload => self.reload().await,
                    SignalAction::Failover | SignalAction::TogglePause => {
                        tracing::warn!("a witness has nothing to fail over and nothing to pause");
                    }
                },
                _ = ticker.tick() => self.on_heartbeat(),
                () = tokio::time::sleep_until(wake.into()) => self.feed(Event::Tick),
                Some(vote_request) = vote_requests.recv() => {
                    // The requester may have disconnected.
                    drop(vote_request.send(self.engine.own_votes(self.clock.now())));
                }
                Some(renewal) = renewal_requests.recv() => self.renew_certificate(renewal),
                Some(report) = reports.recv() => self.on_probe_report(report),
            }
            self.heartbeat.beat();
        }
    }

    /// Switches to the certificate on disk if it changed.
    fn renew_certificate(&mut self, renewal: RenewalRequest) {
        let config = self.renewals.config();
        let table = config.witnesses.get(self.name.as_str());
        // The watcher may already have stopped during shutdown.
        drop(
            renewal.send(
                table.map_or(Ok(false), |table| self.vote_publisher.reload_certificate(config, &self.name, table)),
            ),
        );
    }

    fn on_heartbeat(&mut self) {
        self.systemd.feed();
        if let Some(by) = self.clock.detect_jump() {
            tracing::warn!(?by, "the wall clock jumped");
            self.feed(Event::Stalled { by });
        }
        if self.last_refresh.elapsed() >= STATUS_REFRESH_INTERVAL {
            self.last_refresh = Instant::now();
            self.status.send_replace(Arc::new(self.engine.status(self.clock.now())));
        }
    }

    fn on_probe_report(&mut self, event: RunnerEvent) {
        match event {
            RunnerEvent::Report(report) => {
                let elapsed = report.finished.saturating_duration_since(report.started);
                self.metrics.probe_attempt(&report.probe, &report.observation, elapsed);
                let started = self.clock.mono(report.started);
                self.feed(Event::Observed { probe: report.probe, started, observation: report.observation });
            }
            RunnerEvent::Stalled { lasted } => {
                self.metrics.loop_stalled();
                self.feed(Event::Stalled { by: lasted });
            }
        }
    }

    fn feed(&mut self, event: Event) {
        let (now, scope) = (self.clock.now(), VoteLog::scope_of(&event));
        let votes_unchanged = self.vote_publisher.cannot_change_votes(&event);
        let effects = self.engine.handle(now, event);
        self.vote_log.log_changes(scope, &self.engine, now);
        for effect in effects {
            match effect {
                Effect::Pace { probe, fast } => {
                    self.runner.set_pace(&probe, if fast { Pace::Fast } else { Pace::Normal });
                }
                Effect::ProbeNow(probe) => self.runner.probe_now(&probe),
                Effect::Notify(notice) => tracing::warn!("{}", notice.subject),
                // Without scenarios and plans there is nothing to journal, call or reply to.
                Effect::Journal(_)
                | Effect::Call(_)
                | Effect::Cancel(_)
                | Effect::Reply(_)
                | Effect::HandOver { .. } => {}
            }
        }
        if !votes_unchanged {
            self.vote_publisher.publish(now, &self.engine);
        }
    }

    async fn reload(&mut self) {
        self.systemd.reloading();
        let result = load_config(&self.load_options).await;
        let settings = result.and_then(|loaded| {
            let settings = witness_settings(&loaded, &self.name).map_err(|error| error.to_string())?;
            self.runner.replace(self.probe_builder.build_specs(&loaded, &self.runner)?);
            let vantages = Vantages::from_file(&loaded.file);
            let table = vantages.witnesses.get(self.name.as_str());
            let cert_result =
                table.map_or(Ok(false), |table| self.vote_publisher.reload_certificate(&vantages, &self.name, table));
            self.renewals.reconfigure(vantages);
            if let Err(error) = &cert_result {
                tracing::error!("votes are told under the former certificate: {error}");
            }
            Ok((settings, cert_result.is_ok()))
        });
        self.metrics.config_reload(matches!(settings, Ok((_, true))));
        match settings {
            Ok((settings, cert_reloaded)) => {
                self.feed(Event::Reload(Box::new(settings)));
                let caveat =
                    if cert_reloaded { "" } else { ", but for the certificate, of which the former one holds" };
                tracing::info!("configuration reloaded{caveat}; its address is taken at the next start");
            }
            Err(error) => tracing::error!("the configuration was not reloaded, the old one holds:\n{error}"),
        }
        self.systemd.ready(&self.summary());
    }

    fn summary(&self) -> String {
        let settings = self.engine.settings();
        format!("witness {} in {}, watching {} probes", settings.name, settings.domain, settings.probes.len())
    }
}
