//! Parameters of the `elasticache.*` actions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::validate_service;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::config::values::arn::Arn;
use model::{EffectKind, HumanDuration, Repeat, Touch};

/// `elasticache.reboot` reboots nodes of a cache cluster. Their data is lost. Done when the cluster is `available`
/// again.
///
/// AWS does not reboot clusters with cluster mode enabled. A reboot leaves no trace. If the outcome of the call is
/// unknown, the nodes are rebooted again, which is harmless because the cache is already empty.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_RebootCacheCluster.html>
///
/// Not guaranteed: how long the nodes are away, or that clients reconnect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ElasticacheReboot {
    /// Region of the cluster.
    pub region: String,
    /// ID of the cache cluster.
    pub cluster: String,
    /// IDs of the nodes (default: all nodes of the cluster).
    #[serde(default)]
    pub nodes: Vec<String>,
}

impl ElasticacheReboot {
    fn arns(&self) -> Vec<Arn> {
        vec![cluster_arn(&self.region, &self.cluster)]
    }
}

impl RequiredPermissions for ElasticacheReboot {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::aws(&["elasticache:DescribeCacheClusters", "elasticache:RebootCacheCluster"], Self::arns)];
}

impl Parameters for ElasticacheReboot {
    metadata!(effect = EffectKind::Call, repeat = Repeat::AtLeastOnce, estimate = HumanDuration::secs(180));

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("cache cluster {} in {}, rebooted", self.cluster, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).aws_region("region", &self.region).not_empty("cluster", &self.cluster);
    }
}

/// `elasticache.failover` makes another node of a replication group its primary. Done when ElastiCache reports another
/// primary than `from`, or `to` as the primary, and the replication group is `available`. Data that was not replicated
/// yet is lost.
///
/// With `from`, AWS chooses the new primary (`TestFailover`). This needs automatic failover, and AWS allows it for 15
/// shards in 24 hours. With `to`, you choose the new primary (`ModifyReplicationGroup`). AWS accepts this only while
/// automatic failover is disabled.
///
/// Cluster mode must be disabled, because otherwise AWS does not report which node is the primary.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_TestFailover.html>
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/Replication.PromoteReplica.html>
///
/// Not guaranteed: that `TestFailover` is allowed. AWS may block it during a large event, so `check` warns about
/// `from`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ElasticacheFailover {
    /// Region of the replication group.
    pub region: String,
    /// ID of the replication group.
    pub replication_group: String,
    /// Cache cluster ID of the current primary, if AWS chooses the new one. Give either this or `to`.
    pub from: Option<String>,
    /// Cache cluster ID of the new primary. Give either this or `from`.
    pub to: Option<String>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `replication_group`).
    pub service: Option<String>,
}

impl ElasticacheFailover {
    fn arns(&self) -> Vec<Arn> {
        vec![replication_group_arn(&self.region, &self.replication_group)]
    }
}

impl RequiredPermissions for ElasticacheFailover {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["elasticache:DescribeReplicationGroups"], Self::arns),
        Requirement::aws(&["elasticache:TestFailover"], |group: &Self| {
            group.from.iter().flat_map(|_| group.arns()).collect()
        })
        .conditional("with `from`"),
        Requirement::aws(&["elasticache:ModifyReplicationGroup"], |group: &Self| {
            group.to.iter().flat_map(|_| group.arns()).collect()
        })
        .conditional("with `to`"),
    ];
}

impl Parameters for ElasticacheFailover {
    metadata!(effect = EffectKind::Promote, within_region = true, estimate = HumanDuration::secs(120));

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| self.replication_group.clone()))
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let direction = match (&self.from, &self.to) {
            (_, Some(to)) => format!("over to {to}"),
            (Some(from), None) => format!("away from {from}"),
            (None, None) => "nowhere".to_owned(),
        };
        format!("replication group {} in {}, {direction}", self.replication_group, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        let nodes = self.from.iter().chain(&self.to).map(|node| cluster_arn(&self.region, node));
        self.arns().into_iter().chain(nodes).map(|arn| arn.touch()).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("replication_group"), &self.replication_group);
        validate_service(report, at, self.service.as_deref());
        if self.from.is_some() && self.to.is_none() {
            let problem = "this calls TestFailover, which is meant for tests: AWS may block it during large events";
            let fix = "leave the failover to ElastiCache and wait with `verify.probe`, or use `to` without automatic failover";
            report.warn("test_failover", &at.key("from"), problem, fix);
        }
        if self.from.is_some() == self.to.is_some() {
            report.error(
                "which_way",
                at,
                "one of `from` and `to` says which node is primary afterwards",
                "write `from` where automatic failover is enabled, else `to`",
            );
        }
    }
}

