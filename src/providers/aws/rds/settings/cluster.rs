//! Parameters of `rds.promote_cluster` and `rds.restore_cluster`, which produce a standalone Aurora cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{
    BAD_CAPACITY, ENDPOINT, PORT, Violation, cluster_arn, creation_tags_condition, global_arns, group_arns,
    instance_arn, is_capacity_range, kms_permissions, marker_tags_condition, validate_identifier, validate_tags,
};
use crate::aws::rds::backups::parse_restore_time;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::validate_service;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_exactly_one};
use crate::sdk::config::values::arn::Arn;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// `rds.promote_cluster` makes an Aurora cluster stand alone and accept writes. With `global_cluster`, it detaches a
/// secondary cluster from that global database. Without it, it promotes a read-replica cluster. Done when the cluster
/// is not a replica, is `available` and has a writer. A cluster without instances is refused, and so is one whose
/// replication is `terminated` or `stopped`.
///
/// Data that was not replicated is lost. AWS does not stop writes to the old primary, and the cluster cannot join it
/// again. Prefer `rds.failover_global_cluster` if the engine versions allow it.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RemoveFromGlobalCluster.html>
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_PromoteReadReplicaDBCluster.html>
///
/// Not guaranteed: that the cluster has all data, or that the old primary stops accepting writes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsPromoteCluster {
    /// Region of the cluster.
    pub region: String,
    /// DB cluster identifier.
    pub cluster: String,
    /// Identifier of the global database that the cluster leaves.
    pub global_cluster: Option<String>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: the value of
    /// `global_cluster`, else of `cluster`).
    pub service: Option<String>,
}

impl RdsPromoteCluster {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[ENDPOINT, PORT];

    fn arns(&self) -> Vec<Arn> {
        vec![cluster_arn(&self.region, &self.cluster)]
    }

    fn global_database_arns(&self) -> Vec<Arn> {
        self.global_cluster.iter().flat_map(|global| global_arns(&self.region, global, &self.cluster)).collect()
    }
}

impl RequiredPermissions for RdsPromoteCluster {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBClusters"], Self::arns),
        Requirement::aws(&["rds:DescribeGlobalClusters"], |params: &Self| {
            params.global_database_arns().into_iter().take(1).collect()
        })
        .conditional("with `global_cluster`"),
        Requirement::aws(&["rds:RemoveFromGlobalCluster"], Self::global_database_arns).conditional("likewise"),
        Requirement::aws(&["rds:PromoteReadReplicaDBCluster"], |params: &Self| {
            if params.global_cluster.is_none() { params.arns() } else { Vec::new() }
        })
        .conditional("without it"),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, marker_tags_condition)
            .optional("for the epoch's tag"),
    ];
}

impl Parameters for RdsPromoteCluster {
    metadata!(effect = EffectKind::Promote, estimate = HumanDuration::secs(300), outputs = Self::OUTPUTS);

    fn service(&self) -> Option<String> {
        Some(self.service.as_ref().or(self.global_cluster.as_ref()).unwrap_or(&self.cluster).clone())
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let from = self.global_cluster.as_ref().map(|global| format!(", detached from {global}")).unwrap_or_default();
        format!("DB cluster {} in {}{from}", self.cluster, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().chain(self.global_database_arns().first()).map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("cluster"), &self.cluster);
        if let Some(global) = &self.global_cluster {
            validate_identifier(report, &at.key("global_cluster"), global);
        }
        validate_service(report, at, self.service.as_deref());
    }
}

/// `rds.restore_cluster` restores an Aurora cluster from a snapshot or to a point in time, and creates its writer,
/// `CLUSTER-1`. Done when both are `available` and have the tags of this run and step.
///
/// A cluster or instance of that name without these tags is left alone, and the step fails. AWS does not say how long a
/// restore takes: give the step a long `timeout`. A point in time can only be restored in the region of the source.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RestoreDBClusterFromSnapshot.html>
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_RestoreDBClusterToPointInTime.html>
///
/// Not guaranteed: that the last minutes can be restored, or that the instance class is available. RDS reports no
/// original time for the copy of a manual cluster snapshot, so its age counts from its own creation time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsRestoreCluster {
    /// Region of the backup and of the new cluster.
    pub region: String,
    /// DB cluster identifier of the new cluster.
    pub cluster: String,
    /// Name or ARN of the cluster snapshot, or `newest`. Give either this or `restore_time`.
    pub snapshot: Option<String>,
    /// Point in time in RFC 3339 format, or `latest`.
    pub restore_time: Option<String>,
    /// DB cluster identifier of the source, for `restore_time` and for `snapshot = "newest"`.
    pub source: Option<String>,
    /// Maximum age of the backup. An older one is refused, because it would lose more data.
    pub max_age: Option<HumanDuration>,
    /// DB instance class of the writer, such as `db.r6g.large` or `db.serverless`.
    pub class: String,
    /// Minimum and maximum Aurora capacity units, such as `[0.5, 16]`. Required with `db.serverless`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity: Option<[f64; 2]>,
    /// VPC security groups (default: those of the source, within its subnet group).
    #[serde(default)]
    pub security_groups: Vec<String>,
    /// DB subnet group (default: that of the source if it exists in this region, else that of the default VPC).
    pub subnet_group: Option<String>,
    /// DB cluster parameter group (default: that of the source).
    pub parameter_group: Option<String>,
    /// Tags, in addition to those of failoverd.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
}

