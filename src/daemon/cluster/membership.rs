//! Cluster membership: handles events from the shared store and changes of leadership.

use std::time::Instant;

use tokio::sync::{mpsc, oneshot};

use super::config_drift;
use super::config_drift::DriftDetector;
use crate::config::load::Loaded;
use crate::config::raw::{File, StateAddress, Vantages};
use crate::daemon::event_loop::EventLoop;
use crate::daemon::voting::vote_publisher::{VotePublisher, VoteRequest};
use crate::store::crash::journal_schema;
use crate::store::etcd;
use crate::store::etcd::{
    Cluster, EtcdSettings, EtcdTls, ForwardedPayload, ForwardedRequest, JOURNAL_SCHEMA, MemberInfo, StoreEvent,
};
use crate::vantage::wire;
use kernel::journal::state::ledger::Ledger;
use kernel::model::access::Role;
use kernel::model::{Importance, Notice, NoticeKind, Term, VantageId, WallTime};
use kernel::report::view::{MemberView, MembershipView};
use kernel::{Answer, Command, Event, Membership, Refusal, StepDownReason};
use providers::sdk::traits::JournalError;

/// Capacity of the queue of store events.
const EVENT_QUEUE_CAPACITY: usize = 64;
/// Maximum number of distinct reasons paged during one store outage.
const MAX_PAGED_REASONS: usize = 6;

/// This daemon's cluster handle and its view of the other members.
pub(crate) struct ClusterState {
    pub(crate) cluster: Cluster,
    vote_publisher: Option<VotePublisher>,
    pub(crate) live_members: Vec<MemberInfo>,
    /// A term won while a standalone change was in flight. It is assumed once that call has finished.
    pub(crate) deferred_term: Option<Term>,
    /// The members whose clocks were paged about, with the time of each page.
    pub(crate) clock_warnings_sent: std::collections::BTreeMap<VantageId, Instant>,
    store_error: Option<String>,
    /// The distinct errors since the store was last usable.
    store_errors_seen: std::collections::BTreeSet<String>,
    drift_detector: DriftDetector,
    /// The store's term at this member's last election. The journal's term is higher after a restore.
    elected_term: Term,
    /// A requested leadership transfer, performed once all earlier effects are executed.
    pub(crate) pending_transfer: Option<(Option<VantageId>, StepDownReason)>,
}

/// The additional event sources of a cluster member.
pub(crate) struct ClusterInputs {
    pub(crate) store: mpsc::Receiver<StoreEvent>,
    pub(crate) vote_requests: mpsc::Receiver<VoteRequest>,
}

impl ClusterInputs {
    /// Returns closed channels, for a daemon that is not part of a cluster.
    pub(crate) fn none() -> Self {
        Self { store: mpsc::channel(1).1, vote_requests: mpsc::channel(1).1 }
    }
}

/// Returns the etcd settings, or `None` if the daemon is not part of a cluster.
///
/// # Errors
/// Returns an error if the password cannot be read.
pub fn etcd_settings(file: &File) -> Result<Option<EtcdSettings>, String> {
    let Some(StateAddress::Etcd { endpoints, prefix }) = StateAddress::parse(&file.daemon.state) else {
        return Ok(None);
    };
    let table = file.etcd.clone().unwrap_or_default();
    if let Some(user) = &table.user {
        user.password.read().map_err(|error| format!("etcd.user.password: {error}"))?;
    }
    let tls = table.tls.map(|tls| EtcdTls { ca_file: tls.ca_file, identity: tls.certificate_file.zip(tls.key_file) });
    let members = file.members.keys().map(|name| name.as_str().into()).collect();
    Ok(Some(EtcdSettings {
        endpoints,
        prefix,
        ttl: table.ttl.get(),
        keep_records: table.keep_records,
        user: table.user,
        tls,
        members,
    }))
}

/// Builds the information that this member publishes about itself.
pub(crate) fn local_member_info(loaded: &Loaded, since: WallTime) -> MemberInfo {
    MemberInfo {
        name: loaded.settings.name.clone(),
        domain: loaded.settings.domain.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        schema: journal_schema(JOURNAL_SCHEMA),
        since,
        records: 0,
        apart: false,
        decides: config_drift::section_hashes(&loaded.settings),
    }
}

