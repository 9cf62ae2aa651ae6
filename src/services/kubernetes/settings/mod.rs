//! Kubernetes.

mod gitops;
pub mod kinds;
mod objects;
mod scale;
mod waits;
mod workloads;

use crate::outside::redact::is_secret_key;
use crate::settings::path::Path;
use crate::settings::report::Report;

pub use gitops::{Controller, KubernetesSuspend};
pub use objects::{KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesSecret};
pub use scale::KubernetesScale;
pub use waits::{KubernetesEndpointsReady, KubernetesPodsReady, KubernetesWait};
pub use workloads::{KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo, KubernetesSetEnv};

/// Parameters that name a cluster: the two keys that all of them share, and their own.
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
            #[serde(default)]
            pub kubeconfig: Option<std::path::PathBuf>,
            /// Context of the kubeconfig (default: the current context).
            #[serde(default)]
            pub context: Option<String>,
            $( $(#[$meaning])* pub $field: $type, )*
        }

        impl $name {
            /// The cluster that it works on.
            pub fn cluster(&self) -> $crate::settings::KubernetesCluster {
                $crate::settings::KubernetesCluster {
                    kubeconfig: self.kubeconfig.clone(),
                    context: self.context.clone(),
                }
            }
        }
    };
}
pub(crate) use in_cluster;

/// Is it a name that Kubernetes takes (RFC 1123)?
pub(crate) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.len() <= 253
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.')
}

/// A namespace or another name that stands alone.
pub(crate) fn name(report: &mut Report<'_>, at: &Path, what: &str, text: &str) {
    if !is_name(text) {
        report.error(
            "bad_name",
            at,
            format!("{text:?} does not name a {what}"),
            "names have lower-case letters, digits, `-` and `.`",
        );
    }
}

/// `namespace/name`.
pub(crate) fn placed(report: &mut Report<'_>, at: &Path, code: &'static str, what: &str, text: &str) {
    let well = text.split_once('/').is_some_and(|(namespace, name)| is_name(namespace) && is_name(name));
    if !well {
        report.error(
            code,
            at,
            format!("{text:?} does not name a {what}"),
            format!("write `namespace/name`, for example `default/{}`", text.rsplit('/').next().unwrap_or("api")),
        );
    }
}

/// A label selector; one without a word in it would mean everything.
pub(crate) fn selector(report: &mut Report<'_>, at: &Path, selector: Option<&str>) {
    if selector.is_some_and(|selector| selector.trim().is_empty()) {
        report.error(
            "empty_selector",
            at,
            "an empty selector means everything",
            "write the labels, for example `app=api`, or leave the key out where everything is meant",
        );
    }
}

/// Does a variable or key of this name hold a secret? `DB_PASSWORD` does as `PASSWORD` does.
fn looks_secret(name: &str) -> bool {
    let ends = name.match_indices(['_', '-', '.']).map(|(place, separator)| &name[place + separator.len()..]);
    std::iter::once(name).chain(ends).any(is_secret_key)
}
