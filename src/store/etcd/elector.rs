//! The election loop of a member. It renews the lease, observes the leader, replicates the leader's records, and
//! campaigns when there is no leader.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use super::admission::{Admission, NotAMember, Standing};
use super::client::keys::Keys;
use super::client::{EtcdClient, EtcdError};
use super::cluster::Cluster;
use super::journal::{EtcdAuthority, EtcdJournal};
use super::membership::MemberList;
use super::repair::restore_missing_records;
use super::replication::{ReplicationError, parse_tail_seq};
use super::shared::{ResignRequest, Shared, now};
use super::snapshot::{ClusterSnapshot, fetch_snapshot};
use super::trim::Trimmer;
use super::{
    ClusterEvent, EtcdSettings, MemberInfo, PeerState, StandaloneJournal, peer_state, replication, requests,
    restore_marker,
};
use crate::store::{SqliteAuthority, SqliteJournal};
use crate::sync::lock;
use kernel::journal::cluster::campaign::{UnverifiedJournal, may_campaign, verify_journal};
use kernel::journal::cluster::lease::Lease;
use kernel::journal::cluster::peers::Peers;
use kernel::journal::cluster::restore::Copies;
use kernel::model::{MonoTime, Term, VantageId};

/// Joins the cluster, with `journal` as this member's replica. Returns immediately and reports progress through
/// `events`.
///
/// # Errors
/// Returns an error if the thread cannot be spawned or a file next to the replica cannot be read.
#[doc(hidden)]
pub fn join(
    settings: &EtcdSettings,
    local_member: MemberInfo,
    store: (SqliteJournal, SqliteAuthority),
    events: mpsc::Sender<ClusterEvent>,
) -> std::io::Result<(EtcdJournal, EtcdAuthority, Cluster)> {
    let names = settings.members.iter().chain([&local_member.name]);
    let list = MemberList { urls: names.map(|name| (name.clone(), String::new())).collect(), ..MemberList::default() };
    join_with_list(settings, local_member, list, store, events)
}

/// Like [`join`], for a caller that knows the members' addresses and authorities.
pub(crate) fn join_with_list(
    settings: &EtcdSettings,
    local_member: MemberInfo,
    member_list: MemberList,
    (journal, authority): (SqliteJournal, SqliteAuthority),
    events: mpsc::Sender<ClusterEvent>,
) -> std::io::Result<(EtcdJournal, EtcdAuthority, Cluster)> {
    let awaited_path = crate::store::schema::with_suffix(&journal.shared.path, ".awaited");
    let peers = Peers::new(
        local_member.name.clone(),
        &settings.members,
        peer_state::load_awaited(&awaited_path).map_err(std::io::Error::other)?,
    );
    let standalone_journal = StandaloneJournal::open(&journal.shared.path).map_err(std::io::Error::other)?;
    // The files are read first, because dropping a runtime on an error panics in an asynchronous caller.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let shared = Arc::new(Shared {
        standalone_journal: Mutex::new(standalone_journal),
        peers: Mutex::new(peers),
        abilities: Mutex::default(),
        awaited_path,
        store_health: Mutex::new(Err("etcd has not answered yet".to_owned())),
        keep_records: settings.keep_records,
        remote: EtcdClient::new(settings),
        keys: Keys::new(&settings.prefix),
        lease: Mutex::new(Lease::new(settings.ttl)),
        tail: Mutex::new((journal.tail(), 0)),
        schema: AtomicU32::new(0),
        runtime: runtime.handle().clone(),
        display_url: format!("etcd://{}/{}", settings.endpoints.join(","), settings.prefix.trim_matches('/')),
        ttl: settings.ttl,
        config_hashes: Mutex::new(local_member.decides.clone()),
        local_member,
        members: settings.members.clone(),
        member_list: Mutex::new(member_list),
        exclusion: Mutex::default(),
        resign_request: Mutex::default(),
        wake: Notify::new(),
    });
    let stop = CancellationToken::new();
    let mut elector = Elector::new(Arc::clone(&shared), journal.reader(), events);
    let stop_token = stop.clone();
    let work = move || runtime.block_on(async move { elector.run(&stop_token).await });
    let thread = std::thread::Builder::new().name("etcd".into()).spawn(work)?;
    let cluster = Cluster { shared: Arc::clone(&shared), stop, thread: Some(thread) };
    let journal = EtcdJournal { shared: Arc::clone(&shared), local: journal };
    Ok((journal, EtcdAuthority { shared, local: authority }, cluster))
}

