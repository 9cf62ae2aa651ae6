//! `patroni.promote`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::readiness::{Check, check_access};
use crate::patroni::client::config::DynamicConfig;
use crate::patroni::client::snapshot::{Member, Snapshot};
use crate::patroni::client::{Client, MEMBER_TIMEOUT};
use crate::patroni::settings::PatroniPromote;
use crate::postgres::actions::verify_write::{ConnectParams, prove_writable};
use crate::postgres::standby::check_readiness;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

const PAUSED: &str = "the cluster is paused, so Patroni would promote no member; run `patronictl resume`";

/// True if the setting of a fence is in the file that Patroni writes. Patroni leaves it there for good if the fence is
/// removed from the dynamic configuration while the member is starting.
const FENCE_IN_FILE_QUERY: &str = "SELECT EXISTS (SELECT FROM pg_settings WHERE name = 'default_transaction_read_only' \
    AND setting = 'on' AND sourcefile LIKE '%/postgresql.conf')::text";
/// The time in which a member that was woken loads a change.
const LOAD_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const LEFTOVER_FENCE: &str = "its leader has kept the setting of a fence that was lifted";
/// The time that a new leader gets to name a synchronous standby: Patroni's default `loop_wait`, and a margin.
const SYNCHRONOUS_WAIT: Duration = Duration::from_secs(12);
const SYNCHRONOUS_POLL_INTERVAL: Duration = Duration::from_millis(500);
const LEADER_LOST: &str = "its leader was lost before it had a synchronous standby, so Patroni promotes no member";

/// Promotes a standby cluster.
pub(crate) struct Promote {
    client: Client,
    params: PatroniPromote,
}

impl Promote {
    pub(crate) fn new(params: PatroniPromote, clients: &Arc<Clients>) -> Self {
        Self { client: Client::new(params.cluster.clone(), clients), params }
    }

    /// True if the leader has left recovery.
    async fn has_primary(&self, snapshot: &Snapshot, deadline: Instant) -> Result<bool, Failure> {
        if snapshot.config.is_standby() || snapshot.leader().is_none() {
            return Ok(false);
        }
        let session = self.client.connect_leader(snapshot, deadline).await?;
        Ok(!session.is_in_recovery(deadline).await?)
    }

    /// Returns the configuration under which Patroni has a primary that takes writes.
    async fn desired_config(&self, snapshot: &Snapshot, deadline: Instant) -> Result<DynamicConfig, Failure> {
        let mut config = snapshot.config.clone();
        if config.is_paused() && !self.has_primary(snapshot, deadline).await? {
            if !self.params.resume {
                return Err(Failure::refused(PAUSED));
            }
            config.resume();
        }
        if config.is_standby() {
            config.promote();
        }
        config.set_read_only(false);
        Ok(config)
    }

