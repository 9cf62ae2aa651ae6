//! Probes the age of Velero's newest completed Backup.

use std::time::Instant;

use jiff::Timestamp;
use serde_json::Value;

use super::VeleroAgeProbe;
use crate::kubernetes::probe_session::{ListRequest, Session, path_segment};
use crate::sdk::failure::one_line;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, check_age, to_observation};
use crate::sdk::traits::Probe;
use crate::velero::client as velero;
use crate::velero::client::NewestBackup;
use kernel::model::{CauseKind, HumanDuration, Observation};

/// Maximum number of Backups that are listed.
const MAX_BACKUPS: usize = 5000;

/// See [`VeleroAgeProbe`].
pub struct VeleroAge {
    session: Session,
    path: String,
    selector: Option<String>,
    max_age: HumanDuration,
}

impl VeleroAge {
    /// Creates the probe without reading the kubeconfig.
    ///
    /// # Errors
    /// Names the invalid parameter.
    pub fn new(config: &VeleroAgeProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let namespace = path_segment(&config.namespace)
            .ok_or_else(|| ProbeBuildError::new("namespace", "is not the name of a namespace"))?;
        let selector = match (&config.schedule, &config.selector) {
            (Some(_), Some(_)) => {
                return Err(ProbeBuildError::new("selector", "stands beside `schedule`: leave one of them out"));
            }
            (Some(schedule), None) => Some(format!("{}={schedule}", velero::SCHEDULE_LABEL)),
            (None, selector) => selector.clone(),
        };
        Ok(Self {
            session: Session::new(config.cluster(), context),
            path: format!("/apis/velero.io/v1/namespaces/{namespace}/backups"),
            selector,
            max_age: config.max_age,
        })
    }

    /// Checks whether a failure means that Velero is not installed. The API server's "page not found" for an unknown
    /// kind is indistinguishable from a proxy's.
    async fn refine_fault(&self, fault: ProbeError, deadline: Instant) -> ProbeError {
        let groups = match self.session.get_json("/apis", "`get` on /apis", deadline).await {
            Ok(groups) if fault.kind == CauseKind::ControlPlane => groups,
            _ => return fault,
        };
        match groups["groups"].as_array() {
            Some(groups) if !groups.iter().any(|group| group["name"] == "velero.io") => ProbeError::target(
                CauseKind::NotFound,
                "Velero is not installed in this cluster: velero.io is not served",
            ),
            _ => fault,
        }
    }

    async fn check(&self) -> Result<(), ProbeError> {
        let deadline = self.session.deadline();
        let list = ListRequest {
            path: &self.path,
            selector: self.selector.as_deref(),
            page_size: 500,
            max_items: MAX_BACKUPS,
            permission: "`list` on backups.velero.io",
        };
        let mut newest = NewestBackup::default();
        let listed = self.session.list(&list, deadline, |backup| newest.add(backup_name(&backup), &backup)).await;
        if let Err(fault) = listed {
            return Err(self.refine_fault(fault, deadline).await);
        }
        let Some((backup, started_at)) = newest.found else {
            let message = format!("there are {} Backups, and none of them is Completed", newest.seen);
            return Err(ProbeError::target(CauseKind::NotFound, message));
        };
        let started_at: Timestamp = started_at.parse().map_err(|_| {
            ProbeError::local(CauseKind::ControlPlane, format!("Backup {} has no time", one_line(&backup)))
        })?;
        check_age(&format!("Backup {}", one_line(&backup)), started_at, Timestamp::now(), self.max_age)
    }
}

fn backup_name(backup: &Value) -> &str {
    backup.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default()
}

impl Probe for VeleroAge {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        to_observation(self.check().await.map(|()| None), started.elapsed())
    }
}
