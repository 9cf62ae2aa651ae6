//! `rds.promote_read_replica` and `rds.switchover_read_replica`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::DbInstance;
use serde_json::Value;

use super::fence::{Fence, is_fenced};
use super::primary::Primary;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::busy::{may_ask_while_busy, note_attempt};
use crate::aws::consistency::LATE_START;
use crate::aws::rds::api::{fetch_instance, find_instance, paced_client};
use crate::aws::rds::status::{
    Replication, instance_status, is_same_instance, is_serving, is_unrecoverable, parent_cluster, replication_source,
};
use crate::aws::rds::tags::{backup_retention, check_epoch, tag_epoch};
use crate::aws::rds::{RdsPromoteReadReplica, RdsSwitchoverReadReplica};
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::database::Question;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The region of a former primary may still be lost, and the outage lasts while it is asked.
const FORMER_PRIMARY_TIMEOUT: Duration = Duration::from_secs(3);

/// Promotes a read replica to a standalone database.
///
/// Any instance that is not a replica counts as promoted, because RDS does not record a former source. `replica_of`
/// therefore guards against the wrong replica before the promotion, but not against an instance that never was a
/// replica. <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_PromoteReadReplica.html>
pub(crate) struct PromoteReadReplica {
    params: RdsPromoteReadReplica,
    method: Method,
    clients: Arc<Clients>,
}

/// The way in which the replica becomes the primary.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Promotion,
    Switchover,
}

impl PromoteReadReplica {
    /// Creates the action for `rds.promote_read_replica`.
    pub(crate) fn new(params: RdsPromoteReadReplica, clients: Arc<Clients>) -> Self {
        Self { params, method: Method::Promotion, clients }
    }

    /// Creates the action for `rds.switchover_read_replica`.
    pub(crate) fn switchover(params: RdsSwitchoverReadReplica, clients: Arc<Clients>) -> Self {
        Self { params: params.promotion(), method: Method::Switchover, clients }
    }

    async fn fetch(&self, context: &ActionContext) -> Result<DbInstance, Failure> {
        fetch_instance(&self.clients, &self.params.region, &self.params.instance, call_deadline(context, PHASE_TIMEOUT))
            .await
    }

    /// Returns the fence of a former primary, if this step lifts it.
    async fn fence_to_lift(&self, context: &ActionContext, db_instance: &DbInstance) -> Result<Option<Fence>, Failure> {
        if !self.params.lifts_fence() || replication_source(db_instance).is_some() {
            return Ok(None);
        }
        Fence::find(context, &self.clients, &self.params.region, db_instance).await
    }

    /// Returns the primary whose settings a promotion has to match. After a switchover RDS keeps both instances.
    fn primary_of<'a>(&'a self, db_instance: &'a DbInstance) -> Option<Primary<'a>> {
        match self.method {
            Method::Promotion => Primary::of(&self.clients, db_instance, &self.params.region),
            Method::Switchover => None,
        }
    }

    /// Checks whether the replica could be promoted now without losing more than its lag.
    fn check_readiness(&self, name: &str, db_instance: &DbInstance) -> Vec<Finding> {
        let (status, source) = (instance_status(db_instance), replication_source(db_instance));
        let unavailable =
            (!is_serving(status)).then(|| format!("it is {status}, and a promotion waits for it to be available"));
        let mismatch = match (parent_cluster(db_instance), source) {
            (Some(cluster), _) => Some(self.cluster_member_error(cluster)),
            (None, Some(source)) => self.source_mismatch(source).or_else(|| self.switchover_blocker(db_instance)),
            (None, None) => Some("it is not a replica: it was promoted already, or never was one".to_owned()),
        };
        let or_unknown = |value: Option<&str>| value.unwrap_or("not told").to_owned();
        let mut findings = vec![
            Finding::from_problem(name, Aspect::Exists, unavailable)
                .with(
                    "engine",
                    format!("{} {}", or_unknown(db_instance.engine()), or_unknown(db_instance.engine_version())),
                )
                .with("class", or_unknown(db_instance.db_instance_class()))
                .with(
                    "storage",
                    db_instance.allocated_storage().map_or_else(|| "not told".to_owned(), |gib| format!("{gib} GiB")),
                )
                .with_measurement("status", status),
            Question::Promotable
                .mark(Finding::from_problem(name, Aspect::Matches, mismatch))
                .with("replica of", source.unwrap_or("nobody")),
        ];
        let problem = Replication::from_instance(db_instance).problem(&self.params.instance);
        findings.extend(problem.map(|problem| Finding::not_ready(name, Aspect::Fresh, problem)));
        findings
    }

