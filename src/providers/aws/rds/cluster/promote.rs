//! `rds.promote_cluster`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::DbCluster;
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::busy::{may_ask_while_busy, note_attempt};
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsPromoteCluster;
use crate::aws::rds::api::{fetch_cluster, paced_client, verify_serving};
use crate::aws::rds::status::{Replication, cluster_status, has_writer, is_serving};
use crate::aws::rds::tags::{check_epoch, tag_epoch};
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

pub(crate) struct PromoteCluster {
    pub params: RdsPromoteCluster,
    pub clients: Arc<Clients>,
}

impl PromoteCluster {
    /// Returns the cluster and its replication source, if it has one.
    async fn fetch_state(
        &self,
        context: &ActionContext,
        deadline: Instant,
    ) -> Result<(DbCluster, Option<String>), Failure> {
        let RdsPromoteCluster { region, cluster: name, global_cluster, .. } = &self.params;
        let db_cluster = fetch_cluster(&self.clients, region, name, deadline).await?;
        check_epoch(context, name, db_cluster.tag_list())?;
        if db_cluster.db_cluster_members().is_empty() {
            return Err(Failure::refused(format!("{name} has no instance that could accept writes: add one")));
        }
        let is_expected = |actual: &&str| {
            actual.is_empty()
                || global_cluster.as_ref().is_some_and(|configured| configured.eq_ignore_ascii_case(actual))
        };
        if let Some(actual) = db_cluster.global_cluster_identifier().filter(|actual| !is_expected(actual)) {
            return Err(Failure::refused(format!(
                "{name} is a member of a global database: write `global_cluster = \"{actual}\"`"
            )));
        }
        let mut upstream = db_cluster.replication_source_identifier.clone().filter(|source| !source.is_empty());
        if let Some(global) = global_cluster {
            let request = paced_client(&self.clients, region, deadline)
                .await?
                .describe_global_clusters()
                .global_cluster_identifier(global);
            let response = aws::read("rds DescribeGlobalClusters", deadline, request.send()).await?;
            let mut members = response.global_clusters().iter().flat_map(|global| global.global_cluster_members());
            if let Some(member) = members.find(|member| member.db_cluster_arn == db_cluster.db_cluster_arn) {
                // The primary already accepts writes and stays in the global database.
                upstream = (member.is_writer() != Some(true)).then(|| global.clone());
            }
        }
        Ok((db_cluster, upstream))
    }

    fn describe(&self, db_cluster: &DbCluster, upstream: Option<&str>) -> String {
        format!(
            "{} is {} and is a replica of {}",
            self.params.cluster,
            cluster_status(db_cluster),
            upstream.unwrap_or("no cluster")
        )
    }

    async fn request(&self, context: &ActionContext) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let ((db_cluster, upstream), client) = tokio::try_join!(
            self.fetch_state(context, deadline),
            paced_client(&self.clients, &self.params.region, deadline)
        )?;
        if upstream.is_none() {
            return Err(Failure::retryable(self.describe(&db_cluster, None)).into());
        }
        let tag_note =
            tag_epoch(context, &client, db_cluster.db_cluster_arn(), db_cluster.tag_list(), deadline).await?;
        if let Some(global) = &self.params.global_cluster {
            let request = client
                .remove_from_global_cluster()
                .global_cluster_identifier(global)
                .set_db_cluster_identifier(db_cluster.db_cluster_arn);
            let permit = context.acquire_permit()?;
            aws::write(permit, "rds RemoveFromGlobalCluster", deadline, request.send()).await?;
        } else {
            let request = client.promote_read_replica_db_cluster().db_cluster_identifier(&self.params.cluster);
            let permit = context.acquire_permit()?;
            aws::write(permit, "rds PromoteReadReplicaDBCluster", deadline, request.send()).await?;
        }
        Ok(Applied::Accepted { evidence: format!("RDS is promoting {}{tag_note}", self.params.cluster) })
    }
}

impl TryAction for PromoteCluster {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        if let Ok((db_cluster, Some(_))) =
            self.fetch_state(&context.context, call_deadline(&context.context, PHASE_TIMEOUT)).await
            && let Some(problem) = Replication::from_cluster(&db_cluster).problem(&self.params.cluster)
        {
            return Ok(vec![Finding::not_ready(&context.subject, Aspect::Fresh, problem)]);
        }
        Ok(vec![Finding::from_observed(&context.subject, self.observe(&context.context).await)])
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (db_cluster, upstream) = self.fetch_state(context, call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = self.describe(&db_cluster, upstream.as_deref());
        Ok(match (upstream, cluster_status(&db_cluster)) {
            (None, status) if is_serving(status) && has_writer(&db_cluster) => Observed::Done { evidence },
            (None, _) | (_, "promoting") => Observed::InProgress { evidence },
            (Some(_), "available") => {
                match Replication::from_cluster(&db_cluster).promotion_blocker(&self.params.cluster) {
                    Some(reason) => Observed::Impossible { reason },
                    None => Observed::NotDone { evidence, before: Value::Null },
                }
            }
            // A new cluster may lack data.
            (Some(_), status)
                if status != "creating"
                    && may_ask_while_busy(&self.clients, context)
                    && Replication::from_cluster(&db_cluster).promotion_blocker(&self.params.cluster).is_none() =>
            {
                Observed::NotDone { evidence, before: Value::Null }
            }
            (Some(_), _) => Observed::Unknown { reason: format!("{evidence}; it must be available first") },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        note_attempt(&self.clients, context, self.request(context).await)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_state(context, call_deadline(context, PHASE_TIMEOUT)).await? {
            (db_cluster, None) if has_writer(&db_cluster) => {
                verify_serving(&db_cluster, self.describe(&db_cluster, None))
            }
            (db_cluster, Some(upstream)) if cluster_status(&db_cluster) == "available" => {
                context.not_under_way(self.describe(&db_cluster, Some(&upstream)), LATE_START)
            }
            (db_cluster, upstream) => Verified::NotYet { evidence: self.describe(&db_cluster, upstream.as_deref()) },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(2)
    }
}
