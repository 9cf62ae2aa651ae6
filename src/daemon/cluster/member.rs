//! Cluster membership: handles events from the shared store, changes of leadership, and forwarding to the leader.

use std::time::Instant;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::clock_warnings::ClockWarnings;
use super::config_drift::DriftDetector;
use super::member_list::MemberListSource;
use super::roster::Roster;
use super::succession::Succession;
use super::{clock_warnings, config_drift, standalone};
use crate::api::auth::caller::{Identity, identify_token};
use crate::api::auth::peer::Gate;
use crate::config::Loaded;
use crate::daemon::driver::EngineDriver;
use crate::daemon::handle::ReplySender;
use crate::daemon::readiness::monitor::ReadinessMonitor;
use crate::daemon::voting::witness_poller::WitnessPoller;
use crate::store::etcd::{Cluster, ClusterEvent, MemberPayload, MemberRequest, PeerState, Reply};
use crate::vantage::wire;
use kernel::journal::cluster::adopt::next_term;
use kernel::model::access::{Role, display_name, token_name};
use kernel::model::token::Token;
use kernel::model::{AlertCause, AlertKey, RefusalCode, Term, VantageId};
use kernel::{EngineEvent, Membership, OperatorCommand, Refusal, StepDownReason};
use providers::sdk::traits::JournalError;

/// This daemon as a member of a cluster.
pub(crate) struct ClusterMember {
    cluster: Cluster,
    members: MemberListSource,
    /// Shared with the status publisher.
    roster: watch::Sender<Roster>,
    /// The store's term at this member's last election. The journal's term is higher after a restore.
    elected_term: Term,
    /// A term won while a standalone change was in flight. It is assumed once that call has finished.
    deferred_term: Option<Term>,
    /// The journal format that the engine was last told to be readable.
    readable_format: Option<u32>,
    clock_warnings: ClockWarnings,
    drift_detector: DriftDetector,
    succession: Succession,
}

impl ClusterMember {
    pub(super) fn new(cluster: Cluster, members: MemberListSource) -> Self {
        Self {
            roster: watch::Sender::new(Roster::new(cluster.peers())),
            cluster,
            members,
            elected_term: Term(0),
            deferred_term: None,
            readable_format: None,
            clock_warnings: ClockWarnings::default(),
            drift_detector: DriftDetector::default(),
            succession: Succession::default(),
        }
    }

    pub(crate) fn peers(&self) -> PeerState {
        self.cluster.peers()
    }

    pub(crate) fn subscribe_to_roster(&self) -> watch::Receiver<Roster> {
        self.roster.subscribe()
    }

    /// Publishes the hashes and the members of a new configuration to the other members.
    pub(crate) fn reconfigure(&mut self, loaded: &Loaded) {
        self.cluster.set_config_hashes(config_drift::section_hashes(&loaded.settings));
        let members = MemberListSource::from_file(&loaded.file);
        if members.lists(self.cluster.local_name()) {
            self.members = members;
        }
        self.publish_member_list();
    }

    /// Publishes the members, with the authorities that the files have now.
    pub(crate) fn publish_member_list(&self) {
        self.cluster.set_member_list(self.members.read());
    }

    /// Revokes the lease, so that no member waits for it to expire.
    pub(crate) fn shutdown(&mut self) {
        tokio::task::block_in_place(|| self.cluster.shutdown());
    }

