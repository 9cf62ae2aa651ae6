//! `ecs.update_service`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_ecs::types::{DeploymentControllerType, SchedulingStrategy, Service, Tag};
use jiff::Timestamp;
use serde_json::Value;

use super::EcsUpdateService;
use super::deployment::{Rollout, StartedDeployment, placement_failure, primary_deployment, rollout_status};
use super::listing::find_service;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::aws::serving::{healthy_targets, required_count, verify_targets};
use crate::sdk::action::autoscaler::{EPOCH_TAG, TAG_TIMEOUT, warn_if_untagged};
use crate::sdk::action::phases::{call_deadline, is_enough};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::one_line;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Sets the task count of an ECS service, or redeploys it.
/// <https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_UpdateService.html>
#[derive(Clone)]
pub(super) struct UpdateService {
    pub params: EcsUpdateService,
    pub desired: Option<i32>,
    pub clients: Arc<Clients>,
}

impl UpdateService {
    /// True if this task count satisfies the step.
    fn is_met(&self, count: i32) -> bool {
        self.desired.is_none_or(|desired| is_enough(count, desired, self.params.exact))
    }

    pub(super) async fn fetch_service(&self, deadline: Instant) -> Result<Service, Failure> {
        let EcsUpdateService { region, cluster, service, .. } = &self.params;
        let ecs_service = find_service(&self.clients, region, cluster, service, deadline).await?;
        match ecs_service.status() {
            Some("ACTIVE") => Ok(ecs_service),
            other => Err(Failure::refused(format!("the ECS service {service} is {}", other.unwrap_or("unknown")))),
        }
    }

    /// Returns the epoch that the service stores, and fails if it is higher than this run's. Returns `None` if its tags
    /// may not be read, or if it has an ARN of the old format and so no tags.
    async fn check_epoch(&self, context: &ActionContext, arn: &str, deadline: Instant) -> ActionResult<Option<u64>> {
        let client = self.clients.paced("ecs", &self.params.region, deadline).await?;
        let request = client.api(aws_sdk_ecs::Client::new).list_tags_for_resource().resource_arn(arn);
        let response = match aws::read("ecs ListTagsForResource", deadline, request.send()).await {
            Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => return Ok(None),
            response => response?,
        };
        let tag = response.tags().iter().find(|tag| tag.key() == Some(EPOCH_TAG));
        let epoch = tag.and_then(|tag| tag.value()?.parse().ok()).unwrap_or_default();
        context.check_epoch(&self.params.service, epoch)?;
        Ok(Some(epoch))
    }

    /// Checks the epoch of the service, and then stores this run's.
    pub(super) async fn claim(&self, context: &ActionContext, arn: &str, deadline: Instant) -> ActionResult<()> {
        if self.check_epoch(context, arn, deadline).await?.is_some_and(|epoch| epoch != context.epoch.0) {
            let client = self.clients.paced("ecs", &self.params.region, deadline).await?;
            let tag = Tag::builder().key(EPOCH_TAG).value(context.epoch.to_string()).build();
            let request = client.api(aws_sdk_ecs::Client::new).tag_resource().resource_arn(arn).tags(tag);
            let permit = context.acquire_permit()?;
            let deadline = deadline.min(Instant::now() + TAG_TIMEOUT);
            let tagged = aws::write(permit, "ecs TagResource", deadline, request.send()).await;
            warn_if_untagged(&self.params.service, tagged);
        }
        Ok(())
    }

