//! The stored roles of a service's regions, and the changes of size that it still needs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::response::saved_copy::SavedCopy;
use crate::serde_helpers::with_text_in_by;
use crate::{
    Adjustment, Epoch, IncidentId, PlanName, ProbeName, RegionName, RegionPair, ReplicationEvidence, Requester, RunId,
    ServiceName, WallTime,
};

/// The active region of a service, and the work that its other regions need.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct ServiceRoles {
    #[doc(hidden)]
    pub active: RegionName,
    /// The time of the last move.
    #[doc(hidden)]
    pub moved_at: Option<WallTime>,
    /// The run that made the last move; `None` if it was made by hand.
    #[doc(hidden)]
    pub moved_by: Option<RunId>,
    /// The regions that have yet to become standbys of the active region.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[doc(hidden)]
    pub pending: BTreeMap<RegionName, PendingRegion>,
    /// The way in which the databases or the traffic contradict `active`.
    #[doc(hidden)]
    pub conflict: Option<String>,
    /// The switchover that waits for its turn.
    #[doc(hidden)]
    pub request: Option<SwitchoverRequest>,
    /// The time up to which the switchover schedule has been handled.
    #[doc(hidden)]
    pub scheduled_until: Option<WallTime>,
    /// The highest epoch in a target that this journal did not grant and has not adopted.
    #[doc(hidden)]
    pub unknown_epoch: Option<Epoch>,
    /// The epoch up to which those of the targets have been adopted.
    #[doc(hidden)]
    pub adopted_epoch: Option<Epoch>,
    /// The other daemon that the databases of each region showed when they last answered.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[doc(hidden)]
    pub other_daemons: BTreeMap<RegionName, String>,
    /// The regions that have data which the active region has lost.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[doc(hidden)]
    pub fuller_copies: BTreeSet<RegionName>,
    /// The regions that were promoted beside an active region in use, and to which no name has led since.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[doc(hidden)]
    pub test_copies: BTreeSet<RegionName>,
    /// The identities of the service's database clusters, for those that have one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[doc(hidden)]
    pub identities: BTreeSet<String>,
    /// The active databases without an identity that have shown the epoch of a promotion.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[doc(hidden)]
    pub servers_with_epoch: BTreeSet<ProbeName>,
    /// The move of a database that this service shares.
    #[doc(hidden)]
    pub shared_move: Option<SharedMove>,
    /// The incident whose approval request was made in mode `auto`. That request lapses with its reason.
    #[doc(hidden)]
    pub asked_in_auto: Option<IncidentId>,
    /// The move that fenced the active region and was then given up.
    #[doc(hidden)]
    pub fenced_by: Option<RunId>,
    /// The number of attempts to lift a fence or a hold since the active region last took writes.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[doc(hidden)]
    pub lifts: u32,
    /// The recent times at which a standby was found in need of a rebuild.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub rebuilds: Vec<WallTime>,
    /// The newest copies that reprotects have saved, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub saved_copies: Vec<SavedCopy>,
    /// What the standbys lacked when a primary last began to fail. An incident has newer evidence for its target.
    #[doc(hidden)]
    pub first_failure: Option<FirstFailure>,
    /// The standbys that lagged by more than the RPO when they were last measured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub lagging: Vec<ReplicationEvidence>,
    /// The services outside its unit whose probes have reached the same database server.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[doc(hidden)]
    pub shares_server_with: BTreeSet<ServiceName>,
    /// The logs of the servers that a move has promoted, if it has stalled before it sent the clients there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub promoted_logs: Vec<PromotedLog>,
}

/// Where a server's log stood after its promotion, and the first observations that found new writes.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct PromotedLog {
    #[doc(hidden)]
    pub server: ProbeName,
    /// The move that has promoted it.
    #[doc(hidden)]
    pub run: RunId,
    /// The timeline of the marks.
    #[doc(hidden)]
    pub history: Option<String>,
    #[doc(hidden)]
    pub marks: Vec<LogMark>,
}