    /// Handles an event from the store. `gate` and `poller` are needed for commands that other members forward.
    pub(crate) fn on_store_event(
        &mut self,
        driver: &mut EngineDriver,
        event: ClusterEvent,
        gate: &Gate,
        poller: &WitnessPoller,
    ) -> Result<(), JournalError> {
        match event {
            ClusterEvent::Records(records, max_age) => {
                driver.journal().replicate(&records)?;
                standalone::note_replicated(&self.cluster, driver, &records);
                // In standalone mode the records stay in the replica until the member rejoins.
                if !driver.is_standalone() {
                    driver.feed(EngineEvent::Replicated { records, within: max_age })?;
                }
                driver.publish_tokens();
                Ok(())
            }
            ClusterEvent::Elected(term) => self.on_elected(driver, term),
            ClusterEvent::Lost { term, why: reason } if driver.is_elected() && self.elected_term == term => {
                self.step_down(driver, &StepDownReason::Lost { why: reason })
            }
            ClusterEvent::Lost { .. } => Ok(()),
            ClusterEvent::Leader(leader) => {
                tracing::info!(leader = leader.as_ref().map_or("nobody", VantageId::as_str), "leader changed");
                driver.feed(EngineEvent::Follows { leader })
            }
            ClusterEvent::Members(live_members) => {
                self.roster.send_modify(|roster| roster.set_live_members(live_members));
                let format = self.roster.borrow().common_schema();
                match format {
                    Some(format) if self.readable_format.replace(format) != Some(format) => {
                        driver.feed(EngineEvent::JournalReadable { format })
                    }
                    _ => Ok(()),
                }
            }
            ClusterEvent::PutBack { first, last } => driver.page(format!(
                "the state store had been set back to an older copy: {} restored records {first} to {last} of the \
                 journal from its own copy; check whether somebody restored etcd",
                driver.name()
            )),
            ClusterEvent::Reached(store_error) => self.on_store_status(driver, store_error),
            ClusterEvent::Asked(MemberRequest { by, errand: MemberPayload::Refused(what), .. }) => {
                driver.feed(EngineEvent::Refused { by, what })
            }
            ClusterEvent::Asked(MemberRequest { id, by, identity, role, errand: MemberPayload::Command(command) }) => {
                tracing::info!(%by, id, "another member forwarded a command");
                // Use this member's access lists and tokens, because the forwarding member's may be outdated.
                let by = identity.unwrap_or(by);
                let current = match Token::used_by(&driver.engine().ledger().tokens, &by) {
                    Some(token) => identify_token(gate, token),
                    None if token_name(&by).is_some() => None,
                    None => gate.role_of(&by).map(|role| Identity { by: by.clone(), role }),
                };
                let (by, role) = current.map_or((by, Role::Viewer), |current| (current.by, current.role.min(role)));
                if let Some(reply) = self.submit_command(driver, poller, by, role, command)? {
                    self.cluster.send_reply(id, reply);
                }
                self.transfer_if_requested(driver)
            }
        }
    }

    fn on_store_status(&self, driver: &mut EngineDriver, error: Option<String>) -> Result<(), JournalError> {
        match &error {
            Some(reason) => tracing::error!("the state store: {reason}"),
            None => tracing::info!("the state store is reachable again"),
        }
        let mut is_new_reason = false;
        self.roster.send_modify(|roster| is_new_reason = roster.record_store_error(error.as_ref()));
        if let Some(reason) = error.as_ref()
            && is_new_reason
        {
            driver.raise(AlertCause::Store, format!("{} still cannot use the state store: {reason}", driver.name()))?;
        }
        driver.feed(EngineEvent::StoreReached { trouble: error })
    }

    fn on_elected(&mut self, driver: &mut EngineDriver, term: Term) -> Result<(), JournalError> {
        if self.cluster.acting_term() != Some(term) {
            // The event is stale: the lease has expired or was given up meanwhile.
            self.cluster.resign(term);
            return Ok(());
        }
        if driver.is_standalone() && driver.mutations_in_flight() > 0 {
            self.deferred_term = Some(term);
            return Ok(());
        }
        if driver.is_follower() || driver.is_standalone() {
            self.elected_term = term;
            if !self.prepare_to_lead(driver)? {
                self.cluster.resign(term);
                return Ok(());
            }
        }
        // A restored store reuses revisions, but the journal accepts each term only once.
        let term = term.max(next_term(driver.engine().ledger()));
        tracing::warn!(%term, "this member leads");
        driver.feed(EngineEvent::Leads { term })
    }

    /// Prepares a newly elected member to lead. It first merges its standalone records into etcd, and pauses if others
    /// may have acted. Returns `false` if it must not lead.
    fn prepare_to_lead(&self, driver: &mut EngineDriver) -> Result<bool, JournalError> {
        if driver.is_standalone() {
            self.step_down(driver, &StepDownReason::Rejoins)?;
        }
        Ok(standalone::merge_records(&self.cluster, driver)?
            && self.standalone_peer(driver).is_none()
            && standalone::pause_if_unaccounted(&self.cluster, driver)?)
    }

    fn standalone_peer(&self, driver: &EngineDriver) -> Option<VantageId> {
        self.roster.borrow().standalone_peer(driver.name())
    }

