//! Parameters of `ecs.update_service`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::aws::serving::validate_percent;
use crate::sdk::action::count::{Count, Like};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::config::values::arn::Arn;
use model::{EffectKind, HumanDuration, Repeat, Touch};

/// `ecs.update_service` sets the number of tasks of an ECS service, starts a new deployment, or both. Done when the
/// desired number of tasks is running. A deployment that the step starts must be completed, and fails the step if
/// ECS rolls it back or replaces it.
///
/// ECS does not record who requested a deployment. If the outcome of the call is unknown, another deployment is
/// started, which is harmless. An undo restores the number of tasks, and not the deployment. The tag
/// `failoverd:epoch` of the service stores the epoch, and a run with an older epoch is refused.
///
/// If the service scales automatically, its minimum and maximum are raised where needed. An undo, or a later step with
/// `exact = true`, restores them. AWS does not guarantee that there is capacity for the tasks.
/// <https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_UpdateService.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EcsUpdateService {
    /// Region of the service.
    pub region: String,
    /// Name or ARN of the cluster.
    pub cluster: String,
    /// Name or ARN of the service.
    pub service: String,
    /// Desired number of tasks (default: unchanged), or
    /// `{ like = "us-east-1", percent = 100 }` for as many as that region had.
    pub desired_count: Option<Count>,
    /// Whether to stop tasks if there are more (default: false, because a scaling policy may have had a reason for more).
    /// 0 always means none.
    #[serde(default)]
    pub exact: bool,
    /// Whether to leave the minimum and maximum of its Application Auto Scaling target as they are (default: false).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_limits: bool,
    /// Whether to start new tasks even if nothing else changes (default: false).
    #[serde(default)]
    pub force_new_deployment: bool,
    /// Share of the tasks, from 1 to 100, at which the step is done (default: 100). The rest keeps starting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub done_at_percent: Option<u8>,
    /// Whether tasks count only once they are healthy in each of the load balancer's target groups (default:
    /// false). If the health check needs the database, put the step after the promotion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub healthy_targets: bool,
}

impl EcsUpdateService {
    /// The names of the cluster and the service, without the rest of an ARN.
    pub(super) fn names(&self) -> (&str, &str) {
        let [cluster, service] = [&self.cluster, &self.service].map(|name| name.rsplit('/').next().unwrap_or_default());
        (cluster, service)
    }

    /// Returns the parameters of the service whose capacity is mirrored.
    pub(super) fn source_service(&self, like: &Like) -> Self {
        let (cluster, service) =
            like.name.as_deref().map_or(self.names(), |name| name.split_once('/').unwrap_or((self.names().0, name)));
        Self { region: like.like.clone(), cluster: cluster.to_owned(), service: service.to_owned(), ..self.clone() }
    }

    /// Returns the service's ARN if the step may change its limits.
    fn arns_with_managed_limits(&self) -> Vec<Arn> {
        if self.keep_limits || self.desired_count.is_none() { Vec::new() } else { self.arns() }
    }

    /// Returns the service's ARN. The current format includes the cluster name; the old format does not.
    /// <https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs-account-settings.html#ecs-resource-ids>
    fn arns(&self) -> Vec<Arn> {
        let last_segment = |name: &str| name.rsplit('/').next().unwrap_or_default().to_owned();
        let cluster = Arn::new("ecs", &self.region, "cluster/", &self.cluster);
        let name = format!("service/{}/{}", last_segment(cluster.resource()), last_segment(&self.service));
        vec![Arn::parse(&self.service).unwrap_or(cluster).with_resource(name)]
    }
}

impl RequiredPermissions for EcsUpdateService {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["ecs:DescribeServices", "ecs:UpdateService"], Self::arns),
        Requirement::aws_everywhere(&["application-autoscaling:DescribeScalableTargets"]).optional("to see its limits"),
        Requirement::aws(&["application-autoscaling:RegisterScalableTarget"], |params: &Self| {
            params
                .arns_with_managed_limits()
                .iter()
                .map(|_| Arn::new("application-autoscaling", &params.region, "scalable-target/", "*"))
                .collect()
        })
        .optional("to change them"),
        Requirement::aws(&["ecs:ListTagsForResource", "ecs:TagResource"], Self::arns)
            .optional("to store the epoch and its limits"),
        Requirement::aws(&["ecs:DescribeServices"], |params: &Self| {
            params
                .desired_count
                .iter()
                .filter_map(Count::like)
                .flat_map(|like| params.source_service(like).arns())
                .collect()
        })
        .optional("in the region of `like`"),
        Requirement::aws_everywhere_if(&["elasticloadbalancing:DescribeTargetHealth"], |params: &Self| {
            params.healthy_targets
        })
        .conditional("with `healthy_targets`"),
        Requirement::aws_everywhere(&["elasticloadbalancing:DescribeTargetHealth"])
            .optional("to wait for targets that start"),
        Requirement::aws_everywhere(&["ecs:DescribeTaskDefinition"]).optional("to compare the releases of the regions"),
    ];
}

impl Parameters for EcsUpdateService {
    metadata!(effect = EffectKind::Scale, estimate = HumanDuration::secs(180));

    fn repeat(&self) -> Repeat {
        if self.force_new_deployment { Repeat::AtLeastOnce } else { Repeat::ByObservation }
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let count = self.desired_count.as_ref().map(|count| format!(" to {count} tasks")).unwrap_or_default();
        let redeploy = if self.force_new_deployment { ", deployed anew" } else { "" };
        format!("ECS service {} of {} in {}{count}{redeploy}", self.service, self.cluster, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("cluster"), &self.cluster);
        validate_not_empty(report, &at.key("service"), &self.service);
        if let Some(count) = &self.desired_count {
            count.validate(&at.key("desired_count"), report);
        }
        validate_percent(report, at, self.done_at_percent);
        if self.force_new_deployment && self.done_at_percent.is_some() {
            let problem = "ECS can roll a deployment back until all of its tasks run";
            report.error(
                "bad_percent",
                &at.key("done_at_percent"),
                problem,
                "leave it out, or deploy in a step of its own",
            );
        }
        if self.desired_count.is_none() && !self.force_new_deployment {
            report.error(
                "changes_nothing",
                at,
                "this changes nothing",
                "write `desired_count`, `force_new_deployment = true`, or both",
            );
        }
    }
}
