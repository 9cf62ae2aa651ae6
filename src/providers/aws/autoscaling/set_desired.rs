//! `autoscaling.set_desired`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_autoscaling::types::{
    Activity, AutoScalingGroup, Instance, LifecycleState, ScalingActivityStatusCode, Tag,
};
use serde_json::Value;

use super::AutoscalingSetDesired;
use super::listing::find_group;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::aws::serving::{healthy_targets, required_count, verify_targets};
use crate::sdk::action::autoscaler::{EPOCH_TAG, TAG_TIMEOUT, warn_if_untagged};
use crate::sdk::action::phases::{call_deadline, is_enough};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::{FailureKind, WriteFailure, one_line};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// A failed launch that is older says nothing about the present.
const MAX_FAILURE_AGE_SECS: i64 = 600;

/// Sets the desired capacity of an Auto Scaling group.
/// <https://docs.aws.amazon.com/autoscaling/ec2/APIReference/API_SetDesiredCapacity.html>
#[derive(Clone)]
pub(super) struct SetDesired {
    pub params: AutoscalingSetDesired,
    pub desired: i32,
    pub clients: Arc<Clients>,
}

impl SetDesired {
    /// True if this desired capacity satisfies the step.
    fn is_met(&self, capacity: i32) -> bool {
        is_enough(capacity, self.desired, self.params.exact)
    }

    pub(super) async fn fetch_group(&self, deadline: Instant) -> Result<AutoScalingGroup, Failure> {
        let AutoscalingSetDesired { region, group, .. } = &self.params;
        let asg = find_group(&self.clients, region, group, deadline).await?;
        let asg = asg.ok_or_else(|| Failure::refused(format!("there is no Auto Scaling group {group} in {region}")))?;
        match asg.status() {
            Some(status) => Err(Failure::refused(format!("{group}: {status}"))),
            None => Ok(asg),
        }
    }

    /// Fetches the group, and fails if a higher epoch than this run's has scaled it.
    async fn fetch_unless_fenced(&self, context: &ActionContext, deadline: Instant) -> ActionResult<AutoScalingGroup> {
        let asg = self.fetch_group(deadline).await?;
        context.check_epoch(&self.params.group, tagged_epoch(&asg))?;
        Ok(asg)
    }

    /// Like `fetch_unless_fenced`, and then stores this run's epoch on the group.
    pub(super) async fn claim(&self, context: &ActionContext, deadline: Instant) -> ActionResult<AutoScalingGroup> {
        let asg = self.fetch_unless_fenced(context, deadline).await?;
        if tagged_epoch(&asg) != context.epoch.0 {
            let client = self.clients.paced("autoscaling", &self.params.region, deadline).await?;
            let tag = self.tag(EPOCH_TAG, &context.epoch.to_string());
            let request = client.api(aws_sdk_autoscaling::Client::new).create_or_update_tags().tags(tag);
            let permit = context.acquire_permit()?;
            let deadline = deadline.min(Instant::now() + TAG_TIMEOUT);
            let tagged = aws::write(permit, "autoscaling CreateOrUpdateTags", deadline, request.send()).await;
            warn_if_untagged(&self.params.group, tagged);
        }
        Ok(asg)
    }

    /// Builds a tag of the group that its instances do not get.
    pub(super) fn tag(&self, key: &str, value: &str) -> Tag {
        let tag = Tag::builder().resource_type("auto-scaling-group").resource_id(&self.params.group);
        tag.key(key).value(value).propagate_at_launch(false).build()
    }

    /// Returns the reason why the group cannot reach the desired size even though AWS would accept the value.
    /// <https://docs.aws.amazon.com/autoscaling/ec2/userguide/as-suspend-resume-processes.html>
    fn find_blocker(&self, asg: &AutoScalingGroup) -> Option<String> {
        let group = &self.params.group;
        if self.params.healthy_targets && target_groups(asg).is_empty() {
            return Some(format!("{group} has no target group: attach one, or leave `healthy_targets` out"));
        }
        let is_leaving = |instance: &&Instance| {
            instance.lifecycle_state().is_some_and(|state| state.as_str().starts_with("Terminat"))
        };
        let weights: Vec<i32> = asg.instances().iter().filter(|instance| !is_leaving(instance)).map(weight).collect();
        let has_load_balancer = !target_groups(asg).is_empty() || !asg.load_balancer_names().is_empty();
        let required_processes: &[&str] = match total(&weights) < self.desired {
            _ if self.is_reached(&weights) => &[],
            true if has_load_balancer => &["Launch", "AddToLoadBalancer"],
            true => &["Launch"],
            false => &["Terminate"],
        };
        let mut suspended = asg.suspended_processes().iter().filter_map(|process| process.process_name());
        let process = suspended.find(|process| required_processes.contains(process))?;
        Some(format!("{group} has suspended its process {process}: resume it with `aws autoscaling resume-processes`"))
    }