    /// Checks on each heartbeat that this member may still lead, so that it steps down while idle and not in the middle
    /// of a write. Also reports wrong clocks.
    pub(crate) fn on_heartbeat(&mut self, driver: &mut EngineDriver) -> Result<(), JournalError> {
        if driver.is_elected()
            && let Some(reason) = self.cluster.act_denial()
        {
            self.step_down(driver, &StepDownReason::Lost { why: reason })?;
        }
        let peers = self.peers();
        let warnings = self.clock_warnings.take_due(&peers);
        if let Some(term) = self.deferred_term.take() {
            self.on_elected(driver, term)?;
        }
        standalone::note_replicated(&self.cluster, driver, &[]);
        for (name, warning) in warnings {
            tracing::warn!("{warning}");
            if clock_warnings::should_page(&peers, driver.name(), &name) {
                let subject = format!("{warning}: correct it. A member with a wrong clock leads only if no other can");
                driver.raise(AlertKey::new(AlertCause::Clock, name), subject)?;
            }
        }
        driver.observe_alerts(AlertCause::Clock, |key| self.clock_warnings.may_be_wrong(&key.subject.as_str().into()));
        if driver.is_elected()
            && let Some(reason) = self.yield_reason(driver)
        {
            self.step_down(driver, &StepDownReason::Lost { why: reason })?;
        }
        Ok(())
    }

    /// Returns the reason why another member should lead instead of this one.
    fn yield_reason(&self, driver: &EngineDriver) -> Option<String> {
        if let Some(name) = self.standalone_peer(driver) {
            return Some(format!("{name} has led without the cluster, and must upload its records first"));
        }
        let is_idle = driver.engine().ledger().active_runs().next().is_none();
        if is_idle { self.peers().query(|peers, now| peers.yield_reason(now)) } else { None }
    }

    /// Tells the others what this member could not fail over. A leader hands over to a member that could do more.
    pub(crate) fn compare_abilities(
        &mut self,
        driver: &mut EngineDriver,
        readiness: &ReadinessMonitor,
    ) -> Result<(), JournalError> {
        let status = driver.status().latest();
        let ability = readiness.ability(driver.engine(), driver.now(), &status);
        self.peers().set_ability(driver.name(), ability.clone());
        let (own, now, members) = (ability.unwrap_or_default(), Instant::now(), self.roster.borrow().candidates());
        // A policy that has changed for all must not make those look better that have yet to notice.
        if self.succession.has_new_obstacle(&members) && own.obstacle_count() == 0 && readiness.is_automatic() {
            readiness.request_check();
        }
        let outages = status.scenarios.iter().filter(|view| view.incident.is_some() && view.recovered.is_none());
        let down: Vec<_> = outages.filter_map(|view| view.service.as_ref()).collect();
        let successor = self.succession.choose(now, &own, &members, &down);
        let Some((successor, obstacle)) = successor.zip(own.summary()) else { return Ok(()) };
        if !driver.is_elected() || driver.mutations_in_flight() > 0 {
            return Ok(());
        }
        self.succession.record_hand_over(now);
        self.cluster.transfer_leadership(self.elected_term, Some(successor.clone()));
        self.follow(
            driver,
            &StepDownReason::Lost { why: format!("{successor} takes over, because this one {obstacle}") },
        )
    }

    /// Pages if another member's configuration has drifted. Only the leader does this.
    pub(crate) fn notify_config_drift(&mut self, driver: &mut EngineDriver) -> Result<(), JournalError> {
        let differences = self.roster.borrow().config_differences(driver.name());
        driver.observe_alerts(AlertCause::ConfigDrift, |_| !differences.is_empty());
        let notice = self.drift_detector.check(&differences, Instant::now(), driver.now().wall);
        notice.map_or(Ok(()), |notice| driver.send_as_leader(notice))
    }

    /// Handles a failed journal write. A leader that cannot reach etcd steps down and continues. A daemon that cannot
    /// write to its own disk exits.
    pub(crate) fn recover_from_write_error(
        &self,
        driver: &mut EngineDriver,
        error: JournalError,
    ) -> Result<(), JournalError> {
        if driver.is_follower() || driver.journal().sound().is_err() {
            return Err(error);
        }
        tracing::error!("{error}");
        self.step_down(driver, &StepDownReason::Lost { why: error.to_string() })
    }

