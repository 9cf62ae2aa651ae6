//! `kubernetes.cordon`.

use std::sync::Arc;
use std::time::Instant;

use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::kubernetes::KubernetesCordon;
use crate::kubernetes::api::cluster::{Cluster, MAX_CHANGED_OBJECTS, ObjectRef, abbreviate_list, resource, value_at};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::markers::{Progress, RUN, annotation};
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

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
    pub fn new(params: KubernetesCordon, clients: Arc<Clients>) -> Result<Self, String> {
        if params.nodes.is_empty() == params.selector.is_none() {
            return Err("exactly one of `nodes` and `selector` has to be there".into());
        }
        if params.selector.as_ref().is_some_and(|selector| selector.trim().is_empty()) {
            return Err("an empty `selector` means every node".into());
        }
        let cluster = Cluster::new(params.cluster(), clients);
        Ok(Self { cluster, nodes: params.nodes, selector: params.selector })
    }

    async fn fetch_nodes(
        &self,
        context: &ActionContext,
        deadline: Instant,
    ) -> Result<Vec<DynamicObject>, FencedReadError> {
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
    ) -> crate::kubernetes::api::cluster::WriteResult<DynamicObject> {
        let metadata = match markers::patch_metadata(context, node, &[]) {
            Ok(metadata) => metadata,
            Err(failure) => return Ok(Err(Failure { kind: failure.kind.before_sending(), ..failure })),
        };
        let patch = Patch::Merge(json!({ "metadata": metadata, "spec": { "unschedulable": unschedulable } }));
        self.cluster
            .patch(context, &node_resource(), &ObjectRef::from_object(node), &PatchParams::default(), &patch, deadline)
            .await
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

impl Action for Cordon {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let nodes = match self.fetch_nodes(context, call_deadline(context, READ_TIMEOUT)).await {
            Ok(nodes) => nodes,
            Err(halt) => return halt.into_observed(),
        };
        let schedulable: Vec<&DynamicObject> = nodes.iter().filter(|node| !is_cordoned(node)).collect();
        if schedulable.is_empty() {
            return Observed::Done { evidence: format!("all {} nodes are cordoned", nodes.len()) };
        }
        let schedulable = names(&schedulable);
        let evidence =
            format!("{} of {} nodes take pods: {}", schedulable.len(), nodes.len(), abbreviate_list(&schedulable));
        Observed::NotDone { evidence, before: json!({ "nodes": schedulable }) }
    }

    /// Sends one patch per node. Observing shows which nodes remain.
    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let nodes = match self.fetch_nodes(context, deadline).await {
            Ok(nodes) => nodes,
            Err(halt) => return Ok(halt.into_not_sent()),
        };
        let schedulable: Vec<&DynamicObject> = nodes.iter().filter(|node| !is_cordoned(node)).collect();
        let mut progress = Progress::new("cordoned", schedulable.len());
        for node in &schedulable {
            if let Err(outcome) = progress.record(self.set_unschedulable(context, node, true, deadline).await) {
                return outcome;
            }
        }
        Ok(Applied::Accepted { evidence: format!("cordoned: {}", abbreviate_list(&names(&schedulable))) })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.observe(context).await {
            Observed::Done { evidence } => Verified::yes(evidence),
            Observed::NotDone { evidence, .. } | Observed::InProgress { evidence } => Verified::NotYet { evidence },
            Observed::Impossible { reason } => Verified::Failed { reason },
            Observed::Unknown { reason } => Verified::NotYet { evidence: reason },
            Observed::Unobservable => Verified::NotYet { evidence: "the nodes were not seen".into() },
        }
    }

    /// Uncordons only the nodes that this run cordoned.
    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let Some(listed) = before.get("nodes").and_then(Value::as_array) else {
            return Ok(Failure::refused("it is not known which nodes took pods before").into_not_sent());
        };
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut progress = Progress::new("uncordoned", listed.len());
        for name in listed.iter().filter_map(Value::as_str) {
            let node = match self.cluster.find(&node_resource(), &node_ref(name), deadline).await {
                Ok(Some(node)) => node,
                // A deleted node needs no undo.
                Ok(None) => continue,
                Err(failure) => return Ok(progress.not_sent(failure)),
            };
            if let Err(halt) = markers::check_epoch(context, &node) {
                return Ok(halt.into_not_sent());
            }
            let run = context.run.as_ref().map(|run| run.as_str());
            if !is_cordoned(&node) || annotation(&node.metadata, RUN) != run {
                continue;
            }
            if let Err(outcome) = progress.record(self.set_unschedulable(context, &node, false, deadline).await) {
                return outcome;
            }
        }
        Ok(Applied::Accepted { evidence: format!("the {} nodes take pods as before", listed.len()) })
    }
}
