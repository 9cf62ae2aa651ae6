//! The minimum and maximum size of a group, and its size in another region.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_autoscaling::Client;
use futures::future::BoxFuture;

use super::AutoscalingSetDesired;
use super::listing::has_policy;
use super::set_desired::SetDesired;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::sizes::{self, Sizer};
use crate::sdk::action::autoscaler::release::{ReleaseMinimum, ScaleToMinimum};
use crate::sdk::action::autoscaler::{Autoscaler, AutoscalerState, Bounds, LIMITS_TAG, WithAutoscalerLimits};
use crate::sdk::action::capacity_mirror::Scaling;
use crate::sdk::action::count::{Count, Like};
use crate::sdk::clients::reader::CALL_TIMEOUT;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::WriteFailure;
use crate::sdk::readiness::workload::{Sides, WorkloadCheck, WorkloadRole};
use crate::sdk::traits::{ActionContext, AnyAction, Denied};

impl Scaling for AutoscalingSetDesired {
    fn action(&self, count: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let action = SetDesired { params: self.clone(), desired: count, clients: Arc::clone(clients) };
        if self.keep_limits {
            return Ok(Box::new(action));
        }
        Ok(Box::new(WithAutoscalerLimits {
            autoscaler: Group(action.clone()),
            action: Box::new(action),
            count,
            exact: self.exact,
        }))
    }

    fn autoscaled(&self, at_least: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let autoscaler = Group(SetDesired { params: self.clone(), desired: at_least, clients: Arc::clone(clients) });
        if !self.exact {
            return Ok(Box::new(ReleaseMinimum { autoscaler, at_least }));
        }
        let (params, clients) = (self.clone(), Arc::clone(clients));
        Ok(Box::new(ScaleToMinimum { autoscaler, at_least, scale_to: move |count| params.action(count, &clients) }))
    }

    fn source(&self, like: &Like) -> String {
        format!("Auto Scaling group {} in {}", like.name.as_ref().unwrap_or(&self.group), like.like)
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
        let params = Self {
            region: like.like.clone(),
            group: like.name.as_ref().unwrap_or(&self.group).clone(),
            ..self.clone()
        };
        let source = SetDesired { params, desired: 0, clients: Arc::clone(clients) };
        Box::pin(async move { Ok(source.fetch_group(deadline).await?.desired_capacity().unwrap_or_default()) })
    }
}

impl sizes::Workload for AutoscalingSetDesired {
    fn name(&self) -> &str {
        &self.group
    }

    fn count(&self) -> Option<&Count> {
        Some(&self.desired)
    }

    async fn fetch_sizer(&self, clients: &Arc<Clients>, deadline: Instant) -> Result<Sizer, Failure> {
        let group = SetDesired { params: self.clone(), desired: 0, clients: Arc::clone(clients) };
        if group.was_scheduled(deadline).await? {
            // The next scheduled action may raise the maximum too.
            return Ok(Sizer::Autoscaler { max: i32::MAX });
        }
        let max = group.fetch_group(deadline).await?.max_size().unwrap_or(i32::MAX);
        let has_policy = has_policy(clients, &self.region, &self.group, deadline).await?;
        Ok(if has_policy { Sizer::Autoscaler { max } } else { Sizer::Person { max } })
    }

    fn command(&self, size: i32, sizer: Sizer) -> String {
        let Self { region, group, .. } = self;
        let (Sizer::Person { max } | Sizer::Autoscaler { max }) = sizer;
        let limits = match size {
            0 => " --min-size 0 --max-size 0".to_owned(),
            _ if max < size => format!(" --max-size {size}"),
            _ => String::new(),
        };
        format!(
            "aws autoscaling update-auto-scaling-group --region {region} --auto-scaling-group-name {group} \
             --desired-capacity {size}{limits}"
        )
    }
}

/// See [`sizes::check`].
pub(crate) async fn check_sizes(
    sides: Sides<&AutoscalingSetDesired>,
    role: WorkloadRole,
    clients: &Arc<Clients>,
    deadline: Instant,
) -> WorkloadCheck {
    sizes::check(sides, role, clients, deadline).await
}

struct Group(SetDesired);

impl Group {
    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        Ok(self.0.clients.paced("autoscaling", &self.0.params.region, deadline).await?.api(Client::new))
    }
}

impl Autoscaler for Group {
    const READ_TIMEOUT: Duration = CALL_TIMEOUT;
    const WRITE_TIMEOUT: Duration = PHASE_TIMEOUT;
    type Handle = ();

    async fn find(&self, deadline: Instant) -> Result<Option<AutoscalerState<()>>, Failure> {
        let (name, group) = (&self.0.params.group, self.0.fetch_group(deadline).await?);
        let bounds = Bounds { min: group.min_size().unwrap_or(0), max: group.max_size().unwrap_or(i32::MAX) };
        let scales_in = match has_policy(&self.0.clients, &self.0.params.region, name, deadline).await {
            Ok(has_policy) => has_policy,
            // The limits must change whether or not there is a policy.
            Err(_) if !(bounds.min..=bounds.max).contains(&self.0.desired) => false,
            Err(failure) => return Err(failure),
        };
        let note = group.tags().iter().find(|tag| tag.key() == Some(LIMITS_TAG)).and_then(|tag| tag.value.clone());
        Ok(Some(AutoscalerState { name: format!("Auto Scaling group {name}"), bounds, scales_in, note, handle: () }))
    }

    /// <https://docs.aws.amazon.com/autoscaling/ec2/APIReference/API_UpdateAutoScalingGroup.html>
    async fn set(
        &self,
        context: &ActionContext,
        (): &(),
        to: Bounds,
        note: &str,
        deadline: Instant,
    ) -> Result<Result<(), Failure>, Denied> {
        if let Err(error) = self.0.claim(context, deadline).await {
            return error.into_failure().map(Err);
        }
        let client = match self.client(deadline).await {
            Ok(client) => client,
            Err(failure) => return Ok(Err(failure)),
        };
        let name = &self.0.params.group;
        let request = client.create_or_update_tags().tags(self.0.tag(LIMITS_TAG, note));
        let permit = context.acquire_permit()?;
        if let Err(WriteFailure(failure)) =
            aws::write(permit, "autoscaling CreateOrUpdateTags", deadline, request.send()).await
        {
            return Ok(Err(failure));
        }
        let request =
            client.update_auto_scaling_group().auto_scaling_group_name(name).min_size(to.min).max_size(to.max);
        let permit = context.acquire_permit()?;
        Ok(aws::write(permit, "autoscaling UpdateAutoScalingGroup", deadline, request.send())
            .await
            .map(drop)
            .map_err(|WriteFailure(failure)| failure))
    }
}
