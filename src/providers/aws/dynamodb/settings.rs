//! Parameters of the DynamoDB probe.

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

/// Checks the status that DynamoDB reports for a table, or for a replica of a global table.
///
/// Up: `ACTIVE`. Degraded: `UPDATING`. Down: each other documented status, or no such replica.
///
/// The status does not show that requests succeed, or how far a replica is behind. For that, add a `cloudwatch` probe
/// on `ReplicationLatency`. Use an `interval` of at least 10 s and a `timeout` of 5 s. The probe needs the permission
/// `dynamodb:DescribeTable`.
/// <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_ReplicaDescription.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DynamodbProbe {
    /// AWS region to ask.
    pub region: String,
    /// Name of the table.
    pub table: String,
    /// Region of the replica to check (default: the table in `region`).
    #[serde(default)]
    pub replica: Option<String>,
}

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::Unhealthy, "the status means that the table or replica cannot be used"),
    degraded(CauseKind::Unhealthy, "it is being changed"),
    unknown(CauseKind::Protocol, "the status is not documented by DynamoDB"),
    down(CauseKind::NotFound, "the table or replica does not exist"),
];

impl RequiredPermissions for DynamodbProbe {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws(&["dynamodb:DescribeTable"], |probe| {
        vec![Arn::new("dynamodb", &probe.region, "table/", &probe.table)]
    })];
}

impl ProbeParameters for DynamodbProbe {
    const ABOUT: &'static str = "Checks the status of a DynamoDB table, or of a replica of a global table.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("table"), &self.table);
        if let Some(replica) = &self.replica {
            validate_aws_region(report, &at.key("replica"), replica);
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::Dynamodb::new(self, context)))
    }
}
