//! `kubernetes.rollout_undo`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::{DynamicObject, Patch};
use serde_json::{Value, json};

use crate::kubernetes::KubernetesRolloutUndo;
use crate::kubernetes::api::cluster::{Cluster, MAX_LISTED_OBJECTS};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::markers::annotation;
use crate::kubernetes::api::object::{ObjectRef, deployments, resource, value_at};
use crate::kubernetes::revisions::{Overrides, without_hash_label};
use crate::kubernetes::rollout::{Rollout, paused_failure, rollout_status};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

/// The Deployment annotation that records which step rolled it back: `RUN/STEP`. The previous revision changes with
/// each rollback, so there is no other way to detect one.
const UNDO_ANNOTATION: &str = "failoverd/undo";

/// The annotation in which Kubernetes stores the revision number.
const REVISION_ANNOTATION: &str = "deployment.kubernetes.io/revision";

/// The Deployment annotation that lists the revisions that were rolled back from, newest first: `7,4`. A rollback makes
/// the bad revision the previous one, and the next rollback must not return to it.
const REJECTED_ANNOTATION: &str = "failoverd/rolled-back-from";

/// The number of rejected revisions that are remembered. Kubernetes keeps ten revisions by default.
const MAX_REJECTED: usize = 10;

/// Rolls a Deployment back to an earlier revision.
pub struct RolloutUndo {
    cluster: Cluster,
    object_ref: ObjectRef,
    to_revision: Option<u64>,
    wait: bool,
}

impl RolloutUndo {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if `deployment` is not `namespace/name`, or `to_revision` is 0.
    pub(crate) fn from_params(params: KubernetesRolloutUndo, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.to_revision == Some(0) {
            return Err(ParameterError::Constraint("`to_revision` is at least 1"));
        }
        Ok(Self {
            cluster: Cluster::new(params.cluster(), clients),
            object_ref: params.deployment.parse()?,
            to_revision: params.to_revision.map(u64::from),
            wait: params.wait,
        })
    }

    async fn fetch_deployment(&self, context: &ActionContext, deadline: Instant) -> ActionResult<DynamicObject> {
        let object = self.cluster.get(&deployments(), &self.object_ref, deadline).await?;
        markers::check_epoch(context, &object)?;
        if rollout_status(&object) == Rollout::Paused {
            return Err(paused_failure(&self.object_ref).into());
        }
        Ok(object)
    }

    /// True if this step has already rolled the Deployment back.
    fn is_done(context: &ActionContext, object: &DynamicObject) -> bool {
        annotation(&object.metadata, UNDO_ANNOTATION) == Some(&markers::token(context))
    }

    /// Returns the revision to roll back to, and its pod template.
    async fn target_revision(
        &self,
        context: &ActionContext,
        object: &DynamicObject,
        deadline: Instant,
    ) -> Result<(u64, Value), Failure> {
        let replica_sets = resource("apps", "v1", "ReplicaSet", "replicasets");
        let labels = selector(object)?;
        let namespace = self.object_ref.namespace.as_deref();
        let listed = self.cluster.list(&replica_sets, namespace, Some(&labels), MAX_LISTED_OBJECTS, deadline).await?;
        let is_owned = |set: &&DynamicObject| {
            let owners = set.metadata.owner_references.as_deref().unwrap_or_default();
            owners.iter().any(|owner| Some(&owner.uid) == object.metadata.uid.as_ref())
        };
        let current = revision(object).ok_or_else(|| {
            Failure::retryable(format!("{} has no revision yet: its controller has not seen it", self.object_ref))
        })?;
        let mut earlier: Vec<(u64, &DynamicObject)> = listed
            .iter()
            .filter(is_owned)
            .filter_map(|set| revision(set).map(|number| (number, set)))
            .filter(|(number, _)| *number < current)
            .collect();
        earlier.sort_by_key(|(number, _)| *number);
        let target = match self.to_revision {
            None => previous_version(context, object, &earlier),
            Some(requested) => {
                let found = earlier.iter().find(|(number, _)| *number == requested);
                found.map(|(number, set)| (*number, without_hash_label(value_at(set, "/spec/template"))))
            }
        };
        target.ok_or_else(|| {
            let available: Vec<String> = earlier.iter().map(|(number, _)| number.to_string()).collect();
            let available = if available.is_empty() { "none".to_owned() } else { available.join(", ") };
            let missing = match self.to_revision {
                Some(number) => format!("{number} is not available"),
                None if earlier.is_empty() => "an earlier one is not available".to_owned(),
                None => {
                    "each earlier one has the same version or was rolled back from, so set `to_revision`".to_owned()
                }
            };
            Failure::refused(format!(
                "{} is at revision {current}; {missing}, earlier ones that are kept: {available}",
                self.object_ref
            ))
        })
    }
}

