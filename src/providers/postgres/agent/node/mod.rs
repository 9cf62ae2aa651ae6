//! The agent's side: one PostgreSQL server, and the operations on it.

mod lineage;
mod monitor;
mod peers;
mod rejoin;
mod server;
mod settings;
mod state;
mod stranded;
pub(crate) mod wal;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use self::monitor::Monitor;
use self::server::Server;
use self::state::StateFile;
use super::protocol::{FenceState, Operation, Rejection, Response, ServerState, Status};
use crate::sdk::sync::lock;

pub use settings::{AgentSettings, SettingsError};
pub use state::StateError;

/// Interval between checks of the server.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A PostgreSQL server under an agent's control.
pub struct Node {
    server: Server,
    state: StateFile,
    /// Held for each change to the server, including a whole job.
    changes: Arc<tokio::sync::Mutex<()>>,
    last_heartbeat: Mutex<Instant>,
}

impl Node {
    /// Validates the settings and loads the stored state.
    ///
    /// # Errors
    /// Returns [`StateError`] if the stored state cannot be read or written.
    pub fn open(settings: AgentSettings) -> Result<Arc<Self>, StateError> {
        let state = StateFile::open(&settings.data_directory)?;
        let last_heartbeat = Mutex::new(Instant::now());
        Ok(Arc::new(Self { server: Server::new(settings), state, changes: Arc::default(), last_heartbeat }))
    }

    /// Records that a daemon in another failure domain has reached the agent.
    pub fn record_heartbeat(&self) {
        *lock(&self.last_heartbeat) = Instant::now();
    }

    /// Returns the highest epoch that the agent or its server has seen.
    pub fn epoch(&self) -> u64 {
        self.state.get().epoch.max(self.server.stored_epoch())
    }

    /// Watches the server for as long as the future is polled.
    pub async fn watch(&self) {
        let mut monitor = Monitor::new(&self.server, &self.state, &self.last_heartbeat);
        loop {
            if let Ok(_changing) = self.changes.try_lock() {
                monitor.check().await;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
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
            Operation::Fence { epoch } => self.fence(self.admit(epoch)?).await,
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

    async fn fence(&self, epoch: u64) -> Result<(), Rejection> {
        self.state.update(|state| state.fence = Some(FenceState::Superseded));
        self.server.fence(epoch).await.map_err(|failure| Rejection::Failed(failure.reason))?;
        self.state.update(|state| state.fence = Some(FenceState::Confirmed));
        tracing::info!(epoch, "the server is fenced");
        Ok(())
    }

    async fn unfence(&self, epoch: u64) -> Result<(), Rejection> {
        let lift = async {
            if self.server.observe(&mut None).await == ServerState::Stopped {
                self.server.start().await?;
            }
            self.server.lift_read_only(epoch).await
        };
        lift.await.map_err(|failure| Rejection::Failed(failure.reason))?;
        self.state.update(|state| state.fence = None);
        tracing::info!(epoch, "the fence is lifted");
        Ok(())
    }
}
