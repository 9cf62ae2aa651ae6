//! `rds.create_read_replica`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::DbInstance;
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsCreateReadReplica;
use crate::aws::rds::api::{find_instance, instance_outputs, paced_client};
use crate::aws::rds::status::{Replication, instance_status, is_same_instance, is_serving, is_unrecoverable};
use crate::aws::rds::tags::creation_tags;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::values::arn::{Partition, region_from_arn};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Creates a read replica. An existing replica with that name and source is accepted.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_CreateDBInstanceReadReplica.html>
pub(crate) struct CreateReadReplica {
    params: RdsCreateReadReplica,
    clients: Arc<Clients>,
}

impl CreateReadReplica {
    /// Creates the action.
    pub(crate) fn new(params: RdsCreateReadReplica, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn find(&self, context: &ActionContext) -> Result<Option<DbInstance>, Failure> {
        find_instance(&self.clients, &self.params.region, &self.params.instance, call_deadline(context, PHASE_TIMEOUT))
            .await
    }

    /// Returns the reason why the existing instance with that name conflicts or will never be ready.
    fn permanent_error(&self, db_instance: &DbInstance) -> Option<String> {
        let name = &self.params.instance;
        let source = db_instance.read_replica_source_db_instance_identifier().filter(|source| !source.is_empty());
        match source {
            _ if is_unrecoverable(instance_status(db_instance)) => {
                Some(format!("{name} is {}", instance_status(db_instance)))
            }
            Some(source) if is_same_instance(&self.params.source, source) => {
                match Replication::from_instance(db_instance) {
                    ended @ Replication::Ended(_) => ended.problem(name),
                    _ => None,
                }
            }
            Some(source) => Some(format!("{name} is a replica of {source}, not of {}", self.params.source)),
            None => Some(format!(
                "there is a DB instance {name} already, and it is not a replica: choose another identifier, or delete it"
            )),
        }
    }
}

/// Presigns the request for the source's region, which GovCloud and China require for an encrypted source in another
/// region.
pub(super) async fn presign_for_source(
    clients: &Clients,
    region: &str,
    instance: &str,
    source: &str,
    kms_key: Option<&str>,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let source_region = region_from_arn(source, "rds", "db:")
        .filter(|source_region| *source_region != region && Partition::for_region(region).name != "aws");
    let (Some(source_region), Some(key)) = (source_region, kms_key) else { return Ok(None) };
    let query: [(&str, &str); 6] = [
        ("Action", "CreateDBInstanceReadReplica"),
        ("Version", "2014-10-31"),
        ("DestinationRegion", region),
        ("DBInstanceIdentifier", instance),
        ("SourceDBInstanceIdentifier", source),
        ("KmsKeyId", key),
    ];
    let source_api = clients.aws(source_region, deadline).await?;
    source_api.presign("rds", &query, &[], Duration::from_secs(3600), deadline).await.map(Some)
}

/// True if the replica is serving and replicating. RDS reports the replication status only if the engine provides it.
pub(super) fn is_replicating(db_instance: &DbInstance) -> bool {
    is_serving(instance_status(db_instance)) && Replication::from_instance(db_instance) == Replication::Running
}

impl TryAction for CreateReadReplica {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_rds::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let name = &self.params.instance;
        let Some(db_instance) = self.find(context).await? else {
            return Ok(Observed::NotDone { evidence: format!("{name} is not there yet"), before: Value::Null });
        };
        let evidence =
            format!("{name} is a replica of {} and is {}", self.params.source, instance_status(&db_instance));
        Ok(match self.permanent_error(&db_instance) {
            Some(reason) => Observed::Impossible { reason },
            None if is_replicating(&db_instance) => Observed::Done { evidence },
            None => Observed::InProgress { evidence },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        let RdsCreateReadReplica { region, instance, source, kms_key, .. } = &self.params;
        let presigned_url =
            presign_for_source(&self.clients, region, instance, source, kms_key.as_deref(), deadline).await?;
        let params = self.params.clone();
        let groups = params.security_groups;
        let request = client
            .create_db_instance_read_replica()
            .db_instance_identifier(params.instance)
            .source_db_instance_identifier(&params.source)
            .set_db_instance_class(params.class)
            .set_db_subnet_group_name(params.subnet_group)
            .set_vpc_security_group_ids((!groups.is_empty()).then_some(groups))
            .set_multi_az(params.multi_az)
            .set_kms_key_id(params.kms_key)
            .set_pre_signed_url(presigned_url)
            .set_tags(Some(creation_tags(context, &params.source, &params.tags)));
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds CreateDBInstanceReadReplica", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("RDS is creating {}", self.params.instance) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let name = &self.params.instance;
        let Some(db_instance) = self.find(context).await? else {
            return Ok(context.not_under_way(format!("{name} is not listed yet"), LATE_START));
        };
        if let Some(reason) = self.permanent_error(&db_instance) {
            return Ok(Verified::Failed { reason });
        }
        Ok(match instance_outputs(&db_instance) {
            Some(outputs) if is_replicating(&db_instance) => Verified::Yes {
                evidence: format!(
                    "{name} is {} and is a replica of {}",
                    instance_status(&db_instance),
                    self.params.source
                ),
                outputs,
            },
            _ => Verified::NotYet { evidence: format!("{name} is {}", instance_status(&db_instance)) },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
