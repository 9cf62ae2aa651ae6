//! Parameters of `rds.rejoin`, `rds.rejoin_cluster` and `rds.wait_replica`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{
    PROXY_READS, cluster_arn, global_arns, group_arns, instance_arn, kms_permissions, validate_identifier,
    validate_tags,
};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::Arn;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

/// The start of the names of the snapshots that Aurora takes of a lost primary, after `rds:`.
pub(crate) const FAILOVER_SNAPSHOT: &str = "unplanned-global-failover-";

/// The word in the name of an instance that was replaced.
pub(crate) const RETIRED: &str = "retired";

const SAVED_TO: Output = Output {
    name: "saved_to",
    meaning: "the snapshot with the writes that only the former primary had, if this step took one",
    sample: "sample-snapshot",
};

const SAVED_BYTES: Output =
    Output { name: "saved_bytes", meaning: "the allocated storage of what was saved", sample: "21474836480" };

const FOLLOW_UP: Output = Output {
    name: "follow_up",
    meaning: "what is left for a person: the instance that is kept, what uses it, and settings that were not carried over",
    sample: "Delete sample-instance",
};

/// Returns `INSTANCE-WORD-SUFFIX`, with the identifier shortened so that the name has at most 63 characters.
pub(crate) fn derived_name(instance: &str, word: &str, suffix: &str) -> String {
    let stem = format!("{:.44}", instance.to_ascii_lowercase());
    format!("{}-{word}-{suffix}", stem.trim_end_matches('-'))
}

/// `rds.rejoin` replaces a former primary by a new read replica of the current one. The replica gets the same
/// identifier, and so the same endpoint. Done when it is `available` and replicates. An instance that already is a
/// replica of the source is left alone.
///
/// 1. The current primary gets the backup retention, deletion protection, storage autoscaling, log exports and tags on
///    snapshots of the former one, where it has less.
/// 2. The instance is saved in a manual snapshot, `INSTANCE-stranded-…`, which failoverd never deletes.
/// 3. It is renamed to `INSTANCE-retired-…`. It stays fenced, and AWS bills it until it is deleted.
/// 4. The replica is created with the class, storage, network, parameter and option group, KMS key, options and tags
///    that it had. It gets the roles for Enhanced Monitoring and other features if failoverd may pass them.
/// 5. With `delete_retired`, the retired instance is deleted. Its automated backups are kept.
///
/// No instance is deleted while it has deletion protection, a read replica in any region, an RDS Proxy, a blue/green
/// deployment or a zero-ETL integration, or if these cannot be read.
///
/// The instance keeps its name if the quotas of the region have no room for another, or if Secrets Manager manages the
/// master password of the source. While RDS copies too many snapshots, the step waits its turn.
///
/// A primary must be fenced first, with `rds.fence`. If no snapshot can be taken, the step fails, unless `discard` is
/// set. After a crash it continues where it was. Give it a long `timeout`: a large database takes hours.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_RenameInstance.html>
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_CreateDBInstanceReadReplica.html>
///
/// Not guaranteed: that the replica equals the former instance. Read replicas and proxies stay with the retired
/// instance. Directory membership, processor features and the windows for backups and maintenance are not carried over.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsRejoin {
    /// Region of the instance.
    pub region: String,
    /// DB instance identifier of the former primary, and of the new replica.
    pub instance: String,
    /// Region of the current primary.
    pub source_region: String,
    /// DB instance identifier of the current primary.
    pub source: String,
    /// Whether to replace the instance without a snapshot (default: false). A failed or stopped instance cannot be
    /// renamed, so it is then deleted, with the writes that only it has.
    #[serde(default)]
    pub discard: bool,
    /// Whether to delete the retired instance once its replacement replicates (default: false).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delete_retired: bool,
    /// DB instance class of the replica (default: that of the instance that it replaces).
    pub class: Option<String>,
    /// DB subnet group (default: as for the instance that it replaces). Required if the instance no longer exists.
    pub subnet_group: Option<String>,
    /// VPC security groups (default: those that the instance had before its fence).
    #[serde(default)]
    pub security_groups: Vec<String>,
    /// Whether the replica is Multi-AZ (default: as the instance that it replaces).
    pub multi_az: Option<bool>,
    /// KMS key in the region of the replica (default: as for the instance that it replaces).
    pub kms_key: Option<String>,
    /// Further tags of the replica.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
}