#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct LogMark {
    #[doc(hidden)]
    pub at: WallTime,
    #[doc(hidden)]
    pub offset: u64,
    /// The number of completed transactions.
    #[doc(hidden)]
    pub completed: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct FirstFailure {
    #[doc(hidden)]
    pub at: WallTime,
    #[doc(hidden)]
    pub replication: Vec<ReplicationEvidence>,
    /// The time at which each health check of a standby had last passed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[doc(hidden)]
    pub healthy_at: BTreeMap<ProbeName, WallTime>,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl ServiceRoles {
    #[doc(hidden)]
    pub fn new(active: RegionName) -> Self {
        Self {
            active,
            moved_at: None,
            moved_by: None,
            pending: BTreeMap::new(),
            conflict: None,
            request: None,
            scheduled_until: None,
            unknown_epoch: None,
            adopted_epoch: None,
            other_daemons: BTreeMap::new(),
            fuller_copies: BTreeSet::new(),
            test_copies: BTreeSet::new(),
            identities: BTreeSet::new(),
            servers_with_epoch: BTreeSet::new(),
            shared_move: None,
            asked_in_auto: None,
            fenced_by: None,
            lifts: 0,
            rebuilds: Vec::new(),
            saved_copies: Vec::new(),
            first_failure: None,
            lagging: Vec::new(),
            shares_server_with: BTreeSet::new(),
            promoted_logs: Vec::new(),
        }
    }
}

/// A move that another service's run leads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct SharedMove {
    #[doc(hidden)]
    pub lead: RunId,
    /// This service's run, once it has started.
    #[doc(hidden)]
    pub run: Option<RunId>,
}

/// The reason that a region is not a standby of the active region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum PendingReason {
    /// It was the active region.
    WasActive,
    /// It was a standby of a region that is no longer active.
    Orphaned,
    /// It was a standby, and went down or lost its data.
    #[default]
    Lost,
    /// It was promoted, and then an operator or the daemon chose to stay in the active region.
    Abandoned,
}

/// What operators have said about the reprotect of a region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum Consent {
    /// Nothing, so it starts only in mode `auto`.
    #[default]
    ByMode,
    /// A command covers it, so it also starts in mode `approve`.
    Given,
    /// It was aborted, so only a command starts it again.
    Refused,
    /// It was aborted after a command had covered it.
    Withdrawn,
}

impl Consent {
    #[doc(hidden)]
    pub fn after_abort(self) -> Self {
        match self {
            Self::ByMode | Self::Refused => Self::Refused,
            Self::Given | Self::Withdrawn => Self::Withdrawn,
        }
    }
}

/// A region that has yet to become a standby of the active region.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct PendingRegion {
    #[doc(hidden)]
    pub reason: PendingReason,
    /// The failover that left this region, and may have stranded writes there.
    #[doc(hidden)]
    pub failover: Option<RunId>,
    /// True if its databases have missed an unknown amount of the active region's writes.
    #[doc(hidden)]
    pub is_stale: bool,
    /// True if the reprotect plan must run even if the databases follow the active region by themselves.
    #[doc(hidden)]
    pub needs_run: bool,
    #[doc(hidden)]
    pub consent: Consent,
    /// True if it went down again after a fence or a reprotect. Its return resets the counts.
    #[doc(hidden)]
    pub is_away: bool,
    /// The number of fences since it returned.
    #[doc(hidden)]
    pub fences: u32,
    /// The number of reprotect runs since it returned.
    #[doc(hidden)]
    pub attempts: u32,
    /// The time at which it was first seen to take writes and have the traffic, although it had been left behind.
    #[doc(hidden)]
    pub served_since: Option<WallTime>,
}

impl PendingRegion {
    /// True if it was the active region, and its rejoin is part of the switchover or was ordered.
    #[doc(hidden)]
    pub fn is_rejoin_ordered(&self) -> bool {
        (self.reason, self.consent) == (PendingReason::WasActive, Consent::Given)
    }

    /// True if it may still follow a former active region, and the pair has a plan that would change that.
    #[doc(hidden)]
    pub fn is_orphan(&self, pair: &RegionPair) -> bool {
        self.reason == PendingReason::Orphaned && self.needs_run && pair.reprotect.is_some()
    }
}

/// A switchover that has been accepted but not started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct SwitchoverRequest {
    #[doc(hidden)]
    pub to: RegionName,
    #[serde(flatten, serialize_with = "with_text_in_by")]
    #[doc(hidden)]
    pub by: Requester,
    #[doc(hidden)]
    pub at: WallTime,
    /// The dependencies that were requested with it, each with the region that it must reach first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub after: Vec<(ServiceName, RegionName)>,
}

/// A change of a region's size that has yet to be made.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct PendingResize {
    #[doc(hidden)]
    pub sizing: Adjustment,
    /// The plan that has its steps.
    #[doc(hidden)]
    pub plan: PlanName,
    /// The time since which new clients have been sent only to the regions that serve.
    #[doc(hidden)]
    pub routed_since: Option<WallTime>,
    /// The number of failed attempts since the region last returned.
    #[doc(hidden)]
    pub failures: u32,
    #[doc(hidden)]
    pub failed_at: Option<WallTime>,
    #[doc(hidden)]
    pub has_paged: bool,
}

impl PendingResize {
    #[doc(hidden)]
    pub fn new(sizing: Adjustment, plan: PlanName) -> Self {
        Self { sizing, plan, routed_since: None, failures: 0, failed_at: None, has_paged: false }
    }
}