impl ClusterState {
    /// Creates the queue from the store to the event loop.
    pub(crate) fn channel() -> (mpsc::Sender<StoreEvent>, mpsc::Receiver<StoreEvent>) {
        mpsc::channel(EVENT_QUEUE_CAPACITY)
    }

    pub(crate) fn new(cluster: Cluster, vote_publisher: Option<VotePublisher>) -> Self {
        Self {
            cluster,
            vote_publisher,
            live_members: Vec::new(),
            deferred_term: None,
            clock_warnings_sent: Default::default(),
            store_error: None,
            store_errors_seen: Default::default(),
            pending_transfer: None,
            drift_detector: DriftDetector::default(),
            elected_term: Term(0),
        }
    }

    /// Records a store error and returns it if it is an additional reason, which has its own remedy: an etcd that is
    /// back may be restored or full. The engine reports the first reason.
    fn record_store_error<'a>(&mut self, store_error: Option<&'a String>) -> Option<&'a String> {
        let previous = std::mem::replace(&mut self.store_error, store_error.cloned());
        if store_error.is_none() {
            self.store_errors_seen.clear();
        }
        store_error.filter(|reason| {
            self.store_errors_seen.len() < MAX_PAGED_REASONS
                && self.store_errors_seen.insert((*reason).clone())
                && previous.is_some()
        })
    }

    /// Returns true if the event cannot change a vote; see [`VotePublisher::cannot_change_votes`].
    pub(crate) fn cannot_change_votes(&self, event: &Event) -> bool {
        self.vote_publisher.as_ref().is_none_or(|vote_publisher| vote_publisher.cannot_change_votes(event))
    }

    /// Switches the ballot server to the certificate on disk; see [`VotePublisher::reload_certificate`].
    pub(crate) fn reload_certificate(&mut self, file: &Vantages, name: &VantageId) -> Result<bool, String> {
        match (&mut self.vote_publisher, file.members.get(name.as_str())) {
            (Some(vote_publisher), Some(local_config)) => vote_publisher.reload_certificate(file, name, local_config),
            _ => Ok(false),
        }
    }

    /// Returns the page about configuration drift, if one is due.
    pub(crate) fn drift_notice(&mut self, local_name: &VantageId, at: WallTime) -> Option<Notice> {
        self.drift_detector.check(&config_drift::differences(&self.live_members, local_name), Instant::now(), at)
    }

    /// Publishes the votes if they changed; see [`VotePublisher::publish`].
    pub(crate) fn publish_votes(&mut self, now: kernel::model::Now, engine: &kernel::Engine) {
        if let Some(vote_publisher) = &mut self.vote_publisher {
            vote_publisher.publish(now, engine);
        }
    }

    /// Builds the membership view for operators.
    pub(crate) fn view(&self, local_name: &VantageId, membership: &Membership) -> MembershipView {
        let (leader, term) = match membership {
            Membership::Alone => (None, None),
            Membership::Apart => (Some(local_name.clone()), None),
            Membership::Follows { leader } => (leader.clone(), None),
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
            clocks: self.cluster.peers().report().clocks.into_values().collect(),
            differences: config_drift::differences(&self.live_members, local_name),
        }
    }
}

impl EventLoop {
    /// Returns true if this daemon leaves decisions to another member.
    pub(crate) fn is_follower(&self) -> bool {
        matches!(self.engine.membership(), Membership::Follows { .. })
    }

