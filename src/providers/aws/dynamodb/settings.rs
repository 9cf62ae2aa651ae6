//! Parameters of the DynamoDB probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::Arn;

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
    pub replica: Option<String>,
}

impl DynamodbProbe {
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).aws_region("region", &self.region).not_empty("table", &self.table);
        if let Some(replica) = &self.replica {
            validate_aws_region(report, &at.key("replica"), replica);
        }
    }
}

impl RequiredPermissions for DynamodbProbe {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws(&["dynamodb:DescribeTable"], |probe| {
        vec![Arn::new("dynamodb", &probe.region, "table/", &probe.table)]
    })];
}
