//! Commands that people have given, and that wait: for further approvers, or for their turn.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, PlanHash, PlanName, ScenarioName, ServiceName};
use crate::time::{HumanDuration, WallTime};

/// An approval that has not led to a run expires after this time.
#[doc(hidden)]
pub const APPROVAL_TTL: Duration = Duration::from_secs(600);

/// Identifies what a command decides, however it was spelled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[doc(hidden)]
pub struct DecisionKey(pub String);

/// A decision that lacks approvers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Order {
    /// The JSON of the newest command for it.
    #[doc(hidden)]
    pub command: String,
    /// `None` for a decision about the daemon or a whole region.
    #[doc(hidden)]
    pub service: Option<ServiceName>,
    /// The configured plans that the approvers have named.
    #[doc(hidden)]
    pub plans: BTreeMap<PlanName, PlanHash>,
    /// The epoch that its run would get.
    #[doc(hidden)]
    pub epoch: Epoch,
    #[doc(hidden)]
    pub required: u32,
    /// The oldest first.
    #[doc(hidden)]
    pub approvals: Vec<OrderApproval>,
    /// True if the service was down when it was given. It ends with that outage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[doc(hidden)]
    pub in_outage: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct OrderApproval {
    #[doc(hidden)]
    pub by: String,
    #[doc(hidden)]
    pub at: WallTime,
    #[doc(hidden)]
    pub allow_data_loss: Option<HumanDuration>,
}

impl OrderApproval {
    /// A clock that jumps back ends it too.
    #[doc(hidden)]
    pub fn is_unexpired(&self, now: WallTime) -> bool {
        now.since(self.at).max(self.at.since(now)) <= APPROVAL_TTL
    }
}

/// A move that has all its approvers, and waits for other services.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct QueuedMove {
    /// The JSON of the command that starts it.
    #[doc(hidden)]
    pub command: String,
    #[doc(hidden)]
    pub scenario: ScenarioName,
    #[doc(hidden)]
    pub plan: PlanName,
    #[doc(hidden)]
    pub plan_hash: PlanHash,
    /// The names of the approvers.
    #[doc(hidden)]
    pub by: String,
    #[doc(hidden)]
    pub at: WallTime,
    /// The services that a run with a higher epoch than `since` must move first.
    #[doc(hidden)]
    pub after: Vec<ServiceName>,
    #[doc(hidden)]
    pub since: Epoch,
    /// True if the service was down when it was given. It ends with that outage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[doc(hidden)]
    pub in_outage: bool,
}

/// What a command has changed among those that wait.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum OrderChange {
    Approved { key: DecisionKey, order: Order },
    Ended { key: DecisionKey },
    Queued { service: ServiceName, queued: QueuedMove },
    Dequeued { service: ServiceName },
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Orders {
    #[doc(hidden)]
    pub open: BTreeMap<DecisionKey, Order>,
    #[doc(hidden)]
    pub queue: BTreeMap<ServiceName, QueuedMove>,
}

impl Orders {
    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.queue.is_empty()
    }

    #[doc(hidden)]
    pub fn apply(&mut self, at: WallTime, changes: &[OrderChange]) {
        for change in changes.iter().cloned() {
            match change {
                OrderChange::Approved { key, order } => {
                    self.open.retain(|_, order| order.approvals.iter().any(|approval| approval.is_unexpired(at)));
                    self.open.insert(key, order);
                }
                OrderChange::Ended { key } => drop(self.open.remove(&key)),
                OrderChange::Queued { service, queued } => drop(self.queue.insert(service, queued)),
                OrderChange::Dequeued { service } => drop(self.queue.remove(&service)),
            }
        }
    }
}
