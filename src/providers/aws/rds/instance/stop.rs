//! `rds.stop`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::DbInstance;
use serde_json::Value;

use crate::aws::client as aws;
use crate::aws::rds::RdsStop;
use crate::aws::rds::api::{fetch_instance, paced_region};
use crate::aws::rds::status::{instance_status, is_unrecoverable};
use crate::aws::rds::tags::{check_epoch, tag_epoch};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Api, Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// Stops an instance so that it accepts no writes.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_StopInstance.html>
pub struct Stop {
    params: RdsStop,
    clients: Arc<Clients>,
}

impl Stop {
    /// Creates the action.
    pub fn new(params: RdsStop, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch(&self, deadline: Instant) -> Result<DbInstance, Failure> {
        fetch_instance(&self.clients, &self.params.region, &self.params.instance, deadline).await
    }

    /// Returns the reason why AWS would refuse to stop the instance.
    fn find_blocker(&self, db_instance: &DbInstance) -> Option<Failure> {
        let name = &self.params.instance;
        let non_empty = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        let source = non_empty(db_instance.read_replica_source_db_instance_identifier())
            .or_else(|| non_empty(db_instance.read_replica_source_db_cluster_identifier()));
        let replicas = [
            db_instance.read_replica_db_instance_identifiers().join(", "),
            db_instance.read_replica_db_cluster_identifiers().join(", "),
        ];
        let replicas = replicas.into_iter().find(|names| !names.is_empty());
        let reason = if is_unrecoverable(instance_status(db_instance)) {
            format!("{name} is {}", instance_status(db_instance))
        } else if let Some(cluster) = non_empty(db_instance.db_cluster_identifier()) {
            format!("{name} is a member of the cluster {cluster}, and AWS stops only whole clusters")
        } else if let Some(source) = source {
            format!("{name} is a read replica of {source}, and AWS does not stop replicas; it takes no writes anyhow")
        } else if let Some(replicas) = replicas {
            format!(
                "{name} has the read replica {replicas}, and AWS does not stop an instance that has one: use rds.fence, or \
                 promote the replica first and stop this afterwards"
            )
        } else if instance_status(db_instance) != "available" {
            return Some(Failure::retryable(format!(
                "{name} is {}; it has to be available first",
                instance_status(db_instance)
            )));
        } else {
            return None;
        };
        Some(Failure::refused(reason))
    }

    /// Tags the instance with this run's epoch unless a higher one exists, then waits for the rate limit to allow the
    /// next call.
    async fn claim_epoch(
        &self,
        context: &ActionContext,
        region: &aws::Region,
        db_instance: &DbInstance,
        deadline: Instant,
    ) -> Result<Result<String, Failure>, Denied> {
        if let Err(overtaken) = check_epoch(context, &self.params.instance, db_instance.tag_list()) {
            return Ok(Err(overtaken));
        }
        let tag_note =
            tag_epoch(context, region, db_instance.db_instance_arn(), db_instance.tag_list(), deadline).await?;
        Ok(self.clients.pace(Api::Rds, deadline).await.map(|()| tag_note))
    }
}

impl Action for Stop {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_rds::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let db_instance = match self.fetch(call_deadline(context, READ_TIMEOUT)).await {
            Ok(db_instance) => db_instance,
            Err(failure) => return failure.into_observed(),
        };
        let evidence = format!("{} is {}", self.params.instance, instance_status(&db_instance));
        match instance_status(&db_instance) {
            "stopped" => Observed::Done { evidence },
            "stopping" => Observed::InProgress { evidence },
            previous => match self.find_blocker(&db_instance) {
                Some(failure) => failure.into_observed(),
                None => match check_epoch(context, &self.params.instance, db_instance.tag_list()) {
                    Err(overtaken) => overtaken.into_observed(),
                    Ok(()) => Observed::NotDone { evidence, before: serde_json::json!({ "status": previous }) },
                },
            },
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let db_instance = self.fetch(deadline).await?;
            match self.find_blocker(&db_instance) {
                Some(failure) => Err(failure),
                None => Ok((paced_region(&self.clients, &self.params.region, deadline).await?, db_instance)),
            }
        };
        let (region, db_instance) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let tag_note = match self.claim_epoch(context, &region, &db_instance, deadline).await? {
            Ok(tag_note) => tag_note,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request =
            region.api(aws_sdk_rds::Client::new).stop_db_instance().db_instance_identifier(&self.params.instance);
        context.permit()?;
        Ok(match aws::call("rds StopDBInstance", deadline, request.send()).await {
            Ok(_) => Applied::Accepted { evidence: format!("RDS is stopping {}{tag_note}", self.params.instance) },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let evidence = match self.fetch(call_deadline(context, READ_TIMEOUT)).await {
            Ok(db_instance) if is_unrecoverable(instance_status(&db_instance)) => {
                return Verified::Failed {
                    reason: format!("{} is {}", self.params.instance, instance_status(&db_instance)),
                };
            }
            Ok(db_instance) => format!("{} is {}", self.params.instance, instance_status(&db_instance)),
            Err(failure) => return failure.into_verified(),
        };
        if evidence.ends_with(" is stopped") { Verified::yes(evidence) } else { Verified::NotYet { evidence } }
    }

    /// Starts the instance again if it was running before.
    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let name = &self.params.instance;
        if before.get("status").and_then(Value::as_str) != Some("available") {
            let reason = format!("it is not known whether {name} ran before");
            return Ok(Applied::Refused { reason, again: false });
        }
        let prepared = async {
            let db_instance = self.fetch(deadline).await?;
            Ok((db_instance, paced_region(&self.clients, &self.params.region, deadline).await?))
        };
        let (db_instance, region) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(Failure::into_not_sent(failure)),
        };
        match instance_status(&db_instance) {
            status @ ("available" | "starting") => {
                return Ok(Applied::Accepted { evidence: format!("{name} is {status}") });
            }
            "stopped" => {}
            status => return Ok(Applied::Refused { reason: format!("{name} is {status}"), again: true }),
        }
        let tag_note = match self.claim_epoch(context, &region, &db_instance, deadline).await? {
            Ok(tag_note) => tag_note,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request = region.api(aws_sdk_rds::Client::new).start_db_instance().db_instance_identifier(name);
        context.permit()?;
        Ok(match aws::call("rds StartDBInstance", deadline, request.send()).await {
            Ok(_) => Applied::Accepted { evidence: format!("RDS is starting {name} again{tag_note}") },
            Err(failure) => failure.into_applied(),
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
