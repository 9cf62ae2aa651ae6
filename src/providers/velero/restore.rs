//! `velero.restore`, through Velero's custom resources.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use super::{Existing, VeleroRestore};
use crate::kubernetes::api::cluster::{Cluster, MAX_LISTED_OBJECTS};
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, integer_at, resource, value_at};
use crate::kubernetes::api::tries::{Tried, Tries};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, check_backup_age};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::one_line;
use crate::sdk::readiness::{NOT_PROVED, finding_from_failure};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, ReadyContext, TryAction};
use crate::velero::client::{NewestBackup, SCHEDULE_LABEL};
use model::{Applied, Aspect, Finding, Observed, Outputs, Verified};

/// Restores a Backup once per run.
pub(super) struct Restore {
    cluster: Cluster,
    params: VeleroRestore,
}

/// The state of this step's Restore object.
enum RestoreState {
    /// There is none yet, and it would have this name.
    Missing(ObjectRef),
    Running(String),
    Completed {
        restore: ObjectRef,
        backup: String,
        warnings: i64,
    },
    /// Velero refused it before it changed anything, so another may be created under the name `next`.
    Rejected {
        reason: String,
        next: ObjectRef,
    },
    /// It may have restored a part. A second one would skip those objects, and report success.
    Failed(String),
}

fn velero_resource(kind: &str, plural: &str) -> ApiResource {
    resource("velero.io", "v1", kind, plural)
}

impl Restore {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless exactly one of `schedule` and `backup` is set.
    pub(super) fn new(params: VeleroRestore, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.schedule.is_some() == params.backup.is_some() {
            return Err(ParameterError::Constraint("set exactly one of `schedule` and `backup`"));
        }
        Ok(Self { cluster: Cluster::new(params.cluster(), clients), params })
    }

    async fn fetch_state(&self, context: &ActionContext, deadline: Instant) -> ActionResult<RestoreState> {
        let tries = Tries {
            cluster: &self.cluster,
            resource: velero_resource("Restore", "restores"),
            prefix: ObjectRef::new(&self.params.namespace, "failoverd"),
            may_be_followed: |restore| value_at(restore, "/status/phase") == "FailedValidation",
        };
        let (object, next) = match tries.fetch(context, deadline).await? {
            Tried::Nothing(first) => return Ok(RestoreState::Missing(first)),
            Tried::Newest { object, next } => (object, next),
        };
        let object_ref = ObjectRef::from_object(&object);
        let backup = value_at(&object, "/spec/backupName").as_str().unwrap_or_default().to_owned();
        let phase = value_at(&object, "/status/phase").as_str().unwrap_or("New");
        Ok(match phase {
            // Velero leaves out counts of zero.
            "Completed"
                if integer_at(&object, "/status/progress/totalItems") == 0
                    && value_at(&object, "/status/progress").is_object() =>
            {
                RestoreState::Failed(format!(
                    "Restore {object_ref} restored nothing: Backup {backup} has no such objects"
                ))
            }
            "Completed" => RestoreState::Completed {
                restore: object_ref,
                backup,
                warnings: integer_at(&object, "/status/warnings"),
            },
            "PartiallyFailed" | "Failed" | "FailedValidation" => {
                let reason = describe_failure(&object_ref, &backup, phase, &object);
                match next {
                    Some(next) => RestoreState::Rejected { reason, next },
                    None => RestoreState::Failed(reason),
                }
            }
            // This includes phases that are bound to fail, because the error counts are known only at the end.
            _ => {
                let [restored, total] = ["itemsRestored", "totalItems"]
                    .map(|count| integer_at(&object, &format!("/status/progress/{count}")));
                RestoreState::Running(format!(
                    "Restore {object_ref} of {backup} is {phase}: {restored} of {total} items"
                ))
            }
        })
    }

