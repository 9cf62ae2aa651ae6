//! `autoscaling.set_desired`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_autoscaling::types::{AutoScalingGroup, LifecycleState};
use serde_json::Value;

use super::AutoscalingSetDesired;
use crate::clients::{Clients, Failure, aws};
use crate::ports::{Action, ActionContext, Denied};
use crate::services::action::phases::{CHANGE, LOOK, is_enough, until};
use kernel::model::{Applied, Observed, Verified};

/// Sets how many instances an Auto Scaling group has.
/// <https://docs.aws.amazon.com/autoscaling/ec2/APIReference/API_SetDesiredCapacity.html>
#[derive(Clone)]
pub(super) struct SetDesired {
    pub params: AutoscalingSetDesired,
    pub desired: i32,
    pub clients: Arc<Clients>,
}

impl SetDesired {
    /// Is it enough?
    fn is_met(&self, wanted: i32) -> bool {
        is_enough(wanted, self.desired, self.params.exact)
    }

    pub(super) async fn look(&self, until: Instant) -> Result<AutoScalingGroup, Failure> {
        let AutoscalingSetDesired { region, group, .. } = &self.params;
        let client = self.clients.aws_turn(region, until).await?;
        let request =
            client.api(aws_sdk_autoscaling::Client::new).describe_auto_scaling_groups().auto_scaling_group_names(group);
        let answer = aws::call("autoscaling DescribeAutoScalingGroups", until, request.send()).await?;
        let found = answer.auto_scaling_groups.unwrap_or_default().into_iter().next();
        // A name that is not there is an empty list, and not an error.
        let found =
            found.ok_or_else(|| Failure::refused(format!("there is no Auto Scaling group {group} in {region}")))?;
        match found.status() {
            Some(status) => Err(Failure::refused(format!("{group}: {status}"))),
            None => Ok(found),
        }
    }

    /// Sets it to `desired`, which is within the group's limits.
    async fn set(&self, context: &ActionContext, desired: i32, until: Instant) -> Result<Applied, Denied> {
        let client = match self.clients.aws_turn(&self.params.region, until).await {
            Ok(client) => client,
            Err(failure) => return Ok(failure.not_sent()),
        };
        let request = client
            .api(aws_sdk_autoscaling::Client::new)
            .set_desired_capacity()
            .auto_scaling_group_name(&self.params.group)
            .desired_capacity(desired)
            .honor_cooldown(false);
        context.permit()?;
        Ok(match aws::call("autoscaling SetDesiredCapacity", until, request.send()).await {
            Ok(_) => Applied::Accepted { evidence: format!("{} shall have {desired} instances", self.params.group) },
            Err(failure) => failure.applied(),
        })
    }
}

/// What each instance in service counts for.
/// <https://docs.aws.amazon.com/autoscaling/ec2/userguide/ec2-auto-scaling-mixed-instances-groups-instance-weighting.html>
fn in_service(found: &AutoScalingGroup) -> Vec<i32> {
    let well = |health: Option<&str>| health.is_some_and(|health| health.eq_ignore_ascii_case("healthy"));
    let serving = found.instances().iter().filter(|instance| {
        instance.lifecycle_state() == Some(&LifecycleState::InService) && well(instance.health_status())
    });
    serving.map(|instance| instance.weighted_capacity().and_then(|weight| weight.parse().ok()).unwrap_or(1)).collect()
}

impl Action for SetDesired {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + LOOK).await {
            region.api(aws_sdk_autoscaling::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let found = match self.look(until(context, LOOK)).await {
            Ok(found) => found,
            Err(failure) => return failure.observed(),
        };
        let (group, now) = (&self.params.group, found.desired_capacity().unwrap_or(-1));
        let (min, max) = (found.min_size().unwrap_or(0), found.max_size().unwrap_or(i32::MAX));
        if self.is_met(now) {
            return Observed::Done { evidence: format!("{group} wants {now} instances") };
        }
        if self.params.keep_limits && !(min..=max).contains(&self.desired) {
            return Observed::Impossible {
                reason: format!(
                    "{group} may have {min} to {max} instances, and not {}: change its limits",
                    self.desired
                ),
            };
        }
        Observed::NotDone {
            evidence: format!("{group} wants {now} instances"),
            before: serde_json::json!({ "desired": now }),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let until = until(context, CHANGE);
        // A scaling policy, or a new minimum, may have made it larger since it was observed.
        match self.look(until).await.map(|found| found.desired_capacity().unwrap_or(-1)) {
            Ok(now) if self.is_met(now) => {
                Ok(Applied::Accepted { evidence: format!("{} wants {now} instances", self.params.group) })
            }
            Ok(_) => self.set(context, self.desired, until).await,
            Err(failure) => Ok(failure.not_sent()),
        }
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let found = match self.look(until(context, LOOK)).await {
            Ok(found) => found,
            Err(failure) => return failure.verified(),
        };
        let (wanted, weights) = (found.desired_capacity().unwrap_or(-1), in_service(&found));
        let serving = weights.iter().copied().fold(0, i32::saturating_add);
        let evidence = format!("{} wants {wanted} instances, and {serving} are in service", self.params.group);
        // The last instance may weigh more than was missing.
        let over = serving.saturating_sub(self.desired);
        let serves = self.is_met(serving) || weights.iter().any(|weight| (0..*weight).contains(&over));
        if self.is_met(wanted) && serves { Verified::yes(evidence) } else { Verified::NotYet { evidence } }
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let Some(desired) = before.get("desired").and_then(Value::as_i64).and_then(|n| i32::try_from(n).ok()) else {
            return Ok(Failure::refused("it is not known how many instances were wanted before").not_sent());
        };
        let until = until(context, CHANGE);
        let now = match self.look(until).await {
            Ok(found) => found.desired_capacity().unwrap_or(-1),
            Err(failure) => return Ok(failure.not_sent()),
        };
        if now == desired {
            return Ok(Applied::Accepted { evidence: format!("{desired} instances, as before") });
        }
        if now != self.desired {
            let reason = format!("somebody else has set it to {now} instances; it is left alone");
            return Ok(Failure::refused(reason).not_sent());
        }
        self.set(context, desired, until).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
