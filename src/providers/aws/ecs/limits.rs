//! The Application Auto Scaling limits of a service, and the service's size in another region.
//! <https://docs.aws.amazon.com/autoscaling/application/APIReference/API_RegisterScalableTarget.html>

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_ecs::Client;
use aws_sdk_ecs::types::Tag;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::EcsUpdateService;
use super::update_service::UpdateService;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::{Request, SignedRequest};
use crate::aws::sizes::{self, Sizer};
use crate::sdk::action::autoscaler::release::{ReleaseMinimum, ScaleToMinimum};
use crate::sdk::action::autoscaler::{Autoscaler, AutoscalerState, Bounds, LIMITS_TAG, WithAutoscalerLimits};
use crate::sdk::action::capacity_mirror::Scaling;
use crate::sdk::action::count::{Count, Like};
use crate::sdk::clients::reader::CALL_TIMEOUT;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::readiness::workload::{Sides, WorkloadCheck, WorkloadRole};
use crate::sdk::traits::{ActionContext, AnyAction, Denied};

impl Scaling for EcsUpdateService {
    fn action(&self, count: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let action = UpdateService { params: self.clone(), desired: Some(count), clients: Arc::clone(clients) };
        if self.keep_limits {
            return Ok(Box::new(action));
        }
        Ok(Box::new(WithAutoscalerLimits {
            autoscaler: ScalableTarget(action.clone()),
            action: Box::new(action),
            count,
            exact: self.exact,
        }))
    }

    fn autoscaled(&self, at_least: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let autoscaler =
            ScalableTarget(UpdateService { params: self.clone(), desired: None, clients: Arc::clone(clients) });
        if !self.exact {
            return Ok(Box::new(ReleaseMinimum { autoscaler, at_least }));
        }
        let (params, clients) = (self.clone(), Arc::clone(clients));
        Ok(Box::new(ScaleToMinimum { autoscaler, at_least, scale_to: move |count| params.action(count, &clients) }))
    }

    fn source(&self, like: &Like) -> String {
        let Self { region, cluster, service, .. } = self.source_service(like);
        format!("ECS service {service} of {cluster} in {region}")
    }

    fn as_source(&self) -> Option<Like> {
        Some(Like { like: self.region.clone(), ..Like::default() })
    }

    fn wanted_there<'a>(
        &'a self,
        like: &'a Like,
        clients: &'a Arc<Clients>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<i32, Failure>> {
        let source = UpdateService { params: self.source_service(like), desired: None, clients: Arc::clone(clients) };
        Box::pin(async move { Ok(source.fetch_service(deadline).await?.desired_count()) })
    }
}

impl sizes::Workload for EcsUpdateService {
    fn name(&self) -> &str {
        self.names().1
    }

    fn count(&self) -> Option<&Count> {
        self.desired_count.as_ref()
    }

    async fn fetch_sizer(&self, clients: &Arc<Clients>, deadline: Instant) -> Result<Sizer, Failure> {
        let target =
            ScalableTarget(UpdateService { params: self.clone(), desired: None, clients: Arc::clone(clients) });
        Ok(target
            .find(deadline)
            .await?
            .map_or(Sizer::Person { max: i32::MAX }, |state| Sizer::Autoscaler { max: state.bounds.max }))
    }

    fn command(&self, size: i32, sizer: Sizer) -> String {
        let (region, (cluster, service)) = (&self.region, self.names());
        match sizer {
            Sizer::Person { .. } => format!(
                "aws ecs update-service --region {region} --cluster {cluster} --service {service} --desired-count {size}"
            ),
            Sizer::Autoscaler { .. } => format!(
                "aws application-autoscaling register-scalable-target --region {region} --service-namespace ecs \
                 --scalable-dimension ecs:service:DesiredCount --resource-id service/{cluster}/{service} \
                 --min-capacity {size} --max-capacity {size}"
            ),
        }
    }
}

/// See [`sizes::check`].
pub(crate) async fn check_sizes(
    sides: Sides<&EcsUpdateService>,
    role: WorkloadRole,
    clients: &Arc<Clients>,
    deadline: Instant,
) -> WorkloadCheck {
    sizes::check(sides, role, clients, deadline).await
}

