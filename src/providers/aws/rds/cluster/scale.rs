//! `rds.scale_cluster`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::{DbCluster, ServerlessV2ScalingConfiguration};
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsScaleCluster;
use crate::aws::rds::api::{fetch_cluster, find_instance, paced_client};
use crate::aws::rds::status::{cluster_status, instance_status, is_serving, is_unrecoverable, parent_cluster};
use crate::aws::rds::tags::check_epoch;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

pub(crate) struct ScaleCluster {
    pub params: RdsScaleCluster,
    pub clients: Arc<Clients>,
}

/// A change that has yet to be made.
enum Change {
    Capacity([f64; 2]),
    Create(String),
    Resize(String),
}

/// The difference between the cluster and the parameters.
struct Difference {
    engine: Option<String>,
    changes: Vec<Change>,
    /// True while RDS is modifying the cluster or one of the instances.
    is_busy: bool,
    evidence: String,
}

impl ScaleCluster {
    /// Returns the capacity range to set, unless the cluster already has it.
    fn desired_capacity(&self, db_cluster: &DbCluster) -> Option<[f64; 2]> {
        let [min_units, max_units] = self.params.capacity?;
        let current = db_cluster
            .serverless_v2_scaling_configuration()
            .and_then(|current| Some([current.min_capacity()?, current.max_capacity()?]));
        let desired = match current {
            Some([min, max]) if !self.params.exact => [min_units.max(min), max_units.max(max)],
            _ => [min_units, max_units],
        };
        (current != Some(desired)).then_some(desired)
    }

    async fn diff(&self, context: &ActionContext, deadline: Instant) -> Result<Difference, Failure> {
        let RdsScaleCluster { region, cluster: name, instances, class, .. } = &self.params;
        let db_cluster = fetch_cluster(&self.clients, region, name, deadline).await?;
        check_epoch(context, name, db_cluster.tag_list())?;
        let mut evidence = vec![format!("{name} is {}", cluster_status(&db_cluster))];
        if is_unrecoverable(cluster_status(&db_cluster)) {
            return Err(Failure::refused(evidence.concat()));
        }
        let has_range = self.params.capacity.is_some() || db_cluster.serverless_v2_scaling_configuration().is_some();
        if class.as_deref() == Some("db.serverless") && !has_range {
            return Err(Failure::refused(format!("{name} has no capacity range for `db.serverless`: add `capacity`")));
        }
        let mut changes = Vec::from_iter(self.desired_capacity(&db_cluster).map(Change::Capacity));
        evidence.extend(
            self.desired_capacity(&db_cluster)
                .map(|[min_units, max_units]| format!("it is to have {min_units} to {max_units} capacity units")),
        );
        let mut is_busy = !is_serving(cluster_status(&db_cluster));
        for id in instances {
            let Some(member) = find_instance(&self.clients, region, id, deadline).await? else {
                evidence.push(format!("{id} does not exist"));
                changes.push(Change::Create(id.clone()));
                continue;
            };
            if !parent_cluster(&member).is_some_and(|parent| parent.eq_ignore_ascii_case(name)) {
                return Err(Failure::refused(format!(
                    "{id} exists and is not a member of {name}: name another instance"
                )));
            }
            if is_unrecoverable(instance_status(&member)) {
                return Err(Failure::refused(format!("{id} is {}", instance_status(&member))));
            }
            evidence.push(format!(
                "{id} is {} as {}",
                instance_status(&member),
                member.db_instance_class().unwrap_or("unknown")
            ));
            let is_modifying = !is_serving(instance_status(&member));
            let pending = member.pending_modified_values().and_then(|pending| pending.db_instance_class());
            // A class that is pending on an idle instance waits for the maintenance window.
            if member.db_instance_class != *class && !(is_modifying && pending == class.as_deref()) {
                changes.push(Change::Resize(id.clone()));
            }
            is_busy |= is_modifying;
        }
        Ok(Difference { engine: db_cluster.engine, changes, is_busy, evidence: evidence.join("; ") })
    }

    async fn send(
        &self,
        context: &ActionContext,
        change: &Change,
        engine: Option<String>,
        deadline: Instant,
    ) -> ActionResult<()> {
        let RdsScaleCluster { region, cluster, class, .. } = self.params.clone();
        let client = paced_client(&self.clients, &region, deadline).await?;
        match change {
            Change::Capacity([min_units, max_units]) => {
                let range = ServerlessV2ScalingConfiguration::builder()
                    .min_capacity(*min_units)
                    .max_capacity(*max_units)
                    .build();
                let request = client
                    .modify_db_cluster()
                    .db_cluster_identifier(cluster)
                    .serverless_v2_scaling_configuration(range)
                    .apply_immediately(true);
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds ModifyDBCluster", deadline, request.send()).await?;
            }
            Change::Create(id) => {
                let request = client
                    .create_db_instance()
                    .db_instance_identifier(id)
                    .db_cluster_identifier(cluster)
                    .set_engine(engine)
                    .set_db_instance_class(class)
                    .publicly_accessible(false);
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds CreateDBInstance", deadline, request.send()).await?;
            }
            Change::Resize(id) => {
                let request = client
                    .modify_db_instance()
                    .db_instance_identifier(id)
                    .set_db_instance_class(class)
                    .apply_immediately(true);
                let permit = context.acquire_permit()?;
                aws::write(permit, "rds ModifyDBInstance", deadline, request.send()).await?;
            }
        }
        Ok(())
    }
}

impl TryAction for ScaleCluster {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let Difference { changes, is_busy, evidence, .. } =
            self.diff(context, call_deadline(context, PHASE_TIMEOUT)).await?;
        Ok(match (changes.is_empty(), is_busy) {
            (true, false) => Observed::Done { evidence },
            (true, true) => Observed::InProgress { evidence },
            (false, _) => Observed::NotDone { evidence, before: Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let Difference { engine, changes, .. } = self.diff(context, deadline).await?;
        for (sent, change) in changes.iter().enumerate() {
            match self.send(context, change, engine.clone(), deadline).await {
                Ok(()) => {}
                Err(error) if sent == 0 => return Err(error),
                // A refusal would imply that nothing changed. The next observation finds the remaining changes.
                Err(error) => {
                    let reason = format!("{sent} of {} changes were made: {error}", changes.len());
                    return Ok(Applied::Unknown { reason });
                }
            }
        }
        Ok(Applied::Accepted { evidence: format!("RDS accepted {} changes of {}", changes.len(), self.params.cluster) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.diff(context, call_deadline(context, PHASE_TIMEOUT)).await {
            Ok(Difference { changes, is_busy: false, evidence, .. }) if changes.is_empty() => Verified::yes(evidence),
            Ok(Difference { is_busy: false, evidence, .. }) => context.not_under_way(evidence, LATE_START),
            Ok(Difference { evidence, .. }) => Verified::NotYet { evidence },
            Err(failure) if failure.kind == FailureKind::Refused => Verified::Failed { reason: failure.reason },
            Err(failure) => return Err(failure.into()),
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(2)
    }
}
