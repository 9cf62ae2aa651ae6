//! Daemon startup and shutdown: the store, the engine, the socket, the probes and the event loop.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::clock::Clock;
use super::cluster::membership;
use super::cluster::membership::{ClusterInputs, ClusterState};
use super::delivery::audit_anchors::AnchorSchedule;
use super::delivery::fatal_alert::FatalAlert;
use super::delivery::notices::{NoticeDispatcher, Route};
use super::delivery::report_upload::ReportSource;
use super::event_loop::{EventLoop, Inputs};
use super::executor::Executor;
use super::handle::DaemonHandle;
use super::reload::{ProbeBuilder, Reloader, StartupSettings, access_lists, build_routes};
use super::signals::Signals;
use super::systemd::Systemd;
use super::tasks::archive;
use super::tasks::readiness::ReadinessMonitor;
use super::tasks::row_counts::RowCounter;
use super::telemetry::history::HistoryRecorder;
use super::telemetry::logging;
use super::telemetry::logging::LoggingError;
use super::telemetry::recording::InputRecorder;
use super::telemetry::vote_log::VoteLog;
use super::voting::cert_renewal::CertificateWatcher;
use super::voting::vote_publisher;
use super::voting::witness_poller::WitnessPoller;
use super::{console, health_switches};
use crate::api::auth::peer::Gate;
use crate::api::health::{Health, Heartbeat};
use crate::api::serve::{ConnectionLimits, TcpSource, UnixSource, serve};
use crate::api::socket::SocketError;
use crate::api::{health, routes, socket};
use crate::config::load::{LoadOptions, Loaded};
use crate::config::raw::{File, Vantages};
use crate::metrics::Metrics;
use crate::readiness::{ReadinessConfig, baseline_path};
use crate::store::{
    LockedStore, Replay, Replayed, SqliteAuthority, SqliteJournal, SqliteState, history_path, inputs_path,
};
use kernel::Engine;
use kernel::journal::state::ledger::IllegalRecord;
use kernel::model::WallTime;
use kernel::plan::outlooks;
use kernel::report::view::StatusView;
use providers::sdk::clients::Clients;
use providers::sdk::prober::runner::ProbeRunner;
use providers::sdk::traits::{Authority, Journal, JournalError};

/// Number of journal records between progress notifications to the service manager during startup.
const PROGRESS_EVERY_RECORDS: u64 = 10_000;
/// Startup timeout extension sent with each progress notification. The next one comes much sooner.
const STARTUP_EXTENSION: Duration = Duration::from_secs(60);
/// `/healthz` reports the event loop as stuck after this long without a heartbeat.
const STUCK_AFTER: Duration = Duration::from_secs(5);
/// Time that shutdown waits for pending notices.
const NOTICE_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Capacity of the queue of API requests.
const REQUEST_QUEUE_CAPACITY: usize = 64;
/// Capacity of the queue of probe reports.
const REPORT_QUEUE_CAPACITY: usize = 1024;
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

/// An error that prevents the daemon from starting or continuing.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A configured component cannot be built.
    #[error("{0}")]
    Configuration(String),
    /// Logging cannot be set up.
    #[error(transparent)]
    Logging(#[from] LoggingError),
    /// The state store failed.
    #[error(transparent)]
    State(#[from] JournalError),
    /// The journal contains an illegal record.
    #[error(
        "the journal {path} cannot be replayed: {source}; nothing is done on a state that is not understood: restore it from a copy, or move it away to begin anew"
    )]
    Replay {
        /// Path of the state database.
        path: String,
        /// The illegal record and the reason.
        source: IllegalRecord,
    },
    /// The control socket cannot be bound.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// A TCP address cannot be bound.
    #[error("cannot listen on {address} for {what}: {source}; set {setting} to a free address, or to \"\"")]
    Listen {
        /// The address that could not be bound.
        address: String,
        /// The service that was to listen there.
        what: &'static str,
        /// The configuration key that sets the address.
        setting: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The error was already logged.
    #[error("the log says why")]
    Told {
        /// The exit code of the logged error.
        exit_code: u8,
    },
    /// An operating system call failed.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
}

impl StartError {
    /// Returns true if the failure could go unnoticed and needs a page. An invalid configuration or a second daemon is
    /// caused by an operator who is already watching.
    fn needs_page(&self) -> bool {
        matches!(self, Self::Replay { .. })
            || matches!(self, Self::State(error) if !matches!(error, JournalError::Held { .. }))
    }

    /// Returns the exit code: 2 if the configuration must be changed, otherwise 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Configuration(_) | Self::Logging(_) => 2,
            Self::Told { exit_code } => *exit_code,
            _ => 1,
        }
    }
}

