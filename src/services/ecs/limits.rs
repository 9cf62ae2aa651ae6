//! The limits that Application Auto Scaling keeps a service in, and its size in another region.
//! <https://docs.aws.amazon.com/autoscaling/application/APIReference/API_RegisterScalableTarget.html>

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_ecs::Client;
use aws_sdk_ecs::types::Tag;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::EcsUpdateService;
use super::update_service::UpdateService;
use crate::clients::aws_signed::{Request, Signed};
use crate::clients::{Clients, Failure, FailureKind, aws};
use crate::ports::{ActionContext, AnyAction, Denied};
use crate::services::action::autoscaler::{Autoscaler, Bounds, Found, TAG, WithLimits};
use crate::services::action::count::Like;
use crate::services::action::like::Scaling;

impl Scaling for EcsUpdateService {
    fn action(&self, count: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let action = UpdateService { params: self.clone(), desired: Some(count), clients: Arc::clone(clients) };
        if self.keep_limits {
            return Ok(Box::new(action));
        }
        Ok(Box::new(WithLimits {
            autoscaler: Target(action.clone()),
            action: Box::new(action),
            count,
            exact: self.exact,
        }))
    }

    fn source(&self, like: &Like) -> String {
        let Self { region, cluster, service, .. } = self.there(like);
        format!("ECS service {service} of {cluster} in {region}")
    }

    fn wanted_there<'a>(
        &'a self,
        like: &'a Like,
        clients: &'a Arc<Clients>,
        until: Instant,
    ) -> BoxFuture<'a, Result<i32, Failure>> {
        let there = UpdateService { params: self.there(like), desired: None, clients: Arc::clone(clients) };
        Box::pin(async move { Ok(there.look(until).await?.desired_count()) })
    }
}

struct Target(UpdateService);

impl Target {
    fn id(&self) -> String {
        let (cluster, service) = self.0.params.names();
        format!("service/{cluster}/{service}")
    }

    async fn ecs(&self, until: Instant) -> Result<Client, Failure> {
        Ok(self.0.clients.aws_turn(&self.0.params.region, until).await?.api(Client::new))
    }

    async fn request(&self, operation: &str, mut input: Value, until: Instant) -> Result<Signed, Failure> {
        input["ServiceNamespace"] = json!("ecs");
        input["ScalableDimension"] = json!("ecs:service:DesiredCount");
        let region = self.0.clients.aws_turn(&self.0.params.region, until).await?;
        let request =
            Request::json("application-autoscaling", "1.1", &format!("AnyScaleFrontendService.{operation}"), &input);
        request.sign(&self.0.clients, &region, until).await
    }
}

/// A service with an ARN of the older form has no tags, and so no note.
fn if_tagged<T>(answer: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match answer {
        Err(failure) if failure.kind == FailureKind::Refused => Ok(None),
        answer => answer.map(Some),
    }
}

impl Autoscaler for Target {
    /// The ARN of the service.
    type Handle = String;

    async fn find(&self, until: Instant) -> Result<Option<Found<String>>, Failure> {
        let request = self.request("DescribeScalableTargets", json!({ "ResourceIds": [self.id()] }), until).await?;
        let answer = request.read(until).await?.value;
        let number = |key: &str| i32::try_from(answer["ScalableTargets"][0][key].as_i64()?).ok();
        let (Some(min), Some(max)) = (number("MinCapacity"), number("MaxCapacity")) else { return Ok(None) };
        let arn = self.0.look(until).await?.service_arn.unwrap_or_default();
        let request = self.ecs(until).await?.list_tags_for_resource().resource_arn(&arn);
        let tags = if_tagged(aws::call("ecs ListTagsForResource", until, request.send()).await)?;
        let note = tags.and_then(|answer| answer.tags?.into_iter().find(|tag| tag.key() == Some(TAG))?.value);
        Ok(Some(Found {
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
        until: Instant,
    ) -> Result<Result<(), Failure>, Denied> {
        let input = json!({ "ResourceId": self.id(), "MinCapacity": to.min, "MaxCapacity": to.max });
        let (ecs, signed) =
            match tokio::try_join!(self.ecs(until), self.request("RegisterScalableTarget", input, until)) {
                Ok(both) => both,
                Err(failure) => return Ok(Err(failure)),
            };
        let request = ecs.tag_resource().resource_arn(arn).tags(Tag::builder().key(TAG).value(note).build());
        context.permit()?;
        if let Err(failure) = if_tagged(aws::call("ecs TagResource", until, request.send()).await) {
            return Ok(Err(failure));
        }
        context.permit()?;
        Ok(signed.write(until).await)
    }
}
