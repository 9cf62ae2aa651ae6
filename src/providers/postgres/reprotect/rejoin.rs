//! `postgres.rejoin`. The agent does the work as a job of its own, so a restart of the daemon does not interrupt it.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::catch_up::replication_problem;
use super::settings::PostgresRejoin;
use crate::postgres::agent::client::{change, checks, status};
use crate::postgres::agent::protocol::{Checks, JobState, NOTE_SEPARATOR, Operation, ServerState, Status};
use crate::postgres::client::connect;
use crate::postgres::manager::{RoleChange, check_if_reachable};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::one_line;
use crate::sdk::readiness::database::Question;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::rejoin::receipt::{self, Proof, Receipt};
use crate::sdk::rejoin::room;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use kernel::model::{Applied, Aspect, Finding, Observed, Verified};

/// Time allowed for asking the server whether it has a manager. It may hang.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(2);
const NO_AGENT: &str = "only `failoverd agent` on its machine can make it a standby; set `agent`, or do it by hand";

/// Makes a server a standby through its agent.
pub(crate) struct Rejoin {
    pub(crate) params: PostgresRejoin,
    pub(crate) clients: Arc<Clients>,
}

impl Rejoin {
    /// Returns the agent's status, or `None` without an agent.
    async fn status(&self, context: &ActionContext) -> Result<Option<Status>, Failure> {
        let Some(agent) = &self.params.agent else { return Ok(None) };
        status(&self.clients, agent, call_deadline(context, READ_TIMEOUT)).await.map(Some)
    }

    /// Has the agent try its access to the future primary.
    async fn check_way_back(&self, context: &ReadyContext) -> Option<Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let (subject, peer) = (&context.subject, &self.params.peer);
        let finding = match checks(&self.clients, self.params.agent.as_ref()?, deadline).await.transpose()? {
            Ok(Checks { lack_of_room: Some(problem), problems, .. }) if !problems.contains_key(peer) => {
                return Some(room::finding(subject, one_line(&problem)));
            }
            Ok(checks) => match checks.unknown.get(peer) {
                Some(reason) => Finding::unknown(subject, Aspect::Permitted, one_line(reason)),
                None => Finding::from_problem(
                    subject,
                    Aspect::Permitted,
                    checks.problems.get(peer).map(|problem| one_line(problem)),
                ),
            },
            Err(failure) => finding_from_failure(subject, failure),
        };
        Some(Question::ServesOldPrimary.mark(finding))
    }

    /// Returns the agent's receipt for a saved copy. An agent of an earlier release has none.
    async fn receipt(&self, context: &ActionContext, stranded: &StrandedWrites) -> Option<Receipt> {
        stranded.saved_to.as_ref()?;
        let deadline = call_deadline(context, READ_TIMEOUT);
        let checks = checks(&self.clients, self.params.agent.as_ref()?, deadline).await.ok()??;
        checks.receipt.filter(|receipt| receipt.stranded() == stranded)
    }

    /// Fails if the server answers and has a manager.
    async fn check_no_manager(&self, context: &ActionContext) -> Result<(), Failure> {
        let deadline = call_deadline(context, MANAGER_TIMEOUT);
        check_if_reachable(&self.params.url, self.params.ca_file.as_deref(), RoleChange::Rejoin, deadline).await
    }

    /// Returns the reason why the server is not a streaming standby of the primary, if there is one.
    async fn problem(&self, context: &ActionContext, status: Option<&Status>) -> Result<Option<String>, Failure> {
        let following = ServerState::Standby { source: Some(self.params.peer.clone()) };
        if let Some(status) = status.filter(|status| status.server != following) {
            return Ok(Some(one_line(&status.server.to_string())));
        }
        let (deadline, ca_file) = (call_deadline(context, READ_TIMEOUT), self.params.ca_file.as_deref());
        let (standby, primary) = tokio::try_join!(
            connect(&self.params.url, ca_file, deadline),
            connect(&self.params.source, ca_file, deadline)
        )?;
        Ok(replication_problem(&standby, &primary, deadline).await?.map(str::to_owned))
    }
}

