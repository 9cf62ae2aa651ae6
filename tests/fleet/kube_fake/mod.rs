//! A fake Kubernetes API server that implements the calls failoverd makes, in-process and over plain HTTP.
//!
//! Used for fast tests, for faults that a real server cannot produce on demand, and for the demo when the real server
//! is not installed. It supports namespaces, deployments with their scale, pods (read-only), access reviews and
//! watches. It does not support field ownership in server-side apply (an apply merges and never conflicts), JSON patch,
//! field selectors other than metadata.name, bookmarks, discovery, or any other kind of object.

mod api;
mod faults;
mod objects;
mod patch;
mod status;
mod store;
mod watches;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::Instant;

// Not every consumer injects faults.
#[allow(unused_imports)]
pub use faults::{Fault, FaultRule};

use super::kube::{BackgroundTask, write_kubeconfig};
use store::{Key, Store};

/// A running fake API server. Stops on drop.
pub struct FakeApiServer {
    shared: Arc<Shared>,
    kubeconfig: PathBuf,
    url: String,
    _server: BackgroundTask,
    _dir: TempDir,
}

/// A request received by the fake server, whether or not a fault was injected.
#[derive(Debug, Clone)]
pub struct RecordedApiRequest {
    /// The API verb: get, list, watch, create, update, patch, delete.
    pub verb: &'static str,
    /// The path without the query.
    pub path: String,
    /// The body, or `Null` if there was none.
    pub body: Value,
}

struct Shared {
    state: Mutex<State>,
    ready_delay: watch::Sender<Duration>,
}

struct State {
    store: Store,
    faults: Vec<FaultRule>,
    requests: Vec<RecordedApiRequest>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        // No code that holds this lock can leave the state inconsistent.
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Simulates the deployment and replica set controllers: observes a change at once, and marks it ready after the
    /// delay.
    fn reconcile(self: &Arc<Self>, key: Key, generation: i64) {
        let shared = Arc::clone(self);
        tokio::spawn(async move {
            shared.lock().store.observe(&key);
            let since = Instant::now();
            let mut delay = shared.ready_delay.subscribe();
            loop {
                let remaining = delay.borrow_and_update().saturating_sub(since.elapsed());
                tokio::select! {
                    () = tokio::time::sleep(remaining) => break,
                    _ = delay.changed() => {}
                }
            }
            shared.lock().store.make_ready(&key, generation);
        });
    }
}

impl FakeApiServer {
    /// Starts the server on a fresh loopback port, and prints a notice that it is a fake.
    pub async fn start() -> Result<Self> {
        let shared = Arc::new(Shared {
            state: Mutex::new(State { store: Store::new(), faults: Vec::new(), requests: Vec::new() }),
            ready_delay: watch::Sender::new(Duration::ZERO),
        });
        let router = Router::new().fallback(api::serve).with_state(Arc::clone(&shared));
        let (server, url) = BackgroundTask::start("kubernetes-stand-in", |report, stopped| async move {
            let listener = match TcpListener::bind("127.0.0.1:0").await {
                Ok(listener) => listener,
                Err(reason) => return drop(report.send(Err(reason.into()))),
            };
            let url = listener.local_addr().map(|address| format!("http://{address}"));
            let _ = report.send(url.map_err(Into::into));
            tokio::select! {
                _ = axum::serve(listener, router).into_future() => {}
                _ = stopped => {}
            }
        })
        .await?;
        eprintln!("Kubernetes: a STAND-IN answers at {url}, not a real API server");
        let dir = TempDir::with_prefix("failoverd-kubernetes-stand-in-")?;
        let kubeconfig = write_kubeconfig(dir.path(), &url, None)?;
        Ok(Self { shared, kubeconfig, url, _server: server, _dir: dir })
    }

    /// The kubeconfig file.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Returns the URL of the server.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Sets the time that new replicas take to become ready.
    pub fn set_ready_delay(&self, delay: Duration) {
        self.shared.ready_delay.send_replace(delay);
    }

    /// Adds a fault rule. If several rules match a request, the one added first applies.
    pub fn inject(&self, rule: FaultRule) {
        self.shared.lock().faults.push(rule);
    }

    /// Removes all fault rules. Requests that already hang keep hanging.
    pub fn clear_faults(&self) {
        self.shared.lock().faults.clear();
    }

    /// Returns all requests received so far, in order of arrival.
    pub fn recorded_requests(&self) -> Vec<RecordedApiRequest> {
        self.shared.lock().requests.clone()
    }
}
