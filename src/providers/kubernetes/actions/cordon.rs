//! `kubernetes.cordon`.

use std::sync::Arc;
use std::time::Instant;

use kube::api::{DynamicObject, Patch};
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::kubernetes::KubernetesCordon;
use crate::kubernetes::api::cluster::{Cluster, MAX_CHANGED_OBJECTS};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::markers::Progress;
use crate::kubernetes::api::object::{ObjectRef, abbreviate_list, resource, value_at};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{Action, ActionContext, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

/// Marks nodes as unschedulable.
pub struct Cordon {
    cluster: Cluster,
    nodes: Vec<String>,
    selector: Option<String>,
}

fn node_resource() -> ApiResource {
    resource("", "v1", "Node", "nodes")
}

fn is_cordoned(node: &DynamicObject) -> bool {
    value_at(node, "/spec/unschedulable").as_bool() == Some(true)
}

fn node_ref(name: &str) -> ObjectRef {
    ObjectRef { namespace: None, name: name.to_owned() }
}

impl Cordon {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless exactly one of `nodes` and a non-empty `selector` is given.
    pub(crate) fn from_params(params: KubernetesCordon, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.nodes.is_empty() == params.selector.is_none() {
            return Err(ParameterError::Constraint("set exactly one of `nodes` and `selector`"));
        }
        if params.selector.as_ref().is_some_and(|selector| selector.trim().is_empty()) {
            return Err(ParameterError::Constraint("an empty `selector` means every node"));
        }
        let cluster = Cluster::new(params.cluster(), clients);
        Ok(Self { cluster, nodes: params.nodes, selector: params.selector })
    }

    async fn fetch_nodes(&self, context: &ActionContext, deadline: Instant) -> ActionResult<Vec<DynamicObject>> {
        let mut nodes = Vec::new();
        for name in &self.nodes {
            nodes.push(self.cluster.get(&node_resource(), &node_ref(name), deadline).await?);
        }
        if let Some(selector) = &self.selector {
            nodes = self.cluster.list(&node_resource(), None, Some(selector), MAX_CHANGED_OBJECTS, deadline).await?;
            if nodes.is_empty() {
                let reason = format!("there is no node with {selector}");
                return Err(Failure::new(FailureKind::Missing, reason).into());
            }
        }
        nodes.iter().try_for_each(|node| markers::check_epoch(context, node))?;
        Ok(nodes)
    }

    /// Cordons or uncordons one node, unless it has changed since `node` was read.
    async fn set_unschedulable(
        &self,
        context: &ActionContext,
        node: &DynamicObject,
        unschedulable: bool,
        deadline: Instant,
    ) -> ActionResult<DynamicObject> {
        let metadata = markers::patch_metadata(context, node, &[])?;
        let patch = Patch::Merge(json!({ "metadata": metadata, "spec": { "unschedulable": unschedulable } }));
        self.cluster.patch_object(context, &node_resource(), &ObjectRef::from_object(node), &patch, deadline).await
    }
}

fn names(nodes: &[&DynamicObject]) -> Vec<String> {
    nodes.iter().map(|node| node.metadata.name.clone().unwrap_or_default()).collect()
}

impl Versioned for Cordon {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl TryAction for Cordon {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let nodes = self.fetch_nodes(context, call_deadline(context, READ_TIMEOUT)).await?;
        let schedulable: Vec<&DynamicObject> = nodes.iter().filter(|node| !is_cordoned(node)).collect();
        if schedulable.is_empty() {
            return Ok(Observed::Done { evidence: format!("all {} nodes are cordoned", nodes.len()) });
        }
        let schedulable = names(&schedulable);
        let evidence = format!(
            "{} of {} nodes are schedulable: {}",
            schedulable.len(),
            nodes.len(),
            abbreviate_list(&schedulable)
        );
        Ok(Observed::NotDone { evidence, before: json!({ "nodes": schedulable }) })
    }

    /// Sends one patch per node. Observing shows which nodes remain.
    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let nodes = self.fetch_nodes(context, deadline).await?;
        let schedulable: Vec<&DynamicObject> = nodes.iter().filter(|node| !is_cordoned(node)).collect();
        let mut progress = Progress::new("cordoned", schedulable.len());
        for node in &schedulable {
            progress.record(self.set_unschedulable(context, node, true, deadline).await)?;
        }
        Ok(Applied::Accepted { evidence: format!("cordoned: {}", abbreviate_list(&names(&schedulable))) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        // Unlike most actions, this one fails verification if the nodes are permanently unreadable.
        Ok(as_verified(self.observe(context).await))
    }

    /// Uncordons only the nodes that this run cordoned.
    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let Some(listed) = before.get("nodes").and_then(Value::as_array) else {
            return Err(Failure::refused("it is not known which nodes were schedulable before").into());
        };
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut progress = Progress::new("uncordoned", listed.len());
        for name in listed.iter().filter_map(Value::as_str) {
            let found = self.cluster.find(&node_resource(), &node_ref(name), deadline).await;
            // A deleted node needs no undo.
            let Some(node) = found.map_err(|failure| progress.annotate(failure))? else { continue };
            markers::check_epoch(context, &node)?;
            if !is_cordoned(&node) || !markers::is_of_run(context, &node) {
                continue;
            }
            progress.record(self.set_unschedulable(context, &node, false, deadline).await)?;
        }
        Ok(Applied::Accepted { evidence: format!("the {} nodes are schedulable as before", listed.len()) })
    }
}
