//! `rds.failover_global_cluster` and `rds.switchover_global_cluster`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::{FailoverStatus, GlobalClusterMemberSynchronizationStatus as Synchronization};
use serde_json::Value;

use super::membership::find_member;
use super::secondary::{Secondary, fetch_member};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::aws::rds::api::{fetch_cluster, fetch_global_cluster, paced_client, verify_serving};
use crate::aws::rds::{RdsFailoverGlobalCluster, RdsSwitchoverGlobalCluster};
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::readiness::database::{Answer, DatabaseCheck, Question, ask};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// The time that a check waits for the primary, whose region may be lost.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes a secondary cluster of a global database its primary, by a failover, which loses unreplicated data, or by a
/// switchover.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database-disaster-recovery.html>
pub(crate) struct MoveGlobalCluster {
    region: String,
    global_cluster: String,
    cluster: String,
    /// True for a failover, false for a switchover.
    allow_data_loss: bool,
    clients: Arc<Clients>,
}

/// The current state of a global database.
struct GlobalState {
    status: String,
    /// The ARN of the cluster that accepts writes.
    writer: String,
    /// The failover or switchover in progress, with the ARN of its target cluster.
    transition: Option<(FailoverStatus, String)>,
    /// The engine version of the primary.
    version: Option<String>,
    /// True if the target has lost its connection to the primary and has to be synchronized again.
    awaits_resync: bool,
    /// The ARN of the cluster that is promoted.
    target: String,
    /// The ARNs of the other clusters.
    others: Vec<String>,
}

impl MoveGlobalCluster {
    /// Creates the action for `rds.failover_global_cluster`.
    ///
    /// # Errors
    /// Fails unless `allow_data_loss` is set.
    pub(crate) fn failover(params: RdsFailoverGlobalCluster, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let RdsFailoverGlobalCluster { region, global_cluster, cluster, allow_data_loss, service: _ } = params;
        if !allow_data_loss {
            return Err(ParameterError::Constraint(
                "a failover loses what was not replicated yet: write `allow_data_loss = true`, or use \
                        `rds.switchover_global_cluster`",
            ));
        }
        Ok(Self { region, global_cluster, cluster, allow_data_loss: true, clients })
    }

    /// Creates the action for `rds.switchover_global_cluster`.
    pub(crate) fn switchover(params: RdsSwitchoverGlobalCluster, clients: Arc<Clients>) -> Self {
        let RdsSwitchoverGlobalCluster { region, global_cluster, cluster, service: _ } = params;
        Self { region, global_cluster, cluster, allow_data_loss: false, clients }
    }

    async fn fetch_global(&self, deadline: Instant) -> Result<GlobalState, Failure> {
        let listed = fetch_global_cluster(&self.clients, &self.region, &self.global_cluster, deadline).await?;
        let members = listed.global_cluster_members();
        let Some(target) = find_member(&listed, &self.region, &self.cluster) else {
            let reason = format!("{} is not a member of {}", self.cluster, self.global_cluster);
            return Err(Failure::refused(reason));
        };
        let writer = members.iter().find(|member| member.is_writer() == Some(true));
        let transition = listed.failover_state().and_then(|state| {
            Some((state.status()?.clone(), state.to_db_cluster_arn().unwrap_or("an unknown cluster").to_owned()))
        });
        Ok(GlobalState {
            status: listed.status().unwrap_or("unknown").to_owned(),
            writer: writer.and_then(|member| member.db_cluster_arn()).unwrap_or("none").to_owned(),
            transition,
            version: listed.engine_version.clone(),
            awaits_resync: target.synchronization_status() == Some(&Synchronization::PendingResync),
            target: target.db_cluster_arn.clone().unwrap_or_default(),
            others: members.iter().filter(|own| *own != target).filter_map(|own| own.db_cluster_arn.clone()).collect(),
        })
    }

    /// Rejects a target that Aurora would not promote even though its status is `available`.
    async fn check_target(
        &self,
        context: &ActionContext,
        global: &GlobalState,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let target = fetch_cluster(&self.clients, &self.region, &self.cluster, deadline).await?;
        let name = target.db_cluster_identifier().unwrap_or(&self.cluster);
        // Minor versions are upgraded cluster by cluster, so the primary's own word is better than the global database's.
        let primary = match context.run {
            Some(_) => None,
            None => {
                fetch_member(&self.clients, &global.writer, deadline.min(Instant::now() + PRIMARY_TIMEOUT)).await.ok()
            }
        };
        let version = primary.as_ref().and_then(|primary| primary.engine_version()).or(global.version.as_deref());
        let reason = match (target.engine_version(), version) {
            _ if target.db_cluster_members().is_empty() => {
                "is headless, it has no DB instance: add one, for example with rds.scale_cluster".to_owned()
            }
            // During a run, leave the decision to Aurora, because its data about a lost primary may be stale.
            _ if context.run.is_some() => return Ok(()),
            (Some(target_version), Some(primary)) if !are_compatible(target_version, primary) => {
                format!(
                    "has the engine version {target_version}, and the primary {primary}: upgrade the older one, or use rds.promote_cluster"
                )
            }
            _ if global.awaits_resync => "is not synchronized with the primary (pending-resync)".to_owned(),
            _ => return Ok(()),
        };
        Err(Failure::refused(format!("{name} {reason}")))
    }

