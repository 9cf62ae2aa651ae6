//! The epoch of a database that is probed by SQL, and whose manager stores the epoch.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::sdk::sync::lock;
use kernel::model::{Epoch, Observation, Role};

/// The time for which a reading is reused, so that a fast probe neither floods the manager nor always waits for it.
const MAX_AGE: Duration = Duration::from_secs(2);

/// Caches the epoch while the database keeps its role and its fence.
#[derive(Default)]
pub(crate) struct ManagerEpoch(Mutex<Option<Reading>>);

#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    role: Option<Role>,
    read_only: Option<bool>,
    epoch: Option<Epoch>,
}

impl ManagerEpoch {
    /// Adds the epoch to the observation of a database that is up. If `fetch` fails or misses the deadline, the epoch
    /// is unknown and the database is still up.
    pub(crate) async fn report(
        &self,
        observation: &mut Observation,
        deadline: Instant,
        fetch: impl Future<Output = Option<u64>>,
    ) {
        let Observation::Up { facts: Some(facts), .. } = observation else { return };
        let (role, read_only) = (facts.role, facts.read_only);
        let cached = *lock(&self.0);
        let epoch = match cached {
            Some(last) if last.at.elapsed() < MAX_AGE && (last.role, last.read_only) == (role, read_only) => last.epoch,
            _ => {
                let epoch = tokio::time::timeout_at(deadline.into(), fetch).await.ok().flatten().map(Epoch);
                *lock(&self.0) = Some(Reading { at: Instant::now(), role, read_only, epoch });
                epoch
            }
        };
        // That the server itself holds no epoch says nothing about its manager.
        match epoch.max(facts.epoch().filter(|own| own.0 > 0)) {
            Some(highest) => facts.set_epoch(highest),
            None => facts.clear_epoch(),
        }
    }
}
