//! `kubernetes.delete_pods`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use super::ready::pod_api_resource;
use crate::kubernetes::KubernetesDeletePods;
use crate::kubernetes::api::cluster::{Cluster, MAX_CHANGED_OBJECTS, ObjectRef, abbreviate_list, resource, value_at};
use crate::kubernetes::api::markers;
use crate::kubernetes::api::markers::{Progress, RUN, annotation};
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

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
    pub fn new(params: KubernetesDeletePods, clients: Arc<Clients>) -> Result<Self, String> {
        if params.selector.trim().is_empty() {
            return Err("an empty `selector` means every pod of the namespace".into());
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
    ) -> Result<Option<BTreeMap<String, String>>, FencedReadError> {
        let object_ref = self.record_ref(context);
        let Some(config_map) = self.cluster.find(&config_map_resource(), &object_ref, deadline).await? else {
            return Ok(None);
        };
        markers::check_epoch(context, &config_map)?;
        if annotation(&config_map.metadata, RUN) != context.run.as_ref().map(|run| run.as_str()) {
            return Err(Failure::refused(format!("ConfigMap {object_ref} is there, and is not of this run")).into());
        }
        let text = value_at(&config_map, "/data/pods").as_str().unwrap_or_default();
        let targets = serde_json::from_str(text)
            .map_err(|_| Failure::refused(format!("ConfigMap {object_ref} does not tell which pods are meant")))?;
        Ok(Some(targets))
    }

    async fn fetch_state(&self, context: &ActionContext, deadline: Instant) -> Result<DeletionState, FencedReadError> {
        let recorded = self.read_targets(context, deadline).await?;
        let live_pods = self
            .cluster
            .list(&pod_api_resource(), Some(&self.namespace), Some(&self.selector), MAX_CHANGED_OBJECTS, deadline)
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
    ) -> crate::kubernetes::api::cluster::WriteResult<DynamicObject> {
        let text = serde_json::to_string(targets).unwrap_or_default();
        let object_ref = self.record_ref(context);
        let mut object = DynamicObject::new(&object_ref.name, &config_map_resource())
            .within(&self.namespace)
            .data(json!({ "data": { "pods": text } }));
        object.metadata.annotations = Some(markers::annotations(context));
        let label = ("app.kubernetes.io/managed-by".to_owned(), "failoverd".to_owned());
        object.metadata.labels = Some(BTreeMap::from([label]));
        self.cluster.create(context, &config_map_resource(), &object, deadline).await
    }

    async fn delete(
        &self,
        context: &ActionContext,
        name: &str,
        uid: &str,
        deadline: Instant,
    ) -> crate::kubernetes::api::cluster::WriteResult<()> {
        let object_ref = ObjectRef::new(&self.namespace, name);
        Ok(match self.cluster.delete(context, &pod_api_resource(), &object_ref, uid, deadline).await? {
            Err(failure) if failure.kind == FailureKind::Missing => Ok(()),
            // The name now belongs to another pod.
            Err(failure) if failure.code.as_deref() == Some("Conflict") => Ok(()),
            other => other,
        })
    }
}

impl Action for DeletePods {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let state = match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await {
            Ok(state) => state,
            Err(halt) => return halt.into_observed(),
        };
        let (total, remaining) = (state.targets.len(), state.remaining.len());
        if remaining > 0 {
            let evidence = format!("{remaining} of {total} pods stand: {}", abbreviate_list(&state.remaining));
            return Observed::NotDone { evidence, before: Value::Null };
        }
        if state.terminating > 0 {
            return Observed::InProgress {
                evidence: format!("{} of {total} pods are on their way out", state.terminating),
            };
        }
        Observed::Done { evidence: format!("the {total} pods that stood before are gone") }
    }

    /// Records the targets, then deletes each one. Observing compares the record with the live pods to find those that
    /// remain.
    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = match self.fetch_state(context, deadline).await {
            Ok(state) => state,
            Err(halt) => return Ok(halt.into_not_sent()),
        };
        if !state.is_recorded
            && let Err(failure) = self.record_targets(context, &state.targets, deadline).await?
        {
            return Ok(failure.into_applied());
        }
        let mut progress = Progress::new("deleted", state.remaining.len());
        for (uid, name) in &state.targets {
            if !state.remaining.iter().any(|object_ref| object_ref.name == *name) {
                continue;
            }
            if let Err(outcome) = progress.record(self.delete(context, name, uid, deadline).await) {
                return outcome;
            }
        }
        Ok(Applied::Accepted { evidence: format!("deleted {} pods of {}", state.remaining.len(), self.namespace) })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await {
            Err(halt) => halt.into_verified(),
            Ok(state) if state.is_recorded && state.remaining.is_empty() && state.terminating == 0 => {
                Verified::yes(format!("the {} pods that stood before are gone", state.targets.len()))
            }
            Ok(state) => {
                let (remaining, total) = (state.remaining.len() + state.terminating, state.targets.len());
                Verified::NotYet { evidence: format!("{remaining} of {total} pods are still there") }
            }
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