    /// Returns the reason why ECS would refuse the change or the step could never finish.
    fn find_blocker(&self, ecs_service: &Service) -> Option<String> {
        let controller = ecs_service.deployment_controller().map(|controller| controller.r#type());
        let reason = if self.desired.is_some() && ecs_service.scheduling_strategy() == Some(&SchedulingStrategy::Daemon)
        {
            "is a daemon service, whose number of tasks cannot be set: leave `desired_count` out"
        } else if self.params.force_new_deployment
            && controller.is_some_and(|kind| *kind != DeploymentControllerType::Ecs)
        {
            "is not deployed by ECS itself: start the deployment in its deployment controller"
        } else if self.params.healthy_targets && target_groups(ecs_service).is_empty() {
            "has no target group: attach one, or leave `healthy_targets` out"
        } else {
            return None;
        };
        Some(format!("the ECS service {} {reason}", self.params.service))
    }

    fn deployment_key(&self) -> String {
        format!("ecs {} {} {}", self.params.region, self.params.cluster, self.params.service)
    }

    /// Returns the deployment that this step started, unless the process has restarted since.
    fn started_deployment(&self, context: &ActionContext) -> Option<StartedDeployment> {
        let started: StartedDeployment =
            serde_json::from_str(&self.clients.last_change(&self.deployment_key())?).ok()?;
        (started.owner == owner(context)).then_some(started)
    }

    /// Returns the number of serving tasks: the running count, capped by the healthy targets of each target group.
    async fn serving_tasks(&self, ecs_service: &Service, deadline: Instant) -> Result<i32, Failure> {
        let mut serving = ecs_service.running_count();
        let groups = if self.params.healthy_targets { target_groups(ecs_service) } else { Default::default() };
        for group in groups {
            let healthy = healthy_targets(&self.clients, &self.params.region, group, deadline).await?.len();
            serving = serving.min(i32::try_from(healthy).unwrap_or(i32::MAX));
        }
        Ok(serving)
    }

    async fn update(
        &self,
        context: &ActionContext,
        desired: Option<i32>,
        force: bool,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let EcsUpdateService { region, cluster, service, .. } = &self.params;
        let client = self.clients.paced("ecs", region, deadline).await?;
        let request = client
            .api(aws_sdk_ecs::Client::new)
            .update_service()
            .cluster(cluster)
            .service(service)
            .set_desired_count(desired)
            .set_force_new_deployment(force.then_some(true));
        let permit = context.acquire_permit()?;
        let response = aws::write(permit, "ecs UpdateService", deadline, request.send()).await?;
        if force
            && let Some(deployment) = response.service().and_then(primary_deployment)
            && let Some(id) = deployment.id.clone()
        {
            let started = StartedDeployment { owner: owner(context), id, at: Timestamp::now() };
            self.clients.remember_change(&self.deployment_key(), &serde_json::json!(started).to_string());
        }
        Ok(Applied::Accepted { evidence: format!("ECS accepted the change of {service}") })
    }
}

fn owner(context: &ActionContext) -> String {
    format!("{} {}", context.run.as_ref().map_or("-", |run| run.as_str()), context.step)
}

fn target_groups(ecs_service: &Service) -> Vec<&str> {
    ecs_service.load_balancers().iter().filter_map(|balancer| balancer.target_group_arn()).collect()
}

/// Formats the desired and running task counts for operators.
fn describe_tasks(ecs_service: &Service) -> String {
    format!("{} tasks wanted, {} running", ecs_service.desired_count(), ecs_service.running_count())
}

impl TryAction for UpdateService {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_ecs::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let ecs_service = self.fetch_service(deadline).await?;
        if context.run.is_some() {
            self.check_epoch(context, ecs_service.service_arn().unwrap_or_default(), deadline).await?;
        }
        if let Some(reason) = self.find_blocker(&ecs_service) {
            return Ok(Observed::Impossible { reason });
        }
        let evidence = format!("{}: {}", self.params.service, describe_tasks(&ecs_service));
        let before =
            self.desired.map_or(Value::Null, |_| serde_json::json!({ "desired": ecs_service.desired_count() }));
        Ok(match (self.params.force_new_deployment, self.started_deployment(context)) {
            (true, Some(_)) => Observed::InProgress { evidence },
            (false, _) if self.is_met(ecs_service.desired_count()) => Observed::Done { evidence },
            // After a restart, an earlier deployment may have been rolled back unnoticed, so start another one.
            _ => Observed::NotDone { evidence, before },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let ecs_service = self.fetch_service(deadline).await?;
        self.claim(context, ecs_service.service_arn().unwrap_or_default(), deadline).await?;
        let unmet = if self.is_met(ecs_service.desired_count()) { None } else { self.desired };
        match (unmet, self.params.force_new_deployment) {
            (None, false) => Ok(Applied::Accepted { evidence: describe_tasks(&ecs_service) }),
            (desired, force) => self.update(context, desired, force, deadline).await,
        }
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let ecs_service = self.fetch_service(deadline).await?;
        let deployments = ecs_service.deployments().len();
        let mut evidence =
            format!("{}: {}, {deployments} deployments", self.params.service, describe_tasks(&ecs_service));
        let rollout = rollout_status(&ecs_service, self.started_deployment(context).as_ref(), Timestamp::now());
        if let Rollout::Failed(reason) = &rollout
            && self.params.force_new_deployment
        {
            // A retry of the step starts a new deployment.
            self.clients.forget_change(&self.deployment_key());
            return Ok(Verified::Failed { reason: Failure::refused(format!("{evidence}: {reason}")).reason });
        }
        let serving = self.serving_tasks(&ecs_service, deadline).await?;
        if self.params.healthy_targets {
            evidence = format!("{evidence}, {serving} healthy targets");
        }
        // Do not wait for tasks that a scaling policy adds beyond the configured count.
        let desired = self.desired.unwrap_or(ecs_service.desired_count());
        let has_surplus = ecs_service.running_count() > desired
            && !is_enough(ecs_service.running_count(), desired, self.params.exact);
        let needed = required_count(desired, self.params.done_at_percent);
        let is_serving = serving >= needed && !has_surplus;
        // The tasks of every deployment serve, so somebody else's rollout is not waited for.
        let is_deployed = !self.params.force_new_deployment || (deployments <= 1 && rollout == Rollout::Completed);
        if !self.is_met(ecs_service.desired_count()) && !self.params.force_new_deployment {
            return Ok(context.not_under_way(evidence, STALE_READ));
        }
        if self.is_met(ecs_service.desired_count()) && is_serving && is_deployed {
            if self.params.healthy_targets || self.params.exact {
                return Ok(Verified::yes(evidence));
            }
            let groups = target_groups(&ecs_service);
            return Ok(verify_targets(&self.clients, &self.params.region, groups, needed, evidence, deadline).await);
        }
        Ok(match placement_failure(&ecs_service, Timestamp::now()) {
            Some(reason) => context.stalled(&one_line(reason), &evidence),
            None => Verified::NotYet { evidence },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let Some(desired) = before.get("desired").and_then(Value::as_i64).and_then(|n| i32::try_from(n).ok()) else {
            return Err(Failure::refused("the previous desired count is unknown").into());
        };
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let ecs_service = self.fetch_service(deadline).await?;
        self.claim(context, ecs_service.service_arn().unwrap_or_default(), deadline).await?;
        let current = ecs_service.desired_count();
        if current == desired {
            return Ok(Applied::Accepted { evidence: format!("{desired} tasks, as before") });
        }
        if Some(current) != self.desired {
            let reason = format!("somebody else has set it to {current} tasks; it is left alone");
            return Err(Failure::refused(reason).into());
        }
        self.update(context, Some(desired), false, deadline).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
