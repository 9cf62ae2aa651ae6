//! `kubernetes.delete_pods`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::kubernetes::KubernetesDeletePods;
use crate::kubernetes::api::cluster::{Cluster, MAX_CHANGED_OBJECTS};
use crate::kubernetes::api::markers;
use crate::kubernetes::api::markers::Progress;
use crate::kubernetes::api::object::{ObjectRef, abbreviate_list, resource, value_at};
use crate::kubernetes::pods::pod_resource;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

/// Deletes the pods that exist when the step starts.
///
/// Their replacements match the same selector, so the target pods are first recorded in a ConfigMap. Its name is unique
/// to the run and step, so it is created only once, even across crashes.
pub struct DeletePods {
    cluster: Cluster,
    namespace: String,
    selector: String,
}

/// The progress of the deletion.
struct DeletionState {
    /// The target pods by UID: the recorded ones, or else those that exist now.
    targets: BTreeMap<String, String>,
    /// True if the targets are recorded in the ConfigMap.
    is_recorded: bool,
    /// The targets that have not been deleted.
    remaining: Vec<ObjectRef>,
    /// The number of targets that are terminating.
    terminating: usize,
}

fn config_map_resource() -> ApiResource {
    resource("", "v1", "ConfigMap", "configmaps")
}

impl DeletePods {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if the selector is empty.
    pub(crate) fn from_params(params: KubernetesDeletePods, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.selector.trim().is_empty() {
            return Err(ParameterError::Constraint("an empty `selector` means every pod of the namespace"));
        }
        let cluster = Cluster::new(params.cluster(), clients);
        Ok(Self { cluster, namespace: params.namespace, selector: params.selector })
    }

    fn record_ref(&self, context: &ActionContext) -> ObjectRef {
        ObjectRef::new(&self.namespace, &format!("failoverd-pods-{}", markers::short_token(context)))
    }

    /// Reads the recorded target pods, by UID.
    async fn read_targets(
        &self,
        context: &ActionContext,
        deadline: Instant,
    ) -> ActionResult<Option<BTreeMap<String, String>>> {
        let object_ref = self.record_ref(context);
        let Some(config_map) = self.cluster.find(&config_map_resource(), &object_ref, deadline).await? else {
            return Ok(None);
        };
        markers::check_epoch(context, &config_map)?;
        if !markers::is_of_run(context, &config_map) {
            return Err(
                Failure::refused(format!("ConfigMap {object_ref} exists, and does not belong to this run")).into()
            );
        }
        let text = value_at(&config_map, "/data/pods").as_str().unwrap_or_default();
        let targets = serde_json::from_str(text)
            .map_err(|_| Failure::refused(format!("ConfigMap {object_ref} does not list the pods")))?;
        Ok(Some(targets))
    }

    async fn fetch_state(&self, context: &ActionContext, deadline: Instant) -> ActionResult<DeletionState> {
        let recorded = self.read_targets(context, deadline).await?;
        let live_pods = self
            .cluster
            .list(&pod_resource(), Some(&self.namespace), Some(&self.selector), MAX_CHANGED_OBJECTS, deadline)
            .await?;
        let uid = |pod: &DynamicObject| pod.metadata.uid.clone().unwrap_or_default();
        let is_live = |pod: &&DynamicObject| pod.metadata.deletion_timestamp.is_none();
        let is_recorded = recorded.is_some();
        let targets: BTreeMap<String, String> = recorded.unwrap_or_else(|| {
            live_pods.iter().filter(is_live).map(|pod| (uid(pod), ObjectRef::from_object(pod).name)).collect()
        });
        if targets.is_empty() {
            let reason = format!("there is no pod in {} with {}", self.namespace, self.selector);
            return Err(Failure::new(FailureKind::Missing, reason).into());
        }
        let present: Vec<&DynamicObject> = live_pods.iter().filter(|pod| targets.contains_key(&uid(pod))).collect();
        let remaining: Vec<ObjectRef> =
            present.iter().filter(|pod| is_live(pod)).map(|pod| ObjectRef::from_object(pod)).collect();
        Ok(DeletionState { terminating: present.len() - remaining.len(), remaining, targets, is_recorded })
    }

    /// Records the target pods in the ConfigMap.
    async fn record_targets(
        &self,
        context: &ActionContext,
        targets: &BTreeMap<String, String>,
        deadline: Instant,
    ) -> ActionResult<DynamicObject> {
        let text = serde_json::to_string(targets).unwrap_or_default();
        let object_ref = self.record_ref(context);
        let mut object = DynamicObject::new(&object_ref.name, &config_map_resource())
            .within(&self.namespace)
            .data(json!({ "data": { "pods": text } }));
        object.metadata.annotations = Some(markers::annotations(context));
        let label = ("app.kubernetes.io/managed-by".to_owned(), "failoverd".to_owned());
        object.metadata.labels = Some(BTreeMap::from([label]));
        self.cluster.create_object(context, &config_map_resource(), &object, deadline).await
    }

    async fn delete(&self, context: &ActionContext, name: &str, uid: &str, deadline: Instant) -> ActionResult<()> {
        let object_ref = ObjectRef::new(&self.namespace, name);
        // A conflict means that the name now belongs to another pod.
        let is_gone =
            |failure: &Failure| failure.kind == FailureKind::Missing || failure.code.as_deref() == Some("Conflict");
        match self.cluster.delete_object(context, &pod_resource(), &object_ref, uid, deadline).await {
            Err(ActionError::NotSent(failure) | ActionError::Write(WriteFailure(failure))) if is_gone(&failure) => {
                Ok(())
            }
            other => other,
        }
    }
}

impl TryAction for DeletePods {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let state = self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await?;
        let (total, remaining) = (state.targets.len(), state.remaining.len());
        if remaining > 0 {
            let evidence = format!("{remaining} of {total} pods remain: {}", abbreviate_list(&state.remaining));
            return Ok(Observed::NotDone { evidence, before: Value::Null });
        }
        if state.terminating > 0 {
            return Ok(Observed::InProgress {
                evidence: format!("{} of {total} pods are terminating", state.terminating),
            });
        }
        Ok(Observed::Done { evidence: format!("the {total} previous pods are gone") })
    }

    /// Records the targets, then deletes each one. Observing compares the record with the live pods to find those that
    /// remain.
    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = self.fetch_state(context, deadline).await?;
        if !state.is_recorded {
            self.record_targets(context, &state.targets, deadline).await?;
        }
        let mut progress = Progress::new("deleted", state.remaining.len());
        for (uid, name) in &state.targets {
            if !state.remaining.iter().any(|object_ref| object_ref.name == *name) {
                continue;
            }
            progress.record(self.delete(context, name, uid, deadline).await)?;
        }
        Ok(Applied::Accepted { evidence: format!("deleted {} pods of {}", state.remaining.len(), self.namespace) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await? {
            state if state.is_recorded && state.remaining.is_empty() && state.terminating == 0 => {
                Verified::yes(format!("the {} previous pods are gone", state.targets.len()))
            }
            state => {
                let (remaining, total) = (state.remaining.len() + state.terminating, state.targets.len());
                Verified::NotYet { evidence: format!("{remaining} of {total} pods are still there") }
            }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
