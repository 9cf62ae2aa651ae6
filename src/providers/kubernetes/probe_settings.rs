//! Parameters of the Kubernetes probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::{check_namespaced_name, check_selector};
use crate::Requirements;
use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::requirements::Verb;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{
    validate_at_least_one, validate_exactly_one, validate_file, validate_fraction, validate_nonzero,
};
use crate::sdk::probe::causes::{CONNECTION, CONTROL_PLANE, LOCAL, degraded, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration};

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
    #[serde(default)]
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig. Default: the current context.
    #[serde(default)]
    pub context: Option<String>,
    /// Check whether the API server is ready. Default: false.
    #[serde(default)]
    pub readyz: bool,
    /// Deployment to check, `namespace/name`. It is down if no replica is available, or if it is not Available and has
    /// lost more than half of the replicas that this probe saw available. It is degraded if fewer replicas are available
    /// than it requests, as while it grows. A Deployment that is scaled to 0 is up. Default: none.
    #[serde(default)]
    pub deployment: Option<String>,
    /// Number or share of the nodes that must be Ready. Default: none.
    #[serde(default)]
    pub nodes_ready: Option<NodesReady>,
    /// Maximum latency of the API server, only with `readyz`. If a correct response takes longer, the API server is
    /// down (cause `slow`). Default: none.
    #[serde(default)]
    pub max_latency: Option<HumanDuration>,
}

/// How many nodes have to be Ready; exactly one of `at_least` and `share`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodesReady {
    /// Minimum number of Ready nodes. Default: none.
    #[serde(default)]
    pub at_least: Option<u32>,
    /// Minimum share of Ready nodes among all nodes, above 0 and at most 1, for example 0.8. Nodes that are
    /// still starting, for up to 10 min, do not count. Default: none.
    #[serde(default)]
    pub share: Option<f64>,
    /// Label selector of the nodes, for example `topology.kubernetes.io/zone=us-east-1a`. Default: all nodes. With
    /// more than 2000 nodes the result is unknown (`query_failed`).
    #[serde(default)]
    pub selector: Option<String>,
}

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::NotServing, "`readyz`: the API server is not ready (status 5xx)"),
    down(CauseKind::Slow, "`readyz`: the response was correct, but took longer than `max_latency`"),
    down(
        CauseKind::Unhealthy,
        "the Deployment has no available replica or has lost most of them, or too few nodes are Ready",
    ),
    degraded(CauseKind::Unhealthy, "fewer replicas are available than the Deployment requests"),
    down(CauseKind::NotFound, "the Deployment does not exist, or no node matches"),
    down(CauseKind::Tls, "`readyz`: the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "`readyz`: the response is not that of an API server"),
    unknown(CauseKind::QueryFailed, "the API server rejected the request, or there are more than 2000 nodes"),
    unknown(CauseKind::LocalProxy, "the HTTP proxy between failoverd and the API server failed"),
];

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

impl ProbeParameters for KubernetesProbe {
    const ABOUT: &'static str = "Checks a Kubernetes API server, a Deployment or nodes.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, CONNECTION, LOCAL, CONTROL_PLANE];

    /// Connection failures count against the target only if the API server itself is the target.
    fn causes(&self) -> Vec<CauseRow> {
        if self.readyz { Self::CAUSES.concat() } else { [CAUSES, LOCAL, CONTROL_PLANE].concat() }
    }

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        validate_exactly_one(
            report,
            at,
            &[
                ("readyz", self.readyz),
                ("deployment", self.deployment.is_some()),
                ("nodes_ready", self.nodes_ready.is_some()),
            ],
        );
        if let Some(deployment) = &self.deployment {
            check_namespaced_name(report, &at.key("deployment"), "bad_deployment", "Deployment", deployment);
        }
        if let Some(nodes) = &self.nodes_ready {
            let at = at.key("nodes_ready");
            validate_exactly_one(
                report,
                &at,
                &[("at_least", nodes.at_least.is_some()), ("share", nodes.share.is_some())],
            );
            validate_at_least_one(report, &at.key("at_least"), nodes.at_least);
            validate_fraction(report, &at.key("share"), nodes.share);
            check_selector(report, &at.key("selector"), nodes.selector.as_deref());
        }
        let at_latency = at.key("max_latency");
        validate_nonzero(report, &at_latency, self.max_latency);
        match self.max_latency {
            Some(_) if !self.readyz => {
                report.error(
                    "only_readyz",
                    &at_latency,
                    "how long the API server takes says nothing of a Deployment or a node",
                    "leave it out, or make a probe of its own with `readyz = true`",
                );
            }
            Some(latency) if latency >= timeout => {
                report.warn(
                    "never_slow",
                    &at_latency,
                    format!("an answer that takes {latency} has already run into the timeout of {timeout}"),
                    "write a `max_latency` that is shorter than `timeout`",
                );
            }
            _ => {}
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::Kubernetes::new(self, context)?))
    }
}
