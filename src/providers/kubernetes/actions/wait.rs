//! `kubernetes.wait`.

use std::sync::Arc;
use std::time::Instant;

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::Value;

use crate::kubernetes::KubernetesWait;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::object::{ObjectRef, conditions, is_status_current, resource, value_at};
use crate::kubernetes::api::read_only::ClusterCheck;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::one_line;
use crate::sdk::traits::ParameterError;
use model::Verified;

/// The kinds that need no `api_version`: group, version, kind, plural.
const BUILTIN_KINDS: [[&str; 4]; 15] = [
    ["", "v1", "Pod", "pods"],
    ["", "v1", "Node", "nodes"],
    ["", "v1", "Namespace", "namespaces"],
    ["", "v1", "Service", "services"],
    ["", "v1", "Endpoints", "endpoints"],
    ["", "v1", "ConfigMap", "configmaps"],
    ["", "v1", "Secret", "secrets"],
    ["", "v1", "PersistentVolumeClaim", "persistentvolumeclaims"],
    ["", "v1", "PersistentVolume", "persistentvolumes"],
    ["apps", "v1", "Deployment", "deployments"],
    ["apps", "v1", "StatefulSet", "statefulsets"],
    ["apps", "v1", "DaemonSet", "daemonsets"],
    ["apps", "v1", "ReplicaSet", "replicasets"],
    ["batch", "v1", "Job", "jobs"],
    ["networking.k8s.io", "v1", "Ingress", "ingresses"],
];

/// The state that the action waits for.
enum Expectation {
    Condition { name: String, status: String },
    Value { pointer: String, equals: Value },
}

/// Waits for a condition or a value of an object.
pub struct Wait {
    cluster: Cluster,
    kind: String,
    builtin: Option<ApiResource>,
    api_version: Option<String>,
    object_ref: ObjectRef,
    expectation: Expectation,
}

/// A kind that is not built in is named without its `api_version`.
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not a built-in kind of Kubernetes: write its `api_version`, too")]
struct MissingApiVersion(String);

impl Wait {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless the parameters name an object and either a condition or a value.
    pub(crate) fn from_params(params: KubernetesWait, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let cluster = Cluster::new(params.cluster(), clients);
        let (kind, name) = match params.resource.split('/').collect::<Vec<_>>()[..] {
            [kind, name] if !kind.is_empty() && !name.is_empty() => (kind, name),
            _ => return Err(ParameterError::invalid(&params.resource, "of the form kind/name")),
        };
        let builtin = match params.api_version {
            Some(_) => None,
            None => BUILTIN_KINDS
                .iter()
                .find(|[_, _, builtin, plural]| builtin.eq_ignore_ascii_case(kind) || plural.eq_ignore_ascii_case(kind))
                .map(|[group, version, kind, plural]| resource(group, version, kind, plural)),
        };
        if builtin.is_none() && params.api_version.is_none() {
            return Err(ParameterError::provider(MissingApiVersion(kind.to_owned())));
        }
        let expectation = match (params.condition, params.pointer, params.equals) {
            (Some(text), None, None) => {
                let (name, status) = text.split_once('=').unwrap_or((&text, "True"));
                Expectation::Condition { name: name.to_owned(), status: status.to_owned() }
            }
            (None, Some(pointer), Some(equals)) if pointer.starts_with('/') => Expectation::Value { pointer, equals },
            _ => {
                return Err(ParameterError::Constraint(
                    "write either `condition`, or `pointer` (beginning with `/`) and `equals`",
                ));
            }
        };
        let object_ref = ObjectRef { namespace: params.namespace, name: name.to_owned() };
        Ok(Self { cluster, kind: kind.to_owned(), builtin, api_version: params.api_version, object_ref, expectation })
    }

    async fn resolve_resource(&self, deadline: Instant) -> Result<Option<ApiResource>, Failure> {
        match (&self.builtin, &self.api_version) {
            (Some(builtin), _) => Ok(Some(builtin.clone())),
            (None, Some(version)) => {
                Ok(self.cluster.resolve_kind(version, &self.kind, deadline).await?.map(|(resource, _)| resource))
            }
            (None, None) => Ok(None),
        }
    }

    fn evaluate(&self, object: &DynamicObject) -> Verified {
        let subject = format!("{} {}", self.kind, self.object_ref);
        let reads_status = match &self.expectation {
            Expectation::Condition { .. } => true,
            Expectation::Value { pointer, .. } => pointer.starts_with("/status/"),
        };
        if reads_status && !value_at(object, "/status/observedGeneration").is_null() && !is_status_current(object) {
            return Verified::NotYet { evidence: format!("{subject}: its controller has not observed the change yet") };
        }
        match &self.expectation {
            Expectation::Condition { name, status } => {
                match conditions(object).find(|[actual, ..]| actual.eq_ignore_ascii_case(name)) {
                    Some([_, actual, ..]) if actual.eq_ignore_ascii_case(status) => {
                        Verified::yes(format!("{subject}: {name} is {actual}"))
                    }
                    Some([_, actual, reason, message]) => {
                        let reason = one_line(&format!("{reason} {message}"));
                        Verified::NotYet { evidence: format!("{subject}: {name} is {actual}: {reason}") }
                    }
                    None => Verified::NotYet { evidence: format!("{subject} has no condition {name}") },
                }
            }
            Expectation::Value { pointer, equals } => {
                // Serialize the object, because `DynamicObject` stores the metadata separately from the other fields.
                let document = serde_json::to_value(object).unwrap_or_default();
                // The actual value is never shown, because it may belong to a Secret.
                match document.pointer(pointer) {
                    Some(actual) if actual == equals => Verified::yes(format!("{subject}: {pointer} is as wanted")),
                    Some(_) => Verified::NotYet { evidence: format!("{subject}: {pointer} is not as wanted") },
                    None => Verified::NotYet { evidence: format!("{subject} has nothing at {pointer}") },
                }
            }
        }
    }
}

impl ClusterCheck for Wait {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    async fn check(&self, deadline: Instant) -> Result<Verified, Failure> {
        let Some(resource) = self.resolve_resource(deadline).await? else {
            let version = self.api_version.as_deref().unwrap_or_default();
            return Ok(Verified::NotYet { evidence: format!("{} of {version} is not served", self.kind) });
        };
        Ok(match self.cluster.find(&resource, &self.object_ref, deadline).await? {
            None => Verified::NotYet { evidence: format!("{} {} is not there", self.kind, self.object_ref) },
            Some(object) => self.evaluate(&object),
        })
    }
}