    /// Handles an event from the store.
    pub(crate) fn on_store_event(&mut self, event: StoreEvent) -> Result<(), JournalError> {
        match event {
            StoreEvent::Records(records, max_age) => {
                self.journal.replicate(&records)?;
                self.note_replicated(&records);
                // In standalone mode the records stay in the replica until the member rejoins.
                if !self.is_standalone() {
                    self.feed(Event::Replicated { records, within: max_age })?;
                }
                self.publish_tokens();
                Ok(())
            }
            StoreEvent::Elected(term) => self.on_elected(term),
            StoreEvent::Lost { term, why: reason } => {
                if !self.is_follower()
                    && !self.is_standalone()
                    && self.members.as_ref().is_some_and(|members| members.elected_term == term)
                {
                    return self.step_down(&StepDownReason::Lost { why: reason });
                }
                Ok(())
            }
            StoreEvent::Leader(leader) => {
                tracing::info!(leader = leader.as_ref().map_or("nobody", VantageId::as_str), "who leads");
                self.feed(Event::Follows { leader }).map(drop)
            }
            StoreEvent::Members(live_members) => {
                let Some(members) = &mut self.members else { return Ok(()) };
                let min_schema = |infos: &[MemberInfo]| infos.iter().map(|info| info.schema).min();
                let (previous, format) = (min_schema(&members.live_members), min_schema(&live_members));
                members.live_members = live_members;
                match format.filter(|_| format != previous) {
                    Some(format) => self.feed(Event::JournalReadable { format }).map(drop),
                    None => Ok(()),
                }
            }
            StoreEvent::PutBack { first, last } => {
                let (name, at) = (&self.engine.settings().name, self.clock.now().wall);
                let subject = format!(
                    "the state store had been set back to an older copy: {name} put records {first} to {last} of the journal \
                     back into it, from its own copy; look whether somebody restored etcd"
                );
                self.send_notice(Notice::for_daemon(at, NoticeKind::Daemon, Importance::Page, subject))
            }
            StoreEvent::Reached(store_error) => {
                match &store_error {
                    Some(reason) => tracing::error!("the state store: {reason}"),
                    None => tracing::info!("the state store is reached again"),
                }
                if let Some(reason) =
                    self.members.as_mut().and_then(|members| members.record_store_error(store_error.as_ref()))
                {
                    self.page(format!("{} still cannot use the state store: {reason}", self.engine.settings().name))?;
                }
                self.feed(Event::StoreReached { trouble: store_error }).map(drop)
            }
            StoreEvent::Asked(ForwardedRequest { by, errand: ForwardedPayload::Refused(what), .. }) => {
                self.feed(Event::Refused { by, what }).map(drop)
            }
            StoreEvent::Asked(ForwardedRequest { id, by, role, errand: ForwardedPayload::Command(command) }) => {
                tracing::info!(%by, id, "another member hands a command on");
                // Use this member's access lists, because the forwarding member's may be outdated.
                let role = self.reloader.gate.role_of(&by).unwrap_or(Role::Viewer).min(role);
                let reply = self.submit_command(by, role, command)?;
                if let (Some(members), Some(reply)) = (&self.members, reply) {
                    members.cluster.send_reply(id, reply);
                }
                self.transfer_if_requested()
            }
        }
    }

    pub(crate) fn on_elected(&mut self, term: Term) -> Result<(), JournalError> {
        let (is_follower, is_standalone) = (self.is_follower(), self.is_standalone());
        let Some(members) = &mut self.members else { return Ok(()) };
        if members.cluster.acting_term() != Some(term) {
            // The event is stale: the lease has expired or was given up meanwhile.
            members.cluster.resign(term);
            return Ok(());
        }
        if is_standalone && self.executor.mutations_in_flight() > 0 {
            members.deferred_term = Some(term);
            return Ok(());
        }
        if is_follower || is_standalone {
            members.elected_term = term;
            if !self.prepare_to_lead()? {
                self.members.iter().for_each(|members| members.cluster.resign(term));
                return Ok(());
            }
        }
        // A restored store reuses revisions, but the journal accepts each term only once.
        let term = term.max(kernel::journal::cluster::adopt::next_term(self.engine.ledger()));
        tracing::warn!(%term, "this member leads");
        self.feed(Event::Leads { term }).map(drop)
    }

    /// Checks on each heartbeat that this member may still act, so that it steps down while idle and not in the middle
    /// of a write.
    pub(crate) fn check_lease(&mut self) -> Result<(), JournalError> {
        let Membership::Leads { .. } = self.engine.membership() else { return Ok(()) };
        match self.members.as_ref().and_then(|members| members.cluster.act_denial()) {
            Some(reason) => self.step_down(&StepDownReason::Lost { why: reason }),
            None => Ok(()),
        }
    }