    /// True if the leader is still read-only after `patience`, although the dynamic configuration has no fence.
    async fn has_leftover_fence(&self, snapshot: &Snapshot, patience: Duration, deadline: Instant) -> bool {
        if snapshot.config.is_read_only() {
            return false;
        }
        let give_up = Instant::now() + patience;
        let deadline = deadline.min(give_up + MEMBER_TIMEOUT);
        let Ok(session) = self.client.connect_leader(snapshot, deadline).await else { return false };
        while session.query_value(FENCE_IN_FILE_QUERY, deadline).await.is_ok_and(|value| value == "true") {
            if Instant::now() >= give_up {
                return true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// Returns the member that a failover promotes itself, because the new leader has died before it had a synchronous
    /// standby. The traffic has not moved yet, and the run checks afterwards that this member has what the standby had.
    fn successor<'s>(&self, snapshot: &'s Snapshot) -> Option<&'s Member> {
        let is_leaderless =
            snapshot.leader().is_none() && !snapshot.config.is_standby() && !snapshot.config.is_paused();
        if self.params.resume && is_leaderless { snapshot.asynchronous_candidates().first().copied() } else { None }
    }

    /// Gives the new leader of a failover a moment to name a synchronous standby. Until it has one, Patroni could not
    /// replace it, and once the run has ended nobody else would.
    async fn await_synchronous_standby(
        &self,
        context: &ActionContext,
        mut snapshot: Snapshot,
    ) -> ActionResult<Snapshot> {
        let give_up = call_deadline(context, SYNCHRONOUS_WAIT);
        while self.params.resume && Instant::now() < give_up && !snapshot.asynchronous_candidates().is_empty() {
            let Some(leader) = snapshot.leader() else { break };
            let _best_effort = self.client.wake(&leader.api, Instant::now() + SYNCHRONOUS_POLL_INTERVAL).await;
            tokio::time::sleep(SYNCHRONOUS_POLL_INTERVAL).await;
            snapshot = self.client.read(call_deadline(context, READ_TIMEOUT)).await?;
        }
        Ok(snapshot)
    }

    /// True if the leader limits the WAL that a slot holds back. A promotion does not wait for the answer for long.
    async fn has_bounded_slots(&self, snapshot: &Snapshot, deadline: Instant) -> bool {
        let deadline = deadline.min(Instant::now() + MEMBER_TIMEOUT);
        let Ok(session) = self.client.connect_leader(snapshot, deadline).await else { return false };
        let limit = session.query_value("SELECT current_setting('max_slot_wal_keep_size')", deadline).await;
        limit.is_ok_and(|limit| limit != "-1")
    }
}

impl TryAction for Promote {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let checked = check_access(&self.client, deadline).await;
        let (snapshot, leader) =
            checked.map_err(|failure| Question::Promotable.mark(finding_from_failure(&context.subject, failure)))?;
        // `synchronous_standby_names` is checked below, since Patroni may set it itself.
        let mut findings = check_readiness(&leader, None, Some(""), deadline).await;
        findings.push(Question::Promotable.mark(Finding::ready("the API of Patroni", Aspect::Permitted)));
        let problem = (snapshot.config.is_paused() && !self.params.resume).then(|| PAUSED.to_owned());
        findings.push(Finding::from_problem(&context.subject, Aspect::Serves, problem));
        let questions =
            [Question::CommitsAlone, Question::ServesOldPrimary, Question::Complete, Question::RestartKeepsRole];
        findings.extend(
            ask(&mut Check { snapshot: &snapshot, leader: &leader, deadline }, &context.subject, &questions).await,
        );
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let snapshot = self.client.read(deadline).await?;
        if self.desired_config(&snapshot, deadline).await? != snapshot.config {
            context.check_epoch("the cluster", snapshot.config.epoch())?;
            let evidence =
                if snapshot.config.is_standby() { "it is a standby cluster" } else { "it is fenced or paused" };
            return Ok(Observed::NotDone { evidence: evidence.into(), before: Value::Null });
        }
        if self.successor(&snapshot).is_some() {
            context.check_epoch("the cluster", snapshot.config.epoch())?;
            return Ok(Observed::NotDone { evidence: LEADER_LOST.into(), before: Value::Null });
        }
        Ok(match self.has_primary(&snapshot, deadline).await? {
            true if self.has_leftover_fence(&snapshot, Duration::ZERO, deadline).await => {
                context.check_epoch("the cluster", snapshot.config.epoch())?;
                Observed::NotDone { evidence: LEFTOVER_FENCE.into(), before: Value::Null }
            }
            true => Observed::Done { evidence: "its leader is a primary".into() },
            false => Observed::InProgress { evidence: "Patroni has not promoted a member yet".into() },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let snapshot = self.client.read(deadline).await?;
        if let Some(member) = self.successor(&snapshot) {
            context.check_epoch("the cluster", snapshot.config.epoch())?;
            self.client.fail_over_to(context, member).await?;
            return Ok(Applied::Accepted { evidence: format!("Patroni accepted {} as the new leader", member.name) });
        }
        let mut config = self.desired_config(&snapshot, deadline).await?;
        if !self.params.slots.is_empty() && self.has_bounded_slots(&snapshot, deadline).await {
            self.params.slots.iter().for_each(|slot| config.add_slot(slot));
        }
        // A standby cluster is promoted first. The verification then finds what is left over.
        if let Some(leader) = snapshot.leader()
            && !snapshot.config.is_standby()
            && self.has_leftover_fence(&snapshot, Duration::ZERO, deadline).await
        {
            self.client.reload(context, leader).await?;
        }
        let was_resumed = snapshot.config.is_paused() && !config.is_paused();
        self.client.update(context, &snapshot, config).await?;
        let note = if was_resumed { "; the cluster was paused, and is resumed" } else { "" };
        Ok(Applied::Accepted { evidence: format!("Patroni accepted the promotion{note}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let snapshot = self.client.read(deadline).await?;
        if snapshot.config.is_standby() {
            return Ok(Verified::Lost { reason: "it is a standby cluster".into() });
        }
        let snapshot = match self.has_primary(&snapshot, deadline).await? {
            true => self.await_synchronous_standby(context, snapshot).await?,
            false => snapshot,
        };
        if self.successor(&snapshot).is_some() {
            return Ok(Verified::Lost { reason: LEADER_LOST.into() });
        }
        let deadline = call_deadline(context, READ_TIMEOUT);
        // Another member than the former standby leader may lead now.
        let has_primary = self.has_primary(&snapshot, deadline).await?;
        let leader = match snapshot.leader() {
            Some(leader) if has_primary => leader,
            _ if snapshot.config.is_paused() => return Ok(Verified::Lost { reason: PAUSED.into() }),
            _ => return Ok(Verified::NotYet { evidence: "Patroni has not promoted a member yet".into() }),
        };
        if self.has_leftover_fence(&snapshot, LOAD_TIME, deadline).await {
            return Ok(Verified::Lost { reason: LEFTOVER_FENCE.into() });
        }
        let (url, session) = (self.client.connection_string(leader)?, self.client.connect(leader, deadline).await?);
        Ok(match prove_writable(context, ConnectParams { url: &url, ca_file: None }, &session, deadline).await? {
            Verified::Yes { evidence, .. } => Verified::yes(format!("member {} leads: {evidence}", leader.name)),
            other => other,
        })
    }
}
