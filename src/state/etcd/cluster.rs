//! The cluster as the daemon sees it, and what that handle shares with the keeper.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::journal::lock;
use super::keys::Keys;
use super::remote::Remote;
use super::{Asked, MemberCard, Others, SideJournal, requests};
use crate::state::chain::Tail;
use kernel::journal::lease::Lease;
use kernel::journal::peers::Peers;
use kernel::model::{MonoTime, Term, VantageId};

/// What the handles of one member share.
pub struct Shared {
    pub(super) remote: Remote,
    pub(super) keys: Keys,
    pub(super) lease: Mutex<Lease>,
    /// Where the journal ends, as far as this member has it, and the revision of the key that says so.
    pub(super) tail: Mutex<(Tail, i64)>,
    pub(super) runtime: Handle,
    pub(super) shown: String,
    pub(super) ttl: Duration,
    pub(super) me: MemberCard,
    pub(super) decides: Mutex<BTreeMap<String, String>>,
    pub(super) members: Vec<VantageId>,
    pub(super) wishes: Mutex<Wishes>,
    pub(super) wake: Notify,
    pub(super) keep_records: u64,
    pub(super) side: Mutex<SideJournal>,
    pub(super) peers: Mutex<Peers>,
    /// The file of [`Peers::awaited`].
    pub(super) awaited: PathBuf,
    /// How long the last look took, or why the last round came to nothing.
    pub(super) store: Mutex<Result<Duration, String>>,
}

impl Shared {
    /// How this member shows itself now.
    pub(super) fn card(&self) -> MemberCard {
        // First: whoever hears that it is apart no more, hears of the records that ended it.
        let apart = lock(&self.side).is_apart();
        MemberCard { apart, records: lock(&self.tail).0.seq, decides: lock(&self.decides).clone(), ..self.me.clone() }
    }
}

/// What the daemon wants of the keeper.
#[derive(Default)]
pub(super) struct Wishes {
    /// This term is over, whatever the cluster says.
    pub(super) give_up: Option<Term>,
    /// Who shall lead in its place.
    pub(super) heir: Option<VantageId>,
}

/// A clock that also runs while the machine sleeps: a lease does not wait for it.
pub(super) fn now() -> MonoTime {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let (seconds, nanos) = (u64::try_from(time.tv_sec).unwrap_or(0), u64::try_from(time.tv_nsec).unwrap_or(0));
    MonoTime(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// The cluster, as the daemon sees it.
pub struct Cluster {
    pub(super) shared: Arc<Shared>,
    pub(super) stop: CancellationToken,
    pub(super) thread: Option<std::thread::JoinHandle<()>>,
}

impl Cluster {
    /// The other members.
    pub fn others(&self) -> Others {
        Others(Arc::clone(&self.shared))
    }

    /// What this member wrote without the cluster. The journal waits while it is held.
    pub fn side(&self) -> MutexGuard<'_, SideJournal> {
        lock(&self.shared.side)
    }

    /// Why this member may not act now; `None` where it may.
    pub fn may_not_act(&self) -> Option<String> {
        self.shared.may_act().err().map(|why| why.to_string())
    }

    /// The term under which it may act.
    pub fn acts_under(&self) -> Option<Term> {
        self.shared.may_act().ok()
    }

    /// This member leads no more under that term, also where its lease goes on.
    pub fn give_up(&self, term: Term) {
        self.hand_over(term, None);
    }

    /// As [`Self::give_up`], and that member shall lead.
    pub fn hand_over(&self, term: Term, heir: Option<VantageId>) {
        lock(&self.shared.lease).lost();
        *lock(&self.shared.wishes) = Wishes { give_up: Some(term), heir };
        self.shared.wake.notify_one();
    }

    /// This member decides by another configuration from now on.
    pub fn set_decides(&self, decides: BTreeMap<String, String>) {
        *lock(&self.shared.decides) = decides;
    }

    /// Hands a command on to the leader, and waits for what becomes of it.
    pub fn forward(&self, asked: Asked) -> impl Future<Output = super::Reply> + Send + 'static {
        requests::forward(Arc::clone(&self.shared), asked)
    }

    /// Hands on what nobody waits for. What does not arrive is in this member's log.
    pub fn note(&self, asked: Asked) {
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move { requests::note(&shared, &asked).await });
    }

    /// Of the leader: what became of a command that was handed on.
    pub fn answer(&self, id: String, reply: super::Reply) {
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move { requests::answer(&shared, &id, &reply).await });
    }

    /// Gives the lease back, so that another member takes over at once. Blocks for a moment.
    pub fn finish(&mut self) {
        self.stop.cancel();
        if let Some(thread) = self.thread.take() {
            let _it_only_ends = thread.join();
        }
    }
}