    /// True if instances with these weights provide the capacity that the step waits for.
    fn is_reached(&self, weights: &[i32]) -> bool {
        let total = total(weights);
        // The last instance's weight may exceed the remaining shortfall.
        let excess = total.saturating_sub(self.desired);
        self.is_met(total)
            || weights.iter().any(|weight| (0..*weight).contains(&excess))
            || (required_count(self.desired, self.params.done_at_percent)..self.desired).contains(&total)
    }

    /// Returns the weights of the instances that are serving.
    async fn serving_weights(&self, asg: &AutoScalingGroup, deadline: Instant) -> Result<Vec<i32>, Failure> {
        let mut instances: Vec<&Instance> = asg.instances().iter().filter(|instance| is_in_service(instance)).collect();
        let groups = if self.params.healthy_targets { target_groups(asg) } else { Default::default() };
        for group in groups {
            let healthy = healthy_targets(&self.clients, &self.params.region, group, deadline).await?;
            instances.retain(|instance| instance.instance_id.as_ref().is_some_and(|id| healthy.contains(id)));
        }
        Ok(instances.into_iter().map(weight).collect())
    }

    /// <https://docs.aws.amazon.com/autoscaling/ec2/APIReference/API_DescribeScalingActivities.html>
    async fn newest_activity(&self, deadline: Instant) -> Result<Option<Activity>, Failure> {
        let client = self.clients.paced("autoscaling", &self.params.region, deadline).await?;
        let request = client.api(aws_sdk_autoscaling::Client::new).describe_scaling_activities();
        // Activities in progress come first, and then the newest.
        let request = request.auto_scaling_group_name(&self.params.group).max_records(1);
        let response = aws::read("autoscaling DescribeScalingActivities", deadline, request.send()).await?;
        Ok(response.activities().first().cloned())
    }

    /// True if a scheduled action has made the group's last change. Only the words of its cause show that.
    pub(super) async fn was_scheduled(&self, deadline: Instant) -> Result<bool, Failure> {
        let activity = self.newest_activity(deadline).await?;
        Ok(activity.and_then(|activity| activity.cause).is_some_and(|cause| cause.contains("a scheduled action")))
    }

    /// Returns AWS's reason if the group is short of instances, none is starting, and its last launch has failed.
    async fn launch_failure(&self, asg: &AutoScalingGroup, deadline: Instant) -> Option<String> {
        let is_starting =
            |instance: &Instance| instance.lifecycle_state().is_some_and(|state| state.as_str().starts_with("Pending"));
        let in_service: Vec<i32> =
            asg.instances().iter().filter(|instance| is_in_service(instance)).map(weight).collect();
        if total(&in_service) >= self.desired || asg.instances().iter().any(is_starting) {
            return None;
        }
        let activity = self.newest_activity(deadline).await.ok()??;
        let age = jiff::Timestamp::now().as_second() - activity.start_time()?.secs();
        if activity.status_code() != Some(&ScalingActivityStatusCode::Failed) || age > MAX_FAILURE_AGE_SECS {
            return None;
        }
        Some(one_line(activity.status_message().unwrap_or("a launch has failed, and AWS gives no reason")))
    }

    /// Sets the desired capacity, which must be within the group's limits.
    async fn set_capacity(&self, context: &ActionContext, desired: i32, deadline: Instant) -> ActionResult<Applied> {
        let client = self.clients.paced("autoscaling", &self.params.region, deadline).await?;
        let request = client
            .api(aws_sdk_autoscaling::Client::new)
            .set_desired_capacity()
            .auto_scaling_group_name(&self.params.group)
            .desired_capacity(desired)
            .honor_cooldown(false);
        let permit = context.acquire_permit()?;
        aws::write(permit, "autoscaling SetDesiredCapacity", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("{} is set to {desired} instances", self.params.group) })
    }
}

fn tagged_epoch(asg: &AutoScalingGroup) -> u64 {
    let tag = asg.tags().iter().find(|tag| tag.key() == Some(EPOCH_TAG));
    tag.and_then(|tag| tag.value()?.parse().ok()).unwrap_or_default()
}

