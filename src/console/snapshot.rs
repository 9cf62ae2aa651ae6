//! The snapshot that pages are rendered from. All viewers share one snapshot per second, and a stalled event loop does
//! not block any page.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::api::Handle;
use kernel::model::IncidentId;
use kernel::report::view::{IncidentView, Page, RunView, StatusView};

const CACHE_TTL: Duration = Duration::from_millis(900);
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of recent incidents in the timeline, and of finished runs shown.
const RECENT_LIMIT: usize = 20;

#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) status: Arc<StatusView>,
    /// Newest first.
    pub(super) incidents: Vec<IncidentView>,
    pub(super) runs: Vec<RunView>,
}

#[derive(Default)]
pub(super) struct Cache(Mutex<Option<(Instant, Snapshot)>>);

impl Cache {
    /// Returns the cached snapshot. `fresh` bypasses the cache, for a command that must be checked against the current
    /// state.
    pub(super) async fn get(&self, handle: &dyn Handle, fresh: bool) -> Snapshot {
        let mut cached = self.0.lock().await;
        if let Some((_, snapshot)) = cached.as_ref().filter(|(at, _)| !fresh && at.elapsed() < CACHE_TTL) {
            return snapshot.clone();
        }
        let newest = || Page { limit: Some(RECENT_LIMIT), ..Page::default() };
        let fetch = async {
            let status = if fresh { Some(Arc::new(handle.status().await)) } else { None };
            (status, handle.incidents(newest()).await, handle.runs(newest()).await)
        };
        let (status, incidents, runs) = timeout(FETCH_TIMEOUT, fetch).await.unwrap_or_default();
        let status = status.unwrap_or_else(|| Arc::clone(&handle.watch().borrow()));
        let snapshot = Snapshot { status, incidents, runs };
        *cached = Some((Instant::now(), snapshot.clone()));
        snapshot
    }
}

impl Snapshot {
    /// Adds an incident and its run, if they are not among the newest.
    pub(super) async fn include(&mut self, handle: &dyn Handle, id: &IncidentId) {
        if self.incident(id).is_none() {
            self.incidents.extend(timeout(FETCH_TIMEOUT, handle.incident(id)).await.ok().flatten());
        }
        let run = self.incident(id).and_then(|incident| incident.run.clone());
        if let Some(run) = run.filter(|id| !self.runs.iter().any(|run| run.id == *id)) {
            self.runs.extend(timeout(FETCH_TIMEOUT, handle.run(&run)).await.ok().flatten());
        }
    }

    pub(super) fn incident(&self, id: &IncidentId) -> Option<&IncidentView> {
        self.incidents.iter().find(|incident| incident.id == *id)
    }
}
