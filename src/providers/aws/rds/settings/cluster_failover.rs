//! Parameters of the failovers of Aurora clusters and global databases. They are named `rds.*`, as in the API.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{
    ENDPOINT, PORT, cluster_arn, global_arns, instance_arn, marker_tags_condition, validate_identifier,
};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::validate_service;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::{Arn, region_from_arn};
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// `rds.failover_cluster` makes another instance the writer of its DB cluster. Done when the cluster is `available`
/// and `instance` is its writer. If RDS chooses, it is done when the writer has changed; the tag `failoverd:failover`
/// stores the old one, so that a crash does not cause a second failover.
///
/// The writer endpoint stays the same. With Aurora no data is lost, because the instances share their storage.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_FailoverDBCluster.html>
///
/// Not guaranteed: how long the failover takes, or that clients reconnect. A client that caches DNS answers can reach
/// the old writer, which is then a reader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsFailoverCluster {
    /// Region of the cluster.
    pub region: String,
    /// DB cluster identifier.
    pub cluster: String,
    /// DB instance identifier of the new writer (default: RDS chooses). For a Multi-AZ cluster of MySQL, RDS always
    /// chooses.
    pub instance: Option<String>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `cluster`).
    pub service: Option<String>,
}

impl RdsFailoverCluster {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[ENDPOINT, PORT];

    fn arns(&self) -> Vec<Arn> {
        vec![cluster_arn(&self.region, &self.cluster)]
    }
}

impl RequiredPermissions for RdsFailoverCluster {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBClusters", "rds:FailoverDBCluster"], Self::arns),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, marker_tags_condition)
            .optional("for the epoch's tag"),
        Requirement::aws_if(
            &["rds:AddTagsToResource"],
            |params: &Self| if params.instance.is_none() { params.arns() } else { Vec::new() },
            marker_tags_condition,
        )
        .conditional("required if RDS chooses"),
    ];
}

impl Parameters for RdsFailoverCluster {
    metadata!(effect = EffectKind::Promote, within_region = true, outputs = Self::OUTPUTS);

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| self.cluster.clone()))
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!(
            "DB cluster {} in {}, over to {}",
            self.cluster,
            self.region,
            self.instance.as_deref().unwrap_or("another instance")
        )
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns()
            .into_iter()
            .chain(self.instance.iter().map(|name| instance_arn(&self.region, name)))
            .map(|arn| arn.touch())
            .collect()
    }

    fn estimate(&self) -> HumanDuration {
        // AWS: "service is typically restored in less than 60 seconds".
        HumanDuration::secs(60)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("cluster"), &self.cluster);
        if let Some(instance) = &self.instance {
            validate_identifier(report, &at.key("instance"), instance);
        }
        validate_service(report, at, self.service.as_deref());
    }
}

/// `rds.failover_global_cluster` promotes a secondary cluster of an Aurora global database when the old primary is
/// lost. Done when the cluster is `available` and is the writer of the global database.
///
/// Data that was not replicated yet is lost. The action is therefore refused without `allow_data_loss = true`. If the
/// old primary is healthy, use `rds.switchover_global_cluster`, which loses nothing. For both, the cluster needs a DB
/// instance and the engine version of the primary. The maximum of a Serverless cluster is raised to the primary's size.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_FailoverGlobalCluster.html>
///
/// Not guaranteed: that the old primary stops accepting writes at once. Aurora only tries to block them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsFailoverGlobalCluster {
    /// Region of the new primary cluster. The call is sent to this region.
    pub region: String,
    /// Identifier of the global database.
    pub global_cluster: String,
    /// Identifier or ARN of the cluster that becomes the primary.
    pub cluster: String,
    /// Must be `true`: accepts the loss of data that was not replicated yet.
    #[serde(default)]
    pub allow_data_loss: bool,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `global_cluster`).
    pub service: Option<String>,
}

impl RdsFailoverGlobalCluster {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[ENDPOINT, PORT];

    fn arns(&self) -> Vec<Arn> {
        global_arns(&self.region, &self.global_cluster, &self.cluster)
    }
}

impl RequiredPermissions for RdsFailoverGlobalCluster {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeGlobalClusters"], |params| params.arns()[..1].to_vec()),
        Requirement::aws(&["rds:DescribeDBClusters"], |params| params.arns()[1..].to_vec()),
        Requirement::aws(&["rds:FailoverGlobalCluster"], Self::arns),
        Requirement::aws(&["rds:DescribeDBInstances"], |params: &Self| vec![instance_arn(&params.region, UNRESOLVED)])
            .optional("to compare it with the primary"),
        Requirement::aws(&["rds:ModifyDBCluster"], |params: &Self| params.arns()[1..].to_vec())
            .optional("to let a Serverless cluster grow"),
        Requirement::aws(&["rds:DescribeDBClusterParameters"], |params: &Self| {
            vec![Arn::new("rds", &params.region, "cluster-pg:", UNRESOLVED)]
        })
        .optional("to see whether `rds.global_db_rpo` would block commits"),
    ];
}