struct Elector {
    shared: Arc<Shared>,
    /// This member's replica of the journal.
    replica: SqliteJournal,
    events: mpsc::Sender<ClusterEvent>,
    /// This member's lease ID, and the time just before its latest renewal was sent.
    lease: Option<(i64, MonoTime)>,
    /// The term last reported to the daemon.
    reported_term: Option<Term>,
    reported_leader: Option<Option<VantageId>>,
    reported_members: Vec<MemberInfo>,
    reported_error: Option<String>,
    /// Time of the last successful round.
    last_success: MonoTime,
    /// This member lets others campaign first until this time.
    campaign_backoff_until: MonoTime,
    /// The time at which this member started. `leaderless_since` is when it first saw that there is no leader.
    started_at: MonoTime,
    leaderless_since: Option<MonoTime>,
    /// The last time at which etcd had a leader or was unreachable.
    last_unsettled: MonoTime,
    /// The last time at which etcd was unreachable. Until then another member may have entered standalone mode.
    last_unreachable: MonoTime,
    /// Start time and latency of the latest snapshot read.
    last_read: (MonoTime, Duration),
    /// This member has every record written before this time.
    caught_up_at: Option<MonoTime>,
    trimmer: Trimmer,
    admission: Admission,
}

/// The reason why an election round failed.
#[derive(derive_more::Display)]
enum ElectionError {
    #[display("{_0}")]
    Replication(ReplicationError),
    /// The journal has a newer schema version.
    #[display(
        "the journal is of schema {journal}, and this version ({}) reads {supported}: upgrade this member",
        env!("CARGO_PKG_VERSION")
    )]
    Schema { journal: u32, supported: u32 },
    /// The journal in etcd may not be the one that the members wrote.
    #[display("{_0}")]
    Unproven(UnverifiedJournal),
    /// The named member must first merge its standalone records.
    #[display(
        "{_0} has led without the cluster, and has to reach etcd before anybody else leads. If it cannot, stop it"
    )]
    StandalonePeer(VantageId),
    /// A process that started earlier has the same name.
    #[display("another daemon that started earlier is named {_0} too: give each machine its own `daemon.name`")]
    DuplicateName(VantageId),
    /// The journal belongs to a cluster that does not list this daemon.
    #[display("{_0}")]
    NotAMember(NotAMember),
}

impl From<EtcdError> for ElectionError {
    fn from(reason: EtcdError) -> Self {
        Self::Replication(reason.into())
    }
}

impl From<ReplicationError> for ElectionError {
    fn from(reason: ReplicationError) -> Self {
        Self::Replication(reason)
    }
}

impl Elector {
    fn new(shared: Arc<Shared>, replica: SqliteJournal, events: mpsc::Sender<ClusterEvent>) -> Self {
        Self {
            shared,
            replica,
            events,
            lease: None,
            reported_term: None,
            reported_leader: None,
            reported_members: Vec::new(),
            reported_error: None,
            last_success: now(),
            campaign_backoff_until: MonoTime::ZERO,
            started_at: now(),
            leaderless_since: None,
            last_unsettled: now(),
            last_unreachable: MonoTime::ZERO,
            last_read: (now(), Duration::ZERO),
            caught_up_at: None,
            trimmer: Trimmer::default(),
            admission: Admission::default(),
        }
    }

