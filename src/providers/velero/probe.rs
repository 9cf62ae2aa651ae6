//! Probes the age of Velero's newest completed Backup.

use std::time::Instant;

use jiff::Timestamp;
use serde_json::Value;

use super::VeleroAgeProbe;
use super::client::{NewestBackup, SCHEDULE_LABEL};
use crate::kubernetes::probe_session::{ListRequest, Session, path_segment};
use crate::kubernetes::settings::{check_name, check_selector};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_file, validate_nonzero};
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, check_age, observation_of};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{CauseKind, HumanDuration, ProbeObservation};

/// Maximum number of Backups that are listed.
const MAX_BACKUPS: usize = 5000;

/// See [`VeleroAgeProbe`].
pub(crate) struct VeleroAge {
    session: Session,
    path: String,
    selector: Option<String>,
    max_age: HumanDuration,
}

impl VeleroAge {
    /// Creates the probe without reading the kubeconfig.
    pub(crate) fn new(config: &VeleroAgeProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let namespace = path_segment(&config.namespace)
            .ok_or_else(|| ProbeBuildError::new("namespace", "is not the name of a namespace"))?;
        let selector = match (&config.schedule, &config.selector) {
            (Some(_), Some(_)) => {
                return Err(ProbeBuildError::new(
                    "selector",
                    "cannot be combined with `schedule`: leave one of them out",
                ));
            }
            (Some(schedule), None) => Some(format!("{SCHEDULE_LABEL}={schedule}")),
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

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::TooOld, "the newest completed Backup is older than `max_age`"),
    down(CauseKind::NotFound, "there is no completed Backup, or Velero is not installed"),
    unknown(CauseKind::QueryFailed, "there are more than 5000 Backups, or the API server rejected the request"),
    unknown(CauseKind::LocalProxy, "the HTTP proxy between failoverd and the API server failed"),
];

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
        Ok(Box::new(VeleroAge::new(self, context)?))
    }
}

impl Prober for VeleroAge {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        observation_of(self.check().await.map(|()| None), started.elapsed())
    }
}
