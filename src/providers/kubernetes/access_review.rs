//! Checks permissions with a `SelfSubjectAccessReview` for each verb that a step requires, on each object that it
//! names. A review is sent as a POST but changes nothing.
//! <https://kubernetes.io/docs/reference/kubernetes-api/authorization-resources/self-subject-access-review-v1/>

use std::sync::Arc;
use std::time::Instant;

use kube::api::DynamicObject;
use kube::core::ApiResource;

use super::api::cluster::{AccessAttributes, Cluster};
use crate::KubernetesPermission;
use crate::sdk::clients::Clients;
use model::{Aspect, Finding};

/// Reviews every Kubernetes permission that a step requires. Returns no findings if it requires none.
pub async fn check_permissions(
    needs: &[KubernetesPermission],
    clients: &Arc<Clients>,
    deadline: Instant,
) -> Vec<Finding> {
    // A step works in one cluster.
    let Some(first) = needs.first() else { return Vec::new() };
    let cluster = Cluster::new(first.on.cluster.clone(), Arc::clone(clients));
    let mut findings = Vec::new();
    // Skip resources whose name is guessed: their review would be meaningless.
    for need in needs.iter().filter(|need| !need.dispensable && !need.guessed && need.on.cluster == first.on.cluster) {
        let names = need.on.names.iter().map(|name| Some(name.as_str()));
        let unnamed = need.on.names.is_empty().then_some(None);
        for name in names.chain(unnamed) {
            findings.push(review_permission(&cluster, need, name, deadline).await);
        }
    }
    findings
}

/// Checks permission to patch an object that is discovered at run time, such as a workload's autoscaler.
pub(crate) async fn check_patch_permission(
    cluster: &Cluster,
    kind: &ApiResource,
    object: &DynamicObject,
    deadline: Instant,
) -> Finding {
    let (namespace, name) = (object.metadata.namespace.as_deref(), object.metadata.name.as_deref());
    review(
        cluster,
        AccessAttributes { verb: "patch", group: &kind.group, resource: &kind.plural, namespace, name },
        deadline,
    )
    .await
}

async fn review_permission(
    cluster: &Cluster,
    need: &KubernetesPermission,
    name: Option<&str>,
    deadline: Instant,
) -> Finding {
    let (resource, group) = need.resource.split_once('.').unwrap_or((&need.resource, ""));
    let namespace = need.on.namespace.as_deref();
    review(cluster, AccessAttributes { verb: need.verb.as_str(), group, resource, namespace, name }, deadline).await
}

async fn review(cluster: &Cluster, attributes: AccessAttributes<'_>, deadline: Instant) -> Finding {
    let scope = attributes.namespace.map(|namespace| format!(" in {namespace}")).unwrap_or_default();
    let object = attributes.name.map(|name| format!("/{name}")).unwrap_or_default();
    let dot = if attributes.group.is_empty() { "" } else { "." };
    let subject = format!("{} {}{dot}{}{object}{scope}", attributes.verb, attributes.resource, attributes.group);
    match cluster.review_access(&attributes, deadline).await {
        Ok(denial) => Finding::from_problem(subject, Aspect::Permitted, denial),
        Err(failure) => Finding::unknown(subject, Aspect::Permitted, failure.reason),
    }
}
