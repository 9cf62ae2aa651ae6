//! The last time that each remote failure domain observed a probe up. Unlike votes, these times do not expire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{FailureDomain, MonoTime};

/// The last Up observation of a probe by each other failure domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastUpByDomain(BTreeMap<FailureDomain, MonoTime>);

impl LastUpByDomain {
    /// Records that `domain` observed the target up at `at`.
    pub(crate) fn record(&mut self, domain: &FailureDomain, at: MonoTime) {
        match self.0.get_mut(domain) {
            Some(previous) => *previous = at.max(*previous),
            None => drop(self.0.insert(domain.clone(), at)),
        }
    }

    /// Returns the newest time of any domain.
    pub(crate) fn latest(&self) -> Option<MonoTime> {
        self.0.values().max().copied()
    }

    /// Returns the latest time at or after which `count` domains observed the target up. Fewer than `count` domains
    /// cannot push this time later.
    pub(crate) fn latest_confirmed_by(&self, count: u32) -> Option<MonoTime> {
        let mut times: Vec<MonoTime> = self.0.values().copied().collect();
        times.sort_unstable_by(|left, right| right.cmp(left));
        times.get(usize::try_from(count.max(1) - 1).unwrap_or(usize::MAX)).copied()
    }
}