    /// Checks `rds.global_db_rpo`, with which a primary commits only while a secondary is close behind it.
    async fn commits_alone(&self, deadline: Instant) -> Result<Answer, Failure> {
        let target = fetch_cluster(&self.clients, &self.region, &self.cluster, deadline).await?;
        let Some(group) = target.db_cluster_parameter_group().filter(|group| !group.starts_with("default.")) else {
            return Ok(Answer::Yes);
        };
        let global = fetch_global_cluster(&self.clients, &self.region, &self.global_cluster, deadline).await?;
        if global.global_cluster_members().len() > 2 {
            return Ok(Answer::Yes);
        }
        let mut marker = None;
        loop {
            let request = paced_client(&self.clients, &self.region, deadline).await?.describe_db_cluster_parameters();
            let request = request.db_cluster_parameter_group_name(group).source("user").set_marker(marker);
            let page = match aws::read("rds DescribeDBClusterParameters", deadline, request.send()).await {
                // The permission is optional.
                Err(failure) if failure.kind == FailureKind::Denied => return Ok(Answer::NotApplicable),
                page => page?,
            };
            let rpo =
                page.parameters().iter().find(|parameter| parameter.parameter_name() == Some("rds.global_db_rpo"));
            if rpo.and_then(|rpo| rpo.parameter_value()).is_some_and(|value| value.parse::<u32>().is_ok()) {
                return Ok(Answer::No(format!(
                    "without a secondary it would block commits; reset rds.global_db_rpo in {group}"
                )));
            }
            marker = page.marker.filter(|marker| !marker.is_empty());
            if marker.is_none() {
                return Ok(Answer::Yes);
            }
        }
    }

    /// Returns `None` if the cluster is the primary already.
    fn secondary<'a>(&'a self, global: &'a GlobalState) -> Option<Secondary<'a>> {
        (global.writer != global.target).then(|| Secondary {
            clients: &self.clients,
            arn: &global.target,
            primary: &global.writer,
        })
    }

    fn former_primary_key(&self, context: &ActionContext) -> String {
        format!("former primary of {} in {:?}", self.global_cluster, context.run)
    }

    /// Lets a Serverless cluster that this step has promoted grow as large as the former primary, and returns what to
    /// add to the evidence. That comes last, because Aurora does not move a cluster that it is modifying, which may take
    /// minutes. A small database is better than none, so the step is done in any case.
    async fn grow(&self, context: &ActionContext, global: &GlobalState) -> ActionResult<String> {
        // After a restart of the daemon, the former primary is known only if there is no third cluster.
        let only_other = if let [only] = &global.others[..] { Some(only.clone()) } else { None };
        let former = self.clients.last_change(&self.former_primary_key(context)).or(only_other);
        // Without an attempt, somebody else has moved it, and the journal has no intent to change it.
        let Some(former) = former.filter(|_| context.attempt > 0) else { return Ok(String::new()) };
        let promoted = Secondary { clients: &self.clients, arn: &global.target, primary: &former };
        Ok(match promoted.grow(context).await {
            Ok(Some(units)) => format!("; it may now grow to {units} ACU"),
            Ok(None) => String::new(),
            Err(error) => format!("; its capacity stays as it is: {}", error.into_failure()?),
        })
    }

    fn operation_name(&self) -> &'static str {
        if self.allow_data_loss { "failover" } else { "switchover" }
    }
}

/// True if Aurora moves between these engine versions. Patch levels may differ for PostgreSQL, and never for MySQL.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database-upgrade.html>
fn are_compatible(version: &str, other: &str) -> bool {
    if version.contains("mysql_aurora") {
        version == other
    } else {
        version.split('.').take(2).eq(other.split('.').take(2))
    }
}

/// The secondary cluster that a step promotes.
struct Check<'a> {
    action: &'a MoveGlobalCluster,
    deadline: Instant,
}

