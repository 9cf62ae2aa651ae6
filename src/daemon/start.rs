//! Daemon startup: opens the store, replays the journal, starts the adapters and runs the event loop.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::clock::Clock;
use super::cluster::join::{Backend, open_backend};
use super::cluster::member::ClusterMember;
use super::delivery::alert_source::AlertSource;
use super::delivery::audit_anchors::AnchorSchedule;
use super::delivery::fatal_alert::FatalAlert;
use super::delivery::notices::NoticeDispatcher;
use super::delivery::open_alerts::OpenAlerts;
use super::delivery::receivers::build_routes;
use super::delivery::report_upload::ReportSource;
use super::delivery::route::Route;
use super::driver::{Adapters, EngineDriver};
use super::error::StartError;
use super::event_loop::{EventLoop, Inputs};
use super::executor::Executor;
use super::handle::DaemonHandle;
use super::probes;
use super::probes::ProbeSet;
use super::readiness::announced::AnnouncedFile;
use super::readiness::monitor::ReadinessMonitor;
use super::readiness::move_checks::MoveChecks;
use super::readiness::unproved::UnprovedNotices;
use super::reload::kept::KeptConfig;
use super::reload::loader::ConfigLoader;
use super::reload::reloader::Reloader;
use super::reload::roles::RoleFollower;
use super::servers::control_socket::ControlSocket;
use super::servers::{control, health};
use super::signals::Signals;
use super::systemd::Systemd;
use super::tasks::heartbeat::HeartbeatSender;
use super::tasks::{archive, receiver_addresses};
use super::telemetry::history::HistoryRecorder;
use super::telemetry::logging;
use super::telemetry::recording::InputRecorder;
use super::telemetry::status::StatusPublisher;
use super::voting::cert_renewal::CertificateWatcher;
use super::voting::ever_up::EverUp;
use super::voting::exchange::VoteExchange;
use super::voting::witness_poller::WitnessPoller;
use crate::config::api_load::region_outlooks;
use crate::config::load::{LoadOptions, Loaded};
use crate::config::raw::Vantages;
use crate::daemon::delivery::alert_copies::AlertCopies;
use crate::daemon::readiness::standby_reminder::StandbyReminder;
use crate::metrics::Metrics;
use crate::readiness::ReadinessConfig;
use crate::store::{LockedStore, Replay, Replayed, SqliteState, history_path, inputs_path};
use kernel::Engine;
use kernel::plan::recovery_budgets;
use providers::sdk::clients::Clients;

/// Number of journal records between progress notifications to the service manager during startup.
const PROGRESS_EVERY_RECORDS: u64 = 10_000;
/// Startup timeout extension sent with each progress notification. The next one comes much sooner.
const STARTUP_EXTENSION: Duration = Duration::from_secs(60);
/// Capacity of the queue of API requests.
const REQUEST_QUEUE_CAPACITY: usize = 64;
/// Capacity of the queue of witness responses.
const VOTE_QUEUE_CAPACITY: usize = 64;

/// Options for starting the daemon.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The options with which the configuration was loaded, reused for reloads.
    pub load: LoadOptions,
    /// Overrides the configured socket path.
    pub socket: Option<PathBuf>,
    /// Do everything except act, regardless of the configuration and of operator commands.
    pub alert_only: bool,
}

/// Runs the daemon until shutdown is requested.
pub async fn run(loaded: Loaded, options: RunOptions) -> Result<(), StartError> {
    run_keeping(loaded, options, KeptConfig::default()).await
}

/// Like [`run`], for what [`KeptConfig::load`] has returned.
#[doc(hidden)]
pub async fn run_keeping(loaded: Loaded, options: RunOptions, kept: KeptConfig) -> Result<(), StartError> {
    let log = logging::init(&loaded.file.log)?;
    run_daemon(loaded, (options, kept)).await.map_err(|error| error.log_if_structured(&log))
}