    async fn run(&mut self, stop: &CancellationToken) {
        let interval = lock(&self.shared.lease).renewal_interval();
        // The engine begins with the journal's last leader, which may be long gone.
        self.report_leader(None).await;
        loop {
            let round = self.run_round();
            let error = tokio::select! {
                result = round => result.err(),
                () = stop.cancelled() => break,
            };
            if matches!(error, Some(ElectionError::Replication(ReplicationError::Unreachable(_)))) {
                self.last_unsettled = now();
                self.last_unreachable = now();
            }
            *lock(&self.shared.store_health) =
                error.as_ref().map_or(Ok(self.last_read.1), |reason| Err(reason.to_string()));
            self.report_availability(error).await;
            tokio::select! {
                () = tokio::time::sleep(interval) => {}
                () = self.shared.wake.notified() => {}
                () = stop.cancelled() => break,
            }
        }
        lock(&self.shared.lease).on_lost();
        if let Some((id, _)) = self.lease.take() {
            let revoked = self.shared.remote.revoke(id).await;
            if let Err(reason) = revoked {
                tracing::warn!(why = %reason, "the lease could not be released: another member takes over when it expires");
            }
        }
    }

    /// Reports once that etcd is unavailable and once that it has recovered. Waits for one lease duration first, so
    /// that a restarting etcd node or a staggered start of the members is not reported.
    async fn report_availability(&mut self, error: Option<ElectionError>) {
        match error {
            None => {
                self.last_success = now();
                if self.reported_error.take().is_some() {
                    self.emit(ClusterEvent::Reached(None)).await;
                }
            }
            Some(reason) => {
                tracing::debug!(why = %reason, "the cluster");
                let is_unreachable = matches!(reason, ElectionError::Replication(ReplicationError::Unreachable(_)));
                let is_full =
                    matches!(reason, ElectionError::Replication(ReplicationError::Unreachable(EtcdError::Full(_))));
                // The newest replica among the members is restored to etcd within that time.
                let is_rolled_back = matches!(
                    reason,
                    ElectionError::Replication(ReplicationError::Diverged { .. })
                        | ElectionError::Unproven(
                            UnverifiedJournal::SetBack { .. } | UnverifiedJournal::Restored { .. }
                        )
                );
                let is_transient = is_unreachable && !is_full
                    || is_rolled_back
                    || matches!(
                        reason,
                        ElectionError::Unproven(UnverifiedJournal::Empty { .. })
                            | ElectionError::Replication(ReplicationError::Trimmed)
                            | ElectionError::StandalonePeer(_)
                            | ElectionError::NotAMember(_)
                    );
                let should_wait = is_transient && now().since(self.last_success) < self.shared.ttl;
                let message = reason.to_string();
                // Errors about unreachable nodes vary constantly, so they are reported only once. Any other change is
                // reported.
                let is_reported = self
                    .reported_error
                    .as_ref()
                    .is_some_and(|reported| (is_unreachable && !is_full) || *reported == message);
                if !should_wait {
                    // This member no longer sees whether the last known leader still leads.
                    self.report_leader(None).await;
                }
                if !should_wait && !is_reported {
                    self.reported_error = Some(message.clone());
                    self.emit(ClusterEvent::Reached(Some(message))).await;
                }
            }
        }
    }

    async fn emit(&self, event: ClusterEvent) {
        // The receiver is gone during shutdown.
        drop(self.events.send(event).await);
    }

