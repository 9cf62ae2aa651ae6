//! The snapshots that pages are rendered from. All viewers of a page share one snapshot per second, and a stalled event
//! loop does not block any page.

pub(super) mod lag;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::api::Handle;
use crate::sync::lock;
use kernel::model::{IncidentId, RunId};
use kernel::report::matrix::EvidenceView;
use kernel::report::part_names::is_for_former_region;
use kernel::report::view::{ChoiceView, EventView, IncidentView, Page, RunView, ServiceClaims, StatusView};

const CACHE_TTL: Duration = Duration::from_millis(900);
/// Drills and measurements change rarely, and their view costs as much as the configuration is large. This
/// is the time for each thousand scenarios.
const EVIDENCE_TTL: Duration = Duration::from_secs(30);
/// The same for the claims, which cost as much as a status.
const CLAIMS_TTL: Duration = Duration::from_secs(3);
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of incidents and of finished runs in a snapshot follows the size of the outage, within these limits.
const MIN_RECORDS: usize = 20;
pub(super) const MAX_RECORDS: usize = 400;
/// The time for which a finished run stays on the overview.
pub(super) const SHOW_FINISHED_FOR: Duration = Duration::from_secs(3600);

pub(super) struct Snapshot {
    pub(super) status: Arc<StatusView>,
    pub(super) records: Arc<Records>,
    /// Not refreshed during a run or while an approval is requested.
    pub(super) evidence: Option<Arc<EvidenceView>>,
    /// Sorted by service. Refreshed like `evidence`.
    pub(super) claims: Option<Arc<Vec<ServiceClaims>>>,
}

/// The newest incidents and runs, or those of one event.
#[derive(Default)]
pub(super) struct Records {
    pub(super) event: Option<EventView>,
    /// Newest first.
    pub(super) incidents: Vec<IncidentView>,
    /// Newest first.
    pub(super) runs: Vec<RunView>,
    pub(super) choices: Vec<ChoiceView>,
    pub(super) orders: Vec<kernel::OpenOrder>,
}

#[derive(Default)]
struct Slot {
    snapshot: Option<(Instant, Arc<Snapshot>)>,
    /// A fetch outlives the page that started it, so that a busy event loop is not asked for the same again and again.
    fetch: Option<JoinHandle<Records>>,
}

#[derive(Default)]
pub(super) struct Cache {
    /// One slot for the overview, and one for each incident that a page is narrowed to.
    slots: std::sync::Mutex<HashMap<Option<IncidentId>, Arc<Mutex<Slot>>>>,
    evidence: CostlyView<EvidenceView>,
    claims: CostlyView<Vec<ServiceClaims>>,
}

/// A view that is refreshed only now and then, and only while the daemon has nothing better to do.
struct CostlyView<T>(Mutex<Fetched<T>>);

struct Fetched<T> {
    requested: Option<Instant>,
    view: Option<Arc<T>>,
}

impl<T> Default for CostlyView<T> {
    fn default() -> Self {
        Self(Mutex::new(Fetched { requested: None, view: None }))
    }
}

impl<T> CostlyView<T> {
    async fn get(&self, status: &StatusView, ttl: Duration, fetch: impl Future<Output = Option<T>>) -> Option<Arc<T>> {
        let refresh = async {
            let mut cached = self.0.lock().await;
            // A clean-up lasts as long as the region is lost, and what was true before the failover is not any more.
            let is_quiet = status.runs.iter().all(is_for_former_region) && status.requests.is_empty();
            let ttl = ttl * (1 + status.scenarios.len() / 1000) as u32;
            if is_quiet && cached.requested.is_none_or(|at| at.elapsed() > ttl) {
                // Set first, so that a request that times out is not repeated at once.
                cached.requested = Some(Instant::now());
                cached.view = fetch.await.map(Arc::new);
            }
            cached.view.clone()
        };
        timeout(FETCH_TIMEOUT, refresh).await.ok().flatten()
    }
}

