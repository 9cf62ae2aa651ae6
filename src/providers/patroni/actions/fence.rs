//! `patroni.fence`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::readiness::{Check, check_access, check_etcd};
use crate::patroni::client::Client;
use crate::patroni::client::config::DynamicConfig;
use crate::patroni::client::snapshot::{Origin, Snapshot};
use crate::patroni::settings::PatroniFence;
use crate::postgres::actions::fence::{FenceState, prove_write_rejected, termination_query};
use crate::postgres::replication::silent_standbys;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const PREPARATION_TIMEOUT: Duration = Duration::from_secs(5);
const NOT_LOADED: &str = "the leader has not loaded default_transaction_read_only; is it overridden in the member's \
                          own configuration, or by ALTER SYSTEM?";

/// The progress of the fence, with its evidence.
enum Progress {
    /// A change is needed.
    Open(String),
    /// Patroni has yet to act.
    Pending(String),
    Fenced(String),
}

/// Makes a cluster refuse writes.
pub(crate) struct Fence {
    client: Client,
    demote: bool,
}

impl Fence {
    pub(crate) fn new(params: PatroniFence, clients: &Arc<Clients>) -> Self {
        Self { client: Client::new(params.cluster, clients), demote: params.demote }
    }

    fn desired_config(&self, snapshot: &Snapshot) -> DynamicConfig {
        let mut config = snapshot.config.clone();
        if config.is_standby() {
            return config;
        }
        // A paused cluster would demote no member now, and all of them at a time that nobody chose.
        if self.demote && !config.is_paused() {
            config.detach()
        } else {
            config.set_read_only(true)
        }
        config
    }

    /// Checks that no member of a standby cluster is still a primary.
    async fn check_demoted(&self, snapshot: &Snapshot, deadline: Instant) -> Result<Progress, Failure> {
        let sessions = self.client.connect_all(snapshot, deadline).await;
        for (member, session) in snapshot.members.iter().zip(sessions) {
            let is_stopped = matches!(member.state.as_str(), "stopped" | "start failed" | "crashed");
            let session = match session {
                Ok(session) => session,
                Err(failure) if member.is_leader && !is_stopped => return Err(failure),
                Err(_) => continue,
            };
            if !session.is_in_recovery(deadline).await? {
                let remedy = if snapshot.config.is_paused() { "; run `patronictl resume`" } else { "" };
                return Ok(Progress::Pending(format!("member {} is still a primary{remedy}", member.name)));
            }
        }
        Ok(Progress::Fenced("it is a standby cluster, and no member is a primary".into()))
    }

    async fn progress(&self, snapshot: &Snapshot, deadline: Instant) -> Result<Progress, Failure> {
        if self.desired_config(snapshot) != snapshot.config {
            let state =
                if snapshot.config.is_read_only() { "a read-only primary cluster" } else { "a primary cluster" };
            return Ok(Progress::Open(format!("it is {state}")));
        }
        if snapshot.config.is_standby() {
            return self.check_demoted(snapshot, deadline).await;
        }
        let Some(leader) = snapshot.leader() else {
            return Ok(Progress::Fenced("it has no leader, and the next one will be read-only".into()));
        };
        let session = self.client.connect(leader, deadline).await?;
        if session.is_in_recovery(deadline).await? {
            return Ok(Progress::Pending(format!("member {} is about to be promoted", leader.name)));
        }
        let state = FenceState::fetch(&session, deadline).await?;
        if !state.read_only {
            return Ok(Progress::Pending(NOT_LOADED.into()));
        }
        if !state.is_fenced() {
            return Ok(Progress::Open(state.describe()));
        }
        let rejection = prove_write_rejected(&session, deadline).await?;
        Ok(Progress::Fenced(format!("member {} refused a write: {rejection}; it holds for all members", leader.name)))
    }