/// Returns the newest of the `earlier` revisions whose version is neither the current one nor a rejected one, and its
/// pod template with the variables that failoverd has set.
fn previous_version(
    context: &ActionContext,
    deployment: &DynamicObject,
    earlier: &[(u64, &DynamicObject)],
) -> Option<(u64, Value)> {
    let overrides = Overrides::read(deployment).without_run(context.run.as_ref().map(|run| run.as_str()));
    let version = |object: &DynamicObject| overrides.version(value_at(object, "/spec/template"));
    let rejected = rejected_revisions(deployment);
    let rejected = earlier.iter().filter(|(number, _)| rejected.contains(number)).map(|(_, set)| version(set));
    let excluded: Vec<Value> = rejected.chain([version(deployment)]).collect();
    let (number, set) = earlier.iter().rfind(|(_, set)| !excluded.contains(&version(set)))?;
    let mut template = without_hash_label(value_at(set, "/spec/template"));
    overrides.carry_over(value_at(deployment, "/spec/template"), &mut template);
    Some((*number, template))
}

fn rejected_revisions(deployment: &DynamicObject) -> Vec<u64> {
    let list = annotation(&deployment.metadata, REJECTED_ANNOTATION).unwrap_or_default();
    list.split(',').filter_map(|number| number.parse().ok()).collect()
}

fn revision(object: &DynamicObject) -> Option<u64> {
    annotation(&object.metadata, REVISION_ANNOTATION)?.parse().ok()
}

/// Returns the label selector for a Deployment's ReplicaSets. Ignoring `matchExpressions` can only match too many,
/// which the owner check filters out.
fn selector(object: &DynamicObject) -> Result<String, Failure> {
    let labels = value_at(object, "/spec/selector/matchLabels").as_object();
    let pairs = labels.into_iter().flatten();
    let terms: Vec<String> =
        pairs.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    if terms.is_empty() {
        return Err(Failure::refused(format!(
            "{} selects its pods by no label that is matched",
            ObjectRef::from_object(object)
        )));
    }
    Ok(terms.join(","))
}

impl Versioned for RolloutUndo {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl TryAction for RolloutUndo {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let object = self.fetch_deployment(context, deadline).await?;
        if Self::is_done(context, &object) {
            return Ok(match rollout_status(&object) {
                Rollout::Running(text) if self.wait => Observed::InProgress { evidence: text },
                _ => Observed::Done { evidence: format!("{} was rolled back by this step", self.object_ref) },
            });
        }
        if let Some(requested) = self.to_revision.filter(|requested| revision(&object) == Some(*requested)) {
            let evidence = format!("{} is at revision {requested}", self.object_ref);
            return Ok(match rollout_status(&object) {
                Rollout::Running(_) if self.wait => Observed::InProgress { evidence },
                _ => Observed::Done { evidence },
            });
        }
        let (number, _) = self.target_revision(context, &object, deadline).await?;
        let current = revision(&object).unwrap_or(0);
        let evidence = format!("{} is at revision {current}; it would roll back to {number}", self.object_ref);
        Ok(Observed::NotDone { evidence, before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let object = self.fetch_deployment(context, deadline).await?;
        if Self::is_done(context, &object)
            || self.to_revision.is_some_and(|requested| revision(&object) == Some(requested))
        {
            return Ok(Applied::Accepted { evidence: format!("{} was rolled back already", self.object_ref) });
        }
        let (number, mut template) = self.target_revision(context, &object, deadline).await?;
        // Replace the whole template instead of merging into the current one.
        template["$patch"] = "replace".into();
        // With `to_revision`, the operator chooses among the versions, and none is rejected.
        let left = if self.to_revision.is_none() { revision(&object) } else { None };
        let rejected = left.into_iter().chain(rejected_revisions(&object)).take(MAX_REJECTED);
        let rejected = rejected.map(|number| number.to_string()).collect::<Vec<_>>().join(",");
        let token = markers::token(context);
        let annotations = [(UNDO_ANNOTATION, token.as_str()), (REJECTED_ANNOTATION, rejected.as_str())];
        let metadata = markers::patch_metadata(context, &object, &annotations)?;
        let patch = Patch::Strategic(json!({ "metadata": metadata, "spec": { "template": template } }));
        self.cluster.patch_object(context, &deployments(), &self.object_ref, &patch, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("{} goes back to revision {number}", self.object_ref) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.try_observe(context).await.map(as_verified)
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
