//! This member's knowledge of the other members and of the shared store.

use std::collections::BTreeSet;

use super::config_drift;
use super::succession::{self, Candidate};
use crate::store::etcd::{MemberInfo, PeerState};
use kernel::Membership;
use kernel::model::{JournalFormat, VantageId};
use kernel::report::view::{MemberView, MembershipView, StatusView};

/// Maximum number of distinct reasons paged during one store outage.
const MAX_PAGED_REASONS: usize = 6;

/// The members as the store lists them and as they report themselves.
pub(crate) struct Roster {
    peers: PeerState,
    live_members: Vec<MemberInfo>,
    store_error: Option<String>,
    /// The distinct errors since the store was last usable.
    store_errors_seen: BTreeSet<String>,
}

impl Roster {
    pub(super) fn new(peers: PeerState) -> Self {
        Self { peers, live_members: Vec::new(), store_error: None, store_errors_seen: BTreeSet::new() }
    }

    pub(super) fn set_live_members(&mut self, members: Vec<MemberInfo>) {
        self.live_members = members;
    }

    /// Returns the newest journal format that the cluster may write: one that all live members can read. The first typed
    /// record locks out every older release, so that format also waits for the members that are away.
    pub(super) fn common_schema(&self) -> Option<u32> {
        let common = self.live_members.iter().map(|info| info.schema).min()?;
        let is_live = |name: &VantageId| self.live_members.iter().any(|info| info.name == *name);
        let are_all_live = self.peers.query(|peers, _| peers.names().all(is_live));
        Some(if are_all_live { common } else { common.min(JournalFormat::SkippedEpochs as u32) })
    }

    /// Records the store's error, or its recovery. Returns true for an additional reason, which has its own remedy: an
    /// etcd that is back may be restored or full. The engine reports the first reason.
    pub(super) fn record_store_error(&mut self, error: Option<&String>) -> bool {
        let previous = std::mem::replace(&mut self.store_error, error.cloned());
        let Some(reason) = error else {
            self.store_errors_seen.clear();
            return false;
        };
        self.store_errors_seen.len() < MAX_PAGED_REASONS
            && self.store_errors_seen.insert(reason.clone())
            && previous.is_some()
    }

    /// Returns another member that has standalone records that etcd lacks.
    pub(super) fn standalone_peer(&self, local_name: &VantageId) -> Option<VantageId> {
        let listed = self.live_members.iter().find(|member| member.apart && member.name != *local_name);
        self.peers.query(|peers, _| peers.standalone_peer().or(listed.map(|member| &member.name)).cloned())
    }

    /// Returns the reason why a responding member cannot lead: it does not reach etcd, or its clock is wrong.
    pub(super) fn ineligibility_reason(&self, successor: &VantageId) -> Option<String> {
        self.peers.query(|peers, now| {
            let can_lead = peers.responding().any(|(name, status)| name == successor && status.can_lead);
            match can_lead || self.live_members.iter().any(|member| member.name == *successor) {
                true => peers.clock_skew(successor, now),
                false => Some(format!("{successor} is not a member that reaches etcd")),
            }
        })
    }

    /// Returns the members that run and could lead.
    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let eligible = self.live_members.iter().filter(|info| self.ineligibility_reason(&info.name).is_none());
        let candidate = |info: &MemberInfo| Candidate {
            name: info.name.clone(),
            domain: info.domain.clone(),
            ability: self.peers.ability(&info.name),
        };
        eligible.map(candidate).collect()
    }

    /// Takes the protection from the services that only a member in their own region could fail over.
    pub(crate) fn apply_to(&self, status: &mut StatusView) {
        succession::mark_unprotected(status, &self.candidates());
    }

    /// Describes each member whose configuration differs from this member's.
    pub(super) fn config_differences(&self, local_name: &VantageId) -> Vec<String> {
        config_drift::differences(&self.live_members, local_name)
    }

    /// Builds the membership view for operators.
    pub(crate) fn view(&self, local_name: &VantageId, membership: &Membership) -> MembershipView {
        let (leader, term) = match membership {
            Membership::Alone => (None, None),
            Membership::Apart => (Some(local_name.clone()), None),
            // A member that follows does not lead, even while etcd still has its key.
            Membership::Follows { leader } => (leader.clone().filter(|leader| leader != local_name), None),
            Membership::Leads { term } => (Some(local_name.clone()), Some(*term)),
        };
        let to_view = |info: &MemberInfo| MemberView {
            name: info.name.clone(),
            domain: info.domain.clone(),
            version: info.version.clone(),
            schema: info.schema,
            since: info.since,
            records: info.records,
            leads: leader.as_ref() == Some(&info.name),
            own: info.name == *local_name,
        };
        MembershipView {
            members: self.live_members.iter().map(to_view).collect(),
            leader,
            term,
            trouble: self.store_error.clone(),
            without_cluster: *membership == Membership::Apart,
            clocks: self.peers.report().clocks.into_values().collect(),
            differences: self.config_differences(local_name),
        }
    }
}
