//! The daemon's handle to the cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use tokio_util::sync::CancellationToken;

use super::membership::MemberList;
use super::messages::{MemberRequest, Reply};
use super::peer_state::PeerState;
use super::requests;
use super::shared::{ResignRequest, Shared};
use super::standalone_journal::StandaloneJournal;
use crate::sync::lock;
use kernel::model::{Term, VantageId};

/// The daemon's handle to the cluster.
pub struct Cluster {
    pub(super) shared: Arc<Shared>,
    pub(super) stop: CancellationToken,
    pub(super) thread: Option<std::thread::JoinHandle<()>>,
}

impl Cluster {
    /// Returns a handle to the state of the other members.
    pub fn peers(&self) -> PeerState {
        PeerState(Arc::clone(&self.shared))
    }

    /// Locks the journal of records written in standalone mode. Journal writes block while the guard is held.
    pub fn standalone_journal(&self) -> MutexGuard<'_, StandaloneJournal> {
        lock(&self.shared.standalone_journal)
    }

    /// Returns the reason why this member may not act now, or `None` if it may.
    pub fn act_denial(&self) -> Option<String> {
        self.shared.may_act().err().map(|reason| reason.to_string())
    }

    /// Returns the term under which this member may act now.
    pub fn acting_term(&self) -> Option<Term> {
        self.shared.may_act().ok()
    }

    /// Resigns leadership of `term`, even if the lease is still valid.
    pub fn resign(&self, term: Term) {
        self.transfer_leadership(term, None);
    }

    /// Like [`Self::resign`], and names the member that should lead next.
    pub fn transfer_leadership(&self, term: Term, successor: Option<VantageId>) {
        lock(&self.shared.lease).on_lost();
        *lock(&self.shared.resign_request) = ResignRequest { term: Some(term), successor };
        self.shared.wake.notify_one();
    }

    /// Sets the configuration hashes that this member publishes.
    pub fn set_config_hashes(&self, hashes: BTreeMap<String, String>) {
        *lock(&self.shared.config_hashes) = hashes;
    }

    /// Returns the name under which this daemon has joined.
    pub(crate) fn local_name(&self) -> &VantageId {
        &self.shared.local_member.name
    }

    /// Sets what this daemon's configuration says of the cluster.
    pub(crate) fn set_member_list(&self, list: MemberList) {
        *lock(&self.shared.member_list) = list;
    }

    /// Returns the reason, if the journal belongs to a cluster that does not count this daemon as a member.
    pub(crate) fn exclusion(&self) -> Option<String> {
        lock(&self.shared.exclusion).clone()
    }

    /// Forwards a command to the leader and waits for the result.
    pub(crate) fn ask_leader(&self, request: MemberRequest) -> impl Future<Output = Reply> + Send + 'static {
        requests::forward(Arc::clone(&self.shared), request)
    }

    /// Forwards a request without waiting for a reply. A failure is logged on this member.
    pub(crate) fn notify_leader(&self, request: MemberRequest) {
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move { requests::forward_detached(&shared, &request).await });
    }

    /// Publishes the leader's reply to a forwarded command.
    pub fn send_reply(&self, id: String, reply: Reply) {
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move { requests::send_reply(&shared, &id, &reply).await });
    }

    /// Revokes the lease, so that another member takes over immediately. Blocks briefly.
    pub fn shutdown(&mut self) {
        self.stop.cancel();
        if let Some(thread) = self.thread.take() {
            let _joined = thread.join();
        }
    }
}
