//! What keeps a member in touch with the cluster: it renews the lease, looks who leads, reads what the leader
//! wrote, and takes the lead where nobody has it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, Shared, Wishes, now};
use super::journal::{EtcdAuthority, EtcdJournal, lock};
use super::keys::Keys;
use super::look::{Look, look};
use super::put_back::put_back;
use super::remote::{Remote, Unreachable};
use super::roll::{self, RollError, tail_seq};
use super::trim::Trimmer;
use super::{EtcdSettings, MemberCard, Others, SideJournal, StoreEvent, mark, others, requests};
use crate::state::{SqliteAuthority, SqliteJournal};
use kernel::journal::campaign::{Unproven, may_campaign, proven};
use kernel::journal::lease::Lease;
use kernel::journal::peers::Peers;
use kernel::journal::restore::Copies;
use kernel::model::{MonoTime, Term, VantageId};

/// Joins the cluster. `local` is this member's copy of the journal. Returns at once: what becomes of it comes as
/// events.
///
/// # Errors
/// Where there is no thread for it, or a file beside the copy cannot be read.
pub fn start(
    settings: &EtcdSettings,
    me: MemberCard,
    (journal, authority): (SqliteJournal, SqliteAuthority),
    events: mpsc::Sender<StoreEvent>,
) -> std::io::Result<(EtcdJournal, EtcdAuthority, Cluster)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let awaited = crate::state::schema::beside(&journal.shared.path, ".awaited");
    let peers =
        Peers::new(me.name.clone(), &settings.members, others::awaited(&awaited).map_err(std::io::Error::other)?);
    let shared = Arc::new(Shared {
        side: Mutex::new(SideJournal::open(&journal.shared.path).map_err(std::io::Error::other)?),
        peers: Mutex::new(peers),
        awaited,
        store: Mutex::new(Err("etcd has not answered yet".to_owned())),
        keep_records: settings.keep_records,
        remote: Remote::new(settings),
        keys: Keys::new(&settings.prefix),
        lease: Mutex::new(Lease::new(settings.ttl)),
        tail: Mutex::new((journal.tail(), 0)),
        runtime: runtime.handle().clone(),
        shown: format!("etcd://{}/{}", settings.endpoints.join(","), settings.prefix.trim_matches('/')),
        ttl: settings.ttl,
        decides: Mutex::new(me.decides.clone()),
        me,
        members: settings.members.clone(),
        wishes: Mutex::default(),
        wake: Notify::new(),
    });
    let stop = CancellationToken::new();
    let mut keeper = Keeper::new(Arc::clone(&shared), journal.reader(), events);
    let until = stop.clone();
    let work = move || runtime.block_on(async move { keeper.run(&until).await });
    let thread = std::thread::Builder::new().name("etcd".into()).spawn(work)?;
    let cluster = Cluster { shared: Arc::clone(&shared), stop, thread: Some(thread) };
    let journal = EtcdJournal { shared: Arc::clone(&shared), local: journal };
    Ok((journal, EtcdAuthority { shared, local: authority }, cluster))
}

struct Keeper {
    shared: Arc<Shared>,
    /// This member's copy of the journal.
    copy: SqliteJournal,
    events: mpsc::Sender<StoreEvent>,
    /// The lease of this member, and from before its newest renewal was sent.
    lease: Option<(i64, MonoTime)>,
    /// The term that was told.
    told_term: Option<Term>,
    told_leader: Option<Option<VantageId>>,
    told_members: Vec<MemberCard>,
    told_trouble: Option<String>,
    /// When the cluster last answered as it should.
    reached: MonoTime,
    /// Lets others go first until then.
    modest_until: MonoTime,
    /// When this member began, and since when it knows that nobody leads.
    began: MonoTime,
    free_since: Option<MonoTime>,
    /// When the store last had a leader, or did not answer.
    unsettled: MonoTime,
    /// When it last did not answer: another member may have begun to lead without it until then.
    unusable: MonoTime,
    /// From before the newest look, and how long that took.
    looked: (MonoTime, Duration),
    /// This member has all that was written until then.
    caught_up: Option<MonoTime>,
    trimmer: Trimmer,
}

