//! Deletes an instance that a step has restored for its run alone.

use std::time::Instant;

use aws_sdk_rds::types::DbInstance;

use crate::aws;
use crate::aws::rds::api::paced_client;
use crate::aws::rds::status::instance_status;
use crate::aws::rds::tags::is_created_by_step;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};
use model::Applied;

pub(super) fn is_deleting(instance: &DbInstance) -> bool {
    instance_status(instance) == "deleting"
}

/// Deletes the instance with its backups, if its tags show that the step of `context` has created it.
pub(super) async fn discard(
    clients: &Clients,
    context: &ActionContext,
    (region, instance): (&str, &DbInstance),
    deadline: Instant,
) -> ActionResult<Applied> {
    let name = instance.db_instance_identifier().unwrap_or_default();
    if !is_created_by_step(instance, context) {
        return Ok(Applied::Accepted { evidence: format!("{name} was not made by this run, and stays") });
    }
    let deleting = Applied::Accepted { evidence: format!("RDS is deleting {name}") };
    if is_deleting(instance) {
        return Ok(deleting);
    }
    let left = format!("the RDS instance {name} in {region} is left, and AWS bills it");
    if instance.deletion_protection() == Some(true) {
        return Err(ActionError::refused(format!("{left}: it has deletion protection")));
    }
    let request = paced_client(clients, region, deadline).await?.delete_db_instance().db_instance_identifier(name);
    let request = request.skip_final_snapshot(true).delete_automated_backups(true);
    let permit = context.acquire_permit()?;
    match aws::write(permit, "rds DeleteDBInstance", deadline, request.send()).await {
        Ok(_) => Ok(deleting),
        Err(WriteFailure(failure)) => {
            let is_denied = failure.kind == FailureKind::Denied;
            let remedy = if is_denied { "delete it, and attach the policy of `failoverd iam`: " } else { "" };
            Err(WriteFailure(Failure::new(failure.kind, format!("{left}: {remedy}{failure}"))).into())
        }
    }
}
