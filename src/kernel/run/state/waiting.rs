//! The state of the moves that wait for their turn.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{MonoTime, Now, ServiceName, WallTime};

/// The in-memory state of the waiting moves. A new process checks them again.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct WaitingMoves {
    pub(crate) checks: BTreeMap<ServiceName, Check>,
    /// The time since which a service has served again, while an order from its outage waits.
    pub(crate) serving_since: BTreeMap<ServiceName, MonoTime>,
    /// The time at which the first of those orders ends.
    pub(crate) wake: Option<MonoTime>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Check {
    /// Tells this move from an earlier one of the same service.
    pub(crate) ordered_at: WallTime,
    /// `None` while the check runs.
    pub(crate) result: Option<CheckResult>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CheckResult {
    pub(crate) at: MonoTime,
    pub(crate) obstacles: Vec<String>,
}

impl WaitingMoves {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn record_result(&mut self, now: Now, service: &ServiceName, obstacles: Vec<String>) {
        if let Some(check) = self.checks.get_mut(service) {
            check.result = Some(CheckResult { at: now.mono, obstacles });
        }
    }
}