    /// Selects the Backup to restore.
    async fn select_backup(&self, deadline: Instant) -> Result<String, Failure> {
        let kind = velero_resource("Backup", "backups");
        let phase = |backup: &DynamicObject| value_at(backup, "/status/phase").as_str().unwrap_or("New").to_owned();
        if let Some(name) = &self.params.backup {
            let object_ref = ObjectRef::new(&self.params.namespace, name);
            let object = self.cluster.get(&kind, &object_ref, deadline).await?;
            return match phase(&object).as_str() {
                "Completed" => {
                    let started_at = value_at(&object, "/status/startTimestamp").as_str().unwrap_or_default();
                    self.check_age(name, started_at).map(|()| name.clone())
                }
                other => Err(Failure::refused(format!("Backup {object_ref} is {other}, and not Completed"))),
            };
        }
        let schedule = self.params.schedule.as_deref().unwrap_or_default();
        let labels = format!("{SCHEDULE_LABEL}={schedule}");
        let backups =
            self.cluster.list(&kind, Some(&self.params.namespace), Some(&labels), MAX_LISTED_OBJECTS, deadline).await?;
        let mut newest = NewestBackup::default();
        backups.iter().for_each(|backup| newest.add(backup.metadata.name.as_deref().unwrap_or_default(), &backup.data));
        let (name, started_at) = newest.found.ok_or_else(|| {
            let reason = format!("schedule {schedule} has {} Backups, and none of them is Completed", newest.seen);
            Failure::new(FailureKind::Missing, reason)
        })?;
        self.check_age(&name, &started_at).map(|()| name)
    }

    /// Checks the place from which Velero would read the Backup. Velero keeps listing the Backups of a location that it
    /// cannot reach, and refuses each Restore of them (`validateAndComplete` in its `restore_controller.go`).
    async fn check_location(&self, deadline: Instant) -> Result<Finding, Failure> {
        let (namespace, name) = (&self.params.namespace, self.select_backup(deadline).await?);
        let backups = velero_resource("Backup", "backups");
        let backup = self.cluster.get(&backups, &ObjectRef::new(namespace, &name), deadline).await?;
        let subject = format!("storage location of Backup {name}");
        let unproved = |reason: String| Finding::ready(&subject, Aspect::Serves).with_measurement(NOT_PROVED, reason);
        let Some(location) = value_at(&backup, "/spec/storageLocation").as_str().filter(|name| !name.is_empty()) else {
            return Ok(unproved("the Backup names none".into()));
        };
        let (kind, location) =
            (velero_resource("BackupStorageLocation", "backupstoragelocations"), ObjectRef::new(namespace, location));
        let problem = match self.cluster.find(&kind, &location, deadline).await {
            Ok(Some(object)) => match value_at(&object, "/status/phase").as_str().unwrap_or_default() {
                "Available" => return Ok(Finding::ready(&subject, Aspect::Serves)),
                "" => return Ok(unproved(format!("Velero has not validated {location}"))),
                phase => {
                    let message = value_at(&object, "/status/message").as_str().map(|message| format!(" ({message})"));
                    one_line(&format!("is {phase}{}", message.unwrap_or_default()))
                }
            },
            Ok(None) => "does not exist".to_owned(),
            Err(failure) if failure.kind == FailureKind::Denied => {
                return Ok(unproved(format!("{failure}; `failoverd rbac` prints a role that allows it")));
            }
            Err(failure) => return Ok(unproved(failure.reason)),
        };
        let reason = format!("Velero would refuse the restore: the BackupStorageLocation {location} {problem}");
        Ok(Finding::not_ready(&subject, Aspect::Serves, reason))
    }

    /// Checks the Backup's age from its start time, which is the time of its data.
    fn check_age(&self, name: &str, started_at: &str) -> Result<(), Failure> {
        check_backup_age(&format!("Backup {name}"), started_at.parse().ok(), self.params.max_age)
    }

    /// Fails if Velero's resources are not served. An unserved path is indistinguishable from a broken proxy, so this
    /// uses discovery.
    async fn check_installed(&self, deadline: Instant) -> Result<(), Failure> {
        if self.cluster.discover_resources("velero.io/v1", deadline).await?.is_none() {
            let reason = "velero.io/v1 is not served: Velero is not installed in this cluster";
            return Err(Failure::new(FailureKind::Missing, reason));
        }
        Ok(())
    }

    fn build_restore(&self, context: &ActionContext, object_ref: &ObjectRef, backup: &str) -> DynamicObject {
        let mut spec = json!({ "backupName": backup });
        if !self.params.include_namespaces.is_empty() {
            spec["includedNamespaces"] = json!(self.params.include_namespaces);
        }
        if let Some(existing) = self.params.existing {
            // <https://velero.io/docs/main/restore-reference/#restore-existing-resource-policy>
            spec["existingResourcePolicy"] = match existing {
                Existing::Keep => json!("none"),
                Existing::Update => json!("update"),
            };
        }
        let mut object = DynamicObject::new(&object_ref.name, &velero_resource("Restore", "restores"))
            .within(&self.params.namespace)
            .data(json!({ "spec": spec }));
        object.metadata.annotations = Some(markers::annotations(context));
        object
    }