fn target_groups(asg: &AutoScalingGroup) -> BTreeSet<&str> {
    let sources = asg.traffic_sources().iter().filter(|source| source.r#type() == Some("elbv2"));
    asg.target_group_arns().iter().map(String::as_str).chain(sources.filter_map(|source| source.identifier())).collect()
}

fn is_in_service(instance: &Instance) -> bool {
    instance.lifecycle_state() == Some(&LifecycleState::InService)
        && instance.health_status().is_some_and(|health| health.eq_ignore_ascii_case("healthy"))
}

/// Returns the capacity units that an instance counts for.
/// <https://docs.aws.amazon.com/autoscaling/ec2/userguide/ec2-auto-scaling-mixed-instances-groups-instance-weighting.html>
fn weight(instance: &Instance) -> i32 {
    instance.weighted_capacity().and_then(|weight| weight.parse().ok()).unwrap_or(1)
}

fn total(weights: &[i32]) -> i32 {
    weights.iter().copied().fold(0, i32::saturating_add)
}

impl TryAction for SetDesired {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_autoscaling::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let asg = self.fetch_unless_fenced(context, call_deadline(context, PHASE_TIMEOUT)).await?;
        let (group, current) = (&self.params.group, asg.desired_capacity().unwrap_or(-1));
        let (min, max) = (asg.min_size().unwrap_or(0), asg.max_size().unwrap_or(i32::MAX));
        if let Some(reason) = self.find_blocker(&asg) {
            return Ok(Observed::Impossible { reason });
        }
        if self.is_met(current) {
            return Ok(Observed::Done { evidence: format!("{group} has a desired capacity of {current} instances") });
        }
        if self.params.keep_limits && !(min..=max).contains(&self.desired) {
            return Ok(Observed::Impossible {
                reason: format!(
                    "{group} may have {min} to {max} instances, and not {}: change its limits",
                    self.desired
                ),
            });
        }
        Ok(Observed::NotDone {
            evidence: format!("{group} has a desired capacity of {current} instances"),
            before: serde_json::json!({ "desired": current }),
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        // A scaling policy or a new minimum may have grown the group since it was observed.
        let asg = self.claim(context, deadline).await?;
        let (current, max) = (asg.desired_capacity().unwrap_or(-1), asg.max_size().unwrap_or(i32::MAX));
        if self.is_met(current) {
            return Ok(Applied::Accepted {
                evidence: format!("{} has a desired capacity of {current} instances", self.params.group),
            });
        }
        match self.set_capacity(context, self.desired, deadline).await {
            // The maximum could not be raised. What it allows is better than nothing.
            Err(error @ ActionError::Write(WriteFailure(Failure { kind: FailureKind::Refused, .. })))
                if current < max && max < self.desired =>
            {
                self.set_capacity(context, max, deadline).await?;
                Err(error.after_change(&format!("{} has grown to its maximum of {max}", self.params.group)))
            }
            applied => applied,
        }
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let asg = self.fetch_group(deadline).await?;
        let (capacity, weights) = (asg.desired_capacity().unwrap_or(-1), self.serving_weights(&asg, deadline).await?);
        let healthy = if self.params.healthy_targets { " and healthy targets" } else { "" };
        let evidence = format!(
            "{} has a desired capacity of {capacity} instances, and {} are in service{healthy}",
            self.params.group,
            total(&weights)
        );
        if !self.is_met(capacity) {
            return Ok(context.not_under_way(evidence, STALE_READ));
        }
        if self.is_reached(&weights) {
            if self.params.healthy_targets || self.params.exact {
                return Ok(Verified::yes(evidence));
            }
            let needed = required_count(self.desired, self.params.done_at_percent);
            let running = i32::try_from(weights.len()).map_or(needed, |instances| instances.min(needed));
            let groups = Vec::from_iter(target_groups(&asg));
            return Ok(verify_targets(&self.clients, &self.params.region, groups, running, evidence, deadline).await);
        }
        Ok(match self.launch_failure(&asg, deadline).await {
            Some(reason) => context.stalled(&reason, &evidence),
            None => Verified::NotYet { evidence },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let Some(desired) = before.get("desired").and_then(Value::as_i64).and_then(|n| i32::try_from(n).ok()) else {
            return Err(Failure::refused("the previous desired capacity is unknown").into());
        };
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let current = self.claim(context, deadline).await?.desired_capacity().unwrap_or(-1);
        if current == desired {
            return Ok(Applied::Accepted { evidence: format!("{desired} instances, as before") });
        }
        if current != self.desired {
            let reason = format!("somebody else has set it to {current} instances; it is left alone");
            return Err(Failure::refused(reason).into());
        }
        self.set_capacity(context, desired, deadline).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
