//! The workload that a step scales, shared by the action and the autoscalers.

use std::sync::Arc;

use kube::api::DynamicObject;
use kube::core::ApiResource;

use crate::kubernetes::KubernetesScale;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::object::{ObjectRef, value_at};
use crate::sdk::clients::Clients;
use crate::sdk::traits::ParameterError;

/// The key in the saved `before` state that indicates that an autoscaler also sets the replicas.
pub(crate) const AUTOSCALED: &str = "autoscaled";

/// A workload and the number of replicas that a step requests for it.
pub(crate) struct ScaleTarget {
    pub(super) cluster: Cluster,
    pub(super) kind: ApiResource,
    pub(super) object_ref: ObjectRef,
    pub(super) replicas: i64,
    pub(super) exact: bool,
    pub(super) keep_limits: bool,
}

impl ScaleTarget {
    /// Fails if the workload is not named as `namespace/name`.
    pub(crate) fn new(params: &KubernetesScale, replicas: i32, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        let (kind, name) = params.workload();
        Ok(Self {
            cluster: Cluster::new(params.cluster(), Arc::clone(clients)),
            kind,
            object_ref: name.parse()?,
            replicas: i64::from(replicas),
            exact: params.exact,
            keep_limits: params.keep_limits,
        })
    }
}

/// Reads a replica count. Kubernetes defaults it to 1.
pub(super) fn replica_count(object: &DynamicObject, pointer: &str) -> i32 {
    value_at(object, pointer).as_i64().and_then(|count| count.try_into().ok()).unwrap_or(1)
}
