//! `ecs.update_service`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_ecs::types::{DeploymentRolloutState, Service};
use serde_json::Value;

use super::EcsUpdateService;
use crate::clients::{Clients, Failure, aws};
use crate::ports::{Action, ActionContext, Denied};
use crate::services::action::phases::{CHANGE, LOOK, is_enough, until};
use kernel::model::{Applied, Observed, Verified};

/// Sets how many tasks an ECS service has, or deploys it anew.
/// <https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_UpdateService.html>
#[derive(Clone)]
pub(super) struct UpdateService {
    pub params: EcsUpdateService,
    pub desired: Option<i32>,
    pub clients: Arc<Clients>,
}

impl UpdateService {
    /// Is it enough?
    fn is_met(&self, count: i32) -> bool {
        self.desired.is_none_or(|desired| is_enough(count, desired, self.params.exact))
    }

    pub(super) async fn look(&self, until: Instant) -> Result<Service, Failure> {
        let EcsUpdateService { region, cluster, service, .. } = &self.params;
        let client = self.clients.aws_turn(region, until).await?;
        let request = client.api(aws_sdk_ecs::Client::new).describe_services().cluster(cluster).services(service);
        let answer = aws::call("ecs DescribeServices", until, request.send()).await?;
        let missing = answer.failures().first().and_then(|failure| failure.reason().map(str::to_owned));
        let Some(found) = answer.services.unwrap_or_default().into_iter().next() else {
            let why = missing.unwrap_or_else(|| "an empty list".to_owned());
            return Err(Failure::refused(format!("there is no ECS service {service} in {cluster}: {why}")));
        };
        match found.status() {
            Some("ACTIVE") => Ok(found),
            other => Err(Failure::refused(format!("the ECS service {service} is {}", other.unwrap_or("unknown")))),
        }
    }

    async fn update(
        &self,
        context: &ActionContext,
        desired: Option<i32>,
        force: bool,
        until: Instant,
    ) -> Result<Applied, Denied> {
        let EcsUpdateService { region, cluster, service, .. } = &self.params;
        let client = match self.clients.aws_turn(region, until).await {
            Ok(client) => client,
            Err(failure) => return Ok(failure.not_sent()),
        };
        let request = client
            .api(aws_sdk_ecs::Client::new)
            .update_service()
            .cluster(cluster)
            .service(service)
            .set_desired_count(desired)
            .set_force_new_deployment(force.then_some(true));
        context.permit()?;
        Ok(match aws::call("ecs UpdateService", until, request.send()).await {
            Ok(_) => Applied::Accepted { evidence: format!("ECS took the change of {service}") },
            Err(failure) => failure.applied(),
        })
    }
}

/// How many tasks a service wants and has, for people.
fn tasks(found: &Service) -> String {
    format!("{} tasks wanted, {} running", found.desired_count(), found.running_count())
}

impl Action for UpdateService {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + LOOK).await {
            region.api(aws_sdk_ecs::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let found = match self.look(until(context, LOOK)).await {
            Ok(found) => found,
            Err(failure) => return failure.observed(),
        };
        if self.params.force_new_deployment {
            return Observed::Unobservable;
        }
        let evidence = format!("{}: {}", self.params.service, tasks(&found));
        if self.is_met(found.desired_count()) {
            Observed::Done { evidence }
        } else {
            Observed::NotDone { evidence, before: serde_json::json!({ "desired": found.desired_count() }) }
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let until = until(context, CHANGE);
        let found = match self.look(until).await {
            Ok(found) => found,
            Err(failure) => return Ok(failure.not_sent()),
        };
        match (self.desired.filter(|_| !self.is_met(found.desired_count())), self.params.force_new_deployment) {
            (None, false) => Ok(Applied::Accepted { evidence: tasks(&found) }),
            (desired, force) => self.update(context, desired, force, until).await,
        }
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let found = match self.look(until(context, LOOK)).await {
            Ok(found) => found,
            Err(failure) => return failure.verified(),
        };
        let deployments = found.deployments();
        let evidence = format!("{}: {}, {} deployments", self.params.service, tasks(&found), deployments.len());
        let newest = deployments.iter().find(|deployment| deployment.status() == Some("PRIMARY"));
        let rollout = newest.and_then(|deployment| deployment.rollout_state());
        if rollout == Some(&DeploymentRolloutState::Failed) {
            let why = newest.and_then(|deployment| deployment.rollout_state_reason()).unwrap_or("ECS does not say why");
            return Verified::Failed { reason: Failure::refused(format!("{evidence}: it failed: {why}")).reason };
        }
        // Services of another deployment controller have no rollout state.
        let rolled_out = rollout.is_none_or(|state| *state == DeploymentRolloutState::Completed);
        let counted = self.is_met(found.desired_count());
        // What a scaling policy wants beyond our number is not waited for.
        let running =
            is_enough(found.running_count(), self.desired.unwrap_or(found.desired_count()), self.params.exact);
        if counted && running && deployments.len() <= 1 && (rolled_out || !self.params.force_new_deployment) {
            Verified::yes(evidence)
        } else {
            Verified::NotYet { evidence }
        }
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let Some(desired) = before.get("desired").and_then(Value::as_i64).and_then(|n| i32::try_from(n).ok()) else {
            return Ok(Failure::refused("it is not known how many tasks were wanted before").not_sent());
        };
        let until = until(context, CHANGE);
        let now = match self.look(until).await {
            Ok(found) => found.desired_count(),
            Err(failure) => return Ok(failure.not_sent()),
        };
        if now == desired {
            return Ok(Applied::Accepted { evidence: format!("{desired} tasks, as before") });
        }
        if Some(now) != self.desired {
            let reason = format!("somebody else has set it to {now} tasks; it is left alone");
            return Ok(Failure::refused(reason).not_sent());
        }
        self.update(context, Some(desired), false, until).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
