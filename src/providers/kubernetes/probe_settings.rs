//! Parameters of the Kubernetes probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement, Verb};
use crate::sdk::config::KubernetesCluster;
use model::HumanDuration;

/// Checks the API server of a Kubernetes cluster (`readyz`), a Deployment (`deployment`) or nodes (`nodes_ready`).
/// Set exactly one of them.
///
/// With `readyz` the API server is the target: it is down if it does not answer or is not ready. With `deployment`
/// and `nodes_ready` it only reports on the target. If it does not answer, the result is unknown (`control_plane`),
/// because pods keep running without it. The result is based on the status that the controllers of the cluster
/// wrote last.
///
/// Credential plugins of the kubeconfig run every 8 min, independently of the checks. Their tokens must be valid
/// for at least 15 min, as those of EKS, GKE and AKS are.
///
/// Permissions: `get` on `deployments.apps` for `deployment`, `list` on `nodes` for `nodes_ready`. `readyz` needs
/// none if anonymous users may read it, which is the default (role `system:public-info-viewer`), else `get` on this
/// path. <https://kubernetes.io/docs/reference/using-api/health-checks/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KubernetesProbe {
    /// Path of the kubeconfig. Default: `$KUBECONFIG`, then `~/.kube/config`, then the service account inside a
    /// cluster.
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig. Default: the current context.
    pub context: Option<String>,
    /// Check whether the API server is ready. Default: false.
    #[serde(default)]
    pub readyz: bool,
    /// Deployment to check, `namespace/name`. It is down if no replica is available, or if it is not Available and has
    /// lost more than half of the replicas that this probe saw available. It is degraded if fewer replicas are available
    /// than it requests, as while it grows. A Deployment that is scaled to 0 is up. Default: none.
    pub deployment: Option<String>,
    /// Number or share of the nodes that must be Ready. Default: none.
    pub nodes_ready: Option<NodesReady>,
    /// Maximum latency of the API server, only with `readyz`. If a correct response takes longer, the API server is
    /// down (cause `slow`). Default: none.
    pub max_latency: Option<HumanDuration>,
}

/// The number of nodes that must be Ready. Set exactly one of `at_least` and `share`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodesReady {
    /// Minimum number of Ready nodes. Default: none.
    pub at_least: Option<u32>,
    /// Minimum share of Ready nodes among all nodes, above 0 and at most 1, for example 0.8. Nodes that are
    /// still starting, for up to 10 min, do not count. Default: none.
    pub share: Option<f64>,
    /// Label selector of the nodes, for example `topology.kubernetes.io/zone=us-east-1a`. Default: all nodes. With
    /// more than 2000 nodes the result is unknown (`query_failed`).
    pub selector: Option<String>,
}

impl KubernetesProbe {
    /// Returns the cluster that is probed.
    pub fn cluster(&self) -> KubernetesCluster {
        KubernetesCluster { kubeconfig: self.kubeconfig.clone(), context: self.context.clone() }
    }
}

impl RequiredPermissions for KubernetesProbe {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get], "deployments.apps", |probe| {
            probe.deployment.iter().map(|name| probe.cluster().object(name)).collect()
        }),
        Requirement::kubernetes(&[Verb::List], "nodes", |probe| {
            let all_nodes =
                ObjectSelection { cluster: probe.cluster(), namespace: None, names: Vec::new(), labels: None };
            probe.nodes_ready.iter().map(|_| all_nodes.clone()).collect()
        }),
    ];
}
