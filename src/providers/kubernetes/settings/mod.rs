//! Parameters of the `kubernetes.*` actions.

mod gitops;
pub mod kinds;
mod objects;
mod scale;
mod waits;
mod workloads;

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::sanitize::redact::is_secret_key;

pub use gitops::{Controller, KubernetesSuspend};
pub use objects::{KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesSecret};
pub use scale::KubernetesScale;
pub use waits::{KubernetesEndpointsReady, KubernetesPodsReady, KubernetesWait};
pub use workloads::{KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo, KubernetesSetEnv};

/// Declares a parameter struct with the shared keys `kubeconfig` and `context`, followed by its own fields.
macro_rules! in_cluster {
    (
        $(#[$about:meta])*
        pub struct $name:ident { $( $(#[$meaning:meta])* pub $field:ident: $type:ty, )* }
    ) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            /// Path of the kubeconfig (default: `$KUBECONFIG`, then `~/.kube/config`, then the in-cluster service
            /// account).
            pub kubeconfig: Option<std::path::PathBuf>,
            /// Context of the kubeconfig (default: the current context).
            pub context: Option<String>,
            $( $(#[$meaning])* pub $field: $type, )*
        }

        impl $name {
            /// Returns the cluster that the action applies to.
            pub fn cluster(&self) -> $crate::sdk::config::KubernetesCluster {
                $crate::sdk::config::KubernetesCluster {
                    kubeconfig: self.kubeconfig.clone(),
                    context: self.context.clone(),
                }
            }
        }
    };
}
pub(crate) use in_cluster;

/// True if this is a valid Kubernetes name (RFC 1123).
pub(crate) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.len() <= 253
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.')
}

/// Validates a namespace or another unqualified name.
pub(crate) fn check_name(report: &mut Report<'_>, at: &Path, kind: &str, text: &str) {
    if !is_name(text) {
        report.error(
            "bad_name",
            at,
            format!("{text:?} does not name a {kind}"),
            "names have lower-case letters, digits, `-` and `.`",
        );
    }
}

/// Validates a name of the form `namespace/name`.
pub(crate) fn check_namespaced_name(report: &mut Report<'_>, at: &Path, code: &'static str, kind: &str, text: &str) {
    let is_valid = text.split_once('/').is_some_and(|(namespace, name)| is_name(namespace) && is_name(name));
    if !is_valid {
        report.error(
            code,
            at,
            format!("{text:?} does not name a {kind}"),
            format!("write `namespace/name`, for example `default/{}`", text.rsplit('/').next().unwrap_or("api")),
        );
    }
}

/// Rejects a blank label selector, which would match everything.
pub(crate) fn check_selector(report: &mut Report<'_>, at: &Path, selector: Option<&str>) {
    if selector.is_some_and(|selector| selector.trim().is_empty()) {
        report.error(
            "empty_selector",
            at,
            "an empty selector means everything",
            "write the labels, for example `app=api`, or leave the key out where everything is meant",
        );
    }
}

/// True if a variable or key name suggests a secret. Suffixes count, so `DB_PASSWORD` matches like `PASSWORD`.
fn is_secret_name(name: &str) -> bool {
    let suffixes = name.match_indices(['_', '-', '.']).map(|(index, separator)| &name[index + separator.len()..]);
    std::iter::once(name).chain(suffixes).any(is_secret_key)
}