/// Why a round came to nothing.
enum Trouble {
    Roll(RollError),
    /// The journal is of a newer version.
    Schema {
        journal: u32,
        known: u32,
    },
    /// It may not be the one that the members wrote.
    Unproven(Unproven),
    /// That member has to bring its records first.
    Apart(VantageId),
    /// A process that began earlier has this name too.
    Twin(VantageId),
}

impl From<Unreachable> for Trouble {
    fn from(why: Unreachable) -> Self {
        Self::Roll(why.into())
    }
}

impl From<RollError> for Trouble {
    fn from(why: RollError) -> Self {
        Self::Roll(why)
    }
}

impl std::fmt::Display for Trouble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Roll(why) => why.fmt(f),
            Self::Unproven(why) => why.fmt(f),
            Self::Apart(name) => write!(
                f,
                "{name} has led without the cluster, and has to reach etcd before anybody else leads. If it cannot, stop it"
            ),
            Self::Twin(name) => write!(
                f,
                "another daemon that started earlier is named {name} too: give each machine its own `daemon.name`"
            ),
            Self::Schema { journal, known } => write!(
                f,
                "the journal is of schema {journal}, and this version ({}) reads {known}: upgrade this member",
                env!("CARGO_PKG_VERSION")
            ),
        }
    }
}

impl Keeper {
    fn new(shared: Arc<Shared>, copy: SqliteJournal, events: mpsc::Sender<StoreEvent>) -> Self {
        Self {
            shared,
            copy,
            events,
            lease: None,
            told_term: None,
            told_leader: None,
            told_members: Vec::new(),
            told_trouble: None,
            reached: now(),
            modest_until: MonoTime::ZERO,
            began: now(),
            free_since: None,
            unsettled: now(),
            unusable: MonoTime::ZERO,
            looked: (now(), Duration::ZERO),
            caught_up: None,
            trimmer: Trimmer::default(),
        }
    }

    async fn run(&mut self, stop: &CancellationToken) {
        let interval = lock(&self.shared.lease).renewal_interval();
        loop {
            let round = self.round();
            let trouble = tokio::select! {
                result = round => result.err(),
                () = stop.cancelled() => break,
            };
            if matches!(trouble, Some(Trouble::Roll(RollError::Unreachable(_)))) {
                self.unsettled = now();
                self.unusable = now();
            }
            *lock(&self.shared.store) = trouble.as_ref().map_or(Ok(self.looked.1), |why| Err(why.to_string()));
            self.tell_reached(trouble).await;
            tokio::select! {
                () = tokio::time::sleep(interval) => {}
                () = self.shared.wake.notified() => {}
                () = stop.cancelled() => break,
            }
        }
        lock(&self.shared.lease).lost();
        if let Some((id, _)) = self.lease.take() {
            let revoked = self.shared.remote.revoke(id).await;
            if let Err(why) = revoked {
                tracing::warn!(%why, "the lease could not be given back: another member takes over when it is over");
            }
        }
    }

