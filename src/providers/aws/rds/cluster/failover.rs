//! `rds.failover_cluster`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::{DbCluster, Tag};
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::busy::{may_ask_while_busy, note_attempt};
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsFailoverCluster;
use crate::aws::rds::api::{fetch_cluster, paced_client, verify_serving};
use crate::aws::rds::status::{cluster_status, has_writer, is_serving};
use crate::aws::rds::tags::{FAILOVER_TAG, add_tags, check_epoch, new_tag, sanitize_tag, tag_epoch};
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Makes an instance of a cluster its writer.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_FailoverDBCluster.html>
pub(crate) struct FailoverCluster {
    params: RdsFailoverCluster,
    clients: Arc<Clients>,
}

impl FailoverCluster {
    /// Creates the action.
    pub(crate) fn new(params: RdsFailoverCluster, clients: Arc<Clients>) -> Self {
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
        if db_cluster.engine() == Some("mysql") { None } else { self.params.instance.as_deref() }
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
        writer.and_then(|member| member.db_instance_identifier()).unwrap_or("none")
    }

    async fn request(&self, context: &ActionContext) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);

        let db_cluster = self.fetch_and_check(deadline).await?;
        if self.has_failed_over(context, &db_cluster) {
            return Err(Failure::retryable(format!("{} is now the writer", self.writer(&db_cluster))).into());
        }
        check_epoch(context, &self.params.cluster, db_cluster.tag_list())?;
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        let tag_note =
            tag_epoch(context, &client, db_cluster.db_cluster_arn(), db_cluster.tag_list(), deadline).await?;
        let target = self.target_instance(&db_cluster);
        if target.is_none() {
            let marker = new_tag(FAILOVER_TAG, Self::marker_prefix(context) + self.writer(&db_cluster));
            let permit = context.acquire_permit()?;
            add_tags(permit, &client, db_cluster.db_cluster_arn(), vec![marker], deadline)
                .await
                .map_err(WriteFailure::preparatory)?;
        }
        self.clients.paced("rds", &self.params.region, deadline).await?;
        let request = client
            .failover_db_cluster()
            .db_cluster_identifier(&self.params.cluster)
            .set_target_db_instance_identifier(target.map(str::to_owned));
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds FailoverDBCluster", deadline, request.send()).await?;
        Ok(Applied::Accepted {
            evidence: format!(
                "RDS accepted the failover of {} to {}{tag_note}",
                self.params.cluster,
                target.unwrap_or("another instance")
            ),
        })
    }
}

impl TryAction for FailoverCluster {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_rds::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let db_cluster = self.fetch_and_check(call_deadline(context, PHASE_TIMEOUT)).await?;
        let writer = self.writer(&db_cluster);
        let evidence =
            format!("{} is {}, and its writer is {writer}", self.params.cluster, cluster_status(&db_cluster));
        Ok(match (self.has_failed_over(context, &db_cluster), cluster_status(&db_cluster)) {
            (true, status) if is_serving(status) => Observed::Done { evidence },
            (true, _) => Observed::InProgress { evidence },
            (false, status)
                if status == "available" || (is_serving(status) && may_ask_while_busy(&self.clients, context)) =>
            {
                check_epoch(context, &self.params.cluster, db_cluster.tag_list())?;
                Observed::NotDone { evidence, before: serde_json::json!({ "writer": writer }) }
            }
            // A failover in progress may be this step's, or one that AWS started to another instance. Its outcome is
            // observed once it finishes.
            (false, _) => Observed::Unknown { reason: format!("{evidence}; that must finish first") },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        note_attempt(&self.clients, context, self.request(context).await)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let db_cluster = self.fetch_and_check(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = format!("the writer of {} is {}", self.params.cluster, self.writer(&db_cluster));
        Ok(if self.has_failed_over(context, &db_cluster) {
            verify_serving(&db_cluster, evidence)
        } else if cluster_status(&db_cluster) == "available" {
            context.not_under_way(evidence, LATE_START)
        } else {
            Verified::NotYet { evidence: format!("{evidence}; the cluster is {}", cluster_status(&db_cluster)) }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
