//! Parameters of the Velero backup age probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::requirements::{RequiredPermissions, Requirement, Verb};
use crate::sdk::config::KubernetesCluster;
use model::HumanDuration;

/// Checks the age of the newest completed Velero Backup. The age counts from the start of the backup, because its
/// data is from that time. `PartiallyFailed` Backups do not count. The target is down if the Backup is too old. If
/// that is not an outage, set `causes = { too_old = "degraded" }`.
///
/// Each attempt lists the Backups. With more than 5000 the result is unknown (`query_failed`). Use an `interval` of
/// minutes and a `timeout` of 10 s. If the API server does not answer, the result is unknown (`control_plane`). The
/// probe needs the permission `list` on `backups.velero.io`. <https://velero.io/docs/main/api-types/backup/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VeleroAgeProbe {
    /// Path of the kubeconfig. Default: `$KUBECONFIG`, then `~/.kube/config`, then the service account inside a
    /// cluster.
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig. Default: the current context.
    pub context: Option<String>,
    /// Namespace of Velero. Default: `velero`.
    #[serde(default = "velero")]
    pub namespace: String,
    /// Only Backups of this schedule. Default: all. Alternative to `selector`.
    pub schedule: Option<String>,
    /// Only Backups with these labels, for example `team=shop`. Default: all. Alternative to `schedule`.
    pub selector: Option<String>,
    /// Maximum age of the newest completed Backup.
    pub max_age: HumanDuration,
}

fn velero() -> String {
    "velero".into()
}

impl VeleroAgeProbe {
    /// Returns the cluster that is probed.
    pub fn cluster(&self) -> KubernetesCluster {
        KubernetesCluster { kubeconfig: self.kubeconfig.clone(), context: self.context.clone() }
    }
}

impl RequiredPermissions for VeleroAgeProbe {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::kubernetes(&[Verb::List], "backups.velero.io", |probe| {
            vec![probe.cluster().in_namespace(&probe.namespace, None)]
        })];
}
