//! The Application Auto Scaling limits of a service, and the service's size in another region.
//! <https://docs.aws.amazon.com/autoscaling/application/APIReference/API_RegisterScalableTarget.html>

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_ecs::Client;
use aws_sdk_ecs::types::Tag;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::EcsUpdateService;
use super::update_service::UpdateService;
use crate::aws::client as aws;
use crate::aws::client::signed::{Request, SignedRequest};
use crate::sdk::action::autoscaler::{Autoscaler, AutoscalerState, Bounds, LIMITS_TAG, WithAutoscalerLimits};
use crate::sdk::action::capacity_mirror::Scaling;
use crate::sdk::action::count::Like;
use crate::sdk::clients::{Clients, Failure, FailureKind};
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

    fn source(&self, like: &Like) -> String {
        let Self { region, cluster, service, .. } = self.source_service(like);
        format!("ECS service {service} of {cluster} in {region}")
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

struct ScalableTarget(UpdateService);

impl ScalableTarget {
    fn id(&self) -> String {
        let (cluster, service) = self.0.params.names();
        format!("service/{cluster}/{service}")
    }

    async fn ecs_client(&self, deadline: Instant) -> Result<Client, Failure> {
        Ok(self.0.clients.paced_aws(&self.0.params.region, deadline).await?.api(Client::new))
    }

    async fn signed_request(
        &self,
        operation: &str,
        mut input: Value,
        deadline: Instant,
    ) -> Result<SignedRequest, Failure> {
        input["ServiceNamespace"] = json!("ecs");
        input["ScalableDimension"] = json!("ecs:service:DesiredCount");
        let region = self.0.clients.paced_aws(&self.0.params.region, deadline).await?;
        let request =
            Request::json("application-autoscaling", "1.1", &format!("AnyScaleFrontendService.{operation}"), &input);
        request.sign(&self.0.clients, &region, deadline).await
    }
}

/// Maps a refusal to `None`: a service with an old-format ARN has no tags, and so no saved limits.
fn ignore_untaggable<T>(response: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match response {
        Err(failure) if failure.kind == FailureKind::Refused => Ok(None),
        response => response.map(Some),
    }
}

impl Autoscaler for ScalableTarget {
    /// The ARN of the service.
    type Handle = String;

    async fn find(&self, deadline: Instant) -> Result<Option<AutoscalerState<String>>, Failure> {
        let request =
            self.signed_request("DescribeScalableTargets", json!({ "ResourceIds": [self.id()] }), deadline).await?;
        let response = request.read(deadline).await?.value;
        let number = |key: &str| i32::try_from(response["ScalableTargets"][0][key].as_i64()?).ok();
        let (Some(min), Some(max)) = (number("MinCapacity"), number("MaxCapacity")) else { return Ok(None) };
        let arn = self.0.fetch_service(deadline).await?.service_arn.unwrap_or_default();
        let request = self.ecs_client(deadline).await?.list_tags_for_resource().resource_arn(&arn);
        let tags = ignore_untaggable(aws::call("ecs ListTagsForResource", deadline, request.send()).await)?;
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
        let input = json!({ "ResourceId": self.id(), "MinCapacity": to.min, "MaxCapacity": to.max });
        let (ecs, signed) = match tokio::try_join!(
            self.ecs_client(deadline),
            self.signed_request("RegisterScalableTarget", input, deadline)
        ) {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(Err(failure)),
        };
        let request = ecs.tag_resource().resource_arn(arn).tags(Tag::builder().key(LIMITS_TAG).value(note).build());
        context.permit()?;
        if let Err(failure) = ignore_untaggable(aws::call("ecs TagResource", deadline, request.send()).await) {
            return Ok(Err(failure));
        }
        context.permit()?;
        Ok(signed.write(deadline).await)
    }
}