struct ScalableTarget(UpdateService);

impl ScalableTarget {
    fn id(&self) -> String {
        let (cluster, service) = self.0.params.names();
        format!("service/{cluster}/{service}")
    }

    async fn ecs_client(&self, deadline: Instant) -> Result<Client, Failure> {
        Ok(self.0.clients.paced("ecs", &self.0.params.region, deadline).await?.api(Client::new))
    }

    /// Signs the request that sets the limits.
    async fn sign_registration(&self, to: Bounds, deadline: Instant) -> Result<SignedRequest, Failure> {
        let input = for_task_count(json!({ "ResourceId": self.id(), "MinCapacity": to.min, "MaxCapacity": to.max }));
        let region = self.0.clients.paced("application-autoscaling", &self.0.params.region, deadline).await?;
        let request =
            Request::json("application-autoscaling", "1.1", "AnyScaleFrontendService.RegisterScalableTarget", &input);
        request.sign(&self.0.clients, &region, deadline).await
    }
}

/// Adds the parameters that select the task count of an ECS service.
fn for_task_count(mut input: Value) -> Value {
    input["ServiceNamespace"] = json!("ecs");
    input["ScalableDimension"] = json!("ecs:service:DesiredCount");
    input
}

/// Maps a refusal to `None`: a service with an old-format ARN has no tags, and so no saved limits.
fn ignore_untaggable<T>(response: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match response {
        Err(failure) if failure.kind == FailureKind::Refused => Ok(None),
        response => response.map(Some),
    }
}

impl Autoscaler for ScalableTarget {
    const READ_TIMEOUT: Duration = CALL_TIMEOUT;
    const WRITE_TIMEOUT: Duration = PHASE_TIMEOUT;
    /// The ARN of the service.
    type Handle = String;

    async fn find(&self, deadline: Instant) -> Result<Option<AutoscalerState<String>>, Failure> {
        let request = ReadRequest::describe_scalable_targets(&for_task_count(json!({ "ResourceIds": [self.id()] })));
        let response = request.fetch(&self.0.clients, &self.0.params.region, deadline).await?.value;
        let number = |key: &str| i32::try_from(response["ScalableTargets"][0][key].as_i64()?).ok();
        let (Some(min), Some(max)) = (number("MinCapacity"), number("MaxCapacity")) else { return Ok(None) };
        let arn = self.0.fetch_service(deadline).await?.service_arn.unwrap_or_default();
        let request = self.ecs_client(deadline).await?.list_tags_for_resource().resource_arn(&arn);
        let tags = ignore_untaggable(aws::read("ecs ListTagsForResource", deadline, request.send()).await)?;
        let note =
            tags.and_then(|response| response.tags?.into_iter().find(|tag| tag.key() == Some(LIMITS_TAG))?.value);
        Ok(Some(AutoscalerState {
            name: format!("scalable target {}", self.id()),
            bounds: Bounds { min, max },
            scales_in: true,
            note,
            handle: arn,
        }))
    }

    async fn set(
        &self,
        context: &ActionContext,
        arn: &String,
        to: Bounds,
        note: &str,
        deadline: Instant,
    ) -> Result<Result<(), Failure>, Denied> {
        if let Err(error) = self.0.claim(context, arn, deadline).await {
            return error.into_failure().map(Err);
        }
        let (ecs, signed) = match tokio::try_join!(self.ecs_client(deadline), self.sign_registration(to, deadline)) {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(Err(failure)),
        };
        let request = ecs.tag_resource().resource_arn(arn).tags(Tag::builder().key(LIMITS_TAG).value(note).build());
        let permit = context.acquire_permit()?;
        let tagged = aws::write(permit, "ecs TagResource", deadline, request.send()).await;
        if let Err(failure) = ignore_untaggable(tagged.map_err(WriteFailure::preparatory)) {
            return Ok(Err(failure));
        }
        let permit = context.acquire_permit()?;
        Ok(signed.send(permit, deadline).await.map(drop).map_err(|WriteFailure(failure)| failure))
    }
}
