//! The daemon's handle to the cluster, and the state that it shares with the elector.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::client::EtcdClient;
use super::journal::lock;
use super::keys::Keys;
use super::{ForwardedRequest, MemberInfo, PeerState, StandaloneJournal, requests};
use crate::store::chain::Tail;
use kernel::journal::cluster::lease::Lease;
use kernel::journal::cluster::peers::Peers;
use kernel::model::{MonoTime, Term, VantageId};

/// State shared by the handles of one member.
pub struct Shared {
    pub(super) remote: EtcdClient,
    pub(super) keys: Keys,
    pub(super) lease: Mutex<Lease>,
    /// The end of the journal as known to this member, and the revision of the tail key.
    pub(super) tail: Mutex<(Tail, i64)>,
    pub(super) runtime: Handle,
    pub(super) display_url: String,
    pub(super) ttl: Duration,
    pub(super) local_member: MemberInfo,
    pub(super) config_hashes: Mutex<BTreeMap<String, String>>,
    pub(super) members: Vec<VantageId>,
    pub(super) resign_request: Mutex<ResignRequest>,
    pub(super) wake: Notify,
    pub(super) keep_records: u64,
    pub(super) standalone_journal: Mutex<StandaloneJournal>,
    pub(super) peers: Mutex<Peers>,
    /// Path of the file that persists [`Peers::awaited`].
    pub(super) awaited_path: PathBuf,
    /// Latency of the last snapshot read, or the error of the last round.
    pub(super) store_health: Mutex<Result<Duration, String>>,
}

impl Shared {
    /// Returns the information that this member currently publishes.
    pub(super) fn member_info(&self) -> MemberInfo {
        // Read this first, so that a member that sees the standalone flag cleared also sees the records that cleared
        // it.
        let is_standalone = lock(&self.standalone_journal).is_standalone();
        MemberInfo {
            apart: is_standalone,
            records: lock(&self.tail).0.seq,
            decides: lock(&self.config_hashes).clone(),
            ..self.local_member.clone()
        }
    }
}

/// The daemon's request to the elector to resign.
#[derive(Default)]
pub(super) struct ResignRequest {
    /// The term to resign, even if its lease is still valid.
    pub(super) term: Option<Term>,
    /// The member that should lead next.
    pub(super) successor: Option<VantageId>,
}

/// Reads a monotonic clock that keeps running while the machine is suspended, as a lease does.
pub(super) fn now() -> MonoTime {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let (seconds, nanos) = (u64::try_from(time.tv_sec).unwrap_or(0), u64::try_from(time.tv_nsec).unwrap_or(0));
    MonoTime(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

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

    /// Like [`Self::give_up`], and names the member that should lead next.
    pub fn transfer_leadership(&self, term: Term, successor: Option<VantageId>) {
        lock(&self.shared.lease).on_lost();
        *lock(&self.shared.resign_request) = ResignRequest { term: Some(term), successor };
        self.shared.wake.notify_one();
    }

    /// Sets the configuration hashes that this member publishes.
    pub fn set_config_hashes(&self, hashes: BTreeMap<String, String>) {
        *lock(&self.shared.config_hashes) = hashes;
    }

    /// Forwards a command to the leader and waits for the result.
    pub fn forward(&self, request: ForwardedRequest) -> impl Future<Output = super::Reply> + Send + 'static {
        requests::forward(Arc::clone(&self.shared), request)
    }

    /// Forwards a request without waiting for a reply. A failure is logged on this member.
    pub fn forward_detached(&self, request: ForwardedRequest) {
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move { requests::forward_detached(&shared, &request).await });
    }

    /// Publishes the leader's reply to a forwarded command.
    pub fn send_reply(&self, id: String, reply: super::Reply) {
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