impl RdsRejoin {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[SAVED_TO, FOLLOW_UP, SAVED_BYTES];

    fn may_delete(&self) -> bool {
        self.delete_retired || self.discard
    }

    fn arn(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &self.instance)]
    }

    fn source_arn(&self) -> Vec<Arn> {
        vec![instance_arn(&self.source_region, &self.source)]
    }

    fn retired_arn(&self) -> Vec<Arn> {
        vec![instance_arn(&self.region, &derived_name(&self.instance, RETIRED, UNRESOLVED))]
    }

    fn snapshot_arn(&self) -> Vec<Arn> {
        vec![Arn::new("rds", &self.region, "snapshot:", &derived_name(&self.instance, "stranded", UNRESOLVED))]
    }

    fn group_arns(&self) -> Vec<Arn> {
        group_arns(&self.region, self.subnet_group.as_deref(), None)
    }
}

impl RequiredPermissions for RdsRejoin {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], |params| {
            [params.arn(), params.retired_arn(), params.source_arn()].concat()
        }),
        Requirement::aws(&["rds:CreateDBSnapshot", "rds:DescribeDBSnapshots", "rds:AddTagsToResource"], |params| {
            [params.arn(), params.snapshot_arn()].concat()
        }),
        Requirement::aws(&["rds:ModifyDBInstance"], |params| {
            [params.arn(), params.retired_arn(), params.group_arns()].concat()
        }),
        Requirement::aws(&["rds:CreateDBInstanceReadReplica"], |params| {
            [params.arn(), params.group_arns(), params.source_arn()].concat()
        }),
        Requirement::aws(&["rds:DeleteDBInstance"], |params: &Self| {
            if params.delete_retired { params.retired_arn() } else { Vec::new() }
        })
        .conditional("with `delete_retired`"),
        Requirement::aws(
            &["rds:DeleteDBInstance"],
            |params: &Self| {
                if params.may_delete() { params.arn() } else { Vec::new() }
            },
        )
        .optional("with `discard` or `delete_retired`, to discard a failed or stopped instance"),
        Requirement::aws_everywhere_if(
            &["rds:DescribeBlueGreenDeployments", "rds:DescribeIntegrations"],
            Self::may_delete,
        )
        .optional("to delete"),
        Requirement::aws_everywhere(&["rds:DescribeAccountAttributes"]).optional("to check the quotas"),
        Requirement::aws_everywhere(PROXY_READS).optional("to delete, and to name the proxies"),
        Requirement::aws(&["rds:ModifyDBInstance"], Self::source_arn).optional("for the settings of the primary"),
        Requirement::aws(&["rds:RebootDBInstance"], Self::arn).optional("to apply its parameter group"),
        Requirement::aws(&["rds:AddRoleToDBInstance"], Self::arn).optional("for associated roles"),
        Requirement::manual("`iam:PassRole` on the roles of the instance").optional("to carry them over"),
        Requirement::aws(&["kms:DescribeKey"], |params: &Self| {
            vec![Arn::new("kms", &params.region, "key/", UNRESOLVED)]
        })
        .optional("to check the key"),
        kms_permissions(),
    ];
}

impl Parameters for RdsRejoin {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(1800), outputs = Self::OUTPUTS);

    /// The action waits for RDS between its changes.
    fn works(&self) -> bool {
        true
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let Self { region, instance, source_region, source, .. } = self;
        format!("RDS instance {instance} in {region}, replaced by a replica of {source} in {source_region}")
    }

    fn touches(&self) -> Vec<Touch> {
        self.arn().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_aws_region(report, &at.key("source_region"), &self.source_region);
        validate_identifier(report, &at.key("instance"), &self.instance);
        validate_identifier(report, &at.key("source"), &self.source);
        validate_tags(report, at, &self.tags);
        if self.arn() == self.source_arn() {
            report.error("own_replica", &at.key("source"), "an instance is not its own replica", "name the primary");
        }
    }
}