    /// Describes the warnings. Velero only warns about existing objects that it left unchanged.
    fn describe_warnings(&self, restore: &ObjectRef, warnings: i64) -> String {
        let name = &restore.name;
        match (warnings, self.params.existing) {
            (0, _) => String::new(),
            (_, Some(Existing::Update)) => {
                format!(" with {warnings} warnings (velero restore describe {name} --details)")
            }
            _ => format!(
                " with {warnings} warnings: what exists already stays as it is without `existing = \"update\"` (velero \
                 restore describe {name} --details)"
            ),
        }
    }
}

/// Describes a failed restore, with its error counts and Velero's reasons.
fn describe_failure(object_ref: &ObjectRef, backup: &str, phase: &str, restore: &DynamicObject) -> String {
    let [errors, warnings] = ["errors", "warnings"].map(|count| integer_at(restore, &format!("/status/{count}")));
    let invalid = value_at(restore, "/status/validationErrors").as_array().map(Vec::as_slice).unwrap_or_default();
    let reasons =
        value_at(restore, "/status/failureReason").as_str().into_iter().chain(invalid.iter().filter_map(Value::as_str));
    let detail = one_line(&reasons.collect::<Vec<_>>().join("; "));
    let detail = if detail.is_empty() { String::new() } else { format!(": {detail}") };
    format!(
        "Restore {object_ref} of {backup} is {phase} with {errors} errors and {warnings} warnings{detail} (velero restore describe {} --details)",
        object_ref.name
    )
}

impl TryAction for Restore {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let observed = self.try_observe(&ready.context).await.unwrap_or_else(ActionError::into_observed);
        let has_backup = matches!(observed, Observed::NotDone { .. });
        let mut findings = vec![Finding::from_observed(&ready.subject, observed)];
        if has_backup {
            let checked = self.check_location(call_deadline(&ready.context, READ_TIMEOUT)).await;
            findings.push(checked.unwrap_or_else(|failure| finding_from_failure(&ready.subject, failure)));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        self.check_installed(deadline).await?;
        Ok(match self.fetch_state(context, deadline).await? {
            RestoreState::Completed { restore, backup, warnings } => Observed::Done {
                evidence: format!("Backup {backup} is restored{}", self.describe_warnings(&restore, warnings)),
            },
            RestoreState::Rejected { reason, .. } => Observed::Unsuccessful { reason, in_doubt: false },
            RestoreState::Failed(reason) => Observed::Impossible { reason },
            RestoreState::Running(evidence) => Observed::InProgress { evidence },
            RestoreState::Missing(_) => {
                let backup = self.select_backup(deadline).await?;
                Observed::NotDone { evidence: format!("Backup {backup} would be restored"), before: Value::Null }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let (RestoreState::Missing(object_ref) | RestoreState::Rejected { next: object_ref, .. }) =
            self.fetch_state(context, deadline).await?
        else {
            return Ok(Applied::Accepted { evidence: "its Restore is there already".into() });
        };
        let backup = self.select_backup(deadline).await?;
        let object = self.build_restore(context, &object_ref, &backup);
        self.cluster.create_object(context, &velero_resource("Restore", "restores"), &object, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("Restore {object_ref} of Backup {backup} was created") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await? {
            RestoreState::Completed { restore, backup, warnings } => Verified::Yes {
                evidence: format!(
                    "Backup {backup} is restored by {restore}{}",
                    self.describe_warnings(&restore, warnings)
                ),
                outputs: Outputs::from([("backup".to_owned(), backup), ("restore".to_owned(), restore.name)]),
            },
            RestoreState::Failed(reason) | RestoreState::Rejected { reason, .. } => Verified::Failed { reason },
            RestoreState::Running(evidence) => Verified::NotYet { evidence },
            RestoreState::Missing(object_ref) => {
                Verified::NotYet { evidence: format!("Restore {object_ref} is not there") }
            }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
