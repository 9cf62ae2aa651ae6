//! The settings that select a Kubernetes cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which cluster, and with whose rights.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KubernetesCluster {
    /// Path of the kubeconfig (default: `$KUBECONFIG`, then `~/.kube/config`, then the in-cluster service account).
    pub kubeconfig: Option<std::path::PathBuf>,
    /// Context of the kubeconfig (default: the current context).
    pub context: Option<String>,
}

impl KubernetesCluster {
    /// Returns ` in CONTEXT` for use in messages, or an empty string if no context is set.
    pub fn context_suffix(&self) -> String {
        self.context.as_ref().map(|context| format!(" in {context}")).unwrap_or_default()
    }
}