fn run_name(context: &ActionContext) -> String {
    context.run.as_ref().map(ToString::to_string).unwrap_or_default()
}

impl TryAction for Rejoin {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        self.check_no_manager(&context.context)
            .await
            .map_err(|failure| finding_from_failure(&context.subject, failure))?;
        let status = self.status(&context.context).await;
        let problem = match status.map_err(|failure| finding_from_failure(&context.subject, failure))? {
            // A failover works without an agent.
            None => return Ok(Vec::new()),
            Some(status) if !status.peers.contains(&self.params.peer) => {
                let problem = format!("`postgres.peers` of the agent has no region {}", self.params.peer);
                return Err(Question::ServesOldPrimary.mark(Finding::not_ready(
                    &context.subject,
                    Aspect::Permitted,
                    problem,
                )));
            }
            Some(Status { server: server @ ServerState::Unresponsive { .. }, .. }) => {
                Some(one_line(&server.to_string()))
            }
            Some(_) => None,
        };
        let mut findings = vec![Finding::from_problem(&context.subject, Aspect::Matches, problem)];
        findings.extend(self.check_way_back(context).await);
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        self.check_no_manager(context).await?;
        let status = self.status(context).await?;
        if status.as_ref().is_some_and(Status::is_rejoining) {
            return Ok(Observed::InProgress { evidence: "the agent is rejoining the server".into() });
        }
        Ok(match self.problem(context, status.as_ref()).await? {
            None => Observed::Done { evidence: "it streams from the primary".into() },
            Some(problem) if status.is_none() => Observed::Impossible { reason: format!("{problem}: {NO_AGENT}") },
            Some(evidence) => Observed::NotDone { evidence, before: Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let agent = self.params.agent.as_ref().ok_or_else(|| ActionError::refused(NO_AGENT))?;
        let (source, discard) = (self.params.peer.clone(), self.params.discard);
        let operation = Operation::Rejoin { epoch: context.epoch.0, run: run_name(context), source, discard };
        change(context, &self.clients, agent, operation, call_deadline(context, WRITE_TIMEOUT)).await?;
        Ok(Applied::Accepted { evidence: "the agent has started the rejoin".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let status = self.status(context).await?;
        let job = status.as_ref().and_then(|status| status.job.as_ref());
        if let Some(JobState::Running { activity }) = job.map(|job| &job.state) {
            return Ok(Verified::NotYet { evidence: one_line(&format!("the agent is {activity}")) });
        }
        // An earlier run may have started the job and ended before it. Its stranded writes must still be reported.
        Ok(match (self.problem(context, status.as_ref()).await?, job) {
            (None, None) => Verified::yes("it streams from the primary"),
            (None, Some(job)) => {
                let stranded = job.stranded.clone().unwrap_or(StrandedWrites::NONE);
                let (method, note) = match &job.state {
                    JobState::Done { evidence } => {
                        let (method, note) = evidence.split_once(NOTE_SEPARATOR).unwrap_or((evidence, ""));
                        (format!("{method}; "), note)
                    }
                    _ => (String::new(), ""),
                };
                let outputs = match self.receipt(context, &stranded).await {
                    Some(receipt) => receipt.outputs("transactions", note),
                    None => receipt::outputs(&stranded, &Proof::default(), "transactions", note),
                };
                let evidence = one_line(&format!("it streams from the primary; {method}{stranded}"));
                Verified::Yes { evidence, outputs }
            }
            (Some(problem), job) => match job.filter(|job| job.run == run_name(context)).map(|job| &job.state) {
                Some(JobState::Failed { reason, is_transient: false }) => Verified::Failed { reason: one_line(reason) },
                Some(JobState::Failed { reason, .. }) => Verified::Lost { reason: one_line(reason) },
                _ => Verified::Lost { reason: problem },
            },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
