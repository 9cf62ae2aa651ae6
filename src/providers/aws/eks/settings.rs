//! Parameters of `eks.wait_cluster`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::arn::Arn;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch};

/// `eks.wait_cluster` waits until an EKS cluster is `ACTIVE` or `UPDATING`, in which it serves too. It changes nothing.
/// The `timeout` of the step limits the wait.
/// <https://docs.aws.amazon.com/eks/latest/APIReference/API_DescribeCluster.html>
///
/// Not guaranteed: that an active cluster has nodes, or that its API server can be reached from here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EksWaitCluster {
    /// Region of the cluster.
    pub region: String,
    /// Name of the cluster.
    pub cluster: String,
}

impl EksWaitCluster {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] =
        &[Output { name: "endpoint", meaning: "the URL of the API server", sample: "https://endpoint.sample.example" }];
}

impl RequiredPermissions for EksWaitCluster {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws(&["eks:DescribeCluster"], |params| {
        vec![Arn::new("eks", &params.region, "cluster/", &params.cluster)]
    })];
}

impl Parameters for EksWaitCluster {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(600), outputs = Self::OUTPUTS);

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        format!("EKS cluster {} in {}", self.cluster, self.region)
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).aws_region("region", &self.region).not_empty("cluster", &self.cluster);
    }
}
