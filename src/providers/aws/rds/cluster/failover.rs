//! `rds.failover_cluster`, `rds.failover_global_cluster` and `rds.switchover_global_cluster`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::{
    DbCluster, FailoverStatus, GlobalCluster, GlobalClusterMemberSynchronizationStatus as Synchronization, Tag,
};
use serde_json::Value;

use crate::aws::client as aws;
use crate::aws::rds::api::{FAILOVER_TAG, check_epoch, paced_region, sanitize_tag, tag_epoch};
use crate::aws::rds::status::is_serving;
use crate::aws::rds::{RdsFailoverCluster, RdsFailoverGlobalCluster, RdsSwitchoverGlobalCluster};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Api, Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Outputs, Verified};

/// Fetches a cluster by identifier or ARN.
pub(crate) async fn fetch_cluster(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<DbCluster, Failure> {
    let client = paced_region(clients, region, deadline).await?;
    let request = client.api(aws_sdk_rds::Client::new).describe_db_clusters().db_cluster_identifier(name);
    let response = aws::call("rds DescribeDBClusters", deadline, request.send()).await?;
    let db_cluster = response.db_clusters.unwrap_or_default().into_iter().next();
    db_cluster.ok_or_else(|| Failure::unknown(format!("rds DescribeDBClusters: an empty list for {name}")))
}

pub(crate) fn cluster_status(db_cluster: &DbCluster) -> &str {
    db_cluster.status().unwrap_or("unknown")
}

pub(crate) fn has_writer(db_cluster: &DbCluster) -> bool {
    db_cluster.db_cluster_members().iter().any(|member| member.is_cluster_writer() == Some(true))
}

fn cluster_outputs(db_cluster: &DbCluster) -> Option<Outputs> {
    let endpoint = db_cluster.endpoint().filter(|endpoint| !endpoint.is_empty())?;
    let port = db_cluster.port()?;
    Some(Outputs::from([("endpoint".to_owned(), endpoint.to_owned()), ("port".to_owned(), port.to_string())]))
}

/// Returns `Yes` once the cluster is serving and has an endpoint.
pub(crate) fn verify_serving(db_cluster: &DbCluster, evidence: String) -> Verified {
    match cluster_outputs(db_cluster) {
        Some(outputs) if is_serving(cluster_status(db_cluster)) => Verified::Yes { evidence, outputs },
        _ => Verified::NotYet { evidence: format!("{evidence}; the cluster is {}", cluster_status(db_cluster)) },
    }
}

/// Makes an instance of a cluster its writer.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_FailoverDBCluster.html>
pub struct FailoverCluster {
    params: RdsFailoverCluster,
    clients: Arc<Clients>,
}

impl FailoverCluster {
    /// Creates the action.
    pub fn new(params: RdsFailoverCluster, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch_and_check(&self, deadline: Instant) -> Result<DbCluster, Failure> {
        let db_cluster = fetch_cluster(&self.clients, &self.params.region, &self.params.cluster, deadline).await?;
        let is_member = |name: &str| {
            db_cluster
                .db_cluster_members()
                .iter()
                .filter_map(|member| member.db_instance_identifier())
                .any(|identifier| identifier.eq_ignore_ascii_case(name))
        };
        match &self.params.instance {
            Some(target) if !is_member(target) => {
                Err(Failure::refused(format!("{target} is not a member of {}", self.params.cluster)))
            }
            None if db_cluster.db_cluster_members().len() < 2 => {
                Err(Failure::refused(format!("{} has no other instance to fail over to", self.params.cluster)))
            }
            _ => Ok(db_cluster),
        }
    }

    /// Returns the target instance to request. Multi-AZ clusters of MySQL do not support choosing one.
    fn target_instance(&self, db_cluster: &DbCluster) -> Option<&str> {
        self.params.instance.as_deref().filter(|_| db_cluster.engine() != Some("mysql"))
    }

    /// Returns the prefix of this step's failover tag, which is followed by the old writer.
    fn marker_prefix(context: &ActionContext) -> String {
        sanitize_tag(&format!("{} {} ", context.run.as_ref().map_or("-", |run| run.as_str()), context.step))
    }

    fn has_failed_over(&self, context: &ActionContext, db_cluster: &DbCluster) -> bool {
        let writer = self.writer(db_cluster);
        let marker = db_cluster.tag_list().iter().find(|tag| tag.key() == Some(FAILOVER_TAG)).and_then(Tag::value);
        let old_writer = marker.and_then(|marker| marker.strip_prefix(&Self::marker_prefix(context)));
        self.params.instance.as_ref().is_some_and(|target| target.eq_ignore_ascii_case(writer))
            || (has_writer(db_cluster) && old_writer.is_some_and(|old_writer| old_writer != writer))
    }

    fn writer<'c>(&self, db_cluster: &'c DbCluster) -> &'c str {
        let writer = db_cluster.db_cluster_members().iter().find(|member| member.is_cluster_writer() == Some(true));
        writer.and_then(|member| member.db_instance_identifier()).unwrap_or("nobody")
    }
}