    /// Handles a failed journal write. A leader that cannot reach etcd steps down and continues. A daemon that cannot
    /// write to its own disk exits.
    pub(crate) fn recover_from_write_error(&mut self, error: JournalError) -> Result<(), JournalError> {
        if self.members.is_none() || self.is_follower() || self.journal.sound().is_err() {
            return Err(error);
        }
        tracing::error!("{error}");
        self.step_down(&StepDownReason::Lost { why: error.to_string() })
    }

    /// Performs a pending leadership transfer.
    pub(crate) fn transfer_if_requested(&mut self) -> Result<(), JournalError> {
        match self.members.as_mut().and_then(|members| members.pending_transfer.take()) {
            Some((successor, reason)) => {
                if let (Membership::Leads { .. }, Some(members)) = (self.engine.membership(), &self.members) {
                    members.cluster.transfer_leadership(members.elected_term, successor);
                }
                self.step_down(&reason)
            }
            None => Ok(()),
        }
    }

    /// Gives up leadership and resets the engine from the journal, because a decision that is not durable was never
    /// made.
    pub(crate) fn step_down(&mut self, reason: &StepDownReason) -> Result<(), JournalError> {
        self.members.iter().for_each(|members| members.cluster.standalone_journal().leave());
        if let (Membership::Leads { .. }, Some(members), StepDownReason::Lost { .. }) =
            (self.engine.membership(), &self.members, reason)
        {
            members.cluster.resign(members.elected_term);
        }
        tracing::warn!("this member leads no more: {reason}");
        let records = self.journal.replay()?;
        let ledger = Ledger::replay(&records).map_err(|error| JournalError::Corrupt {
            path: "this member's copy of the journal".to_owned(),
            seq: error.seq,
            reason: error.to_string(),
        })?;
        let now = self.clock.now();
        let effects = self.engine.step_down(now, ledger, reason);
        self.recording.restart_segment(now, &self.engine);
        self.execute_effects(effects).map(drop)
    }

    /// Journals a denied request, whichever member received it. The API limits the rate of these.
    pub(crate) fn audit_denied(&mut self, by: String, what: String) -> Result<(), JournalError> {
        let Membership::Follows { leader } = self.engine.membership() else {
            return self.feed(Event::Refused { by, what }).map(drop);
        };
        if let (Some(_), Some(members), Some(id)) = (leader, &self.members, wire::random_id()) {
            let by = format!("{by} at {}", self.engine.settings().name);
            members.cluster.forward_detached(ForwardedRequest {
                id,
                by,
                role: Role::Viewer,
                errand: ForwardedPayload::Refused(what),
            });
        }
        Ok(())
    }

    /// Forwards a command if another member is the leader. Otherwise returns it to be handled locally.
    pub(crate) fn forward_to_leader(
        &mut self,
        (by, role): (String, Role),
        command: Command,
        reply: ReplySender,
    ) -> Option<(String, Command, ReplySender)> {
        let Membership::Follows { leader: Some(leader) } = self.engine.membership() else {
            return Some((by, command, reply));
        };
        let local_name = &self.engine.settings().name;
        let (Some(members), true, Some(id)) = (&self.members, leader != local_name, wire::random_id()) else {
            return Some((by, command, reply));
        };
        tracing::info!(%by, %leader, "a command is handed on");
        let forwarded =
            members.cluster.forward(ForwardedRequest { id, by, role, errand: ForwardedPayload::Command(command) });
        tokio::spawn(async move {
            // The requester may have disconnected. The leader has journaled the result.
            drop(reply.send(forwarded.await));
        });
        None
    }
}

/// The channel for a command's result.
pub(crate) type ReplySender = oneshot::Sender<Result<Answer, Refusal>>;

/// Joins the cluster.
///
/// # Errors
/// Returns an error if the cluster's thread cannot be started.
pub(crate) fn join(
    settings: &EtcdSettings,
    info: MemberInfo,
    local: (crate::store::SqliteJournal, crate::store::SqliteAuthority),
) -> std::io::Result<(etcd::EtcdJournal, etcd::EtcdAuthority, Cluster, mpsc::Receiver<StoreEvent>)> {
    let (events, store) = ClusterState::channel();
    let (journal, authority, cluster) = etcd::start(settings, info, local, events)?;
    Ok((journal, authority, cluster, store))
}
