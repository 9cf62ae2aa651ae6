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
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, check_backup_age};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::one_line;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use crate::velero::client::{NewestBackup, SCHEDULE_LABEL};
use model::{Applied, Observed, Outputs, Verified};

/// Restores a Backup once per run.
pub(super) struct Restore {
    cluster: Cluster,
    params: VeleroRestore,
}

/// The state of this step's Restore object.
enum RestoreState {
    Missing,
    Running(String),
    Completed { backup: String, warnings: i64 },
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

    /// Returns the Restore for this run and step. The deterministic name guarantees that there is only one.
    fn restore_ref(&self, context: &ActionContext) -> ObjectRef {
        ObjectRef::new(&self.params.namespace, &format!("failoverd-{}", markers::short_token(context)))
    }

    async fn fetch_state(&self, context: &ActionContext, deadline: Instant) -> ActionResult<RestoreState> {
        let object_ref = self.restore_ref(context);
        let Some(object) = self.cluster.find(&velero_resource("Restore", "restores"), &object_ref, deadline).await?
        else {
            return Ok(RestoreState::Missing);
        };
        markers::check_owner(context, "Restore", &object)?;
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
            "Completed" => RestoreState::Completed { backup, warnings: integer_at(&object, "/status/warnings") },
            "PartiallyFailed" | "Failed" | "FailedValidation" => {
                RestoreState::Failed(describe_failure(&object_ref, &backup, phase, &object))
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

    fn build_restore(&self, context: &ActionContext, backup: &str) -> DynamicObject {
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
        let object_ref = self.restore_ref(context);
        let mut object = DynamicObject::new(&object_ref.name, &velero_resource("Restore", "restores"))
            .within(&self.params.namespace)
            .data(json!({ "spec": spec }));
        object.metadata.annotations = Some(markers::annotations(context));
        object
    }

    /// Describes the warnings. Velero only warns about existing objects that it left unchanged.
    fn describe_warnings(&self, context: &ActionContext, warnings: i64) -> String {
        let name = self.restore_ref(context).name;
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

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        self.check_installed(deadline).await?;
        Ok(match self.fetch_state(context, deadline).await? {
            RestoreState::Completed { backup, warnings } => Observed::Done {
                evidence: format!("Backup {backup} is restored{}", self.describe_warnings(context, warnings)),
            },
            RestoreState::Failed(reason) => Observed::Impossible { reason },
            RestoreState::Running(evidence) => Observed::InProgress { evidence },
            RestoreState::Missing => {
                let backup = self.select_backup(deadline).await?;
                Observed::NotDone { evidence: format!("Backup {backup} would be restored"), before: Value::Null }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let object_ref = self.restore_ref(context);
        if !matches!(self.fetch_state(context, deadline).await?, RestoreState::Missing) {
            return Ok(Applied::Accepted { evidence: format!("Restore {object_ref} is there already") });
        }
        let backup = self.select_backup(deadline).await?;
        let object = self.build_restore(context, &backup);
        self.cluster.create_object(context, &velero_resource("Restore", "restores"), &object, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("Restore {object_ref} of Backup {backup} was created") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let object_ref = self.restore_ref(context);
        Ok(match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await? {
            RestoreState::Completed { backup, warnings } => Verified::Yes {
                evidence: format!(
                    "Backup {backup} is restored by {object_ref}{}",
                    self.describe_warnings(context, warnings)
                ),
                outputs: Outputs::from([("backup".to_owned(), backup), ("restore".to_owned(), object_ref.name)]),
            },
            RestoreState::Failed(reason) => Verified::Failed { reason },
            RestoreState::Running(evidence) => Verified::NotYet { evidence },
            RestoreState::Missing => Verified::NotYet { evidence: format!("Restore {object_ref} is not there") },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
