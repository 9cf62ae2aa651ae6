//! `postgres.fence` with `agent`. If the agent does not answer, the server is fenced by SQL.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::catch_up::Reported;
use crate::postgres::actions::fence::Fence;
use crate::postgres::agent::client::{AgentAddress, call, change, checks, status, status_after_restart};
use crate::postgres::agent::protocol::{MAX_RESTART_WAIT, Operation};
use crate::postgres::replication::questions::lost_slots;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::database::Question;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Time allowed for the agent's status. The agent waits up to a second for its server.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1500);

/// Time allowed for asking the server whether it has a manager. It may hang.
const MANAGER_TIMEOUT: Duration = Duration::from_millis(500);

/// Fences a server through its agent.
pub(crate) struct AgentFence {
    pub(crate) agent: AgentAddress,
    pub(crate) by_sql: Fence,
    pub(crate) clients: Arc<Clients>,
}

/// How far the agent's fence is, with the state of the server.
enum Progress {
    Open(String),
    Restarting,
    Fenced(String),
}

const RESTARTING: &str = "the server is being restarted in recovery";

impl AgentFence {
    async fn progress(&self, context: &ActionContext) -> Result<Progress, Failure> {
        let reply = if self.by_sql.allows_standby() {
            call(&self.clients, &self.agent, Operation::Status, call_deadline(context, STATUS_TIMEOUT)).await?
        } else {
            let deadline = call_deadline(context, STATUS_TIMEOUT + MAX_RESTART_WAIT);
            status_after_restart(&self.clients, &self.agent, deadline).await?
        };
        if let Some(end) = reply.final_position {
            context.keep(self.by_sql.url(), Reported { end, at: Instant::now() });
        }
        let status = reply.body.ok_or_else(|| Failure::unknown("agent: the response has no status"))?;
        Ok(match reply.is_restarting {
            // The fence by SQL holds meanwhile, and a failover cannot wait.
            true if self.by_sql.allows_standby() => Progress::Fenced(RESTARTING.into()),
            true => Progress::Restarting,
            false if status.is_fenced() => Progress::Fenced(status.server.to_string()),
            false => Progress::Open(status.server.to_string()),
        })
    }

    async fn change(&self, context: &ActionContext, operation: Operation) -> ActionResult<()> {
        change(context, &self.clients, &self.agent, operation, call_deadline(context, WRITE_TIMEOUT)).await
    }
}

/// Adds the agent's failure to that of the fallback.
fn with_agent_failure(error: ActionError, agent: &Failure) -> ActionError {
    error.map_failure(|failure| Failure::new(failure.kind, format!("{failure}; {agent}")))
}

impl TryAction for AgentFence {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let to_finding = |failure| finding_from_failure(&context.subject, failure);
        status(&self.clients, &self.agent, deadline).await.map_err(to_finding)?;
        let (unmanaged, server, checks) = tokio::join!(
            self.by_sql.check_no_manager(&context.context, deadline),
            self.by_sql.check_server(context, &[Question::RestartKeepsRole]),
            checks(&self.clients, &self.agent, deadline)
        );
        unmanaged.map_err(to_finding)?;
        let mut findings = vec![Question::FenceHolds.mark(Finding::ready(&context.subject, Aspect::Permitted))];
        findings.extend(server);
        if let Some(checks) = checks.map_err(to_finding)? {
            findings.extend(lost_slots(&context.subject, &checks.unsynchronized_slots.join(", ")));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let unmanaged = self.by_sql.check_no_manager(context, call_deadline(context, MANAGER_TIMEOUT));
        let (unmanaged, status) = tokio::join!(unmanaged, self.progress(context));
        unmanaged?;
        match status {
            Ok(Progress::Fenced(evidence)) => Ok(Observed::Done { evidence }),
            Ok(Progress::Restarting) => Ok(Observed::InProgress { evidence: RESTARTING.into() }),
            Ok(Progress::Open(evidence)) => Ok(Observed::NotDone { evidence, before: json!({ "fenced": false }) }),
            Err(failure) => self.by_sql.try_observe(context).await.map_err(|error| with_agent_failure(error, &failure)),
        }
    }

    async fn try_apply(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        if before.get("read_only").is_some() {
            // The observation was made by SQL.
            return self.by_sql.try_apply(context, before).await;
        }
        if !self.by_sql.allows_standby() {
            self.by_sql.checkpoint(context).await?;
        }
        self.change(context, Operation::Fence { epoch: context.epoch.0 }).await?;

        Ok(Applied::Accepted { evidence: "the agent has fenced the server".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        match self.progress(context).await {
            Ok(Progress::Fenced(server)) => Ok(Verified::yes(format!("{server}, and accepts no writes"))),
            Ok(Progress::Restarting) => Ok(Verified::NotYet { evidence: RESTARTING.into() }),
            Ok(Progress::Open(reason)) => Ok(Verified::Lost { reason }),
            Err(failure) => self.by_sql.try_verify(context).await.map_err(|error| with_agent_failure(error, &failure)),
        }
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        if before.get("read_only").is_some() {
            return self.by_sql.try_compensate(context, before).await;
        }
        self.change(context, Operation::Unfence { epoch: context.epoch.0 }).await?;
        Ok(Applied::Accepted { evidence: "the agent has lifted the fence".into() })
    }
}