async fn run_daemon(loaded: Loaded, (options, kept): (RunOptions, KeptConfig)) -> Result<(), StartError> {
    let stop = CancellationToken::new();
    loaded.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let clients = Arc::new(loaded.file.clients());
    receiver_addresses::load(&loaded.file);
    let reports = ReportSource::default();
    let routes = build_routes(&loaded, &clients, &reports)?;
    let socket = options.socket.clone().unwrap_or_else(|| loaded.file.daemon.socket.clone());
    let fatal_alert = FatalAlert::for_socket(&socket);
    let (mut event_loop, inputs, _socket) =
        match set_up(&loaded, (options, kept), clients, routes.clone(), reports, &socket, &stop).await {
            Ok(parts) => parts,
            Err(error) => {
                if error.needs_page() {
                    let name = loaded.settings.name.as_str();
                    let notice = FatalAlert::notice(name, "does not start", &error, None);
                    fatal_alert.send(&routes, &notice).await;
                }
                return Err(error);
            }
        };
    if fatal_alert.is_open() {
        event_loop.driver.inherit_alert(kernel::model::AlertCause::Exited);
    }
    let summary = event_loop.driver.status().summary();
    tracing::info!(version = env!("CARGO_PKG_VERSION"), hash = %loaded.hash, "{summary}");
    if loaded.settings.probes.is_empty() {
        tracing::warn!("nothing is watched: the configuration has no probe; `failoverd init` writes one");
    }
    event_loop.loader.finish_start(&mut event_loop.driver)?;
    event_loop.driver.systemd().ready(&summary);
    event_loop.reloader.warm_clients(&event_loop.driver);
    event_loop.reloader.page_clashes(&loaded, &mut event_loop.driver)?;
    // The adapters no longer need the loaded configuration, which is large with thousands of probes.
    drop(loaded);
    crate::config::lists::release_schema();
    let result = event_loop.run(inputs).await;
    event_loop.finish(&result, &stop, &fatal_alert).await;
    Ok(result?)
}

