//! `rds.stop`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::types::DbInstance;
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::aws::rds::RdsStop;
use crate::aws::rds::api::{fetch_instance, paced_client};
use crate::aws::rds::status::{instance_status, is_unrecoverable, parent_cluster, replication_source};
use crate::aws::rds::tags::{check_epoch, tag_epoch};
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Stops an instance so that it accepts no writes.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_StopInstance.html>
pub(crate) struct Stop {
    params: RdsStop,
    clients: Arc<Clients>,
}

impl Stop {
    /// Creates the action.
    pub(crate) fn new(params: RdsStop, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch(&self, deadline: Instant) -> Result<DbInstance, Failure> {
        fetch_instance(&self.clients, &self.params.region, &self.params.instance, deadline).await
    }

    /// Fails if AWS would refuse to stop the instance.
    fn check_stoppable(&self, db_instance: &DbInstance) -> Result<(), Failure> {
        let (name, status) = (&self.params.instance, instance_status(db_instance));
        let replicas = [
            db_instance.read_replica_db_instance_identifiers().join(", "),
            db_instance.read_replica_db_cluster_identifiers().join(", "),
        ];
        let replicas = replicas.into_iter().find(|names| !names.is_empty());
        let reason = if is_unrecoverable(status) {
            format!("{name} is {status}")
        } else if let Some(cluster) = parent_cluster(db_instance) {
            format!("{name} is a member of the cluster {cluster}, and AWS stops only whole clusters")
        } else if let Some(source) = replication_source(db_instance) {
            format!("{name} is a read replica of {source}, and AWS does not stop replicas; it accepts no writes anyway")
        } else if let Some(replicas) = replicas {
            format!(
                "{name} has the read replica {replicas}, and AWS does not stop an instance that has one: use rds.fence, or \
                 promote the replica first and stop this afterwards"
            )
        } else if status != "available" {
            return Err(Failure::retryable(format!("{name} is {status}; it must be available first")));
        } else {
            return Ok(());
        };
        Err(Failure::refused(reason))
    }

    /// Tags the instance with this run's epoch unless a higher one exists, then waits for the rate limit to allow the
    /// next call.
    async fn claim_epoch(
        &self,
        context: &ActionContext,
        client: &Client,
        db_instance: &DbInstance,
        deadline: Instant,
    ) -> ActionResult<String> {
        check_epoch(context, &self.params.instance, db_instance.tag_list())?;
        let tag_note =
            tag_epoch(context, client, db_instance.db_instance_arn(), db_instance.tag_list(), deadline).await?;
        self.clients.paced("rds", &self.params.region, deadline).await?;
        Ok(tag_note)
    }
}

impl TryAction for Stop {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_rds::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let db_instance = self.fetch(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = format!("{} is {}", self.params.instance, instance_status(&db_instance));
        Ok(match instance_status(&db_instance) {
            "stopped" => Observed::Done { evidence },
            "stopping" => Observed::InProgress { evidence },
            previous => {
                self.check_stoppable(&db_instance)?;
                check_epoch(context, &self.params.instance, db_instance.tag_list())?;
                Observed::NotDone { evidence, before: serde_json::json!({ "status": previous }) }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let db_instance = self.fetch(deadline).await?;
        self.check_stoppable(&db_instance)?;
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;

        let tag_note = self.claim_epoch(context, &client, &db_instance, deadline).await?;
        let request = client.stop_db_instance().db_instance_identifier(&self.params.instance);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds StopDBInstance", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("RDS is stopping {}{tag_note}", self.params.instance) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let db_instance = self.fetch(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = format!("{} is {}", self.params.instance, instance_status(&db_instance));
        Ok(match instance_status(&db_instance) {
            status if is_unrecoverable(status) => Verified::Failed { reason: evidence },
            "stopped" => Verified::yes(evidence),
            "available" => context.not_under_way(evidence, STALE_READ),
            _ => Verified::NotYet { evidence },
        })
    }

    /// Starts the instance again if it was running before.
    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let name = &self.params.instance;
        if before.get("status").and_then(Value::as_str) != Some("available") {
            let reason = format!("it is not known whether {name} ran before");
            return Ok(Applied::Refused { reason, again: false });
        }
        let db_instance = self.fetch(deadline).await?;
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        match instance_status(&db_instance) {
            status @ ("available" | "starting") => {
                return Ok(Applied::Accepted { evidence: format!("{name} is {status}") });
            }
            "stopped" => {}
            status => return Ok(Applied::Refused { reason: format!("{name} is {status}"), again: true }),
        }
        let tag_note = self.claim_epoch(context, &client, &db_instance, deadline).await?;
        let request = client.start_db_instance().db_instance_identifier(name);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds StartDBInstance", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("RDS is starting {name} again{tag_note}") })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