/// Runs the daemon until shutdown is requested.
///
/// # Errors
/// Returns a [`StartError`] that names the remedy.
pub async fn run(loaded: Loaded, options: RunOptions) -> Result<(), StartError> {
    let log = logging::init(&loaded.file.log)?;
    run_daemon(loaded, options).await.map_err(|error| {
        if log.is_human_readable() {
            return error;
        }
        // Readers of JSON or journald logs get this error in the same format.
        tracing::error!("{error}");
        StartError::Told { exit_code: error.exit_code() }
    })
}

async fn run_daemon(loaded: Loaded, options: RunOptions) -> Result<(), StartError> {
    let stop = CancellationToken::new();
    loaded.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let clients = Arc::new(loaded.file.clients());
    let reports = ReportSource::default();
    let routes = build_routes(&loaded.file, &clients, &reports).map_err(StartError::Configuration)?;
    let socket = options.socket.clone().unwrap_or_else(|| loaded.file.daemon.socket.clone());
    let fatal_alert = FatalAlert::for_socket(&socket);
    let (mut event_loop, inputs, _socket) =
        match set_up(&loaded, options, (clients, routes.clone(), reports), &socket, &stop).await {
            Ok(parts) => parts,
            Err(error) => {
                if error.needs_page() {
                    let name = loaded.settings.name.as_str();
                    let notice = FatalAlert::notice(name, "does not start", &error, Clock::new().now().wall, None);
                    fatal_alert.send(&routes, &notice).await;
                }
                return Err(error);
            }
        };
    tracing::info!(version = env!("CARGO_PKG_VERSION"), hash = %loaded.hash, "{}", event_loop.summary());
    if loaded.settings.probes.is_empty() {
        tracing::warn!("nothing is watched: the configuration has no probe; `failoverd init` writes one");
    }
    event_loop.systemd.ready(&event_loop.summary());
    event_loop.warm_clients();
    // The adapters no longer need the loaded configuration, which is large with thousands of probes.
    drop(loaded);
    let result = event_loop.run(inputs).await;
    event_loop.systemd.stopping("ended");
    if let Some(members) = &mut event_loop.members {
        // Revoke the lease, so that no member waits for it to expire.
        tokio::task::block_in_place(|| members.cluster.shutdown());
    }
    stop.cancel();
    event_loop.history.finish(event_loop.clock.now().wall);
    event_loop.recording.finish(&event_loop.engine, result.is_ok());
    match &result {
        Ok(()) => {
            if let Err(error) = event_loop.send_anchor() {
                tracing::error!(%error, "the last anchor of the journal could not be sent");
            }
            event_loop.notices.finish(NOTICE_DRAIN_TIMEOUT).await;
            tracing::info!("ended");
        }
        Err(error) => fatal_alert.send(event_loop.notices.routes(), &event_loop.fatal_notice(error)).await,
    }
    Ok(result?)
}

/// The components that differ between a cluster member and a single daemon.
struct Backend {
    members: Option<ClusterState>,
    inputs: ClusterInputs,
    journal: Box<dyn Journal>,
    authority: Arc<dyn Authority>,
}

/// Joins the cluster if the state is shared through etcd.
async fn open_backend(
    loaded: &Loaded,
    since: WallTime,
    (journal, authority): (SqliteJournal, SqliteAuthority),
    stop: &CancellationToken,
) -> Result<Backend, StartError> {
    let Some(etcd) = membership::etcd_settings(&loaded.file).map_err(StartError::Configuration)? else {
        let (journal, authority) = (Box::new(journal), Arc::new(authority));
        return Ok(Backend { members: None, inputs: ClusterInputs::none(), journal, authority });
    };
    let member_info = membership::local_member_info(loaded, since);
    let result = membership::join(&etcd, member_info, (journal, authority));
    let join_error = |source| StartError::System { what: "cannot join the other members", source };
    let (journal, authority, cluster, store) = result.map_err(join_error)?;
    let name = &loaded.settings.name;
    let local_config = loaded.file.members.get(name.as_str()).filter(|_| loaded.file.members.len() > 1);
    let (vote_publisher, vote_requests) = match local_config {
        Some(local_config) => {
            let (vote_publisher, vote_requests) = vote_publisher::listen(
                &Vantages::from_file(&loaded.file),
                name,
                (local_config, "members.NAME.listen"),
                crate::vantage::member::router(cluster.peers()),
                stop,
            )
            .await?;
            (Some(vote_publisher), vote_requests)
        }
        None => (None, mpsc::channel(1).1),
    };
    tracing::info!(endpoints = ?etcd.endpoints, prefix = etcd.prefix, "one of several: it follows until it leads");
    Ok(Backend {
        members: Some(ClusterState::new(cluster, vote_publisher)),
        inputs: ClusterInputs { store, vote_requests },
        journal: Box::new(journal),
        authority: Arc::new(authority),
    })
}

