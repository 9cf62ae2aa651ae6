//! `postgres.rejoin`. The agent does the work as a job of its own, so a restart of the daemon does not interrupt it.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::own_lines::{check_own_lines, hidden_settings};
use super::settings::PostgresRejoin;
use crate::postgres::agent::client::{AgentAddress, call, change, checks, status};
use crate::postgres::agent::protocol::{Checks, JobState, NOTE_SEPARATOR, Operation, ServerState, Status};
use crate::postgres::client::connect;
use crate::postgres::manager::{RoleChange, check_if_reachable};
use crate::postgres::replication::comparison::{ServerPair, warning};
use crate::postgres::replication::facts::standby::NAME_QUERY;
use crate::postgres::replication::receiver::replication_problem;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::one_line;
use crate::sdk::readiness::database::Question;
use crate::sdk::readiness::reachability::check_certificate_expiry;
use crate::sdk::readiness::{ACCEPT_AS, ARCHIVING, SYSTEMD_UNIT, finding_from_failure};
use crate::sdk::rejoin::receipt::{self, Proof, Receipt};
use crate::sdk::rejoin::room;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Readiness, Verified};

/// Time allowed for asking the server whether it has a manager. It may hang.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(3);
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

    /// Has the agent try its access to the future primary. Also returns the names of the standbys that follow a move.
    async fn check_agent(&self, context: &ReadyContext, agent: &AgentAddress) -> (Vec<Finding>, Option<Vec<String>>) {
        let (subject, deadline) = (&context.subject, call_deadline(&context.context, READ_TIMEOUT));
        let (checks, heartbeat) = tokio::join!(
            checks(&self.clients, agent, deadline),
            call(&self.clients, agent, Operation::Heartbeat, deadline)
        );
        let certificate = heartbeat.ok().and_then(|reply| reply.certificate).map(|certificate| {
            let name = format!("certificate of the agent in {}", agent.region);
            let finding = check_certificate_expiry(name, &certificate, context.limits.certificate_left);
            // It counts whatever the roles are, and stops no rejoin that can still be made.
            Finding { aspect: Aspect::Permitted, ..finding }.with(ACCEPT_AS, "agent_certificate")
        });
        let mut findings = Vec::from_iter(certificate.filter(|finding| finding.verdict != Readiness::Ready));
        match checks {
            Ok(Some(checks)) => {
                findings.push(self.way_back(subject, &checks));
                findings.extend(warnings(subject, &checks));
                return (findings, checks.peer_names);
            }
            Ok(None) => {}
            Err(failure) => findings.push(Question::ServesOldPrimary.mark(finding_from_failure(subject, failure))),
        }
        (findings, None)
    }

    fn way_back(&self, subject: &str, checks: &Checks) -> Finding {
        let peer = &self.params.peer;
        let finding = match (checks.problems.get(peer), &checks.lack_of_room, checks.unknown.get(peer)) {
            (None, Some(problem), _) => return room::finding(subject, one_line(problem)),
            (_, _, Some(reason)) => Finding::unknown(subject, Aspect::Permitted, one_line(reason)),
            (problem, _, None) => {
                Finding::from_problem(subject, Aspect::Permitted, problem.map(|problem| one_line(problem)))
            }
        };
        Question::ServesOldPrimary.mark(finding)
    }

    /// Compares the server, while it is the primary, with the standby that it would follow after a move.
    async fn compare(
        &self,
        context: &ReadyContext,
        mut followers: Option<Vec<String>>,
    ) -> Result<Vec<Finding>, Failure> {
        let (deadline, ca_file) = (call_deadline(&context.context, READ_TIMEOUT), self.params.ca_file.as_deref());
        let (primary, standby) = tokio::try_join!(
            connect(&self.params.url, ca_file, deadline),
            connect(&self.params.source, ca_file, deadline)
        )?;
        if self.params.agent.is_none() {
            followers = standby.query_value(NAME_QUERY, deadline).await.ok().map(|name| vec![name]);
        }
        let (url, clients) = (&self.params.url, &*self.clients);
        let pair = ServerPair { primary: &primary, standby: &standby, url, clients, followers, deadline };
        let mut findings = pair.findings(&context.subject).await?;
        findings.extend(check_own_lines(&context.subject, &primary, &standby, deadline).await);
        Ok(findings)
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

/// Returns the findings about what an agent has noticed beside the rejoin.
fn warnings(subject: &str, checks: &Checks) -> Vec<Finding> {
    let unit = checks.bypassed_unit.as_ref().map(|unit| {
        let problem = format!(
            "it runs outside of {unit}, so systemctl cannot restart it. That ends with the next move; or stop it with \
             pg_ctl, and start the unit"
        );
        warning(subject, SYSTEMD_UNIT, &problem)
    });
    let archive = (!checks.skipped_segments.is_empty()).then(|| {
        let problem = format!(
            "its archive has refused {}. Check that the former primary has put that there, or take a new base backup",
            checks.skipped_segments.join(", ")
        );
        warning(subject, ARCHIVING, &problem)
    });
    unit.into_iter().chain(archive).chain(hidden_settings(subject, &checks.hidden_settings)).collect()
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
        let status = status.map_err(|failure| finding_from_failure(&context.subject, failure))?;
        let (mut findings, mut followers) = (Vec::new(), None);
        // A failover works without an agent.
        if let Some((status, agent)) = status.zip(self.params.agent.as_ref()) {
            if !status.peers.contains(&self.params.peer) {
                let problem = format!("`postgres.peers` of the agent has no region {}", self.params.peer);
                return Err(Question::ServesOldPrimary.mark(Finding::not_ready(
                    &context.subject,
                    Aspect::Permitted,
                    problem,
                )));
            }
            let is_unresponsive = matches!(status.server, ServerState::Unresponsive { .. });
            let problem = is_unresponsive.then(|| one_line(&status.server.to_string()));
            (findings, followers) = self.check_agent(context, agent).await;
            findings.insert(0, Finding::from_problem(&context.subject, Aspect::Matches, problem));
        }
        // The probes report a server that does not answer.
        findings.extend(self.compare(context, followers).await.unwrap_or_default());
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