    /// Fails if this step must not promote this replica of `source`.
    fn check_promotable(&self, context: &ActionContext, db_instance: &DbInstance, source: &str) -> Result<(), Failure> {
        let name = &self.params.instance;
        let replication_ended = if self.params.allow_stopped_replication {
            None
        } else {
            Replication::from_instance(db_instance).promotion_blocker(name)
        };
        let mismatch = self.source_mismatch(source).filter(|_| self.former_primary(source).is_none());
        match mismatch.or_else(|| self.switchover_blocker(db_instance)).or(replication_ended) {
            Some(reason) => Err(Failure::refused(reason)),
            None => check_epoch(context, name, db_instance.tag_list()),
        }
    }

    /// Returns the reason why RDS would refuse the switchover, if the action is one.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/oracle-replication-switchover.html>
    fn switchover_blocker(&self, db_instance: &DbInstance) -> Option<String> {
        let name = &self.params.instance;
        match db_instance.engine() {
            _ if self.method == Method::Promotion => None,
            Some(engine @ ("postgres" | "mysql" | "mariadb")) => {
                Some(format!("RDS has no switchover for {engine}: fence the primary, and use rds.promote_read_replica"))
            }
            _ if db_instance.backup_retention_period() == Some(0) => {
                Some(format!("a switchover needs automated backups of {name}: turn them on"))
            }
            _ => Replication::from_instance(db_instance).problem(name),
        }
    }

    /// Returns the error for a cluster member, since RDS promotes only whole clusters.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-replicas-adding.html>
    fn cluster_member_error(&self, cluster: &str) -> String {
        format!(
            "{} is a member of the cluster {cluster}, and is not promoted by itself: use rds.failover_cluster, or \
             rds.failover_global_cluster or rds.promote_cluster where the writer is in another region",
            self.params.instance
        )
    }

    /// Returns an error if the replica's source differs from `replica_of`.
    fn source_mismatch(&self, source: &str) -> Option<String> {
        let expected = self.params.primary()?;
        (!is_same_instance(expected, source))
            .then(|| format!("{} is a replica of {source}, not of {expected}", self.params.instance))
    }

    /// Returns the region and the name of the source, if `replica_of` lists it as a former primary.
    fn former_primary(&self, source: &str) -> Option<(&str, &str)> {
        self.params.former_primaries().find(|former| is_same_instance(former, source))?.split_once(':')
    }

    /// True if the replica was left with a former primary. The daemon knows that from its last move, and has asked a
    /// person to accept the loss. A source that is a replica itself makes a chain, whose lag the probe understates.
    async fn follows_former_primary(&self, context: &ActionContext, source: &str) -> bool {
        let Some((region, name)) = self.former_primary(source) else { return false };
        let found = find_instance(&self.clients, region, name, call_deadline(context, FORMER_PRIMARY_TIMEOUT)).await;
        !matches!(found, Ok(Some(former)) if replication_source(&former).is_some())
    }

    async fn request(&self, context: &ActionContext) -> ActionResult<Applied> {
        let (name, deadline) = (&self.params.instance, call_deadline(context, PHASE_TIMEOUT));

        // Another instance may have taken the name since the observation.
        let db_instance = self.fetch(context).await?;
        if let Some(fence) = self.fence_to_lift(context, &db_instance).await? {
            return Ok(Applied::Accepted { evidence: fence.remove_fence(context).await? });
        }
        let source = replication_source(&db_instance)
            .ok_or_else(|| Failure::retryable(format!("{name} is no longer a replica")))?;
        self.check_promotable(context, &db_instance, source).map_err(|refusal| {
            // A promotion in progress also ends replication, so leave the decision to the next observation.
            if is_serving(instance_status(&db_instance)) { refusal } else { Failure::retryable(refusal.reason) }
        })?;
        // Without a retention period, RDS would keep backups for one day.
        let mut retention = backup_retention(&db_instance);
        if let Some(primary) = self.primary_of(&db_instance) {
            retention = retention.max(primary.retention(context).await);
        }
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        let note = tag_epoch(context, &client, db_instance.db_instance_arn(), db_instance.tag_list(), deadline).await?;
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        let (operation, updated) = if self.method == Method::Promotion {
            let request = client.promote_read_replica().db_instance_identifier(name);
            let request = request.set_backup_retention_period(retention);
            let permit = context.acquire_permit()?;
            ("promotion", aws::write(permit, "rds PromoteReadReplica", deadline, request.send()).await?.db_instance)
        } else {
            let request = client.switchover_read_replica().db_instance_identifier(name);
            let permit = context.acquire_permit()?;
            ("switchover", aws::write(permit, "rds SwitchoverReadReplica", deadline, request.send()).await?.db_instance)
        };
        let status = updated.as_ref().map_or("unknown", instance_status);
        Ok(Applied::Accepted { evidence: format!("RDS accepted the {operation}; {name} is {status}{note}") })
    }
}