/// `rds.rejoin_cluster` waits until Aurora has made a former primary cluster a secondary of its global database, which
/// it does by itself when the region returns after `rds.failover_global_cluster`. Done when the cluster is `available`
/// and synchronized with the primary in `source_region`.
///
/// Aurora first tries to take a snapshot of the old volume, `rds:unplanned-global-failover-…`, which expires with the
/// backup retention period. The step copies it to a manual snapshot. A cluster that was detached from the global
/// database is refused: Aurora cannot attach an existing cluster.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database-disaster-recovery.html>
///
/// Not guaranteed: that Aurora's snapshot exists. The evidence says so if there is no new one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsRejoinCluster {
    /// Region of the cluster.
    pub region: String,
    /// Identifier of the global database.
    pub global_cluster: String,
    /// Identifier of the former primary cluster.
    pub cluster: String,
    /// Region of the current primary cluster.
    pub source_region: String,
}

impl RdsRejoinCluster {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[SAVED_TO];

    fn snapshot_arns(&self) -> Vec<Arn> {
        let arn = |prefix| {
            Arn::new("rds", &self.region, "cluster-snapshot:", &format!("{prefix}{FAILOVER_SNAPSHOT}{UNRESOLVED}"))
        };
        vec![arn("rds:"), arn("")]
    }
}

impl RequiredPermissions for RdsRejoinCluster {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeGlobalClusters"], |params| {
            global_arns(&params.region, &params.global_cluster, &params.cluster)[..1].to_vec()
        }),
        Requirement::aws(&["rds:DescribeDBClusters"], |params| vec![cluster_arn(&params.region, &params.cluster)]),
        Requirement::aws_everywhere(&["rds:DescribeDBClusterSnapshots"]),
        Requirement::aws(&["rds:CopyDBClusterSnapshot", "rds:AddTagsToResource"], Self::snapshot_arns),
        kms_permissions(),
    ];
}

impl Parameters for RdsRejoinCluster {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(1200), outputs = Self::OUTPUTS);

    /// The action waits for Aurora before its change.
    fn works(&self) -> bool {
        true
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("DB cluster {} in {}, a secondary of {} again", self.cluster, self.region, self.global_cluster)
    }

    fn touches(&self) -> Vec<Touch> {
        vec![cluster_arn(&self.region, &self.cluster).touch()]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_aws_region(report, &at.key("source_region"), &self.source_region);
        validate_identifier(report, &at.key("global_cluster"), &self.global_cluster);
        validate_identifier(report, &at.key("cluster"), &self.cluster);
    }
}

/// `rds.wait_replica` waits until a read replica has every write that its source had when the step started. It changes
/// nothing. Put it between `rds.fence` and `rds.promote_read_replica` to move a healthy database without loss.
///
/// The proof is `ReplicaLag` in CloudWatch, which is published once a minute. For an idle or fenced PostgreSQL source it
/// can take five minutes longer. A replica of another instance is refused, and so is one whose replication has ended.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_ReadRepl.Monitoring.html>
///
/// Not guaranteed: that a MySQL or MariaDB replica has noticed a broken connection. Until it does, it reports
/// no lag.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsWaitReplica {
    /// Region of the replica.
    pub region: String,
    /// DB instance identifier of the replica.
    pub instance: String,
    /// The primary: its DB instance identifier, `REGION:IDENTIFIER`, or its ARN.
    pub replica_of: String,
    /// How far the replica may be behind the start of the step (default: 0s).
    #[serde(default)]
    pub max_lag: HumanDuration,
}

impl RequiredPermissions for RdsWaitReplica {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], |params| vec![instance_arn(&params.region, &params.instance)]),
        Requirement::aws_everywhere(&["cloudwatch:GetMetricData"]),
    ];
}

impl Parameters for RdsWaitReplica {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(120));

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("RDS instance {} in {}, caught up with {}", self.instance, self.region, self.replica_of)
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_identifier(report, &at.key("instance"), &self.instance);
    }
}
