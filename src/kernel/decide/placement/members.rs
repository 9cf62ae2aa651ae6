//! What the services of a unit say about one direction. All of them read the same value, so it is built once.

use std::collections::HashMap;
use std::sync::Arc;

use crate::decide::placement::amount::Amount;
use crate::decide::placement::situation::Writes;
use crate::model::{MonoTime, RegionName, ServiceName};
use crate::wording::guards::Unfitness;

/// The members of a unit that speak against a move, or add to its cost.
#[derive(Debug, Default)]
pub(crate) struct Members {
    pub(super) objections: Vec<MemberObjection>,
    /// Those that could not serve from the target, whether or not they serve now.
    pub(super) unfit: Vec<ServiceName>,
    /// The largest comes first. A database that all members use is left out, because each measures that itself.
    pub(super) losses: Vec<MemberLoss>,
}

/// The reason that a member cannot serve from the target.
#[derive(Clone, Debug)]
pub(crate) struct MemberObjection {
    pub(crate) service: ServiceName,
    pub(crate) reason: Unfitness,
    /// False if it counts only while the member serves. One that is down already has nothing to lose, and must not keep
    /// the others down.
    pub(super) is_veto: bool,
}

/// The writes of a member that the target lacks.
#[derive(Clone, Debug)]
pub(crate) struct MemberLoss {
    pub(super) service: ServiceName,
    pub(super) amount: Amount,
    pub(super) class: Writes,
}

/// The first service of a unit, and the regions that it would leave and enter.
type Key = (ServiceName, RegionName, RegionName);

/// The values that were built at one time, from the same observations.
#[derive(Debug, Default)]
pub(crate) struct MembersCache {
    at: MonoTime,
    units: HashMap<Key, Arc<Members>>,
}

impl MembersCache {
    pub(super) fn get(&self, now: MonoTime, key: &Key) -> Option<Arc<Members>> {
        self.units.get(key).filter(|_| self.at == now).cloned()
    }

    pub(super) fn insert(&mut self, now: MonoTime, key: Key, members: Arc<Members>) {
        if std::mem::replace(&mut self.at, now) != now {
            self.clear();
        }
        self.units.insert(key, members);
    }

    pub(crate) fn clear(&mut self) {
        self.units.clear();
    }
}
