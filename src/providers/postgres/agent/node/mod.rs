//! The agent's side: one PostgreSQL server, and the operations on it.

mod archive;
mod checks;
mod clean_restart;
mod first_rules;
mod first_standby;
mod isolation;
mod lineage;
mod monitor;
mod overrides;
mod own_lines;
mod peers;
mod progress;
mod rejoin;
mod restore_command;
mod role_settings;
mod server;
mod settings;
mod slots;
mod source;
mod state;
mod stored_address;
mod stranded;
mod supervisor;
mod synchronized_slots;
mod synchronous;
pub(crate) mod twins;
pub(crate) mod wal;
mod wal_retention;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use self::clean_restart::CleanRestart;
use self::monitor::Monitor;
use self::server::{Fenced, LocalServer, QUERY_TIMEOUT};
use self::state::{DaemonMode, StateFile};
use self::synchronous::Release;
use super::protocol::{Checks, FenceState, MAX_RESTART_WAIT, Operation, Rejection, Response, ServerState, Status};
use crate::postgres::client::connect;
use crate::postgres::replication::held::FinalPosition;
use crate::sdk::clients::Failure;
use crate::sdk::sync::lock;

pub use settings::{AgentSettings, SettingsError};
pub use state::StateError;

/// Interval between checks of the server.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A PostgreSQL server under an agent's control.
pub struct Node {
    server: LocalServer,
    state: StateFile,
    /// Held for each change to the server, including a whole job.
    changes: Arc<tokio::sync::Mutex<()>>,
    last_heartbeat: Mutex<Instant>,
    is_restarting: AtomicBool,
    last_acting_daemon: Mutex<Instant>,
    restart: CleanRestart,
}

impl Node {
    /// Validates the settings and loads the stored state.
    ///
    /// # Errors
    /// Returns [`StateError`] if the stored state cannot be read or written.
    pub fn open(settings: AgentSettings) -> Result<Arc<Self>, StateError> {
        let state = StateFile::open(&settings.data_directory)?;
        let last_heartbeat = Mutex::new(Instant::now());
        let server = LocalServer::new(settings, state.get().limits);
        server.release_wal();
        own_lines::examine(&server, &state);
        Ok(Arc::new(Self {
            server,
            is_restarting: AtomicBool::new(false),
            last_acting_daemon: Mutex::new(Instant::now()),
            state,
            changes: Arc::default(),
            last_heartbeat,
            restart: CleanRestart::default(),
        }))
    }

    /// Records that a daemon in another failure domain has reached the agent.
    pub fn record_heartbeat(&self) {
        *lock(&self.last_heartbeat) = Instant::now();
    }

    /// Records a request from a daemon that may promote another server for `service`.
    pub fn record_acting_daemon(&self, daemon: &str, service: &str) {
        *lock(&self.last_acting_daemon) = Instant::now();
        self.record_mode(daemon, service, DaemonMode::Acting);
    }

    /// Records a heartbeat of a daemon that is in mode `alert-only` for `service`.
    pub fn record_watching_daemon(&self, daemon: &str, service: &str) {
        self.record_mode(daemon, service, DaemonMode::AlertOnly);
    }

    fn record_mode(&self, daemon: &str, service: &str, mode: DaemonMode) {
        self.state.update(|state| {
            state.daemon_modes.insert(format!("{daemon} {service}"), mode);
        });
    }

    /// Returns the highest epoch that the agent or its server has seen.
    pub fn epoch(&self) -> u64 {
        self.state.get().epoch.max(self.server.stored_epoch())
    }

    /// True while a fenced server is being restarted in recovery.
    pub fn is_restarting(&self) -> bool {
        self.is_restarting.load(Ordering::SeqCst)
    }

    /// Waits briefly for that restart, and returns the end of the fenced server's WAL as JSON.
    #[doc(hidden)]
    pub async fn final_position(&self) -> Option<String> {
        if self.is_restarting() {
            drop(tokio::time::timeout(MAX_RESTART_WAIT, self.changes.lock()).await.ok()?);
        }
        if self.state.get().fence != Some(FenceState::Confirmed) {
            return None;
        }
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let session = connect(&self.server.settings.url, None, deadline).await.ok()?;
        serde_json::to_string(&FinalPosition::fetch(&session, deadline).await.ok()??).ok()
    }

    /// Tries what a rejoin needs, without changing anything.
    pub async fn checks(&self) -> Checks {
        let (receipt, skipped_segments) = (self.state.get().receipt, archive::skipped(&self.state));
        let mut hidden_settings = own_lines::hidden_by_earlier_release(&self.server, &self.state);
        hidden_settings.extend(first_standby::check_inclusion(&self.server));
        Checks { receipt, skipped_segments, hidden_settings, ..checks::run(&self.server).await }
    }

    /// Looks a last time whether the server shuts down. When the machine does, the agent ends just after the server.
    #[doc(hidden)]
    pub fn finish(&self) {
        self.restart.check(&self.server, &self.state);
    }