impl Action for FailoverCluster {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_rds::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let db_cluster = match self.fetch_and_check(call_deadline(context, READ_TIMEOUT)).await {
            Ok(db_cluster) => db_cluster,
            Err(failure) => return failure.into_observed(),
        };
        let writer = self.writer(&db_cluster);
        let evidence =
            format!("{} is {}, and its writer is {writer}", self.params.cluster, cluster_status(&db_cluster));
        match (self.has_failed_over(context, &db_cluster), cluster_status(&db_cluster)) {
            (true, status) if is_serving(status) => Observed::Done { evidence },
            (true, _) => Observed::InProgress { evidence },
            (false, "available") => match check_epoch(context, &self.params.cluster, db_cluster.tag_list()) {
                Err(overtaken) => overtaken.into_observed(),
                Ok(()) => Observed::NotDone { evidence, before: serde_json::json!({ "writer": writer }) },
            },
            // A failover in progress may be this step's, or one that AWS started to another instance. Its outcome is
            // observed once it finishes.
            (false, _) => Observed::Unknown { reason: format!("{evidence}; that has to end first") },
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let db_cluster = self.fetch_and_check(deadline).await?;
            if self.has_failed_over(context, &db_cluster) {
                return Err(Failure::retryable(format!("{} is the writer by now", self.writer(&db_cluster))));
            }
            check_epoch(context, &self.params.cluster, db_cluster.tag_list())?;
            Ok((paced_region(&self.clients, &self.params.region, deadline).await?, db_cluster))
        };
        let (region, db_cluster) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let tag_note =
            tag_epoch(context, &region, db_cluster.db_cluster_arn(), db_cluster.tag_list(), deadline).await?;
        let target = self.target_instance(&db_cluster);
        if target.is_none() {
            let tag =
                Tag::builder().key(FAILOVER_TAG).value(Self::marker_prefix(context) + self.writer(&db_cluster)).build();
            let request = region
                .api(aws_sdk_rds::Client::new)
                .add_tags_to_resource()
                .set_resource_name(db_cluster.db_cluster_arn.clone())
                .tags(tag);
            context.permit()?;
            if let Err(failure) = aws::call("rds AddTagsToResource", deadline, request.send()).await {
                return Ok(failure.into_not_sent());
            }
        }
        if let Err(failure) = self.clients.pace(Api::Rds, deadline).await {
            return Ok(failure.into_not_sent());
        }
        let request = region
            .api(aws_sdk_rds::Client::new)
            .failover_db_cluster()
            .db_cluster_identifier(&self.params.cluster)
            .set_target_db_instance_identifier(target.map(str::to_owned));
        context.permit()?;
        Ok(match aws::call("rds FailoverDBCluster", deadline, request.send()).await {
            Ok(_) => Applied::Accepted {
                evidence: format!(
                    "RDS took the failover of {} to {}{tag_note}",
                    self.params.cluster,
                    target.unwrap_or("another instance")
                ),
            },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.fetch_and_check(call_deadline(context, READ_TIMEOUT)).await {
            Err(failure) => failure.into_verified(),
            Ok(db_cluster) => {
                let evidence = format!("the writer of {} is {}", self.params.cluster, self.writer(&db_cluster));
                if self.has_failed_over(context, &db_cluster) {
                    verify_serving(&db_cluster, evidence)
                } else {
                    Verified::NotYet { evidence: format!("{evidence}; the cluster is {}", cluster_status(&db_cluster)) }
                }
            }
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// Makes a secondary cluster of a global database its primary, by a failover, which loses unreplicated data, or by a
/// switchover.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database-disaster-recovery.html>
pub struct MoveGlobalCluster {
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
}

impl MoveGlobalCluster {
    /// Creates the action for `rds.failover_global_cluster`.
    ///
    /// # Errors
    /// Fails unless `allow_data_loss` is set.
    pub fn failover(params: RdsFailoverGlobalCluster, clients: Arc<Clients>) -> Result<Self, String> {
        let RdsFailoverGlobalCluster { region, global_cluster, cluster, allow_data_loss, service: _ } = params;
        if !allow_data_loss {
            return Err("a failover loses what was not replicated yet: write `allow_data_loss = true`, or take \
                        `rds.switchover_global_cluster`"
                .into());
        }
        Ok(Self { region, global_cluster, cluster, allow_data_loss: true, clients })
    }

    /// Creates the action for `rds.switchover_global_cluster`.
    pub fn switchover(params: RdsSwitchoverGlobalCluster, clients: Arc<Clients>) -> Self {
        let RdsSwitchoverGlobalCluster { region, global_cluster, cluster, service: _ } = params;
        Self { region, global_cluster, cluster, allow_data_loss: false, clients }
    }

    async fn fetch_global(&self, deadline: Instant) -> Result<GlobalState, Failure> {
        let client = paced_region(&self.clients, &self.region, deadline).await?;
        let request = client
            .api(aws_sdk_rds::Client::new)
            .describe_global_clusters()
            .global_cluster_identifier(&self.global_cluster);
        let response = aws::call("rds DescribeGlobalClusters", deadline, request.send()).await?;
        let is_match = |listed: &&GlobalCluster| {
            listed.global_cluster_identifier().is_some_and(|name| name.eq_ignore_ascii_case(&self.global_cluster))
        };
        let Some(listed) = response.global_clusters().iter().find(is_match) else {
            return Err(Failure::unknown(format!(
                "rds DescribeGlobalClusters: {} is not in the answer",
                self.global_cluster
            )));
        };
        let members = listed.global_cluster_members();
        if !members.iter().any(|member| member.db_cluster_arn() == Some(&self.cluster)) {
            let reason = format!("{} is not a member of {}", self.cluster, self.global_cluster);
            return Err(Failure::refused(reason));
        }
        let writer = members.iter().find(|member| member.is_writer() == Some(true));
        let transition = listed.failover_state().and_then(|state| {
            Some((state.status()?.clone(), state.to_db_cluster_arn().unwrap_or("an unknown cluster").to_owned()))
        });
        Ok(GlobalState {
            status: listed.status().unwrap_or("unknown").to_owned(),
            writer: writer.and_then(|member| member.db_cluster_arn()).unwrap_or("nobody").to_owned(),
            transition,
            version: listed.engine_version.clone(),
            awaits_resync: members.iter().any(|member| {
                member.db_cluster_arn() == Some(&self.cluster)
                    && member.synchronization_status() == Some(&Synchronization::PendingResync)
            }),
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
        let reason = match (target.engine_version(), global.version.as_deref()) {
            _ if target.db_cluster_members().is_empty() => {
                "has no DB instance: add one, for example with rds.scale_cluster".to_owned()
            }
            // During a run, leave the decision to Aurora, because its data about a lost primary may be stale.
            _ if context.run.is_some() => return Ok(()),
            (Some(target_version), Some(primary)) if minor_version(target_version) != minor_version(primary) => {
                format!(
                    "has the engine version {target_version}, and the primary {primary}: upgrade the older one, or use rds.promote_cluster"
                )
            }
            _ if global.awaits_resync => "is not synchronized with the primary (pending-resync)".to_owned(),
            _ => return Ok(()),
        };
        Err(Failure::refused(format!("{name} {reason}")))
    }

    fn operation_name(&self) -> &'static str {
        if self.allow_data_loss { "failover" } else { "switchover" }
    }
}

/// Strips the patch level from an engine version: `16.4.2` becomes `16.4`, and `8.0.mysql_aurora.3.05.2` becomes
/// `8.0.mysql_aurora.3.05`.
fn minor_version(version: &str) -> Vec<&str> {
    version.split('.').take(if version.contains("mysql_aurora") { 5 } else { 2 }).collect()
}

impl Action for MoveGlobalCluster {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_rds::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let global = match self.fetch_global(deadline).await {
            Ok(state) => state,
            Err(failure) => return failure.into_observed(),
        };
        if global.writer != self.cluster
            && global.transition.is_none()
            && let Err(failure) = self.check_target(context, &global, deadline).await
        {
            return failure.into_observed();
        }
        let GlobalState { status, writer, transition, .. } = global;
        let evidence = format!("{} is {status}, and its writer is {writer}", self.global_cluster);
        match transition {
            _ if writer == self.cluster => Observed::Done { evidence },
            Some((FailoverStatus::Cancelling, _)) => {
                Observed::Unknown { reason: format!("{evidence}; a move of it is being cancelled") }
            }
            Some((_, to)) if to == self.cluster => Observed::InProgress { evidence },
            Some((_, to)) => Observed::Unknown { reason: format!("{evidence}; it is on its way to {to}") },
            None if status == "available" || self.allow_data_loss => {
                Observed::NotDone { evidence, before: serde_json::json!({ "writer": writer }) }
            }
            None => Observed::Unknown { reason: format!("{evidence}; it has to be available first") },
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let state = self.fetch_global(deadline).await?;
            if state.writer == self.cluster || state.transition.is_some() {
                return Err(Failure::retryable(format!("{} was moved, or is being moved", self.global_cluster)));
            }
            // A switchover must be requested in the old primary's region. A failover does not involve it.
            let writer_region =
                state.writer.split(':').nth(3).filter(|region| !self.allow_data_loss && !region.is_empty());
            paced_region(&self.clients, writer_region.unwrap_or(&self.region), deadline).await
        };
        let region = match prepared.await {
            Ok(region) => region,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let result = if self.allow_data_loss {
            let request = region
                .api(aws_sdk_rds::Client::new)
                .failover_global_cluster()
                .global_cluster_identifier(&self.global_cluster)
                .target_db_cluster_identifier(&self.cluster)
                .allow_data_loss(true);
            context.permit()?;
            aws::call("rds FailoverGlobalCluster", deadline, request.send()).await.map(drop)
        } else {
            let request = region
                .api(aws_sdk_rds::Client::new)
                .switchover_global_cluster()
                .global_cluster_identifier(&self.global_cluster)
                .target_db_cluster_identifier(&self.cluster);
            context.permit()?;
            aws::call("rds SwitchoverGlobalCluster", deadline, request.send()).await.map(drop)
        };
        Ok(match result {
            Ok(()) => {
                Applied::Accepted { evidence: format!("RDS took the {} to {}", self.operation_name(), self.cluster) }
            }
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let fetch = async {
            let global = self.fetch_global(deadline).await?;
            let cluster = fetch_cluster(&self.clients, &self.region, &self.cluster, deadline).await?;
            Ok((global, cluster))
        };
        match fetch.await {
            Err(failure) => Failure::into_verified(failure),
            Ok((global, cluster)) => {
                let evidence = format!("the writer of {} is {}", self.global_cluster, global.writer);
                // Check the cluster too: being listed as the writer does not yet mean that it accepts writes (S6). The
                // old primary may take long to return.
                if global.writer == self.cluster {
                    verify_serving(&cluster, evidence)
                } else {
                    Verified::NotYet { evidence: format!("{evidence}; it is {}", global.status) }
                }
            }
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(2)
    }
}
