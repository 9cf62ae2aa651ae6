//! `kubernetes.rollout_restart` and `kubernetes.rollout_status`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::{DynamicObject, Patch};
use serde_json::{Value, json};

use crate::kubernetes::api::cluster::{Cluster, MAX_CHANGED_OBJECTS};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::markers::Progress;
use crate::kubernetes::api::object::{ObjectRef, abbreviate_list, deployments, value_at};
use crate::kubernetes::api::read_only::ClusterCheck;
use crate::kubernetes::revisions::RESTART_ANNOTATION;
use crate::kubernetes::rollout::{Rollout, paused_failure, rollout_status};
use crate::kubernetes::{KubernetesRolloutRestart, KubernetesRolloutStatus};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

/// The Deployments that a step applies to.
enum DeploymentSelection {
    Named(Vec<ObjectRef>),
    InNamespace { namespace: String, selector: Option<String> },
}

impl DeploymentSelection {
    fn new(
        deployment: Option<String>,
        mut deployments: Vec<String>,
        namespace: Option<String>,
        selector: Option<String>,
    ) -> Result<Self, ParameterError> {
        if selector.as_ref().is_some_and(|selector| selector.trim().is_empty()) {
            return Err(ParameterError::Constraint(
                "an empty `selector` means everything: leave it out where that is meant",
            ));
        }
        match (deployment, deployments.is_empty(), namespace) {
            (Some(name), true, None) => deployments.push(name),
            (None, false, None) => {}
            (None, true, Some(namespace)) => return Ok(Self::InNamespace { namespace, selector }),
            _ => {
                return Err(ParameterError::Constraint(
                    "set exactly one of `deployment`, `deployments` and `namespace`",
                ));
            }
        }
        if selector.is_some() {
            return Err(ParameterError::Constraint("`selector` goes with `namespace`"));
        }
        deployments.iter().map(|text| text.parse()).collect::<Result<_, _>>().map(Self::Named)
    }

    async fn fetch(&self, cluster: &Cluster, deadline: Instant) -> Result<Vec<DynamicObject>, Failure> {
        match self {
            Self::Named(refs) => {
                let mut objects = Vec::new();
                for object_ref in refs {
                    objects.push(cluster.get(&deployments(), object_ref, deadline).await?);
                }
                Ok(objects)
            }
            Self::InNamespace { namespace, selector } => {
                let objects = cluster
                    .list(&deployments(), Some(namespace), selector.as_deref(), MAX_CHANGED_OBJECTS, deadline)
                    .await?;
                if objects.is_empty() {
                    let labels = selector.as_ref().map(|labels| format!(" with {labels}")).unwrap_or_default();
                    return Err(Failure::new(
                        FailureKind::Missing,
                        format!("there is no Deployment in {namespace}{labels}"),
                    ));
                }
                Ok(objects)
            }
        }
    }
}

/// Describes the unfinished rollouts, or returns `None` if all have finished.
fn describe_unfinished(objects: &[DynamicObject]) -> Option<String> {
    let unfinished: Vec<String> = objects
        .iter()
        .filter_map(|object| match rollout_status(object) {
            Rollout::Finished(_) => None,
            Rollout::Running(text) => Some(format!("{}: {text}", ObjectRef::from_object(object))),
            Rollout::Paused => Some(format!("{}: it is paused", ObjectRef::from_object(object))),
        })
        .collect();
    (!unfinished.is_empty()).then(|| {
        format!("{} of {} are not finished: {}", unfinished.len(), objects.len(), abbreviate_list(&unfinished))
    })
}

/// Restarts the pods of Deployments.
pub struct RolloutRestart {
    cluster: Cluster,
    selection: DeploymentSelection,
    wait: bool,
}

/// The selected Deployments and their restart progress.
struct RestartState {
    deployments: Vec<DynamicObject>,
    /// The Deployments that this step has not restarted yet.
    pending: Vec<DynamicObject>,
}

