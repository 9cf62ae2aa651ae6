//! Parameters of the ElastiCache probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, degraded, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters, Requirements};
use kernel::model::{CauseKind, HumanDuration};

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
}

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::Unhealthy, "the status means that the cache is not available, or a node group has no primary"),
    degraded(CauseKind::Unhealthy, "the replication group, or one of its node groups, is being changed"),
    unknown(CauseKind::Protocol, "the status is not documented by ElastiCache"),
    down(CauseKind::NotFound, "the replication group does not exist"),
];

impl RequiredPermissions for ElasticacheProbe {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::aws(&["elasticache:DescribeReplicationGroups"], |probe| {
            vec![Arn::new("elasticache", &probe.region, "replicationgroup:", &probe.replication_group)]
        })];
}

impl ProbeParameters for ElasticacheProbe {
    const ABOUT: &'static str = "Checks the status that Amazon ElastiCache reports for a replication group.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("replication_group"), &self.replication_group);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::Elasticache::new(self, context)))
    }
}