async fn set_up(
    loaded: &Loaded,
    options: RunOptions,
    (clients, routes, report_source): (Arc<Clients>, Vec<Route>, ReportSource),
    socket_path: &Path,
    stop: &CancellationToken,
) -> Result<(EventLoop, Inputs, socket::SocketPath), StartError> {
    let system_error = |what| move |source| StartError::System { what, source };
    let file = &loaded.file;
    // Do what can fail first, and only then what other processes can observe.
    let state_path = file.local_state().ok_or_else(|| {
        StartError::Configuration(format!("daemon.state is `{}`: it names no state", file.daemon.state))
    })?;
    let locked = LockedStore::new(&state_path)?;
    // The probes start while the journal is read, but nothing is decided until that has finished.
    let clock = Clock::new();
    let (report_tx, reports) = mpsc::channel(REPORT_QUEUE_CAPACITY);
    let (probe_runner, runner) = ProbeRunner::new(report_tx, stop.clone());
    let mut probe_builder = ProbeBuilder::new(Arc::clone(&clients));
    runner.replace(probe_builder.build_specs(loaded, &runner).map_err(StartError::Configuration)?);
    probe_runner.spawn_on_thread().map_err(system_error("cannot start the thread of the probes"))?;
    let metrics = Metrics::new().map_err(|error| StartError::Configuration(error.to_string()))?;
    metrics.set_regions(&outlooks(&loaded.settings));
    let systemd = Systemd::from_env();
    let (state, replayed, systemd) = tokio::task::spawn_blocking(move || read_journal(locked, systemd))
        .await
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?;
    if let Some(holder) = state.unclean_holder() {
        tracing::warn!("the last daemon on this state did not end by itself: {holder}");
    }
    let path = state.path().display().to_string();
    let (history_file, baseline_file) = (history_path(state.path()), baseline_path(state.path()));
    let state_file = state.path().to_owned();
    if let Some(source) = replayed.illegal {
        return Err(StartError::Replay { path, source });
    }
    archive::start(&file.journal, state.archiver(), &clients, stop)
        .map_err(system_error("cannot start the archive"))?;
    let (journal, outbox, authority) = state.split();
    let gate = build_gate(file);
    let switches = health_switches::start(&file.health_switch, &metrics, stop).await?;
    let mut reloader = Reloader {
        options: options.load,
        alert_only: options.alert_only,
        clients: Arc::clone(&clients),
        gate: Arc::clone(&gate),
        switches,
        probe_builder,
        startup_settings: StartupSettings::from_file(file),
        active_config: super::config_changes::ConfigFingerprint::new(loaded),
        reload_on_change: file.daemon.reload_on_change,
        last_rejection: None,
        counts: RowCounter::start(file.counts.clone(), stop),
        capacity: super::tasks::capacity::spawn_measurements(&loaded.settings, &clients),
        reports: report_source,
        console: None,
    };
    let mut engine = Engine::from_ledger(reloader.engine_settings(loaded), replayed.ledger, replayed.last, clock.now());
    engine.set_action_facts(providers::registry::action_facts(&clients));
    let backend = open_backend(loaded, clock.now().wall, (journal, authority), stop).await?;
    if backend.members.is_some() {
        engine.join();
    }

    let (vote_tx, votes) = mpsc::channel(VOTE_QUEUE_CAPACITY);
    let mut witnesses = WitnessPoller::new(vote_tx, metrics.clone(), stop.clone());
    witnesses.peers = backend.members.as_ref().map(|members| members.cluster.peers());
    witnesses
        .reload(&Vantages::from_file(file), &loaded.settings)
        .map_err(|error| StartError::Configuration(error.to_string()))?;
    let (executor, call_results) = Executor::new(Arc::clone(&clients), backend.authority);
    let (status, status_rx) = watch::channel(Arc::new(engine.status(clock.now())));
    let (request_tx, requests) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    let heartbeat = Heartbeat::new();
    let (readiness_monitor, readiness) = ReadinessMonitor::start(
        ReadinessConfig::from_config(loaded),
        clients,
        status_rx.clone(),
        (baseline_file, witnesses.presented()),
        stop.clone(),
    );
    let tokens = watch::Sender::new(engine.ledger().tokens.values().cloned().collect());
    let handle = DaemonHandle {
        tokens: tokens.subscribe(),
        requests: request_tx,
        status: status_rx.clone(),
        readiness: readiness_monitor.clone(),
        state_path: state_file.clone(),
    };
    reloader.reports.get_or_init(|| handle.clone());
    reloader.console = console::start(file, &reloader, handle.clone(), &metrics, stop).await?;
    let socket = serve_control(socket_path, handle, gate, &metrics, stop)?;
    serve_health(file.metrics.listen.as_deref(), &heartbeat, status_rx, &metrics, stop).await?;
    let signals = Signals::new().map_err(system_error("cannot listen to signals"))?;
    let (renewals, renewal_requests) =
        CertificateWatcher::start(Vantages::from_file(file), reloader.options.user, stop);
    let history = HistoryRecorder::start(&file.history, history_file, &metrics);
    let recording = InputRecorder::start(&file.recording, inputs_path(&state_file), &metrics);
    let notices = NoticeDispatcher::start(Arc::new(Mutex::new(outbox)), routes, &metrics);
    let mut event_loop = EventLoop {
        engine,
        clock,
        journal: backend.journal,
        executor,
        notices,
        runner,
        metrics,
        heartbeat,
        status,
        tokens,
        systemd,
        reloader,
        witnesses,
        renewals,
        vote_log: VoteLog::default(),
        open_alerts: super::delivery::open_alerts::OpenAlerts::default(),
        protection: kernel::report::protection::Announcer::default(),
        history,
        readiness: readiness_monitor,
        recording,
        anchors: AnchorSchedule::new(file.audit.clone()),
        members: backend.members,
        shutdown_grace: file.daemon.shutdown_grace.get(),
        last_published: Instant::now(),
        status_dirty: false,
        view_build_time: Duration::ZERO,
        batch_until: Instant::now(),
        votes_dirty: false,
        shutdown_deadline: None,
    };
    let now = event_loop.clock.now();
    event_loop.recording.begin(now, &event_loop.engine);
    let effects = event_loop.engine.begin(now, env!("CARGO_PKG_VERSION"));
    event_loop.recording.record_effects(&effects);
    event_loop.execute_effects(effects)?;
    event_loop.recording.commit(now, &event_loop.engine);
    event_loop.heartbeat.set_state_open(true);
    let members = backend.inputs;
    let inputs =
        Inputs { call_results, reports, votes, requests, readiness, signals, renewals: renewal_requests, members };
    Ok((event_loop, inputs, socket))
}