    /// Says once that the cluster is out of reach, and once that it is back. Not before a lease would be over:
    /// one member of the cluster that restarts is no news, nor are members that start one after the other.
    async fn tell_reached(&mut self, trouble: Option<Trouble>) {
        match trouble {
            None => {
                self.reached = now();
                if self.told_trouble.take().is_some() {
                    self.tell(StoreEvent::Reached(None)).await;
                }
            }
            Some(why) => {
                tracing::debug!(%why, "the cluster");
                let is_out_of_reach = matches!(why, Trouble::Roll(RollError::Unreachable(_)));
                let is_full = matches!(why, Trouble::Roll(RollError::Unreachable(Unreachable::Full(_))));
                // The newest copy of all members is put back in that time.
                let is_set_back = matches!(
                    why,
                    Trouble::Roll(RollError::Diverged { .. })
                        | Trouble::Unproven(Unproven::SetBack { .. } | Unproven::Restored { .. })
                );
                let may_pass = is_out_of_reach && !is_full
                    || is_set_back
                    || matches!(
                        why,
                        Trouble::Unproven(Unproven::Empty { .. })
                            | Trouble::Roll(RollError::Trimmed)
                            | Trouble::Apart(_)
                    );
                let waits = may_pass && now().since(self.reached) < self.shared.ttl;
                let text = why.to_string();
                // Which member of the cluster did not answer changes all the time; anything else is news.
                let is_told =
                    self.told_trouble.as_ref().is_some_and(|told| (is_out_of_reach && !is_full) || *told == text);
                if !waits && is_out_of_reach && !is_full {
                    // Who led when the store last answered cannot be asked through it.
                    self.tell_leader(None).await;
                }
                if !waits && !is_told {
                    self.told_trouble = Some(text.clone());
                    self.tell(StoreEvent::Reached(Some(text))).await;
                }
            }
        }
    }

    async fn tell(&self, event: StoreEvent) {
        // Nobody hears any more at the end of the daemon.
        drop(self.events.send(event).await);
    }

    async fn round(&mut self) -> Result<(), Trouble> {
        let (lease, renewed) = self.renew().await?;
        self.give_up().await?;
        // Before the look: the journal grows meanwhile.
        let known_end = lock(&self.shared.tail).0.seq;
        let asked = now();
        let seen = look(&self.shared.remote, &self.shared.keys).await?;
        self.looked = (asked, now().since(asked));
        self.tell_members(&seen).await;
        let card = self.shared.card();
        // The card of an earlier life was written over when this lease was taken.
        if seen.members.iter().any(|other| other.name == card.name && other.since < card.since) {
            self.is_over("another daemon has its name").await;
            if let Some(leader) = seen.leader.filter(|leader| leader.lease == lease) {
                requests::resign(&self.shared, Term(leader.create_revision.unsigned_abs()), None).await?;
            }
            return Err(Trouble::Twin(card.name));
        }
        if !seen.members.contains(&card) {
            requests::put_card(&self.shared, &card, lease).await?;
        }
        let known = self.shared.me.schema;
        if let Some(journal) = seen.schema.filter(|journal| *journal > known) {
            return Err(Trouble::Schema { journal, known });
        }
        if seen.leader.is_some() {
            self.free_since = None;
            self.unsettled = now();
        }
        match &seen.leader {
            Some(leader) if leader.lease == lease => {
                let term = Term(u64::try_from(leader.create_revision).unwrap_or(0));
                let end = seen.tail.as_ref().map_or(Some(0), |tail| tail_seq(&tail.value));
                if end.is_some_and(|end| end < known_end) {
                    // Restored while it led: its lease was in the older copy too.
                    self.is_over("the state store was set back to an older copy").await;
                    requests::resign(&self.shared, term, None).await?;
                    return Ok(());
                }
                if self.told_term == Some(term) {
                    self.renewed(term, renewed);
                    self.tell_asked(&seen).await;
                    self.caught_up = Some(asked);
                    self.trimmer.tend(&self.shared, &self.copy, &seen).await;
                    // It has led all the while, so nobody has more than it.
                    if mark::was_restored(&self.shared, &seen).await? || seen.mark.is_none() {
                        mark::vouch(&self.shared, &seen).await?;
                    }
                    return Ok(());
                }
                self.is_over("another term of this member's began").await;
                self.catch_up(&seen).await?;
                if mark::was_restored(&self.shared, &seen).await? {
                    // The key may be the snapshot's.
                    requests::resign(&self.shared, term, None).await?;
                    return Ok(());
                }
                if seen.mark.is_none() {
                    mark::vouch(&self.shared, &seen).await?;
                }
                requests::raise_schema(&self.shared, term, &seen).await?;
                lock(&self.shared.lease).taken(term, renewed);
                self.told_term = Some(term);
                self.tell_leader(Some(self.shared.me.name.clone())).await;
                self.tell(StoreEvent::Elected(term)).await;
            }
            Some(leader) => {
                let name = VantageId::from(&*String::from_utf8_lossy(&leader.value));
                self.is_over(&format!("{name} leads, by the cluster")).await;
                self.catch_up(&seen).await?;
                self.tell_leader(Some(name)).await;
                // Noted at once, while the new log is short.
                mark::was_restored(&self.shared, &seen).await?;
            }
            None => {
                self.is_over("the cluster has ended the lease").await;
                if self.is_whole(&seen).await? && self.do_the_others_allow(&seen, &card)? {
                    self.campaign(&seen, lease).await?;
                }
            }
        }
        Ok(())
    }

