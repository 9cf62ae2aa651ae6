//! `rds.wait_replica`.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use crate::aws::PHASE_TIMEOUT;
use crate::aws::cloudwatch::replica_lag::LagMetric;
use crate::aws::rds::RdsWaitReplica;
use crate::aws::rds::api::fetch_instance;
use crate::aws::rds::status::{Replication, is_same_instance, replication_source};
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

pub(crate) struct WaitReplica {
    pub params: RdsWaitReplica,
    pub clients: Arc<Clients>,
    /// The start of this phase. It is not before the start of the step, so a restart only makes the wait longer.
    pub started: Timestamp,
}

impl WaitReplica {
    /// Returns the verdict if the description of the instance settles it, without the lag.
    async fn check_replication(&self, context: &ActionContext) -> ActionResult<Option<Verified>> {
        let RdsWaitReplica { region, instance, replica_of, .. } = &self.params;
        let db_instance =
            fetch_instance(&self.clients, region, instance, call_deadline(context, PHASE_TIMEOUT)).await?;
        if !replication_source(&db_instance).is_some_and(|source| is_same_instance(replica_of, source)) {
            return Ok(Some(Verified::Failed { reason: format!("{instance} is not a replica of {replica_of}") }));
        }
        let replication = Replication::from_instance(&db_instance);
        Ok(replication.problem(instance).map(|problem| match replication {
            Replication::Ended(_) => Verified::Failed { reason: problem },
            _ => Verified::NotYet { evidence: problem },
        }))
    }
}

impl TryAction for WaitReplica {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.check_replication(context).await? {
            Some(Verified::Failed { reason }) => Observed::Impossible { reason },
            _ => Observed::InProgress { evidence: format!("{} is a replica", self.params.instance) },
        })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        if let Some(verified) = self.check_replication(context).await? {
            return Ok(verified);
        }
        let RdsWaitReplica { region, instance, max_lag, .. } = &self.params;
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let Some(until) = LagMetric::ReadReplica.complete_until(&self.clients, region, instance, deadline).await?
        else {
            return Ok(Verified::NotYet { evidence: format!("CloudWatch has no ReplicaLag of {instance}") });
        };
        let needed = self.started.checked_sub(max_lag.get()).unwrap_or(Timestamp::MIN);
        let evidence = format!("{instance} has all writes up to {until:.0}");
        Ok(if until >= needed {
            Verified::yes(evidence)
        } else {
            Verified::NotYet { evidence: format!("{evidence}, and needs those up to {needed:.0}") }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
