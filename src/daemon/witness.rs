//! `failoverd witness NAME`: runs the daemon's probes from another failure domain and serves its votes. It makes no
//! decisions, changes nothing and stores nothing.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::clock::{Clock, sleep_until};
use super::error::StartError;
use super::probes;
use super::probes::ProbeSet;
use super::reload::loader::{ReloadError, load_config};
use super::reload::watcher;
use super::servers::health;
use super::signals::{SignalAction, Signals};
use super::systemd::Systemd;
use super::telemetry::logging;
use super::telemetry::vote_log::VoteLog;
use super::voting::ballot_server::{BallotListener, VoteRequest};
use super::voting::cert_renewal::{CertificateWatcher, RenewalRequest};
use super::voting::error::CertificateError;
use super::voting::ever_up::EverUp;
use super::voting::vote_publisher::VotePublisher;
use crate::api::health::Heartbeat;
use crate::config::load::{LoadOptions, Loaded};
use crate::config::raw::Vantages;
use crate::metrics::Metrics;
use kernel::model::{Mode, Settings, VantageId};
use kernel::plan::Parts;
use kernel::report::view::{FileEdit, StatusView};
use kernel::{Engine, EngineEffect, EngineEvent};
use providers::scheduler::SchedulerEvent;

/// Interval at which the status behind `/metrics` is rebuilt.
const STATUS_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

struct Witness {
    name: VantageId,
    engine: Engine,
    clock: Clock,
    load_options: LoadOptions,
    probes: ProbeSet,
    ever_up: EverUp,
    metrics: Metrics,
    heartbeat: Heartbeat,
    status: watch::Sender<Arc<StatusView>>,
    ballot_server: BallotListener,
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
        console_key: None,
        public_routes: Vec::new(),
        maintenance: Vec::new(),
        ..configured.clone()
    })
}

/// Only a daemon may log in to the machines of a process.
fn without_process_probes(mut loaded: Loaded) -> Loaded {
    let parts = Parts::new(&loaded.settings);
    let of_processes: HashSet<_> = parts.process_probes().collect();
    loaded.probes.retain(|probe| !of_processes.contains(&probe.name));
    loaded.settings.probes.retain(|probe| !of_processes.contains(&probe.name));
    loaded
}

/// Runs a witness until shutdown is requested.
pub async fn run(loaded: Loaded, load_options: LoadOptions, name: &str) -> Result<(), StartError> {
    let log = logging::init(&loaded.file.log)?;
    run_witness(&without_process_probes(loaded), load_options, &name.into())
        .await
        .map_err(|error| error.log_if_structured(&log))
}

async fn run_witness(loaded: &Loaded, load_options: LoadOptions, name: &VantageId) -> Result<(), StartError> {
    let settings = witness_settings(loaded, name)?;
    let stop = CancellationToken::new();
    let clock = Clock::new();
    let metrics = Metrics::new().map_err(StartError::configuration)?;
    metrics.mark_as_witness();
    let engine = Engine::from_records(settings, &[], clock.now())
        .map_err(|source| StartError::Replay { path: "nothing".into(), source })?;
    let (probes, probe_runner, mut reports) = ProbeSet::new(loaded, Arc::new(loaded.file.clients()), &stop)?;
    let vantages = Vantages::from_file(&loaded.file);
    let table = vantages.witnesses.get(name.as_str());
    let table = table.ok_or_else(|| StartError::configuration("it is not in the file"))?;
    let (ballot_server, vote_publisher, mut vote_requests) =
        BallotListener::start(&vantages, name, table, "witnesses.NAME.listen", axum::Router::new(), &stop).await?;
    let (status, status_rx) = watch::channel(Arc::new(engine.status(clock.now())));
    let heartbeat = crate::api::Heartbeat::new();
    health::start(&loaded.file, &heartbeat, status_rx, &metrics, &stop).await?;
    heartbeat.set_state_open(true);
    let (renewals, mut renewal_requests) = CertificateWatcher::start(vantages, load_options.user, &stop);
    let mut signals = Signals::new().map_err(StartError::system("cannot listen to signals"))?;
    let edits = loaded.file.daemon.reload_on_change.then(|| watcher::watch(load_options.file.clone(), &loaded.texts));
    probes::spawn(probe_runner)?;
    let mut witness = Witness {
        name: name.clone(),
        engine,
        clock,
        load_options,
        probes,
        ever_up: EverUp::default(),
        metrics,
        heartbeat,
        status,
        ballot_server,
        vote_publisher,
        renewals,
        vote_log: VoteLog::default(),
        systemd: Systemd::from_env(),
        last_refresh: Instant::now(),
    };
    tracing::info!(version = env!("CARGO_PKG_VERSION"), hash = %loaded.hash, "{}", witness.summary());
    witness.systemd.ready(&witness.summary());
    witness.run(&mut reports, &mut vote_requests, &mut renewal_requests, &mut signals, edits).await;
    witness.systemd.stopping("ended");
    stop.cancel();
    tracing::info!("ended");
    Ok(())
}

