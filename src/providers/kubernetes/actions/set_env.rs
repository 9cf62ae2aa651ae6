//! `kubernetes.set_env`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::{DynamicObject, Patch};
use serde_json::{Value, json};

use crate::kubernetes::KubernetesSetEnv;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, deployments, value_at};
use crate::kubernetes::revisions::{ENV_ANNOTATION, Overrides};
use crate::kubernetes::rollout::{Rollout, paused_failure, rollout_status};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

/// Sets and removes environment variables of one container, and waits for the resulting rollout. It cannot be undone,
/// because the previous values may be secret and must not be written to the journal.
pub struct SetEnv {
    cluster: Cluster,
    object_ref: ObjectRef,
    params: KubernetesSetEnv,
}

/// The state of a Deployment compared with the desired variables.
struct EnvState {
    /// The name of the target container.
    container: String,
    /// The variables that differ from the desired state.
    differing: Vec<String>,
    rollout: Rollout,
    object: DynamicObject,
}

/// A variable is named in both `env` and `unset`.
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is both set and removed")]
struct SetAndRemoved(String);

impl SetEnv {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if `deployment` is not `namespace/name`, or if no variable is given or one is both set and removed.
    pub(crate) fn from_params(params: KubernetesSetEnv, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.env.is_empty() && params.unset.is_empty() {
            return Err(ParameterError::Constraint("neither `env` nor `unset` names a variable"));
        }
        if let Some(conflicting) = params.unset.iter().find(|name| params.env.contains_key(*name)) {
            return Err(ParameterError::provider(SetAndRemoved(conflicting.clone())));
        }
        Ok(Self { cluster: Cluster::new(params.cluster(), clients), object_ref: params.deployment.parse()?, params })
    }

    /// Returns the spec of the target container.
    fn target_container<'o>(&self, object: &'o DynamicObject) -> Result<&'o Value, Failure> {
        let containers =
            value_at(object, "/spec/template/spec/containers").as_array().map(Vec::as_slice).unwrap_or_default();
        let name = |container: &Value| container["name"].as_str().unwrap_or_default().to_owned();
        let names = || containers.iter().map(name).collect::<Vec<_>>().join(", ");
        match (&self.params.container, containers) {
            (None, [only]) => Ok(only),
            (None, _) => Err(Failure::refused(format!(
                "{} has several containers: write `container` = one of {}",
                self.object_ref,
                names()
            ))),
            (Some(configured), _) => {
                containers.iter().find(|container| name(container) == *configured).ok_or_else(|| {
                    Failure::refused(format!("{} has no container {configured}, it has {}", self.object_ref, names()))
                })
            }
        }
    }

    /// Reads the Deployment, and fails if it was written under a higher epoch than this run's.
    async fn fetch_state(&self, context: &ActionContext, deadline: Instant) -> ActionResult<EnvState> {
        let object = self.cluster.get(&deployments(), &self.object_ref, deadline).await?;
        markers::check_epoch(context, &object)?;
        let container = self.target_container(&object)?;
        let rollout = rollout_status(&object);
        if self.params.wait && rollout == Rollout::Paused {
            return Err(paused_failure(&self.object_ref).into());
        }
        let variables = container["env"].as_array().map(Vec::as_slice).unwrap_or_default();
        // If a name occurs more than once, the last entry wins.
        let lookup = |name: &str| variables.iter().rfind(|variable| variable["name"] == name);
        let set = self.params.env.iter().filter(|(name, value)| {
            !lookup(name).is_some_and(|variable| {
                variable["value"].as_str().unwrap_or_default() == value.as_str() && variable["valueFrom"].is_null()
            })
        });
        let unset = self.params.unset.iter().filter(|name| lookup(name).is_some());
        let differing = set.map(|(name, _)| name).chain(unset).cloned().collect();
        let container = container["name"].as_str().unwrap_or_default().to_owned();
        Ok(EnvState { container, differing, rollout, object })
    }

    /// Builds a strategic merge patch, which merges containers and variables by name.
    fn build_patch(&self, context: &ActionContext, state: &EnvState) -> Result<Patch<Value>, Failure> {
        let set =
            self.params.env.iter().map(|(name, value)| json!({ "name": name, "value": value, "valueFrom": null }));
        let unset = self.params.unset.iter().map(|name| json!({ "name": name, "$patch": "delete" }));
        let variables: Vec<Value> = set.chain(unset).collect();
        let container = json!({ "name": state.container, "env": variables });
        let mut overrides = Overrides::read(&state.object);
        let run = context.run.as_ref().map(|run| run.as_str());
        for name in &state.differing {
            overrides.insert(&state.container, name, self.params.env.get(name).map(String::as_str), run);
        }
        let metadata =
            markers::patch_metadata(context, &state.object, &[(ENV_ANNOTATION, &overrides.to_annotation())])?;
        Ok(Patch::Strategic(json!({
            "metadata": metadata,
            "spec": { "template": { "spec": { "containers": [container] } } },
        })))
    }

    fn evidence(&self, state: &EnvState) -> String {
        let summary = if state.differing.is_empty() {
            format!("{} has the variables", self.object_ref)
        } else {
            format!("{} still lacks: {}", self.object_ref, state.differing.join(", "))
        };
        match &state.rollout {
            Rollout::Finished(text) | Rollout::Running(text) if self.params.wait => format!("{summary}; {text}"),
            _ => summary,
        }
    }

    fn is_rolled_out(&self, state: &EnvState) -> bool {
        !self.params.wait || matches!(state.rollout, Rollout::Finished(_))
    }
}

impl Versioned for SetEnv {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl TryAction for SetEnv {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let state = self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await?;
        let evidence = self.evidence(&state);
        Ok(if !state.differing.is_empty() {
            Observed::NotDone { evidence, before: Value::Null }
        } else if self.is_rolled_out(&state) {
            Observed::Done { evidence }
        } else {
            Observed::InProgress { evidence }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = self.fetch_state(context, deadline).await?;
        if state.differing.is_empty() {
            return Ok(Applied::Accepted { evidence: self.evidence(&state) });
        }
        let patch = self.build_patch(context, &state)?;
        self.cluster.patch_object(context, &deployments(), &self.object_ref, &patch, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("{}: changed {}", self.object_ref, state.differing.join(", ")) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.try_observe(context).await.map(as_verified)
    }

    fn is_paced(&self) -> bool {
        true
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