impl RdsRestoreCluster {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[ENDPOINT, PORT];

    /// Validates the serverless capacity.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_ServerlessV2ScalingConfiguration.html>
    pub(crate) fn validate_capacity(&self) -> Result<(), Violation> {
        match self.capacity {
            None if self.class == "db.serverless" => Err(Violation {
                code: "bad_class",
                problem: "the cluster would have no capacity range",
                fix: "add `capacity = [0.5, 16]`, with your numbers",
            }),
            Some(range) if !is_capacity_range(range) => Err(BAD_CAPACITY),
            _ => Ok(()),
        }
    }

    pub(crate) fn writer_identifier(&self) -> String {
        format!("{}-1", self.cluster)
    }

    fn arns(&self) -> Vec<Arn> {
        vec![cluster_arn(&self.region, &self.cluster), instance_arn(&self.region, &self.writer_identifier())]
    }

    fn cluster_arns(&self) -> Vec<Arn> {
        self.source.iter().chain([&self.cluster]).map(|name| cluster_arn(&self.region, name)).collect()
    }

    /// Returns the ARNs of all resources that a restore refers to, or none if `selector` is not set.
    fn restore_arns(&self, selector: Option<&String>) -> Vec<Arn> {
        let arn = |kind: &str, name: Option<&str>| Arn::new("rds", &self.region, kind, name.unwrap_or(UNRESOLVED));
        let mut arns = self.cluster_arns();
        arns.extend([
            arn("subgrp:", self.subnet_group.as_deref()),
            arn("cluster-pg:", self.parameter_group.as_deref()),
            arn("og:", None),
        ]);
        arns.extend(
            self.snapshot.as_deref().map(|name| arn("cluster-snapshot:", Some(name).filter(|name| *name != "newest"))),
        );
        selector.map(|_| arns).unwrap_or_default()
    }
}

impl RequiredPermissions for RdsRestoreCluster {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBClusters"], Self::cluster_arns),
        Requirement::aws(&["rds:DescribeDBClusters"], |params: &Self| {
            if params.source.is_none() { vec![cluster_arn(&params.region, UNRESOLVED)] } else { Vec::new() }
        })
        .optional("for the settings of a snapshot's source"),
        Requirement::aws(&["rds:DescribeDBInstances"], |params| params.arns()[1..].to_vec()),
        Requirement::aws(&["rds:DescribeDBClusterSnapshots", "rds:RestoreDBClusterFromSnapshot"], |params: &Self| {
            params.restore_arns(params.snapshot.as_ref())
        })
        .conditional("with `snapshot`"),
        Requirement::aws(&["rds:RestoreDBClusterToPointInTime"], |params: &Self| {
            params.restore_arns(params.restore_time.as_ref())
        })
        .conditional("with `restore_time`"),
        Requirement::aws(&["rds:CreateDBInstance"], |params| {
            [params.arns(), group_arns(&params.region, params.subnet_group.as_deref(), None)].concat()
        }),
        Requirement::aws_if(&["rds:AddTagsToResource"], Self::arns, |params| creation_tags_condition(&params.tags)),
        kms_permissions(),
    ];
}

impl Parameters for RdsRestoreCluster {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(1800), outputs = Self::OUTPUTS);

    /// The action waits for the cluster between its two calls.
    fn works(&self) -> bool {
        true
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let from: Vec<&str> =
            [&self.source, &self.snapshot, &self.restore_time].into_iter().filter_map(Option::as_deref).collect();
        format!("DB cluster {} in {}, restored from {}", self.cluster, self.region, from.join(", "))
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("cluster"), &self.writer_identifier());
        Fields::new(report, at).not_empty("class", &self.class).nonzero("max_age", self.max_age);
        validate_tags(report, at, &self.tags);
        validate_exactly_one(
            report,
            at,
            &[("snapshot", self.snapshot.is_some()), ("restore_time", self.restore_time.is_some())],
        );
        if self.snapshot.as_ref().is_none_or(|name| name == "newest") != self.source.is_some() {
            report.error(
                "which_backup",
                &at.key("source"),
                "`source` goes with `restore_time` and with `snapshot = \"newest\"`",
                "add it, or leave it out",
            );
        }
        if self.snapshot.is_some() {
            super::common::warn_default_vpc(report, at, self.subnet_group.as_deref());
        }
        if let Some(Err(error)) = self.restore_time.as_deref().map(parse_restore_time) {
            report.error("bad_restore_time", &at.key("restore_time"), error.to_string(), "write it so, or `latest`");
        }
        if let Err(Violation { code, problem, fix }) = self.validate_capacity() {
            let key = if self.capacity.is_some() { "capacity" } else { "class" };
            report.error(code, &at.key(key), problem, fix);
        }
    }
}