impl Witness {
    async fn run(
        &mut self,
        reports: &mut mpsc::Receiver<SchedulerEvent>,
        vote_requests: &mut mpsc::Receiver<VoteRequest>,
        renewal_requests: &mut mpsc::Receiver<RenewalRequest>,
        signals: &mut Signals,
        mut edits: Option<mpsc::Receiver<Vec<FileEdit>>>,
    ) {
        let mut timer = health::heartbeat_timer(&self.systemd);
        loop {
            let wake = self.engine.next_wake().map(|at| self.clock.instant(at));
            tokio::select! {
                biased;
                action = signals.next() => match action {
                    SignalAction::Shutdown => return,
                    SignalAction::Reload => self.reload().await,
                    SignalAction::Failover | SignalAction::FailoverDuringStart | SignalAction::TogglePause => {
                        tracing::warn!("a witness has nothing to fail over and nothing to pause");
                    }
                },
                Some(_) = async { edits.as_mut()?.recv().await } => self.reload().await,
                _ = timer.tick() => self.on_heartbeat(),
                () = sleep_until(wake) => self.feed(EngineEvent::Tick),
                // Send errors are ignored, because the requester may be gone.
                Some(reply) = vote_requests.recv() => drop(reply.send(self.engine.own_votes(self.clock.now()))),
                Some(reply) = renewal_requests.recv() => drop(reply.send(self.renew_certificate())),
                Some(report) = reports.recv() => self.on_probe_report(report),
            }
            self.heartbeat.beat();
        }
    }

    /// Switches to the certificate on disk. Returns `false` if it is already in use.
    fn renew_certificate(&mut self) -> Result<bool, CertificateError> {
        let config = self.renewals.config();
        self.ballot_server.reload_certificate(config, &self.name, config.witnesses.get(self.name.as_str()))
    }

    fn on_probe_report(&mut self, event: SchedulerEvent) {
        for mut event in self.probes.attempts().copies_of(&event).into_iter().chain([event]) {
            self.ever_up.review(&mut event, &self.engine.settings().probes);
            self.feed(probes::to_engine_event(event, &self.clock, &self.metrics));
        }
    }

    fn on_heartbeat(&mut self) {
        self.systemd.feed();
        if let Some(stalled) = self.clock.detect_jump() {
            self.feed(stalled);
        }
        if self.last_refresh.elapsed() >= STATUS_REFRESH_INTERVAL {
            self.last_refresh = Instant::now();
            self.status.send_replace(Arc::new(self.engine.status(self.clock.now())));
        }
    }

    fn feed(&mut self, event: EngineEvent) {
        let (now, scope) = (self.clock.now(), VoteLog::scope_of(&event));
        self.vote_publisher.note_event(&event);
        let effects = self.engine.process(now, event);
        self.vote_log.log_changes(scope, &self.engine, now);
        for effect in effects {
            match effect {
                EngineEffect::Pace { probe, fast } => self.probes.attempts().set_pace(&probe, fast),
                EngineEffect::ProbeNow(probe) => self.probes.attempts().probe_now(&[probe]),
                EngineEffect::Notify(notice) => tracing::warn!("{}", notice.subject),
                // Without scenarios and plans there is nothing to journal, call or reply to.
                _ => {}
            }
        }
        self.vote_publisher.publish(now, &self.engine);
    }

    async fn reload(&mut self) {
        self.systemd.reloading();
        if let Err(error) =
            load_config(&self.load_options).await.and_then(|loaded| self.reconfigure(&without_process_probes(loaded)))
        {
            self.metrics.config_reload(false);
            error.log();
        }
        self.systemd.ready(&self.summary());
    }

    fn reconfigure(&mut self, loaded: &Loaded) -> Result<(), ReloadError> {
        let settings = witness_settings(loaded, &self.name)?;
        self.probes.reconfigure(loaded)?;
        self.renewals.reconfigure(Vantages::from_file(&loaded.file));
        let renewal = self.renew_certificate();
        if let Err(error) = &renewal {
            tracing::error!("votes are still served with the previous certificate: {error}");
        }
        self.metrics.config_reload(renewal.is_ok());
        self.feed(EngineEvent::Reload(Box::new(settings)));
        let caveat = if renewal.is_ok() { "" } else { ", except for the certificate: the previous one stays in use" };
        tracing::info!("configuration reloaded{caveat}; a new address takes effect at the next start");
        Ok(())
    }

    fn summary(&self) -> String {
        let settings = self.engine.settings();
        format!("witness {} in {}, watching {} probes", settings.name, settings.domain, settings.probes.len())
    }
}
