//! Parameters of the ElastiCache probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::config::values::arn::Arn;

/// Checks the status that ElastiCache reports for a replication group and its node groups (shards).
///
/// Up: `available`. Degraded: `modifying`, `snapshotting`, or a node group that is not `available`. Down:
/// `creating`, `deleting`, `create-failed`, or a node group without a primary. ElastiCache reports the primary only
/// if cluster mode is disabled.
///
/// This probe does not connect to the cache. Add a `redis` probe for that. AWS limits the request rate: use an
/// `interval` of at least 10 s and a `timeout` of 5 s. The probe needs the permission
/// `elasticache:DescribeReplicationGroups`.
/// <https://docs.aws.amazon.com/AmazonElastiCache/latest/APIReference/API_ReplicationGroup.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ElasticacheProbe {
    /// AWS region of the replication group.
    pub region: String,
    /// ID of the replication group.
    pub replication_group: String,
    /// ID of the global datastore that it belongs to. With it, the probe reports whether the group is the primary or a
    /// secondary, and reads the lag of a secondary from CloudWatch. It can then be named in a scenario's `replication`.
    /// Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_replication_group: Option<String>,
}

impl ElasticacheProbe {
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("replication_group"), &self.replication_group);
    }
}

impl RequiredPermissions for ElasticacheProbe {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["elasticache:DescribeReplicationGroups"], |probe| {
            vec![Arn::new("elasticache", &probe.region, "replicationgroup:", &probe.replication_group)]
        }),
        Requirement::aws(&["elasticache:DescribeGlobalReplicationGroups"], |probe| {
            let arn = |name: &String| Arn::global("elasticache", &probe.region, "globalreplicationgroup:", name);
            probe.global_replication_group.iter().map(arn).collect()
        }),
        Requirement::aws_everywhere_if(&["cloudwatch:GetMetricData"], |probe| probe.global_replication_group.is_some()),
    ];
}