    /// Does a store without a leader hold all that anybody acted on? `false`: it was mended, and is looked at again.
    async fn is_whole(&mut self, seen: &Look) -> Result<bool, Trouble> {
        let (shared, said) = (Arc::clone(&self.shared), seen.copies());
        let is_restored = mark::was_restored(&shared, seen).await?;
        let leaderless = now().since(self.unsettled);
        let copies = Copies { members: &shared.members, said: &said, leaderless, ttl: shared.ttl };
        if let Some((first, last)) = put_back(&shared, &self.copy, seen, copies).await? {
            self.tell(StoreEvent::PutBack { first, last }).await;
        } else {
            let end = self.catch_up(seen).await?;
            self.tell_leader(None).await;
            proven(end, &shared.members, &said).map_err(Trouble::Unproven)?;
            if !is_restored {
                return Ok(true);
            }
            copies.are_all_known().map_err(Trouble::Unproven)?;
        }
        // Its mark may have changed since the look.
        mark::vouch(&shared, &look(&shared.remote, &shared.keys).await?).await?;
        shared.wake.notify_one();
        Ok(false)
    }

    /// May this member ask for the lead, by what it hears of the others?
    fn do_the_others_allow(&self, seen: &Look, own: &MemberCard) -> Result<bool, Trouble> {
        let by_card = seen.members.iter().find(|card| card.apart && card.name != own.name).map(|card| &card.name);
        Others(Arc::clone(&self.shared)).ask(|peers, now| match peers.apart().or(by_card) {
            _ if !peers.are_asked_since(self.unusable) => Ok(false),
            _ if own.apart => Ok(true),
            Some(name) => Err(Trouble::Apart(name.clone())),
            None => Ok(peers.yields(now).is_none()),
        })
    }

    fn renewed(&self, term: Term, sent: MonoTime) {
        lock(&self.shared.lease).renewed(term, sent);
    }

    /// Renews the lease, or takes a new one and says that this member is there. Gives it with the time from
    /// before that was sent.
    async fn renew(&mut self) -> Result<(i64, MonoTime), Unreachable> {
        let sent = now();
        // Whoever may not act any more must not keep the others from it: where only the answers are lost, its
        // renewals would go on to be taken.
        if self.lease.is_some_and(|(_, renewed)| sent.since(renewed) >= self.shared.ttl / 2) {
            self.lease = None;
            self.is_over("no renewal was answered in the half of the lease in which its holder may act").await;
        }
        if let Some((id, _)) = self.lease {
            if self.shared.remote.keep(id).await? {
                // Of the member whose term goes on it counts at once, whatever the rest of the round comes to.
                if let Some(term) = self.told_term {
                    self.renewed(term, sent);
                }
                self.lease = Some((id, sent));
                return Ok((id, sent));
            }
            self.lease = None;
            self.is_over("the cluster has ended the lease").await;
        }
        let sent = now();
        let ttl = i64::try_from(self.shared.ttl.as_secs()).unwrap_or(i64::MAX).max(1);
        let id = self.shared.remote.grant(ttl).await?;
        requests::put_card(&self.shared, &self.shared.card(), id).await?;
        self.lease = Some((id, sent));
        Ok((id, sent))
    }

