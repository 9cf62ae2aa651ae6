//! Parameters of `autoscaling.set_desired`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::aws::serving::validate_percent;
use crate::sdk::action::count::Count;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::arn::Arn;
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// `autoscaling.set_desired` sets the desired capacity of an Auto Scaling group. Done when the group has this desired
/// capacity and as many instances are healthy and in service.
///
/// The maximum size is raised if it is too small. If the group has a scaling policy, the minimum is raised too. An undo,
/// or a later step with `exact = true`, restores both. A group that has suspended a process which the change needs
/// (`Launch`, `AddToLoadBalancer`, `Terminate`) is refused.
///
/// The tag `failoverd:epoch` of the group stores the epoch. A run with an older epoch is refused.
///
/// AWS does not guarantee that instances are available, least of all when a whole region moves. Only a capacity
/// reservation does. Scheduled actions can still change the group.
/// <https://docs.aws.amazon.com/autoscaling/ec2/APIReference/API_SetDesiredCapacity.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AutoscalingSetDesired {
    /// Region of the group.
    pub region: String,
    /// Name of the Auto Scaling group.
    pub group: String,
    /// Desired number of instances, or of units if they have weights. Or
    /// `{ like = "us-east-1", percent = 100 }` for as many as that region had.
    pub desired: Count,
    /// Whether to make the group smaller if it has more (default: false, because its scaling policy may have had a reason
    /// for more). 0 always means none.
    #[serde(default)]
    pub exact: bool,
    /// Whether to leave the minimum and maximum of the group as they are (default: false).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_limits: bool,
    /// Share of the instances, from 1 to 100, at which the step is done (default: 100). The rest keeps starting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub done_at_percent: Option<u8>,
    /// Whether instances count only once they are healthy in each of the load balancer's target groups (default:
    /// false). If the health check needs the database, put the step after the promotion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub healthy_targets: bool,
}

impl AutoscalingSetDesired {
    /// Returns the group's ARN. It contains an ID that only AWS knows, which is left open.
    fn arns(&self) -> Vec<Arn> {
        let kind = format!("autoScalingGroup:{UNRESOLVED}:autoScalingGroupName/");
        vec![Arn::new("autoscaling", &self.region, &kind, &self.group)]
    }
}

impl RequiredPermissions for AutoscalingSetDesired {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws_everywhere(&["autoscaling:DescribeAutoScalingGroups"]),
        Requirement::aws(&["autoscaling:SetDesiredCapacity"], Self::arns),
        Requirement::aws_everywhere(&["autoscaling:DescribePolicies"]).optional("to see scaling policies"),
        Requirement::aws_everywhere(&["autoscaling:DescribeScalingActivities"]).optional("to see why a launch fails"),
        Requirement::aws(&["autoscaling:CreateOrUpdateTags"], Self::arns).optional("to store the epoch and its limits"),
        Requirement::aws(&["autoscaling:UpdateAutoScalingGroup"], |params: &Self| {
            if params.keep_limits { Vec::new() } else { params.arns() }
        })
        .optional("to change its limits"),
        Requirement::aws_everywhere_if(&["elasticloadbalancing:DescribeTargetHealth"], |params: &Self| {
            params.healthy_targets
        })
        .conditional("with `healthy_targets`"),
        Requirement::aws_everywhere(&["elasticloadbalancing:DescribeTargetHealth"])
            .optional("to wait for targets that start"),
    ];
}

impl Parameters for AutoscalingSetDesired {
    metadata!(effect = EffectKind::Scale, estimate = HumanDuration::secs(180));

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("Auto Scaling group {} in {} to {} instances", self.group, self.region, self.desired)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).aws_region("region", &self.region).not_empty("group", &self.group);
        validate_percent(report, at, self.done_at_percent);
        self.desired.validate(&at.key("desired"), report);
    }
}