    /// Performs a leadership transfer if the engine has requested one.
    pub(crate) fn transfer_if_requested(&self, driver: &mut EngineDriver) -> Result<(), JournalError> {
        let Some((successor, reason)) = driver.take_requested_transfer() else { return Ok(()) };
        if driver.is_elected() {
            self.cluster.transfer_leadership(self.elected_term, successor);
        }
        self.step_down(driver, &reason)
    }

    fn step_down(&self, driver: &mut EngineDriver, reason: &StepDownReason) -> Result<(), JournalError> {
        if driver.is_elected() && matches!(reason, StepDownReason::Lost { .. }) {
            self.cluster.resign(self.elected_term);
        }
        self.follow(driver, reason)
    }

    fn follow(&self, driver: &mut EngineDriver, reason: &StepDownReason) -> Result<(), JournalError> {
        self.cluster.standalone_journal().leave();
        tracing::warn!("this member is no longer the leader: {reason}");
        driver.reset_as_follower(reason)
    }

    /// Passes a command to the engine, unless it would hand leadership to an ineligible member.
    pub(crate) fn submit_command(
        &self,
        driver: &mut EngineDriver,
        poller: &WitnessPoller,
        by: String,
        role: Role,
        command: OperatorCommand,
    ) -> Result<Option<Reply>, JournalError> {
        if driver.is_follower()
            && let Some(message) = self.cluster.exclusion()
        {
            return Ok(Some(Err(Refusal { code: RefusalCode::NotLeading.as_str().to_owned(), message })));
        }
        if let OperatorCommand::HandOver { to: Some(successor) } = &command
            && let Some(reason) = self.ineligibility_reason(driver, poller, successor)
        {
            let message = format!("{reason}: {} keeps the lead", driver.name());
            driver.feed(EngineEvent::Refused { by, what: format!("hand_over: {reason}") })?;
            return Ok(Some(Err(Refusal { code: "not_now".to_owned(), message })));
        }
        driver.request(EngineEvent::OperatorCommand { by, role, command })
    }

    fn ineligibility_reason(
        &self,
        driver: &EngineDriver,
        poller: &WitnessPoller,
        successor: &VantageId,
    ) -> Option<String> {
        // The engine itself handles its own name and unknown names.
        let is_other_vantage = driver.engine().settings().witnesses.iter().any(|other| other.name == *successor);
        if !driver.is_elected() || !is_other_vantage {
            return None;
        }
        if !poller.is_alive(successor) {
            return Some(format!("{successor} does not answer"));
        }
        self.roster.borrow().ineligibility_reason(successor)
    }

    /// Handles [`OperatorCommand::LeadWithoutCluster`] on a member that is not elected.
    pub(crate) fn lead_standalone(
        &self,
        driver: &mut EngineDriver,
        by: String,
        role: Role,
        reply: ReplySender,
    ) -> Result<(), JournalError> {
        standalone::lead(&self.cluster, driver, by, role, reply)
    }

    /// Forwards a command if another member is the leader, and returns the future of its reply.
    pub(crate) fn forward_to_leader(
        &self,
        driver: &EngineDriver,
        by: &str,
        role: Role,
        command: &OperatorCommand,
    ) -> Option<BoxFuture<'static, Reply>> {
        let Membership::Follows { leader: Some(leader) } = driver.engine().membership() else { return None };
        let id = wire::random_id()?;
        if leader == driver.name() || self.cluster.exclusion().is_some() {
            return None;
        }
        tracing::info!(%by, %leader, "a command is forwarded");
        let payload = MemberPayload::Command(command.clone());
        let (by, identity) = (display_name(by).to_owned(), Some(by.to_owned()));
        Some(self.cluster.ask_leader(MemberRequest { id, by, identity, role, errand: payload }).boxed())
    }

    /// Passes a denied request to the leader for its journal, if there is one.
    pub(crate) fn forward_denial(&self, driver: &EngineDriver, by: &str, what: String) {
        if let (Membership::Follows { leader: Some(_) }, Some(id)) = (driver.engine().membership(), wire::random_id()) {
            let (by, payload) = (format!("{by} at {}", driver.name()), MemberPayload::Refused(what));
            self.cluster.notify_leader(MemberRequest { id, by, identity: None, role: Role::Viewer, errand: payload });
        }
    }
}