impl Parameters for RdsFailoverGlobalCluster {
    metadata!(measures = true);
    metadata!(effect = EffectKind::Promote, outputs = Self::OUTPUTS);

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| self.global_cluster.clone()))
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("Aurora global database {}, failed over to {}", self.global_cluster, self.cluster)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn estimate(&self) -> HumanDuration {
        // AWS: "RTO in the order of minutes".
        HumanDuration::secs(300)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_global_cluster(report, at, &self.region, &self.global_cluster, &self.cluster);
        validate_service(report, at, self.service.as_deref());
        if !self.allow_data_loss {
            report.error(
                "loss_not_allowed",
                &at.key("allow_data_loss"),
                "a failover of a global database loses what was not replicated yet",
                "write `allow_data_loss = true`, or use `rds.switchover_global_cluster`, which loses nothing and \
                 needs a healthy old primary",
            );
        }
    }
}

/// `rds.switchover_global_cluster` promotes a secondary cluster of an Aurora global database while all clusters are
/// healthy. No data is lost. Done when the cluster is `available` and is the writer of the global database.
///
/// AWS refuses the switchover if the old primary is unhealthy. Use `rds.failover_global_cluster` then.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_SwitchoverGlobalCluster.html>
///
/// Not guaranteed: how long it takes. Neither cluster accepts writes for a part of that time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsSwitchoverGlobalCluster {
    /// Region of the new primary cluster. The call is sent to the region of the old one.
    pub region: String,
    /// Identifier of the global database.
    pub global_cluster: String,
    /// Identifier or ARN of the cluster that becomes the primary.
    pub cluster: String,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `global_cluster`).
    pub service: Option<String>,
}

impl RdsSwitchoverGlobalCluster {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[ENDPOINT, PORT];

    fn arns(&self) -> Vec<Arn> {
        global_arns(&self.region, &self.global_cluster, &self.cluster)
    }
}

impl RequiredPermissions for RdsSwitchoverGlobalCluster {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeGlobalClusters"], |params| params.arns()[..1].to_vec()),
        Requirement::aws(&["rds:DescribeDBClusters"], |params| params.arns()[1..].to_vec()),
        Requirement::aws(&["rds:SwitchoverGlobalCluster"], Self::arns),
        Requirement::aws(&["rds:DescribeDBInstances"], |params: &Self| vec![instance_arn(&params.region, UNRESOLVED)])
            .optional("to compare it with the primary"),
        Requirement::aws(&["rds:ModifyDBCluster"], |params: &Self| params.arns()[1..].to_vec())
            .optional("to let a Serverless cluster grow"),
    ];
}

impl Parameters for RdsSwitchoverGlobalCluster {
    metadata!(effect = EffectKind::Promote, estimate = HumanDuration::secs(300), outputs = Self::OUTPUTS);

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| self.global_cluster.clone()))
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("Aurora global database {}, switched over to {}", self.global_cluster, self.cluster)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_global_cluster(report, at, &self.region, &self.global_cluster, &self.cluster);
        validate_service(report, at, self.service.as_deref());
    }
}

fn validate_global_cluster(report: &mut Report<'_>, at: &Path, region: &str, global_cluster: &str, cluster: &str) {
    validate_aws_region(report, &at.key("region"), region);
    validate_identifier(report, &at.key("global_cluster"), global_cluster);
    match cluster_region(cluster) {
        None if !cluster.contains(':') => validate_identifier(report, &at.key("cluster"), cluster),
        None => report.error(
            "bad_cluster",
            &at.key("cluster"),
            format!("{cluster:?} is not the ARN of a DB cluster"),
            "write its identifier, or `arn:aws:rds:REGION:ACCOUNT:cluster:NAME`",
        ),
        Some(arn_region) if arn_region != region => report.error(
            "bad_cluster",
            &at.key("cluster"),
            format!("this cluster is in {arn_region}, and the region that is called is {region}"),
            format!("write `region = \"{arn_region}\"`"),
        ),
        Some(_) => {}
    }
}

/// Returns the region in `arn:PARTITION:rds:REGION:ACCOUNT:cluster:NAME`.
pub(crate) fn cluster_region(arn: &str) -> Option<&str> {
    region_from_arn(arn, "rds", "cluster:")
}