    /// The daemon leads no more under a term that the cluster still thinks it has.
    async fn give_up(&mut self) -> Result<(), Unreachable> {
        let (term, heir) = {
            let wishes = lock(&self.shared.wishes);
            let Some(term) = wishes.give_up else { return Ok(()) };
            (term, wishes.heir.clone())
        };
        requests::resign(&self.shared, term, heir.as_ref()).await?;
        *lock(&self.shared.wishes) = Wishes::default();
        if self.told_term == Some(term) {
            self.told_term = None;
            lock(&self.shared.lease).lost();
        }
        // Whoever reaches everything goes first.
        self.modest_until = now() + self.shared.ttl;
        Ok(())
    }

    /// Says that this member leads no more, if it did.
    async fn is_over(&mut self, why: &str) {
        lock(&self.shared.lease).lost();
        if let Some(term) = self.told_term.take() {
            self.tell(StoreEvent::Lost { term, why: why.to_owned() }).await;
        }
    }

    /// Takes the lead where nobody has it. Whether it got it is seen by the next look: an answer that is lost
    /// would be one that nobody knows.
    async fn campaign(&mut self, seen: &Look, lease: i64) -> Result<(), Unreachable> {
        let is_heir = match &seen.heir {
            Some(heir) if heir.value == self.shared.me.name.as_str().as_bytes() => true,
            Some(_) => return Ok(()),
            None => false,
        };
        let at = now();
        let free_for = at.since(*self.free_since.get_or_insert(at));
        let waits = at < self.modest_until || !may_campaign(self.shared.ttl, at.since(self.began), free_for);
        if !is_heir && waits && seen.members.len() > 1 {
            return Ok(());
        }
        requests::campaign(&self.shared, &self.shared.me.name, lease).await?;
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Reads what the leader wrote, up to the end that was seen, and says which record that is.
    async fn catch_up(&mut self, seen: &Look) -> Result<u64, RollError> {
        let end = seen.tail.as_ref().map_or(Some(0), |tail| tail_seq(&tail.value));
        let mut tail = lock(&self.shared.tail).0.clone();
        let diverged = |seq, reason: &str| RollError::Diverged { seq, reason: reason.to_owned() };
        let Some(end) = end else { return Err(diverged(tail.seq, "the key of its end says nothing")) };
        if end < tail.seq {
            return Err(diverged(tail.seq, "this member has it, and the cluster has not"));
        }
        while tail.seq < end {
            let (records, next) = roll::next_page(&self.shared.remote, &self.shared.keys, &tail, seen.trimmed).await?;
            if records.is_empty() {
                return Err(diverged(tail.seq + 1, "it is missing at the end"));
            }
            tail = next;
            lock(&self.shared.tail).0 = tail.clone();
            self.tell(StoreEvent::Records(records, self.caught_up.map(|at| now().since(at)))).await;
        }
        let revision = seen.tail.as_ref().map_or(0, |tail| tail.mod_revision);
        if tail.seq == end {
            let same = seen.tail.as_ref().is_none_or(|found| found.value == roll::tail_text(&tail).as_bytes());
            if !same {
                return Err(diverged(end, "its checksum in the cluster is another one"));
            }
            self.shared.set_tail(tail, revision);
        }
        self.caught_up = Some(self.looked.0);
        Ok(end)
    }

    async fn tell_leader(&mut self, leader: Option<VantageId>) {
        if self.told_leader.as_ref() != Some(&leader) {
            self.told_leader = Some(leader.clone());
            self.tell(StoreEvent::Leader(leader)).await;
        }
    }

    async fn tell_members(&mut self, seen: &Look) {
        if self.told_members != seen.members {
            self.told_members.clone_from(&seen.members);
            self.tell(StoreEvent::Members(seen.members.clone())).await;
        }
    }

    /// Takes what was asked of the leader; each is claimed first, so that none is carried out twice.
    async fn tell_asked(&self, seen: &Look) {
        for asked in &seen.asked {
            match requests::claim(&self.shared, &asked.id).await {
                Ok(true) => self.tell(StoreEvent::Asked(asked.clone())).await,
                Ok(false) => {}
                Err(why) => tracing::warn!(%why, id = asked.id, "a command that was handed on could not be taken"),
            }
        }
    }
}
