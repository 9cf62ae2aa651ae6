//! Standalone mode: leading without etcd, and rejoining the cluster afterwards.

use std::time::Duration;

use super::membership::ReplySender;
use crate::daemon::event_loop::EventLoop;
use crate::store::etcd::{PeerState, Reply};
use kernel::journal::cluster::adopt::{Conflict, adopt, pause_record};
use kernel::model::access::Role;
use kernel::model::{Entry, Importance, Notice, NoticeKind, Record, VantageId};
use kernel::{Answer, Command, Event, Membership, Refusal, StepDownReason};
use providers::sdk::traits::JournalError;

/// Maximum wait for the other members to learn that this one leads in standalone mode.
const PEER_ACK_TIMEOUT: Duration = Duration::from_secs(3);

impl EventLoop {
    pub(crate) fn is_standalone(&self) -> bool {
        *self.engine.membership() == Membership::Apart
    }

    /// Returns another member that has standalone records that etcd lacks.
    pub(crate) fn standalone_peer(&self) -> Option<VantageId> {
        let members = self.members.as_ref()?;
        let standalone_member =
            members.live_members.iter().find(|member| member.apart && member.name != self.engine.settings().name);
        members
            .cluster
            .peers()
            .query(|peers, _| peers.standalone_peer().or(standalone_member.map(|member| &member.name)).cloned())
    }

    pub(crate) fn page(&mut self, subject: String) -> Result<(), JournalError> {
        self.send_notice(Notice::for_daemon(self.clock.now().wall, NoticeKind::Daemon, Importance::Page, subject))
    }

    /// Reports that these records are now in the local replica.
    pub(crate) fn note_replicated(&self, new_records: &[Record]) {
        if let Some(members) = &self.members {
            members.cluster.peers().record_replicated(self.journal.newest().map_or(0, |(seq, _)| seq), new_records);
        }
    }

    /// Handles [`Command::LeadWithoutCluster`]. The caller may have disconnected.
    pub(crate) fn lead_standalone(&mut self, by: String, role: Role, reply: ReplySender) -> Result<(), JournalError> {
        let peer_state = self
            .members
            .as_ref()
            .filter(|_| self.is_follower() || self.is_standalone())
            .map(|members| members.cluster.peers());
        let answer = match peer_state.as_ref().and_then(peer_objection) {
            Some(refusal) => Some(Err(refusal)),
            None => self.feed(Event::Command { by: by.clone(), role, command: Command::LeadWithoutCluster })?,
        };
        match (answer, peer_state) {
            (Some(Ok(answer)), Some(peer_state)) => {
                if self.is_follower() {
                    let journal = self.journal.replay()?;
                    let records = self.rebase(&journal)?;
                    self.members.iter().for_each(|members| members.cluster.standalone_journal().enter(&journal));
                    let earlier_run = records.iter().rev().find_map(|record| match &record.entry {
                        Entry::RunStarted { run, .. } => Some(run.clone()),
                        _ => None,
                    });
                    self.feed(Event::Replicated { records, within: None })?;
                    self.feed(Event::LeadsApart { by })?;
                    // The earlier run was not visible here until now, so this command does not authorize a second one.
                    if let Some(run) = earlier_run {
                        let message = format!(
                            "{}. It began {run} before its restart, so no new run was started: see `failoverd runs`",
                            answer.text
                        );
                        drop(reply.send(Err(Refusal { code: "not_now".to_owned(), message })));
                        return Ok(());
                    }
                }
                tokio::spawn(async move { drop(reply.send(wait_for_peers(&peer_state, answer).await)) });
            }
            (Some(answer), _) => drop(reply.send(answer)),
            (None, _) => {}
        }
        Ok(())
    }

