//! What the pages are made of. All viewers share one snapshot a second, and a loop that is stuck holds no page up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::control::Handle;
use kernel::model::IncidentId;
use kernel::report::view::{IncidentView, Page, RunView, StatusView};

const KEPT: Duration = Duration::from_millis(900);
const WAIT: Duration = Duration::from_secs(2);
/// So many incidents give the timeline, and so many runs are shown after their end.
const NEWEST: usize = 20;

#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) status: Arc<StatusView>,
    /// The newest first.
    pub(super) incidents: Vec<IncidentView>,
    pub(super) runs: Vec<RunView>,
}

#[derive(Default)]
pub(super) struct Cache(Mutex<Option<(Instant, Snapshot)>>);

impl Cache {
    /// `exact`: for a command, which is judged by the state of this very moment.
    pub(super) async fn get(&self, handle: &dyn Handle, exact: bool) -> Snapshot {
        let mut kept = self.0.lock().await;
        if let Some((_, snapshot)) = kept.as_ref().filter(|(at, _)| !exact && at.elapsed() < KEPT) {
            return snapshot.clone();
        }
        let newest = || Page { limit: Some(NEWEST), ..Page::default() };
        let asked = async {
            let status = if exact { Some(Arc::new(handle.status().await)) } else { None };
            (status, handle.incidents(newest()).await, handle.runs(newest()).await)
        };
        let (status, incidents, runs) = timeout(WAIT, asked).await.unwrap_or_default();
        let status = status.unwrap_or_else(|| Arc::clone(&handle.watch().borrow()));
        let snapshot = Snapshot { status, incidents, runs };
        *kept = Some((Instant::now(), snapshot.clone()));
        snapshot
    }
}

impl Snapshot {
    /// Adds an incident that is not among the newest, and its run.
    pub(super) async fn include(&mut self, handle: &dyn Handle, id: &IncidentId) {
        if self.incident(id).is_none() {
            self.incidents.extend(timeout(WAIT, handle.incident(id)).await.ok().flatten());
        }
        let run = self.incident(id).and_then(|incident| incident.run.clone());
        if let Some(run) = run.filter(|id| !self.runs.iter().any(|run| run.id == *id)) {
            self.runs.extend(timeout(WAIT, handle.run(&run)).await.ok().flatten());
        }
    }

    pub(super) fn incident(&self, id: &IncidentId) -> Option<&IncidentView> {
        self.incidents.iter().find(|incident| incident.id == *id)
    }
}
