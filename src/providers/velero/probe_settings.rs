//! Parameters of the Velero backup age probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Requirements;
use crate::kubernetes::settings::{check_name, check_selector};
use crate::sdk::action::requirements::Verb;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_file, validate_nonzero};
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration};

/// Checks the age of the newest completed Velero Backup. The age counts from the start of the backup, because its
/// data is from that time. `PartiallyFailed` Backups do not count. The target is down if the Backup is too old. If
/// that is not an outage, set `causes = { too_old = "degraded" }`.
///
/// Each check lists the Backups. With more than 5000 the result is unknown (`query_failed`). Use an `interval` of
/// minutes and a `timeout` of 10 s. If the API server does not answer, the result is unknown (`control_plane`). The
/// probe needs the permission `list` on `backups.velero.io`. <https://velero.io/docs/main/api-types/backup/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VeleroAgeProbe {
    /// Path of the kubeconfig. Default: `$KUBECONFIG`, then `~/.kube/config`, then the service account inside a
    /// cluster.
    #[serde(default)]
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig. Default: the current context.
    #[serde(default)]
    pub context: Option<String>,
    /// Namespace of Velero. Default: `velero`.
    #[serde(default = "velero")]
    pub namespace: String,
    /// Only Backups of this schedule. Default: all. Alternative to `selector`.
    #[serde(default)]
    pub schedule: Option<String>,
    /// Only Backups with these labels, for example `team=shop`. Default: all. Alternative to `schedule`.
    #[serde(default)]
    pub selector: Option<String>,
    /// Maximum age of the newest completed Backup.
    pub max_age: HumanDuration,
}

fn velero() -> String {
    "velero".into()
}

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::TooOld, "the newest completed Backup is older than `max_age`"),
    down(CauseKind::NotFound, "there is no completed Backup, or Velero is not installed"),
    unknown(CauseKind::QueryFailed, "there are more than 5000 Backups, or the API server rejected the request"),
    unknown(CauseKind::LocalProxy, "the HTTP proxy between failoverd and the API server failed"),
];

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

impl ProbeParameters for VeleroAgeProbe {
    const ABOUT: &'static str = "Checks the age of the newest Velero backup.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        check_name(report, &at.key("namespace"), "namespace", &self.namespace);
        if let Some(schedule) = &self.schedule {
            check_name(report, &at.key("schedule"), "schedule", schedule);
        }
        check_selector(report, &at.key("selector"), self.selector.as_deref());
        if self.schedule.is_some() && self.selector.is_some() {
            report.error(
                "not_exactly_one",
                &at.key("selector"),
                "`schedule` and `selector` both say which Backups are meant",
                "leave one of them out; a schedule's label is `velero.io/schedule-name`",
            );
        }
        validate_nonzero(report, &at.key("max_age"), Some(self.max_age));
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::VeleroAge::new(self, context)?))
    }
}