impl RolloutRestart {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless the parameters select Deployments in exactly one way.
    pub(crate) fn from_params(params: KubernetesRolloutRestart, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let cluster = Cluster::new(params.cluster(), clients);
        let selection =
            DeploymentSelection::new(params.deployment, params.deployments, params.namespace, params.selector)?;
        Ok(Self { cluster, selection, wait: params.wait })
    }

    async fn fetch_state(&self, context: &ActionContext, deadline: Instant) -> ActionResult<RestartState> {
        let objects = self.selection.fetch(&self.cluster, deadline).await?;
        let token = markers::token(context);
        let mut pending = Vec::new();
        for object in &objects {
            markers::check_epoch(context, object)?;
            let annotations = value_at(object, "/spec/template/metadata/annotations");
            if annotations.get(RESTART_ANNOTATION).and_then(Value::as_str) != Some(&token) {
                pending.push(object.clone());
            }
        }
        if let Some(paused) = pending.iter().find(|object| rollout_status(object) == Rollout::Paused) {
            return Err(paused_failure(&ObjectRef::from_object(paused)).into());
        }
        Ok(RestartState { deployments: objects, pending })
    }

    fn awaited_rollouts(&self, state: &RestartState) -> Option<String> {
        if self.wait { describe_unfinished(&state.deployments) } else { None }
    }
}

impl Versioned for RolloutRestart {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl TryAction for RolloutRestart {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let state = self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await?;
        if !state.pending.is_empty() {
            let names: Vec<ObjectRef> = state.pending.iter().map(ObjectRef::from_object).collect();
            let evidence = format!(
                "{} of {} are to be restarted: {}",
                names.len(),
                state.deployments.len(),
                abbreviate_list(&names)
            );
            return Ok(Observed::NotDone { evidence, before: Value::Null });
        }
        Ok(match self.awaited_rollouts(&state) {
            Some(evidence) => Observed::InProgress { evidence },
            None => Observed::Done { evidence: format!("{} were restarted by this step", state.deployments.len()) },
        })
    }

    /// Sends one patch per Deployment. Each patch includes this step's token, so after a crash an observation shows
    /// which Deployments remain.
    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = self.fetch_state(context, deadline).await?;
        let token = markers::token(context);
        let mut progress = Progress::new("restarted", state.pending.len());
        for object in &state.pending {
            let metadata =
                markers::patch_metadata(context, object, &[]).map_err(|failure| progress.annotate(failure))?;
            let template = json!({ "metadata": { "annotations": { RESTART_ANNOTATION: token } } });
            let patch = Patch::Merge(json!({ "metadata": metadata, "spec": { "template": template } }));
            let object_ref = ObjectRef::from_object(object);
            let patched = self.cluster.patch_object(context, &deployments(), &object_ref, &patch, deadline).await;
            progress.record(patched)?;
        }
        Ok(Applied::Accepted {
            evidence: format!("{} of {} were restarted", state.pending.len(), state.deployments.len()),
        })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await? {
            state if !state.pending.is_empty() => Verified::NotYet {
                evidence: format!("{} of {} are not restarted", state.pending.len(), state.deployments.len()),
            },
            state => match self.awaited_rollouts(&state) {
                Some(evidence) => Verified::NotYet { evidence },
                None => Verified::yes(format!("{} were restarted by this step", state.deployments.len())),
            },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}

/// Waits for rollouts.
pub struct RolloutStatus {
    cluster: Cluster,
    selection: DeploymentSelection,
}

impl RolloutStatus {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless the parameters select Deployments in exactly one way.
    pub(crate) fn from_params(params: KubernetesRolloutStatus, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let cluster = Cluster::new(params.cluster(), clients);
        let selection =
            DeploymentSelection::new(params.deployment, params.deployments, params.namespace, params.selector)?;
        Ok(Self { cluster, selection })
    }
}

impl ClusterCheck for RolloutStatus {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    async fn check(&self, deadline: Instant) -> Result<Verified, Failure> {
        let objects = self.selection.fetch(&self.cluster, deadline).await?;
        Ok(match describe_unfinished(&objects) {
            Some(evidence) => Verified::NotYet { evidence },
            None => Verified::yes(format!("the rollouts of all {} have finished", objects.len())),
        })
    }
}