impl Cache {
    /// Returns the snapshot of the overview, or of an incident's event. `fresh` bypasses the cache, for a command that
    /// must be checked against the current state.
    pub(super) async fn get(
        &self,
        handle: &Arc<dyn Handle>,
        incident: Option<&IncidentId>,
        fresh: bool,
    ) -> Arc<Snapshot> {
        let slot = self.slot(incident);
        let mut slot = slot.lock().await;
        if let Some((_, snapshot)) = slot.snapshot.as_ref().filter(|(at, _)| !fresh && at.elapsed() < CACHE_TTL) {
            return Arc::clone(snapshot);
        }
        let before = published(&**handle);
        let fetch =
            slot.fetch.get_or_insert_with(|| tokio::spawn(fetch_records(Arc::clone(handle), incident.cloned())));
        let status = async { if fresh { timeout(FETCH_TIMEOUT, handle.status()).await.ok() } else { None } };
        let evidence = async {
            match incident {
                None => self.evidence.get(&before, EVIDENCE_TTL, handle.evidence()).await,
                Some(_) => None,
            }
        };
        let claims = self.claims.get(&before, CLAIMS_TTL, handle.claims());
        let (fetched, status, evidence, claims) = tokio::join!(timeout(FETCH_TIMEOUT, fetch), status, evidence, claims);
        if fetched.is_ok() {
            slot.fetch = None;
        }
        let records = match fetched {
            Ok(Ok(records)) => Arc::new(records),
            _ => slot.snapshot.as_ref().map(|(_, previous)| Arc::clone(&previous.records)).unwrap_or_default(),
        };
        let status = status.map_or_else(|| published(&**handle), Arc::new);
        let snapshot = Arc::new(Snapshot { status, records, evidence, claims });
        slot.snapshot = Some((Instant::now(), Arc::clone(&snapshot)));
        snapshot
    }

    /// Returns a slot, and drops those that nobody has used recently.
    fn slot(&self, incident: Option<&IncidentId>) -> Arc<Mutex<Slot>> {
        let mut slots = lock(&self.slots);
        slots.retain(|_, slot| {
            let is_recent = |(at, _): &(Instant, Arc<Snapshot>)| at.elapsed() < CACHE_TTL * 10;
            Arc::strong_count(slot) > 1
                || slot.try_lock().is_ok_and(|slot| slot.snapshot.as_ref().is_some_and(is_recent))
        });
        Arc::clone(slots.entry(incident.cloned()).or_default())
    }
}

fn published(handle: &dyn Handle) -> Arc<StatusView> {
    Arc::clone(&handle.watch().borrow())
}

async fn fetch_records(handle: Arc<dyn Handle>, incident: Option<IncidentId>) -> Records {
    match incident {
        Some(id) => event_records(&*handle, &id).await,
        None => newest_records(&*handle, &published(&*handle)).await,
    }
}

async fn newest_records(handle: &dyn Handle, status: &StatusView) -> Records {
    let open = status.scenarios.iter().filter(|scenario| scenario.incident.is_some()).count();
    let moves = status.placements.iter().filter_map(|placement| placement.since);
    let recent = moves.filter(|since| status.at.since(*since) < SHOW_FINISHED_FOR).count();
    let limit = (open + recent + status.runs.len() + MIN_RECORDS).min(MAX_RECORDS);
    let page = || Page { limit: Some(limit), ..Page::default() };
    let (incidents, runs, choices, orders) =
        tokio::join!(handle.incidents(page()), handle.runs(page()), handle.choices(), handle.open_orders());
    // The status has the forecast only for an outage of several services.
    let lone = incidents.iter().find(|incident| incident.closed.is_none()).filter(|_| status.events.is_empty());
    let event = match lone {
        Some(incident) => handle.regional_event(&incident.event_name()).await,
        None => None,
    };
    Records { event, incidents, runs, choices, orders }
}

/// Fetches an incident, its event, and the event's newest incidents and runs, in a fixed number of requests.
async fn event_records(handle: &dyn Handle, id: &IncidentId) -> Records {
    let Some(own) = handle.incident(id).await else { return Records::default() };
    let event = handle.regional_event(&own.event_name()).await;
    let members = event.as_ref().map(|event| event.members.as_slice()).unwrap_or_default();
    let limit = Some((members.len() + MIN_RECORDS).min(MAX_RECORDS));
    let before = |id: &str| Page { before: Some(id.to_owned()), limit, ..Page::default() };

    let mut incidents: Vec<IncidentView> = Vec::new();
    if let Some(newest) = members.iter().map(|member| &member.incident).max() {
        let (first, older) = tokio::join!(handle.incident(newest), handle.incidents(before(newest.as_str())));
        incidents.extend(first);
        incidents.extend(older);
    }
    let run_ids: BTreeSet<&RunId> = members.iter().filter_map(|member| member.run.as_ref()).collect();
    let mut runs: Vec<RunView> = Vec::new();
    if let Some(newest) = run_ids.last() {
        let (first, older) = tokio::join!(handle.run(newest), handle.runs(before(newest.as_str())));
        runs.extend(first);
        runs.extend(older);
    }
    if let Some(run) = own.run.as_ref().filter(|id| !runs.iter().any(|run| run.id == **id)) {
        runs.extend(handle.run(run).await);
    }
    if !incidents.iter().any(|incident| incident.id == own.id) {
        incidents.push(own);
    }
    let (choices, orders) = tokio::join!(handle.choices(), handle.open_orders());
    Records { event, incidents, runs, choices, orders }
}

impl Snapshot {
    pub(super) fn incident(&self, id: &IncidentId) -> Option<&IncidentView> {
        self.records.incidents.iter().find(|incident| incident.id == *id)
    }
}
