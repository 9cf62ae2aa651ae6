//! Parameters of `rds.scale_cluster`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{
    BAD_CAPACITY, Violation, cluster_arn, group_arns, instance_arn, is_capacity_range, validate_identifier,
};
use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::Arn;
use model::{EffectKind, HumanDuration, Touch};

/// `rds.scale_cluster` prepares an Aurora cluster for the load that it takes over. It gives `instances` their `class`,
/// creates those that do not exist, and raises the serverless `capacity`. Done when the cluster and these instances
/// serve with the new settings. There is no undo: scale down with another step.
///
/// An instance is unavailable while its class changes, so put the step before the promotion. A secondary cluster
/// without instances gets its first one in this way.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/Aurora.Managing.Performance.html>
///
/// Not guaranteed: that AWS has capacity for the class. The step tries again until its `timeout`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsScaleCluster {
    /// Region of the cluster.
    pub region: String,
    /// DB cluster identifier.
    pub cluster: String,
    /// DB instance identifiers that the cluster must have. Other members are left alone.
    #[serde(default)]
    pub instances: Vec<String>,
    /// DB instance class of `instances`, such as `db.r6g.2xlarge` or `db.serverless`.
    pub class: Option<String>,
    /// Minimum and maximum Aurora capacity units of the serverless instances, such as `[16, 64]` (default: unchanged).
    pub capacity: Option<[f64; 2]>,
    /// Whether to lower `capacity` if the cluster has more (default: false).
    #[serde(default)]
    pub exact: bool,
}

impl RdsScaleCluster {
    /// Checks that the parameters describe a change.
    pub(crate) fn validate_change(&self) -> Result<(), Violation> {
        if self.instances.is_empty() == self.class.is_some() {
            Err(Violation {
                code: "bad_class",
                problem: "`instances` and `class` go together",
                fix: "write both, or neither",
            })
        } else if self.instances.is_empty() && self.capacity.is_none() {
            Err(Violation {
                code: "changes_nothing",
                problem: "this changes nothing",
                fix: "write `instances` and `class`, or `capacity`",
            })
        } else if self.capacity.is_some_and(|range| !is_capacity_range(range)) {
            Err(BAD_CAPACITY)
        } else {
            Ok(())
        }
    }

    fn cluster_arns(&self) -> Vec<Arn> {
        vec![cluster_arn(&self.region, &self.cluster)]
    }

    fn instance_arns(&self) -> Vec<Arn> {
        self.instances.iter().map(|name| instance_arn(&self.region, name)).collect()
    }
}

impl RequiredPermissions for RdsScaleCluster {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBClusters"], Self::cluster_arns),
        Requirement::aws(&["rds:ModifyDBCluster"], |params: &Self| {
            params.capacity.map(|_| params.cluster_arns()).unwrap_or_default()
        })
        .conditional("with `capacity`"),
        Requirement::aws(&["rds:DescribeDBInstances", "rds:ModifyDBInstance"], Self::instance_arns)
            .conditional("with `instances`"),
        Requirement::aws(&["rds:CreateDBInstance"], |params: &Self| {
            let arns = [params.instance_arns(), params.cluster_arns(), group_arns(&params.region, None, None)].concat();
            if params.instances.is_empty() { Vec::new() } else { arns }
        })
        .conditional("likewise"),
    ];
}

impl Parameters for RdsScaleCluster {
    metadata!(effect = EffectKind::Scale);

    fn makes(&self) -> bool {
        !self.instances.is_empty()
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let class = self.class.iter().map(|class| format!("{} as {class}", self.instances.join(", ")));
        let capacity = self.capacity.map(|[min, max]| format!("{min} to {max} capacity units"));
        format!(
            "DB cluster {} in {}, with {}",
            self.cluster,
            self.region,
            class.chain(capacity).collect::<Vec<_>>().join(" and ")
        )
    }

    fn touches(&self) -> Vec<Touch> {
        self.cluster_arns().iter().chain(&self.instance_arns()).map(Arn::touch).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(if self.instances.is_empty() { 60 } else { 480 })
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("cluster"), &self.cluster);
        for (index, name) in self.instances.iter().enumerate() {
            validate_identifier(report, &at.key("instances").index(index), name);
        }
        if let Err(Violation { code, problem, fix }) = self.validate_change() {
            report.error(code, at, problem, fix);
        }
    }
}