/// `elasticache.failover_global` promotes a secondary replication group of a global datastore. Done when the
/// replication group has the role `PRIMARY`, and it or the global datastore is available. Data that was not replicated
/// yet is lost. The promotion is also requested while the datastore is being modified.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_FailoverGlobalReplicationGroup.html>
///
/// Not guaranteed: that the secondary has all data, or that the old primary stops accepting writes while its region is
/// cut off.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ElasticacheFailoverGlobal {
    /// Region of the new primary. The call is sent to this region.
    pub region: String,
    /// ID of the global datastore, with the prefix that AWS added.
    pub global_replication_group: String,
    /// ID of the replication group that becomes the primary.
    pub replication_group: String,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `global_replication_group`).
    pub service: Option<String>,
}

impl ElasticacheFailoverGlobal {
    fn arns(&self) -> Vec<Arn> {
        let global =
            Arn::global("elasticache", &self.region, "globalreplicationgroup:", &self.global_replication_group);
        vec![global, replication_group_arn(&self.region, &self.replication_group)]
    }
}

impl RequiredPermissions for ElasticacheFailoverGlobal {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["elasticache:DescribeGlobalReplicationGroups"], |params| params.arns()[..1].to_vec()),
        Requirement::aws(&["elasticache:FailoverGlobalReplicationGroup"], Self::arns),
        Requirement::aws(&["elasticache:DescribeReplicationGroups"], |params: &Self| params.arns()[1..].to_vec())
            .optional("to end while the datastore is still being modified"),
    ];
}

impl Parameters for ElasticacheFailoverGlobal {
    metadata!(effect = EffectKind::Promote);

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| self.global_replication_group.clone()))
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!(
            "global datastore {}, over to {} in {}",
            self.global_replication_group, self.replication_group, self.region
        )
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn estimate(&self) -> HumanDuration {
        // AWS: "typically promotes a secondary cluster to primary in less than a minute".
        HumanDuration::secs(60)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("global_replication_group"), &self.global_replication_group);
        validate_not_empty(report, &at.key("replication_group"), &self.replication_group);
        validate_service(report, at, self.service.as_deref());
    }
}

/// `elasticache.wait_secondary` waits until a replication group is an associated secondary of its global datastore,
/// the primary is in `source_region`, and the global datastore is `available`. It changes nothing: after
/// `elasticache.failover_global`, ElastiCache itself makes all other members secondaries. A replication group that is
/// not a member is refused.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_GlobalReplicationGroupMember.html>
///
/// Not guaranteed: that the secondary has all data. Writes that only a former primary had are not saved.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ElasticacheWaitSecondary {
    /// Region of the replication group.
    pub region: String,
    /// ID of the global datastore, with the prefix that AWS added.
    pub global_replication_group: String,
    /// ID of the replication group.
    pub replication_group: String,
    /// Region of the primary.
    pub source_region: String,
}

impl RequiredPermissions for ElasticacheWaitSecondary {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::aws(&["elasticache:DescribeGlobalReplicationGroups"], |params| {
            vec![Arn::global(
                "elasticache",
                &params.region,
                "globalreplicationgroup:",
                &params.global_replication_group,
            )]
        })];
}

impl Parameters for ElasticacheWaitSecondary {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(60));

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let Self { region, global_replication_group, replication_group, .. } = self;
        format!("replication group {replication_group} in {region}, a secondary of {global_replication_group}")
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at)
            .aws_region("region", &self.region)
            .aws_region("source_region", &self.source_region)
            .not_empty("global_replication_group", &self.global_replication_group)
            .not_empty("replication_group", &self.replication_group);
    }
}

fn cluster_arn(region: &str, name: &str) -> Arn {
    Arn::new("elasticache", region, "cluster:", name)
}

fn replication_group_arn(region: &str, name: &str) -> Arn {
    Arn::new("elasticache", region, "replicationgroup:", name)
}