    /// Ends the leader's older sessions once it is read-only. Before that, their clients would reconnect and write.
    async fn end_sessions(&self, context: &ActionContext, snapshot: &Snapshot) -> ActionResult<String> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        loop {
            let session = self.client.connect_leader(snapshot, deadline).await?;
            if FenceState::fetch(&session, deadline).await?.read_only {
                let query = termination_query();
                let permit = context.acquire_permit()?;
                return Ok(session.execute_value(permit, &query, deadline).await?);
            }
            if Instant::now() + POLL_INTERVAL * 4 >= deadline {
                return Err(Failure::unknown(NOT_LOADED).into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Keeps the restart that demotes the leader short. The demotion works without this.
    async fn prepare_shutdown(&self, context: &ActionContext, snapshot: &Snapshot) {
        let deadline = call_deadline(context, PREPARATION_TIMEOUT);
        let preparation = async {
            let leader = self.client.connect_leader(snapshot, deadline).await?;
            silent_standbys::disconnect(context, &leader, deadline).await
        };
        if let Err(error) = preparation.await {
            tracing::warn!("a standby that does not answer may delay the demotion: {error}");
        }
    }

    async fn check_ready(&self, subject: &str, deadline: Instant) -> Result<Vec<Finding>, Failure> {
        let (snapshot, leader) = check_access(&self.client, deadline).await?;
        check_etcd(&self.client, &snapshot, deadline).await?;
        if !self.demote && !leader.is_in_recovery(deadline).await? {
            FenceState::fetch(&leader, deadline).await?;
        }
        Ok(ask(&mut Check { snapshot: &snapshot, leader: &leader, deadline }, subject, &[Question::FenceHolds]).await)
    }
}

impl TryAction for Fence {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let checked = self.check_ready(&context.subject, call_deadline(&context.context, READ_TIMEOUT)).await;
        checked.map_err(|failure| finding_from_failure(&context.subject, failure))
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let snapshot = self.client.read(deadline).await?;
        Ok(match self.progress(&snapshot, deadline).await? {
            Progress::Open(evidence) => {
                context.check_epoch("the cluster", snapshot.config.epoch())?;
                Observed::NotDone { evidence, before: json!({ "read_only": snapshot.config.is_read_only() }) }
            }
            Progress::Pending(evidence) => Observed::InProgress { evidence },
            Progress::Fenced(evidence) => Observed::Done { evidence },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let snapshot = self.client.read(call_deadline(context, READ_TIMEOUT)).await?;
        let config = self.desired_config(&snapshot);
        let has_primary = !config.is_standby() && snapshot.leader().is_some();
        // Clients are waiting only in a switchover, which has stopped the writes first. Other fences must not be delayed.
        if config.is_standby() && !snapshot.config.is_standby() && snapshot.config.is_read_only() {
            self.prepare_shutdown(context, &snapshot).await;
        }
        self.client.update(context, &snapshot, config).await?;
        let place = if matches!(snapshot.origin, Origin::Api(_)) { "the dynamic configuration" } else { "etcd" };
        let mut evidence = format!("the fence was written to {place}");
        if has_primary {
            // The configuration has changed, so only an unknown outcome lets the step be observed and undone.
            match self.end_sessions(context, &snapshot).await {
                Ok(count) => evidence = format!("{evidence}; {count} sessions were ended"),
                Err(error) => return Ok(Applied::Unknown { reason: format!("{evidence}; {error}") }),
            }
        }
        Ok(Applied::Accepted { evidence })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let snapshot = self.client.read(deadline).await?;
        Ok(match self.progress(&snapshot, deadline).await? {
            Progress::Open(reason) => Verified::Lost { reason },
            Progress::Pending(evidence) => Verified::NotYet { evidence },
            Progress::Fenced(evidence) => Verified::yes(evidence),
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let snapshot = self.client.read(call_deadline(context, READ_TIMEOUT)).await?;
        let mut config = snapshot.config.clone();
        if self.demote && config.is_detached() {
            config.promote();
        } else if config.is_standby() && !config.is_detached() {
            return Err(ActionError::refused("it follows another cluster now, so it is not promoted again"));
        }
        // After a demotion, an earlier step of the plan may own the setting.
        config.set_read_only(self.demote && before["read_only"] == true);
        self.client.update(context, &snapshot, config).await?;
        Ok(Applied::Accepted { evidence: "the fence was removed from the dynamic configuration".into() })
    }
}
