//! `kubernetes.pods_ready` and `kubernetes.endpoints_ready`.

use std::sync::Arc;
use std::time::Instant;

use kube::api::DynamicObject;

use crate::kubernetes::api::cluster::{Cluster, MAX_LISTED_OBJECTS};
use crate::kubernetes::api::object::{ObjectRef, abbreviate_list, resource, value_at};
use crate::kubernetes::api::read_only::ClusterCheck;
use crate::kubernetes::pods::{is_expected_to_serve, is_ready, list_pods, pod_problem};
use crate::kubernetes::{KubernetesEndpointsReady, KubernetesPodsReady};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::ParameterError;
use model::Verified;

/// Waits until every pod is Running and Ready.
pub struct PodsReady {
    cluster: Cluster,
    params: KubernetesPodsReady,
}

impl PodsReady {
    /// Creates the action.
    pub fn new(params: KubernetesPodsReady, clients: Arc<Clients>) -> Self {
        Self { cluster: Cluster::new(params.cluster(), clients), params }
    }
}

impl ClusterCheck for PodsReady {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    async fn check(&self, deadline: Instant) -> Result<Verified, Failure> {
        let KubernetesPodsReady { namespace, selector, at_least, .. } = &self.params;
        // A blank selector would match everything.
        let selector = selector.as_deref().filter(|selector| !selector.trim().is_empty());
        let listed = list_pods(&self.cluster, Some(namespace), selector, deadline).await?;
        let serving: Vec<&DynamicObject> = listed.iter().filter(|pod| is_expected_to_serve(pod)).collect();
        let unready: Vec<&DynamicObject> = serving.iter().copied().filter(|pod| !is_ready(pod)).collect();
        let cause =
            unready.iter().find_map(|pod| pod_problem(pod)).map(|cause| format!("; {cause}")).unwrap_or_default();
        let unready: Vec<String> = unready
            .iter()
            .map(|pod| {
                let phase = value_at(pod, "/status/phase").as_str().unwrap_or("without a phase");
                format!("{} ({phase})", pod.metadata.name.as_deref().unwrap_or_default())
            })
            .collect();
        let (count, required) = (serving.len(), usize::try_from(at_least.unwrap_or(1).max(1)).unwrap_or(usize::MAX));
        Ok(if !unready.is_empty() {
            let evidence = format!(
                "{} of {count} pods of {namespace} are not ready: {}{cause}",
                unready.len(),
                abbreviate_list(&unready)
            );
            Verified::NotYet { evidence }
        } else if count < required {
            Verified::NotYet { evidence: format!("{count} pods are in {namespace}, and {required} are required") }
        } else {
            Verified::yes(format!("all {count} pods of {namespace} are ready"))
        })
    }
}

/// The Services to wait for.
enum ServiceSelection {
    Named(ObjectRef),
    InNamespace(String),
}

/// Waits until Services have ready endpoints.
///
/// Reads `Endpoints` rather than `EndpointSlices`, because every Kubernetes version serves them and they carry the same
/// information.
pub struct EndpointsReady {
    cluster: Cluster,
    selection: ServiceSelection,
}

impl EndpointsReady {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless exactly one of a valid `service` and `namespace` is given.
    pub(crate) fn from_params(params: KubernetesEndpointsReady, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let cluster = Cluster::new(params.cluster(), clients);
        let selection = match (params.service, params.namespace) {
            (Some(service), None) => ServiceSelection::Named(service.parse()?),
            (None, Some(namespace)) => ServiceSelection::InNamespace(namespace),
            _ => return Err(ParameterError::Constraint("set exactly one of `service` and `namespace`")),
        };
        Ok(Self { cluster, selection })
    }
}

impl ClusterCheck for EndpointsReady {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    async fn check(&self, deadline: Instant) -> Result<Verified, Failure> {
        let endpoints = resource("", "v1", "Endpoints", "endpoints");
        let namespace = match &self.selection {
            ServiceSelection::Named(object_ref) => {
                let service_endpoints = self.cluster.find(&endpoints, object_ref, deadline).await?;
                return Ok(
                    if service_endpoints.is_some_and(|service_endpoints| ready_address_count(&service_endpoints) > 0) {
                        Verified::yes(format!("Service {object_ref} has a ready endpoint"))
                    } else {
                        Verified::NotYet { evidence: format!("Service {object_ref} has no ready endpoint") }
                    },
                );
            }
            ServiceSelection::InNamespace(namespace) => namespace,
        };
        let services = resource("", "v1", "Service", "services");
        let services = self.cluster.list(&services, Some(namespace), None, MAX_LISTED_OBJECTS, deadline).await?;
        let selecting = services.iter().filter(|service| {
            value_at(service, "/spec/selector").as_object().is_some_and(|selector| !selector.is_empty())
                && value_at(service, "/spec/type") != "ExternalName"
        });
        let names: Vec<&str> = selecting.filter_map(|service| service.metadata.name.as_deref()).collect();
        if names.is_empty() {
            return Ok(Verified::NotYet { evidence: format!("no Service of {namespace} selects pods") });
        }
        let endpoint_objects =
            self.cluster.list(&endpoints, Some(namespace), None, MAX_LISTED_OBJECTS, deadline).await?;
        let has_endpoint = |name: &&&str| {
            endpoint_objects
                .iter()
                .any(|object| object.metadata.name.as_deref() == Some(**name) && ready_address_count(object) > 0)
        };
        let unready: Vec<&&str> = names.iter().filter(|name| !has_endpoint(name)).collect();
        Ok(if unready.is_empty() {
            Verified::yes(format!("all {} Services of {namespace} have ready endpoints", names.len()))
        } else {
            let evidence = format!(
                "{} of {} Services have no ready endpoint: {}",
                unready.len(),
                names.len(),
                abbreviate_list(&unready)
            );
            Verified::NotYet { evidence }
        })
    }
}

/// Returns the number of ready addresses.
fn ready_address_count(endpoints: &DynamicObject) -> usize {
    let subsets = endpoints.data["subsets"].as_array().map(Vec::as_slice).unwrap_or_default();
    subsets.iter().filter_map(|subset| subset["addresses"].as_array()).map(Vec::len).sum()
}