    /// Rebases the standalone records onto the cluster's journal. They are stored in that form, so that they are
    /// recognized if only some of them reach etcd.
    fn rebase(&mut self, journal: &[Record]) -> Result<Vec<Record>, JournalError> {
        let Some(members) = &self.members else { return Ok(Vec::new()) };
        let (ledger, at) = (self.engine.ledger(), self.clock.now().wall);
        let mut standalone = members.cluster.standalone_journal();
        let (records, saved_path) = match adopt(ledger.clone(), journal, standalone.records()) {
            Ok(records) => (records, None),
            Err(Conflict) => (vec![pause_record(ledger.seq, at)], Some(standalone.save_copy(at)?)),
        };
        standalone.replace(records.clone())?;
        drop(standalone);
        if let Some(saved_path) = saved_path {
            let (name, saved_path) = (&self.engine.settings().name, saved_path.display());
            self.page(format!("paused: both {name} and the cluster have run plans while they were cut off from each other. Compare {saved_path} on \
                 {name} with `failoverd runs`, check the targets, then `failoverd resume`"))?;
        }
        Ok(records)
    }

    /// Prepares a newly elected member to lead. It first merges its standalone records into etcd, and pauses if others
    /// may have acted. Returns `false` if it must not lead.
    pub(crate) fn prepare_to_lead(&mut self) -> Result<bool, JournalError> {
        let Some(peer_state) = self.members.as_ref().map(|members| members.cluster.peers()) else { return Ok(true) };
        if self.is_standalone() {
            self.step_down(&StepDownReason::Rejoins)?;
        }
        if peer_state.report().standing.apart {
            let journal = self.journal.replay()?;
            let records = self.rebase(&journal)?;
            if !self.append_before_leading(records)? {
                return Ok(false);
            }
            self.members.iter().try_for_each(|members| members.cluster.standalone_journal().replace(Vec::new()))?;
            tracing::warn!("the cluster has the records that were written without it");
        }
        if self.standalone_peer().is_some() {
            return Ok(false);
        }
        self.note_replicated(&[]);
        let Some(unaccounted) = unaccounted_peers(&peer_state) else { return Ok(true) };
        self.page(format!("paused: {unaccounted} led without the cluster, and what it did is not known. Start it, or check by hand what was \
             failed over; then `failoverd resume`"))?;
        self.append_before_leading(vec![pause_record(self.engine.ledger().seq, self.clock.now().wall)])
    }

    /// Appends records to etcd before the engine leads. Returns `false` unless all are known to be written.
    fn append_before_leading(&mut self, mut records: Vec<Record>) -> Result<bool, JournalError> {
        let result = tokio::task::block_in_place(|| self.journal.append(&records));
        self.journal.sound()?;
        let last_seq = self.journal.newest().map_or(0, |(seq, _)| seq);
        records.retain(|record| record.seq <= last_seq);
        self.note_replicated(&records);
        self.feed(Event::Replicated { records, within: None })?;
        self.publish_tokens();
        Ok(result.inspect_err(|error| tracing::error!("{error}")).is_ok())
    }
}

fn unaccounted_peers(peer_state: &PeerState) -> Option<String> {
    let names: Vec<String> = peer_state.query(|peers, _| peers.unaccounted()).iter().map(ToString::to_string).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn peer_objection(peer_state: &PeerState) -> Option<Refusal> {
    let local_status = peer_state.report().standing;
    let message = peer_state.query(|peers, _| peers.objection(local_status.records, local_status.apart))?;
    Some(Refusal { code: "not_now".to_owned(), message })
}

/// Delays the reply until the other members know, because the failover comes next and this member may not survive it.
async fn wait_for_peers(peer_state: &PeerState, mut answer: Answer) -> Reply {
    let since = peer_state.query(|_, now| now.mono);
    while peer_state.query(|peers, now| {
        !(peers.all_aware() && peers.all_polled_since(since)) && now.mono.since(since) < PEER_ACK_TIMEOUT
    }) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let unaware: Vec<String> = peer_state.query(|peers, _| peers.unaware().map(ToString::to_string).collect());
    if !unaware.is_empty() {
        answer.text += &format!(
            "\n! not told: {}. They may have failed over already. Make sure that they are down, and start them only while this member runs",
            unaware.join(", ")
        );
    }
    if let Some(unaccounted) = unaccounted_peers(peer_state) {
        answer.text += &format!("\n! {unaccounted} led without the cluster before, and may have failed over already");
    }
    peer_objection(peer_state).map_or(Ok(answer), Err)
}