impl DatabaseCheck for Check<'_> {
    async fn answer(&mut self, question: Question) -> Result<Answer, Failure> {
        match question {
            // After a switchover, the old primary is its secondary.
            Question::CommitsAlone if self.action.allow_data_loss => self.action.commits_alone(self.deadline).await,
            // The observation covers the promotion. Aurora replicates the whole volume, and owns the roles and the fence.
            _ => Ok(Answer::NotApplicable),
        }
    }
}

impl TryAction for MoveGlobalCluster {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.region, aws_sdk_rds::Client::new).await;
    }

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let observed = self.try_observe(&ready.context).await.unwrap_or_else(ActionError::into_observed);
        let mut findings = vec![Question::Promotable.mark(Finding::from_observed(&ready.subject, observed))];
        let mut check = Check { action: self, deadline: call_deadline(&ready.context, PHASE_TIMEOUT) };
        findings.extend(ask(&mut check, &ready.subject, &Question::ALL).await);
        if let Ok(global) = self.fetch_global(check.deadline).await
            && let Some(secondary) = self.secondary(&global)
        {
            findings.extend(secondary.compare(&ready.context).await);
        }
        Ok(findings)
    }

    async fn try_measure(&self) -> ActionResult<()> {
        let global = self.fetch_global(Instant::now() + PHASE_TIMEOUT).await?;
        if let Some(secondary) = self.secondary(&global) {
            secondary.record_capacity().await?;
        }
        Ok(())
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let global = self.fetch_global(deadline).await?;
        if global.writer != global.target && global.transition.is_none() {
            self.check_target(context, &global, deadline).await?;
        }
        let GlobalState { status, writer, transition, target, .. } = global;
        let evidence = format!("{} is {status}, and its writer is {writer}", self.global_cluster);
        Ok(match transition {
            _ if writer == target => Observed::Done { evidence },
            Some((FailoverStatus::Cancelling, _)) => {
                Observed::Unknown { reason: format!("{evidence}; a move of it is being cancelled") }
            }
            Some((_, to)) if to == target => Observed::InProgress { evidence },
            Some((_, to)) => Observed::Unknown { reason: format!("{evidence}; it is on its way to {to}") },
            None if status == "available" || self.allow_data_loss => {
                Observed::NotDone { evidence, before: serde_json::json!({ "writer": writer }) }
            }
            None => Observed::Unknown { reason: format!("{evidence}; it must be available first") },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);

        let state = self.fetch_global(deadline).await?;
        if state.writer == state.target || state.transition.is_some() {
            return Err(Failure::retryable(format!("{} was moved, or is being moved", self.global_cluster)).into());
        }
        // A switchover must be requested in the old primary's region. A failover does not involve it.
        let writer_region = state.writer.split(':').nth(3).filter(|region| !self.allow_data_loss && !region.is_empty());
        let client = paced_client(&self.clients, writer_region.unwrap_or(&self.region), deadline).await?;
        if self.allow_data_loss {
            let request = client
                .failover_global_cluster()
                .global_cluster_identifier(&self.global_cluster)
                .target_db_cluster_identifier(&state.target)
                .allow_data_loss(true);
            let permit = context.acquire_permit()?;
            aws::write(permit, "rds FailoverGlobalCluster", deadline, request.send()).await?;
        } else {
            let request = client
                .switchover_global_cluster()
                .global_cluster_identifier(&self.global_cluster)
                .target_db_cluster_identifier(&state.target);
            let permit = context.acquire_permit()?;
            aws::write(permit, "rds SwitchoverGlobalCluster", deadline, request.send()).await?;
        }
        self.clients.remember_change(&self.former_primary_key(context), &state.writer);
        Ok(Applied::Accepted { evidence: format!("RDS accepted the {} to {}", self.operation_name(), self.cluster) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let global = self.fetch_global(deadline).await?;
        let cluster = fetch_cluster(&self.clients, &self.region, &self.cluster, deadline).await?;
        let evidence = format!("the writer of {} is {}", self.global_cluster, global.writer);
        // Check the cluster too: being listed as the writer does not yet mean that it accepts writes (S6). The old
        // primary may take long to return.
        Ok(if global.writer == global.target {
            match verify_serving(&cluster, evidence) {
                Verified::Yes { evidence, outputs } if cluster.serverless_v2_scaling_configuration().is_some() => {
                    Verified::Yes { evidence: evidence + &self.grow(context, &global).await?, outputs }
                }
                verified => verified,
            }
        } else if global.transition.is_none() && global.status == "available" {
            // A move that Aurora cancels leaves both clusters as they were.
            // <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_FailoverState.html>
            context.not_under_way(format!("{evidence}, and Aurora is not moving it"), STALE_READ)
        } else {
            Verified::NotYet { evidence: format!("{evidence}; it is {}", global.status) }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(2)
    }
}
