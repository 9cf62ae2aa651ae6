//! Parameters of the RDS probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::common::validate_identifier;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_exactly_one};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::config::values::server_name::ServerName;

/// Checks the status that RDS reports for a DB instance or a DB cluster.
///
/// Up: `available`, and statuses in which the database works normally, such as `backing-up` or
/// `storage-optimization`. Degraded: `modifying`, `upgrading` and similar. Down: `failed`, `stopped`, `rebooting`,
/// `storage-full`, `inaccessible-encryption-credentials` and similar, and a cluster without instances. Unknown: a
/// status for which AWS does not document whether the database works.
///
/// This probe does not connect to the database, and RDS may report `available` for one that does not answer. Add a
/// `postgres` or `tcp` probe.
///
/// For a read replica or a secondary cluster of a global database, it also reads the lag from CloudWatch, so that it
/// can be the `standby` in a scenario's `replication`. That needs `cloudwatch:GetMetricData`. A replica that does not
/// replicate is degraded.
///
/// For a primary, it reports whether RDS has a standby in the region, and whether its status or its events show a
/// reboot, a patch, a failover or a recovery. A service with several regions waits for those. The events take a second
/// API call, and need `rds:DescribeEvents`.
///
/// AWS limits the request rate: use an `interval` of at least 10 s and a `timeout` of 5 s. The probe needs the
/// permission `rds:DescribeDBInstances` (for `instance`) or `rds:DescribeDBClusters` (for `cluster`), and with
/// `pending_maintenance` also `rds:DescribePendingMaintenanceActions`.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/accessing-monitoring.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsProbe {
    /// AWS region of the instance or cluster.
    pub region: String,
    /// Identifier of the DB instance. Default: none. Alternative to `cluster`.
    pub instance: Option<ServerName>,
    /// Identifier of the DB cluster. Default: none. Alternative to `instance`.
    pub cluster: Option<String>,
    /// Identifier of the Aurora global database that `cluster` belongs to. With it, the probe reports whether the
    /// cluster is the primary or a secondary. Default: none. This takes a second API call in each attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_cluster: Option<String>,
    /// Report the database as degraded if maintenance is scheduled (cause `maintenance_pending`). Default: false. This
    /// takes a second API call in each attempt.
    #[serde(default)]
    pub pending_maintenance: bool,
}

impl RdsProbe {
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_exactly_one(report, at, &[("instance", self.instance.is_some()), ("cluster", self.cluster.is_some())]);
        if let Some(instance) = &self.instance {
            instance.validate(&at.key("instance"), report);
        }
        if self.global_cluster.is_some() && self.cluster.is_none() {
            report.error("missing_key", &at.key("global_cluster"), "this needs `cluster`", "name the region's cluster");
        }
        let literal = self.instance.as_ref().and_then(ServerName::as_literal);
        for (key, text) in [
            ("instance", literal),
            ("cluster", self.cluster.as_deref()),
            ("global_cluster", self.global_cluster.as_deref()),
        ] {
            if let Some(text) = text {
                validate_identifier(report, &at.key(key), text);
            }
        }
    }

    fn instance_arns(&self) -> Vec<Arn> {
        // A name that is derived from an address can change, so allow any instance.
        let instance = self.instance.as_ref().map(|name| name.as_literal().unwrap_or("*"));
        instance.map(|name| Arn::new("rds", &self.region, "db:", name)).into_iter().collect()
    }

    fn cluster_arns(&self) -> Vec<Arn> {
        self.cluster.iter().map(|name| Arn::new("rds", &self.region, "cluster:", name)).collect()
    }

    fn maintenance_arns(&self) -> Vec<Arn> {
        if self.pending_maintenance { [self.instance_arns(), self.cluster_arns()].concat() } else { Vec::new() }
    }
}

impl RequiredPermissions for RdsProbe {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["rds:DescribeDBInstances"], Self::instance_arns),
        Requirement::aws(&["rds:DescribeDBClusters"], Self::cluster_arns),
        Requirement::aws(&["rds:DescribeGlobalClusters"], |probe: &Self| {
            probe.global_cluster.iter().map(|name| Arn::global("rds", &probe.region, "global-cluster:", name)).collect()
        }),
        Requirement::aws(&["rds:DescribePendingMaintenanceActions"], Self::maintenance_arns),
        Requirement::aws_everywhere(&["cloudwatch:GetMetricData"]).optional("for the lag of a replica"),
        Requirement::aws_everywhere(&["rds:DescribeEvents"])
            .optional("to see a failover or recovery within the region"),
    ];
}