/// Reads and replays the journal, reporting progress to the service manager.
fn read_journal(locked: LockedStore, systemd: Systemd) -> Result<(SqliteState, Replayed, Systemd), StartError> {
    let spawn_error = |source| StartError::System { what: "cannot start the thread that replays the journal", source };
    let mut replay = Replay::start(locked.archived_ledger()?).map_err(spawn_error)?;
    let state = locked.read(|record| {
        if record.seq.is_multiple_of(PROGRESS_EVERY_RECORDS) {
            systemd.extend_timeout(STARTUP_EXTENSION);
            systemd.status(&format!("reading the journal: {} records", record.seq));
        }
        replay.push(record);
    });
    let replayed = replay.finish();
    Ok((state?, replayed, systemd))
}

/// Builds the control API's gate and logs its warnings.
fn build_gate(file: &File) -> Arc<Gate> {
    let (gate, warnings) = Gate::for_this_process(access_lists(file));
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Arc::new(gate)
}

fn serve_control(
    path: &Path,
    handle: DaemonHandle,
    gate: Arc<Gate>,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> Result<socket::SocketPath, StartError> {
    let (listener, socket_guard) = socket::bind(path)?;
    let router = routes::router(Arc::new(handle), Arc::clone(&gate), metrics.clone());
    tokio::spawn(serve(UnixSource { listener, gate }, router, ConnectionLimits::default(), stop.clone()));
    Ok(socket_guard)
}

pub(crate) async fn serve_health(
    listen: Option<&str>,
    heartbeat: &Heartbeat,
    status: watch::Receiver<Arc<StatusView>>,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> Result<(), StartError> {
    let Some(address) = listen.filter(|address| !address.is_empty()) else { return Ok(()) };
    let listener = tokio::net::TcpListener::bind(address).await;
    let listener = listener.map_err(|source| StartError::Listen {
        address: address.to_owned(),
        what: "/metrics",
        setting: "metrics.listen",
        source,
    })?;
    let health = Health { pulse: heartbeat.clone(), stuck_after: STUCK_AFTER, status, metrics: metrics.clone() };
    tokio::spawn(serve(TcpSource(listener), health::router(health), ConnectionLimits::default(), stop.clone()));
    Ok(())
}