    async fn run_round(&mut self) -> Result<(), ElectionError> {
        // A new lease registers this daemon, which would displace a member of the same name.
        while self.lease.is_none() {
            let snapshot = fetch_snapshot(&self.shared.remote, &self.shared.keys).await?;
            if self.admit(&snapshot).await? {
                break;
            }
        }
        let (lease, renewed_at) = self.renew().await?;
        self.resign_if_requested().await?;
        // Read this before the snapshot, because the journal grows meanwhile.
        let local_tail_seq = lock(&self.shared.tail).0.seq;
        let read_started = now();
        let snapshot = fetch_snapshot(&self.shared.remote, &self.shared.keys).await?;
        self.last_read = (read_started, now().since(read_started));
        self.report_members(&snapshot).await;
        let local_info = self.shared.member_info();
        // An entry from this member's previous incarnation was overwritten when this lease was acquired.
        if snapshot.members.iter().any(|other| other.name == local_info.name && other.since < local_info.since) {
            self.step_down("another daemon has its name").await;
            if let Some(leader) = snapshot.leader.filter(|leader| leader.lease == lease) {
                requests::resign(&self.shared, Term(leader.create_revision.unsigned_abs()), None).await?;
            }
            return Err(ElectionError::DuplicateName(local_info.name));
        }
        if !self.admit(&snapshot).await? {
            self.shared.wake.notify_one();
            return Ok(());
        }
        if !snapshot.members.contains(&local_info) {
            requests::register_member(&self.shared, &local_info, lease).await?;
        }
        self.shared.schema.store(snapshot.schema.unwrap_or(0), Ordering::SeqCst);
        let supported = self.shared.local_member.schema;
        if let Some(journal) = snapshot.schema.filter(|journal| *journal > supported) {
            return Err(ElectionError::Schema { journal, supported });
        }
        if snapshot.leader.is_some() {
            self.leaderless_since = None;
            self.last_unsettled = now();
        }
        match &snapshot.leader {
            Some(leader) if leader.lease == lease => {
                let term = Term(u64::try_from(leader.create_revision).unwrap_or(0));
                let end_seq = snapshot.tail.as_ref().map_or(Some(0), |tail| parse_tail_seq(&tail.value));
                if end_seq.is_some_and(|end_seq| end_seq < local_tail_seq) {
                    // etcd was restored while this member led, and the backup contained its lease.
                    self.step_down("the state store was set back to an older copy").await;
                    requests::resign(&self.shared, term, None).await?;
                    return Ok(());
                }
                if self.reported_term == Some(term) {
                    self.record_renewal(term, renewed_at);
                    self.dispatch_forwarded(&snapshot).await;
                    self.caught_up_at = Some(read_started);
                    self.trimmer.maintain(&self.shared, &self.replica, &snapshot).await;
                    // This member has led throughout, so no other member has more records.
                    if restore_marker::was_restored(&self.shared, &snapshot).await? || snapshot.mark.is_none() {
                        restore_marker::confirm_complete(&self.shared, &snapshot).await?;
                    }
                    return Ok(());
                }
                self.step_down("another term of this member's began").await;
                self.catch_up(&snapshot).await?;
                if restore_marker::was_restored(&self.shared, &snapshot).await? {
                    // The leader key may come from the restored backup.
                    requests::resign(&self.shared, term, None).await?;
                    return Ok(());
                }
                if snapshot.mark.is_none() {
                    restore_marker::confirm_complete(&self.shared, &snapshot).await?;
                }
                requests::raise_schema(&self.shared, term, &snapshot).await?;
                lock(&self.shared.lease).on_acquired(term, renewed_at);
                self.reported_term = Some(term);
                self.report_leader(Some(self.shared.local_member.name.clone())).await;
                self.emit(ClusterEvent::Elected(term)).await;
            }
            Some(leader) => {
                let name = VantageId::from(&*String::from_utf8_lossy(&leader.value));
                self.step_down(&format!("{name} is the elected leader")).await;
                self.catch_up(&snapshot).await?;
                self.report_leader(if snapshot.is_leader_stale { None } else { Some(name) }).await;
                // Detect a restore immediately, while the new Raft log is still short.
                restore_marker::was_restored(&self.shared, &snapshot).await?;
            }
            None => {
                self.step_down("the cluster has ended the lease").await;
                self.report_leader(None).await;
                if self.verify_or_repair(&snapshot).await? && self.peers_allow_campaign(&snapshot, &local_info)? {
                    self.campaign(&snapshot, lease).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns true if this daemon is a member of the journal's cluster, and false if that must be read again. A daemon
    /// that is none gives up its lease, and with it the lead.
    async fn admit(&mut self, snapshot: &ClusterSnapshot) -> Result<bool, ElectionError> {
        let reason = match self.admission.check(&self.shared, snapshot).await? {
            Standing::Member => {
                *lock(&self.shared.exclusion) = None;
                return Ok(true);
            }
            Standing::Undecided => return Ok(false),
            Standing::Outsider(reason) => reason,
        };
        *lock(&self.shared.exclusion) = Some(reason.to_string());
        self.step_down("the other members no longer list it").await;
        self.report_leader(None).await;
        self.report_members(&ClusterSnapshot::default()).await;
        if let Some((id, _)) = self.lease.take() {
            self.shared.remote.revoke(id).await?;
        }
        Err(ElectionError::NotAMember(reason))
    }

    /// Returns true if a leaderless store holds every record that was acted on. Returns false if it was just repaired
    /// and must be read again.
    async fn verify_or_repair(&mut self, snapshot: &ClusterSnapshot) -> Result<bool, ElectionError> {
        let (shared, replica_lengths) = (Arc::clone(&self.shared), snapshot.replica_lengths());
        let is_restored = restore_marker::was_restored(&shared, snapshot).await?;
        let leaderless = now().since(self.last_unsettled);
        let copies = Copies { members: &shared.members, said: &replica_lengths, leaderless, ttl: shared.ttl };
        if let Some((first, last)) = restore_missing_records(&shared, &self.replica, snapshot, copies).await? {
            self.emit(ClusterEvent::PutBack { first, last }).await;
        } else {
            let end_seq = self.catch_up(snapshot).await?;
            verify_journal(end_seq, &shared.members, &replica_lengths).map_err(ElectionError::Unproven)?;
            if !is_restored {
                return Ok(true);
            }
            copies.check_all_reported().map_err(ElectionError::Unproven)?;
        }
        // The restore marker may have changed since the snapshot.
        restore_marker::confirm_complete(&shared, &fetch_snapshot(&shared.remote, &shared.keys).await?).await?;
        shared.wake.notify_one();
        Ok(false)
    }

    /// Returns true if the state reported by the peers allows this member to campaign.
    fn peers_allow_campaign(&self, snapshot: &ClusterSnapshot, local_info: &MemberInfo) -> Result<bool, ElectionError> {
        let standalone_member = snapshot
            .members
            .iter()
            .find(|member| member.apart && member.name != local_info.name)
            .map(|member| &member.name);
        PeerState(Arc::clone(&self.shared)).query(|peers, now| match peers.standalone_peer().or(standalone_member) {
            _ if !peers.all_polled_since(self.last_unreachable) => Ok(false),
            _ if local_info.apart => Ok(true),
            Some(name) => Err(ElectionError::StandalonePeer(name.clone())),
            None => Ok(peers.yield_reason(now).is_none()),
        })
    }

    fn record_renewal(&self, term: Term, sent_at: MonoTime) {
        lock(&self.shared.lease).on_renewed(term, sent_at);
    }

    /// Renews the lease, or acquires a new one and registers this member. Returns the lease ID and the time just before
    /// the request was sent.
    async fn renew(&mut self) -> Result<(i64, MonoTime), EtcdError> {
        let sent_at = now();
        // A member that may no longer act must not block the others. If only the responses are lost, its renewals would
        // keep the lease alive.
        if self.lease.is_some_and(|(_, renewed_at)| sent_at.since(renewed_at) >= self.shared.ttl / 2) {
            self.lease = None;
            self.step_down("the lease was not renewed within its first half, in which the leader may act").await;
        }
        if let Some((id, _)) = self.lease {
            if self.shared.remote.keep_alive(id).await? {
                // For the current leader the renewal counts immediately, even if the rest of the round fails.
                if let Some(term) = self.reported_term {
                    self.record_renewal(term, sent_at);
                }
                self.lease = Some((id, sent_at));
                return Ok((id, sent_at));
            }
            self.lease = None;
            self.step_down("the cluster has ended the lease").await;
        }
        let sent_at = now();
        let ttl = i64::try_from(self.shared.ttl.as_secs()).unwrap_or(i64::MAX).max(1);
        let id = self.shared.remote.grant(ttl).await?;
        requests::register_member(&self.shared, &self.shared.member_info(), id).await?;
        self.lease = Some((id, sent_at));
        Ok((id, sent_at))
    }

    /// Resigns a term that the daemon has given up but etcd still attributes to it.
    async fn resign_if_requested(&mut self) -> Result<(), EtcdError> {
        let (term, successor) = {
            let request = lock(&self.shared.resign_request);
            let Some(term) = request.term else { return Ok(()) };
            (term, request.successor.clone())
        };
        requests::resign(&self.shared, term, successor.as_ref()).await?;
        *lock(&self.shared.resign_request) = ResignRequest::default();
        if self.reported_term == Some(term) {
            self.reported_term = None;
            lock(&self.shared.lease).on_lost();
        }
        // Let a member with full connectivity campaign first.
        self.campaign_backoff_until = now() + self.shared.ttl;
        Ok(())
    }

    /// Drops leadership locally and, if this member was the leader, reports the loss.
    async fn step_down(&mut self, reason: &str) {
        lock(&self.shared.lease).on_lost();
        if let Some(term) = self.reported_term.take() {
            self.emit(ClusterEvent::Lost { term, why: reason.to_owned() }).await;
        }
    }

    /// Campaigns for vacant leadership. The next snapshot shows the result, because a response could be lost.
    async fn campaign(&mut self, snapshot: &ClusterSnapshot, lease: i64) -> Result<(), EtcdError> {
        let is_successor = match &snapshot.heir {
            Some(successor) if successor.value == self.shared.local_member.name.as_str().as_bytes() => true,
            Some(_) => return Ok(()),
            None => false,
        };
        let at = now();
        let leaderless_for = at.since(*self.leaderless_since.get_or_insert(at));
        let should_wait = at < self.campaign_backoff_until
            || !may_campaign(self.shared.ttl, at.since(self.started_at), leaderless_for);
        if !is_successor && should_wait && snapshot.members.len() > 1 {
            return Ok(());
        }
        requests::campaign(&self.shared, &self.shared.local_member.name, lease).await?;
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Replicates the leader's records up to the tail in `snapshot`. Returns that tail's sequence number.
    async fn catch_up(&mut self, snapshot: &ClusterSnapshot) -> Result<u64, ReplicationError> {
        let end_seq = snapshot.tail.as_ref().map_or(Some(0), |tail| parse_tail_seq(&tail.value));
        let mut tail = lock(&self.shared.tail).0.clone();
        let diverged = |seq, reason: &str| ReplicationError::Diverged { seq, reason: reason.to_owned() };
        let Some(end_seq) = end_seq else { return Err(diverged(tail.seq, "the key of its end says nothing")) };
        if end_seq < tail.seq {
            return Err(diverged(tail.seq, "this member has it, and the cluster has not"));
        }
        while tail.seq < end_seq {
            let (records, next) =
                replication::next_page(&self.shared.remote, &self.shared.keys, &tail, snapshot.trimmed).await?;
            if records.is_empty() {
                return Err(diverged(tail.seq + 1, "it is missing at the end"));
            }
            tail = next;
            lock(&self.shared.tail).0 = tail.clone();
            self.emit(ClusterEvent::Records(records, self.caught_up_at.map(|at| now().since(at)))).await;
        }
        let revision = snapshot.tail.as_ref().map_or(0, |tail| tail.mod_revision);
        if tail.seq == end_seq {
            let is_same =
                snapshot.tail.as_ref().is_none_or(|stored| stored.value == replication::encode_tail(&tail).as_bytes());
            if !is_same {
                return Err(diverged(end_seq, "its checksum in the cluster is another one"));
            }
            self.shared.set_tail(tail, revision);
        }
        self.caught_up_at = Some(self.last_read.0);
        Ok(end_seq)
    }

    async fn report_leader(&mut self, leader: Option<VantageId>) {
        if self.reported_leader.as_ref() != Some(&leader) {
            self.reported_leader = Some(leader.clone());
            self.emit(ClusterEvent::Leader(leader)).await;
        }
    }

    async fn report_members(&mut self, snapshot: &ClusterSnapshot) {
        if self.reported_members != snapshot.members {
            self.reported_members.clone_from(&snapshot.members);
            self.emit(ClusterEvent::Members(snapshot.members.clone())).await;
        }
    }

    /// Passes forwarded requests to the daemon. Each is claimed first, so that none is executed twice.
    async fn dispatch_forwarded(&self, snapshot: &ClusterSnapshot) {
        for request in &snapshot.asked {
            match requests::claim(&self.shared, &request.id).await {
                Ok(true) => self.emit(ClusterEvent::Asked(request.clone())).await,
                Ok(false) => {}
                Err(reason) => {
                    tracing::warn!(why = %reason, id = request.id, "a forwarded command could not be read")
                }
            }
        }
    }
}
