//! The epoch of a database that is probed by SQL, and whose manager stores the epoch.

use std::sync::Mutex;
use std::time::Instant;

use crate::sdk::prober::epoch_cache::{CachedEpoch, USUAL_MAX_AGE};
use crate::sdk::sync::lock;
use model::{Epoch, ProbeObservation};

/// Caches the epoch, so that a fast probe neither floods the manager nor always waits for it.
#[derive(Default)]
pub(crate) struct ManagerEpoch(Mutex<Option<CachedEpoch>>);

impl ManagerEpoch {
    /// Adds the epoch to the observation of a database that is up. If `fetch` fails or misses the deadline, the epoch
    /// is unknown and the database is still up.
    pub(crate) async fn report(
        &self,
        observation: &mut ProbeObservation,
        deadline: Instant,
        fetch: impl Future<Output = Option<u64>>,
    ) {
        let ProbeObservation::Up { facts: Some(facts), .. } = observation else { return };
        let cached = lock(&self.0).filter(|cached| cached.is_current(facts, USUAL_MAX_AGE));
        let epoch = match cached {
            Some(cached) => cached,
            None => {
                let fetched = tokio::time::timeout_at(deadline.into(), fetch).await.ok().flatten();
                CachedEpoch::new(fetched.map(Epoch), facts)
            }
        };
        // This replaces the epoch that the server itself holds, which says nothing about its manager.
        lock(&self.0).insert(epoch).report(facts);
    }
}