    /// Leaves the server to itself, because the agent is being removed. A primary that takes writes then restarts as
    /// usual, and any other server stays as it is.
    #[doc(hidden)]
    pub async fn leave(&self) {
        let (observed, signal) = (self.server.observe(&mut None).await, self.server.file("standby.signal"));
        if !self.server.is_guarded() {
            return tracing::info!("the agent is removed, and {observed}");
        }
        if observed != (ServerState::Primary { read_only: false }) || self.state.get().is_rejoining() {
            return tracing::warn!("the agent is removed, and {observed}: {} keeps it read-only", signal.display());
        }
        self.state.update(|state| state.daemon_modes.clear());
        let tidy = |configuration: &mut _| own_lines::tidy(&self.server, &self.state, configuration, true);
        match self.server.remove_signal().and_then(|()| self.server.edit(tidy).map(drop)) {
            Ok(()) => tracing::info!("the agent is removed: this primary from now on restarts as usual"),
            Err(failure) => tracing::error!("this primary would restart read-only: {failure}"),
        }
    }

    /// Watches the server for as long as the future is polled.
    pub async fn watch(&self) {
        self.watch_with(None).await;
    }

    /// Like [`Self::watch`]. Commits stop waiting for a synchronous standby that is gone for `asynchronous_after`.
    pub async fn watch_with(&self, asynchronous_after: Option<Duration>) {
        let release = Release::new(asynchronous_after, &self.last_acting_daemon);
        let mut monitor = Monitor::new(&self.server, &self.state, &self.last_heartbeat, release, &self.restart);
        let checks = async {
            loop {
                if let Ok(_changing) = self.changes.try_lock() {
                    monitor.check().await;
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = checks => {}
            () = self.restart.watch(&self.server, &self.state) => {}
        }
    }

    /// Carries out an operation. A change continues if the future is dropped.
    ///
    /// # Errors
    /// Returns the [`Rejection`] to send to the caller.
    pub async fn handle(self: Arc<Self>, operation: Operation) -> Response {
        match operation {
            Operation::Heartbeat => return Ok(None),
            Operation::Status => {}
            change => {
                let task = tokio::spawn(Arc::clone(&self).change(change));
                task.await.map_err(|error| Rejection::Failed(error.to_string()))??;
            }
        }
        Ok(Some(self.status().await))
    }

    async fn status(&self) -> Status {
        let server = self.server.observe(&mut None).await;
        let state = self.state.get();
        let peers = self.server.settings.peers.keys().cloned().collect();
        Status { server, fence: state.fence, job: state.job, peers }
    }

    async fn change(self: Arc<Self>, operation: Operation) -> Result<(), Rejection> {
        if self.state.get().is_rejoining() {
            return Err(Rejection::Busy);
        }
        let changing = Arc::clone(&self.changes).lock_owned().await;
        match operation {
            Operation::Heartbeat | Operation::Status => Ok(()),
            Operation::Fence { epoch } => {
                let fenced = self.fence(self.admit(epoch)?).await?;
                self.is_restarting.store(fenced != Fenced::Fully, Ordering::SeqCst);
                tokio::spawn(async move {
                    self.restart_fenced(fenced).await;
                    drop(changing);
                });
                Ok(())
            }
            Operation::Unfence { epoch } => self.unfence(self.admit(epoch)?).await,
            Operation::Rejoin { epoch, run, source, discard } => {
                let Some(url) = self.server.settings.peers.get(&source).cloned() else {
                    return Err(Rejection::Invalid(format!("`postgres.peers` of the agent has no region {source:?}")));
                };
                self.admit(epoch)?;
                tracing::info!(epoch, run, source, discard, "rejoining");
                self.state.update(|state| state.begin_job(run));
                tokio::spawn(async move {
                    rejoin::run(&self.server, &self.state, &url, discard).await;
                    drop(changing);
                });
                Ok(())
            }
        }
    }

    /// Rejects an epoch below the highest that the agent or the server has seen, and stores any other.
    fn admit(&self, epoch: u64) -> Result<u64, Rejection> {
        let newest = self.epoch();
        if epoch < newest {
            tracing::warn!(epoch, newest, "refused a request with an old epoch");
            return Err(Rejection::Overtaken(newest));
        }
        self.state.update(|state| state.epoch = epoch);
        Ok(epoch)
    }

    async fn fence(&self, epoch: u64) -> Result<Fenced, Rejection> {
        self.state.update(|state| state.fence = Some(FenceState::Superseded));
        let fenced = self.server.fence(epoch).await.map_err(|failure| Rejection::Failed(failure.reason))?;
        self.state.update(|state| {
            state.fence = Some(FenceState::Confirmed);
            state.was_writable |= fenced == Fenced::BySql;
        });
        tracing::info!(epoch, "the server is fenced");
        Ok(fenced)
    }

    async fn restart_fenced(&self, fenced: Fenced) {
        let restarted = match fenced {
            Fenced::Fully => Ok(()),
            Fenced::BySql => self.server.complete_fence().await,
            Fenced::ByStop => self.server.start_held().await,
        };
        if let Err(failure) = restarted {
            tracing::error!("cannot restart the fenced server in recovery: {failure}");
        }
        self.is_restarting.store(false, Ordering::SeqCst);
    }

    async fn unfence(&self, epoch: u64) -> Result<(), Rejection> {
        let lift = async {
            self.server.unfence(epoch).await?;
            // A server that was held before its fence stays held: it may have come back from an older disk.
            if self.state.get().was_writable && self.server.observe(&mut None).await == ServerState::Held {
                self.server.query("SELECT pg_promote(true, 10)", QUERY_TIMEOUT * 11).await?;
            }
            Ok::<(), Failure>(())
        };
        lift.await.map_err(|failure| Rejection::Failed(failure.reason))?;
        self.state.update(|state| state.fence = None);
        tracing::info!(epoch, "the fence is lifted");
        Ok(())
    }
}
