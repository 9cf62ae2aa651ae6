//! The state that the elector shares with the handles of one member.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::ability::Ability;
use super::client::EtcdClient;
use super::client::keys::Keys;
use super::membership::MemberList;
use super::messages::MemberInfo;
use super::standalone_journal::StandaloneJournal;
use crate::store::chain::Tail;
use crate::sync::lock;
use kernel::journal::cluster::lease::{Lease, LeaseError};
use kernel::journal::cluster::peers::Peers;
use kernel::model::{MonoTime, Term, VantageId};

/// State shared by the handles of one member.
pub(super) struct Shared {
    pub(super) remote: EtcdClient,
    pub(super) keys: Keys,
    pub(super) lease: Mutex<Lease>,
    /// The end of the journal as known to this member, and the revision of the tail key.
    pub(super) tail: Mutex<(Tail, i64)>,
    /// The schema version in etcd, as last read.
    pub(super) schema: AtomicU32,
    pub(super) runtime: Handle,
    pub(super) display_url: String,
    pub(super) ttl: Duration,
    pub(super) local_member: MemberInfo,
    pub(super) config_hashes: Mutex<BTreeMap<String, String>>,
    pub(super) members: Vec<VantageId>,
    /// What this daemon's configuration says of the cluster.
    pub(super) member_list: Mutex<MemberList>,
    /// The reason that the cluster does not count this daemon as a member.
    pub(super) exclusion: Mutex<Option<String>>,
    pub(super) resign_request: Mutex<ResignRequest>,
    pub(super) wake: Notify,
    pub(super) keep_records: u64,
    pub(super) standalone_journal: Mutex<StandaloneJournal>,
    pub(super) peers: Mutex<Peers>,
    /// Those of this member and of the peers that respond, as far as they have reported one.
    pub(super) abilities: Mutex<BTreeMap<VantageId, Ability>>,
    /// Path of the file that persists [`Peers::awaited`].
    pub(super) awaited_path: PathBuf,
    /// Latency of the last snapshot read, or the error of the last round.
    pub(super) store_health: Mutex<Result<Duration, String>>,
}

impl Shared {
    /// Returns the term under which this member may act now.
    pub(super) fn may_act(&self) -> Result<Term, LeaseError> {
        lock(&self.lease).may_act(now())
    }

    pub(super) fn tail_revision(&self) -> i64 {
        lock(&self.tail).1
    }

    pub(super) fn set_tail(&self, tail: Tail, revision: i64) {
        *lock(&self.tail) = (tail, revision);
    }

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

/// Returns the create revision of the leader key of `term`.
pub(super) fn term_revision(term: Term) -> i64 {
    i64::try_from(term.0).unwrap_or(i64::MAX)
}