impl TryAction for PromoteReadReplica {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_rds::Client::new).await;
    }

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let name = format!("RDS instance {}", self.params.instance);
        let db_instance = self.fetch(&context.context).await.map_err(|failure| finding_from_failure(&name, failure))?;
        let mut findings = self.check_readiness(&name, &db_instance);
        if let Some(primary) = self.primary_of(&db_instance) {
            findings.extend(primary.compare(&context.context).await);
        }
        Ok(findings)
    }

    async fn try_measure(&self) -> ActionResult<()> {
        let RdsPromoteReadReplica { region, instance, .. } = &self.params;
        let db_instance = find_instance(&self.clients, region, instance, Instant::now() + PHASE_TIMEOUT).await?;
        if let Some(primary) = db_instance.as_ref().and_then(|db_instance| self.primary_of(db_instance)) {
            primary.record_retention().await?;
        }
        Ok(())
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let db_instance = self.fetch(context).await?;
        let (name, status) = (&self.params.instance, instance_status(&db_instance));
        if is_unrecoverable(status) || status == "stopped" {
            return Ok(Observed::Impossible { reason: format!("{name} is {status}") });
        }
        if let Some(cluster) = parent_cluster(&db_instance) {
            return Ok(Observed::Impossible { reason: self.cluster_member_error(cluster) });
        }
        if self.fence_to_lift(context, &db_instance).await?.is_some() {
            check_epoch(context, name, db_instance.tag_list())?;
            let evidence = format!("{name} is fenced and is {status}");
            return Ok(if is_serving(status) || may_ask_while_busy(&self.clients, context) {
                Observed::NotDone { evidence, before: Value::Null }
            } else {
                Observed::Unknown { reason: format!("{evidence}; that must finish first") }
            });
        }
        if is_fenced(&db_instance) {
            let reason = format!("{name} is a fenced former primary: make it a replica first, with rds.rejoin");
            return Ok(Observed::Impossible { reason });
        }
        let Some(source) = replication_source(&db_instance) else {
            return Ok(if is_serving(status) {
                Observed::Done { evidence: format!("{name} is {status} and is not a replica") }
            } else {
                Observed::InProgress { evidence: format!("{name} is not a replica and is {status}") }
            });
        };
        if let Some(reason) = self.source_mismatch(source)
            && !self.follows_former_primary(context, source).await
        {
            return Ok(Observed::Impossible { reason });
        }
        let evidence = format!("{name} is a replica of {source} and is {status}");
        if status == "promoting" {
            return Ok(Observed::InProgress { evidence });
        }
        // A new replica lacks data, and a switchover would stop a healthy primary. If replication has ended, the change
        // may be somebody else's promotion.
        let is_worth_asking = || {
            self.method == Method::Promotion
                && status != "creating"
                && may_ask_while_busy(&self.clients, context)
                && self.check_promotable(context, &db_instance, source).is_ok()
        };
        if (!is_serving(status) || status == "backing-up") && !is_worth_asking() {
            return Ok(Observed::Unknown { reason: format!("{evidence}; that must finish first") });
        }
        self.check_promotable(context, &db_instance, source)?;
        Ok(Observed::NotDone { evidence, before: serde_json::json!({ "source": source, "status": status }) })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        note_attempt(&self.clients, context, self.request(context).await)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let db_instance = self.fetch(context).await?;
        let (name, status) = (&self.params.instance, instance_status(&db_instance));
        let is_changing = db_instance.vpc_security_groups().iter().any(|group| group.status() == Some("adding"));
        if is_changing || self.fence_to_lift(context, &db_instance).await?.is_some() {
            return Ok(Verified::NotYet { evidence: format!("the security groups of {name} are not in effect yet") });
        }
        Ok(match replication_source(&db_instance) {
            _ if is_unrecoverable(status) => Verified::Failed { reason: format!("{name} is {status}") },
            None if is_serving(status) => Verified::yes(format!("{name} is {status} and is not a replica")),
            Some(source) if status == "available" => {
                context.not_under_way(format!("{name} is {status} and is a replica of {source}"), LATE_START)
            }
            source => Verified::NotYet {
                evidence: format!("{name} is {status} and is a replica of {}", source.unwrap_or("no instance")),
            },
        })
    }

    fn is_paced(&self) -> bool {
        true
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