async fn set_up(
    loaded: &Loaded,
    (options, kept): (RunOptions, KeptConfig),
    clients: Arc<Clients>,
    routes: Vec<Route>,
    report_source: ReportSource,
    socket_path: &Path,
    stop: &CancellationToken,
) -> Result<(EventLoop, Inputs, ControlSocket), StartError> {
    let file = &loaded.file;
    // Do what can fail first, and only then what other processes can observe.
    let state_path = file.local_state().ok_or_else(|| {
        StartError::Configuration(format!("daemon.state is `{}`, which is not a state store", file.daemon.state))
    })?;
    let locked = LockedStore::new(&state_path)?;
    // The probes start while the journal is read, but nothing is decided until that has finished.
    let clock = Clock::new();
    let start_probes = |loaded: &Loaded| -> Result<_, StartError> {
        let (probes, probe_runner, reports) = ProbeSet::new(loaded, Arc::clone(&clients), stop)?;
        probes::spawn(probe_runner)?;
        Ok((probes, reports))
    };
    // If targets have roles, the probes wait: only the journal knows their servers.
    let early_probes = loaded.role_source.is_none().then(|| start_probes(loaded)).transpose()?;
    let metrics = Metrics::new().map_err(StartError::configuration)?;
    metrics.follow_settings(&loaded.settings);
    metrics.set_regions(&region_outlooks(loaded, &recovery_budgets(&loaded.settings)));
    let systemd = Systemd::from_env();
    let (state, replayed, systemd) = tokio::task::spawn_blocking(move || read_journal(locked, systemd))
        .await
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?;
    if let Some(holder) = state.unclean_holder() {
        tracing::warn!("the last daemon on this state did not exit cleanly: {holder}");
    }
    let state_file = state.path().to_owned();
    if let Some(source) = replayed.illegal {
        return Err(StartError::Replay { path: state_file.display().to_string(), source });
    }
    let caution = kept.caution.clone();
    let loader = ConfigLoader::new(options.load.clone(), loaded, kept);
    let (roles, moved) = RoleFollower::new(loaded, &replayed.ledger);
    let loaded = moved.as_ref().unwrap_or(loaded);
    let (probes, reports) = early_probes.map_or_else(|| start_probes(loaded), Ok)?;
    let attempts = probes.attempts().clone();
    archive::start(&file.journal, state.archiver(), &clients, stop)
        .map_err(StartError::system("cannot start the archive"))?;
    let (journal, outbox, authority) = state.split();
    let mut reloader =
        Reloader::start(loaded, options.alert_only, &clients, probes, report_source, &metrics, stop).await?;
    reloader.set_caution(caution);
    let mut engine = Engine::from_ledger(reloader.engine_settings(loaded), replayed.ledger, replayed.last, clock.now());
    engine.set_action_facts(providers::registry::action_facts(&clients));
    engine.check_planned_moves();
    engine.set_alert_only_flag(options.alert_only);
    let Backend { journal, authority, member, store_events, ballots, vote_requests } =
        open_backend(loaded, journal, authority, stop).await?;
    let (ballot_server, vote_publisher) = ballots.unzip();
    if member.is_some() {
        engine.join();
    }

    let (vote_tx, votes) = mpsc::channel(VOTE_QUEUE_CAPACITY);
    let peers = member.as_ref().map(ClusterMember::peers);
    let mut poller = WitnessPoller::new(vote_tx, peers, metrics.clone(), stop.clone());
    poller.reload(&Vantages::from_file(file), &loaded.settings).map_err(StartError::configuration)?;
    let (executor, call_results) = Executor::new(Arc::clone(&clients), authority);
    let (status_tx, status_rx) = watch::channel(Arc::new(engine.status(clock.now())));
    let outside_heartbeat = HeartbeatSender::new(file.heartbeat.clone(), Arc::clone(&clients));
    let (readiness, readiness_notices) = ReadinessMonitor::start(
        ReadinessConfig::from_config(loaded),
        clients,
        status_rx.clone(),
        (&state_file, super::etcd_settings(file).ok().flatten()),
        poller.presented(),
        stop.clone(),
    );
    let (move_checks, checked_moves) = MoveChecks::new(readiness.clone());
    let roster = member.as_ref().map(ClusterMember::subscribe_to_roster);
    let status = StatusPublisher::new(status_tx, engine.ledger(), readiness.clone(), roster);

    let (request_tx, requests) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    let heartbeat = crate::api::Heartbeat::new();
    let handle = DaemonHandle {
        heartbeat: heartbeat.clone(),
        signed_out: status.subscribe_to_sign_outs(),
        tokens: status.subscribe_to_tokens(),
        requests: request_tx,
        status: status_rx.clone(),
        readiness: readiness.clone(),
        state_path: state_file.clone(),
    };
    reloader.connect(file, &options.load, &handle, &metrics, stop).await?;
    let socket = control::start(socket_path, handle.clone(), Arc::clone(reloader.gate()), &metrics, stop)?;
    health::start(file, &heartbeat, status_rx, &metrics, stop).await?;
    let signals = Signals::new().map_err(StartError::system("cannot listen to signals"))?;
    let (certificates, renewals) = CertificateWatcher::start(Vantages::from_file(file), options.load.user, stop);

    let adapters = Adapters {
        journal,
        executor,
        move_checks,
        attempts,
        ever_up: EverUp::open(&state_file, &loaded.settings.probes),
        votes: vote_publisher,
        status,
        history: HistoryRecorder::start(&file.history, history_path(&state_file), &metrics),
        recording: InputRecorder::start(&file.recording, inputs_path(&state_file), &metrics),
        notices: NoticeDispatcher::start(
            Arc::new(Mutex::new(outbox)),
            AlertCopies::beside(socket_path),
            routes,
            &metrics,
        ),
        alerts: OpenAlerts::new(AlertSource::open(file, &state_file, replayed.last)),
        metrics,
        systemd,
    };
    let event_loop = EventLoop {
        driver: EngineDriver::start(engine, clock, adapters)?,
        member,
        voting: VoteExchange::new(poller, ballot_server, certificates),
        handle,
        loader,
        reloader,
        roles,
        readiness,
        protection: AnnouncedFile::beside(&state_file).load(),
        announced: AnnouncedFile::beside(&state_file),
        unproved: UnprovedNotices::beside(&state_file),
        standby_reminder: StandbyReminder::default(),
        anchors: AnchorSchedule::new(file.audit.clone()),
        heartbeat,
        outside_heartbeat,
        shutdown_grace: file.daemon.shutdown_grace.get(),
        shutdown_deadline: None,
        started: std::time::Instant::now(),
    };
    event_loop.heartbeat.set_state_open(true);
    let inputs = Inputs {
        call_results,
        signals,
        store_events,
        votes,
        vote_requests,
        requests,
        readiness: readiness_notices,
        checked_moves,
        renewals,
        reports,
    };
    Ok((event_loop, inputs, socket))
}

/// Reads and replays the journal, reporting progress to the service manager.
fn read_journal(locked: LockedStore, systemd: Systemd) -> Result<(SqliteState, Replayed, Systemd), StartError> {
    let spawn_error = StartError::system("cannot start the thread that replays the journal");
    let mut replay = Replay::start(locked.archived_ledger()?).map_err(spawn_error)?;
    let state = locked.verify(|record| {
        if record.seq.is_multiple_of(PROGRESS_EVERY_RECORDS) {
            systemd.extend_timeout(STARTUP_EXTENSION);
            systemd.status(&format!("reading the journal: {} records", record.seq));
        }
        replay.enqueue(record);
    });
    let replayed = replay.finish();
    Ok((state?, replayed, systemd))
}
