//! Finds the pods of a workload, and diagnoses those that are missing or not ready.
//! <https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle/>

use std::time::Instant;

use kube::ResourceExt as _;
use kube::api::{DynamicObject, ListParams};
use kube::core::ApiResource;
use serde_json::Value;

use super::api::cluster::{Cluster, MAX_LISTED_OBJECTS};
use super::api::object::{conditions, integer_at, items, resource, value_at};
use crate::sdk::clients::Failure;
use crate::sdk::failure::one_line;
use crate::sdk::traits::ActionContext;
use model::Blocker;

/// Returns the resource `pods`.
pub(crate) fn pod_resource() -> ApiResource {
    resource("", "v1", "Pod", "pods")
}

/// Lists the pods that match a label selector.
pub(crate) async fn list_pods(
    cluster: &Cluster,
    namespace: Option<&str>,
    selector: Option<&str>,
    deadline: Instant,
) -> Result<Vec<DynamicObject>, Failure> {
    cluster.list(&pod_resource(), namespace, selector, MAX_LISTED_OBJECTS, deadline).await
}

pub(crate) fn is_ready(pod: &DynamicObject) -> bool {
    value_at(pod, "/status/phase") == "Running"
        && conditions(pod).any(|[kind, status, ..]| kind == "Ready" && status == "True")
}

/// True once all of the pod's containers have terminated permanently.
pub(crate) fn has_terminated(pod: &DynamicObject) -> bool {
    matches!(value_at(pod, "/status/phase").as_str(), Some("Succeeded" | "Failed"))
}

/// False for a pod that is being deleted, has succeeded, or is a leftover. Kubernetes keeps failed pods for a long
/// time: those that their controller has replaced, and those that a node has evicted, which have a `reason`.
pub(crate) fn is_expected_to_serve(pod: &DynamicObject) -> bool {
    let is_leftover = controller(pod).is_some() || value_at(pod, "/status/reason").is_string();
    pod.metadata.deletion_timestamp.is_none()
        && match value_at(pod, "/status/phase").as_str() {
            Some("Succeeded") => false,
            Some("Failed") => !is_leftover,
            _ => true,
        }
}

/// The kind and the name of the owner that controls an object.
pub(crate) fn controller(object: &DynamicObject) -> Option<(&str, &str)> {
    let owner = object.owner_references().iter().find(|owner| owner.controller == Some(true))?;
    Some((&owner.kind, &owner.name))
}

/// Lists all pods of a workload, including terminating ones.
pub(crate) async fn list_for_workload(
    cluster: &Cluster,
    workload: &DynamicObject,
    deadline: Instant,
) -> Result<Vec<DynamicObject>, Failure> {
    let (namespace, selector) = (workload.metadata.namespace.as_deref(), selector(workload));
    let mut workload_pods = list_pods(cluster, namespace, selector.as_deref(), deadline).await?;
    // Jobs and other workloads may use the same labels.
    let name = workload.name_any();
    workload_pods.retain(|pod| match controller(pod) {
        Some(("ReplicaSet", set)) => set.rsplit_once('-').is_some_and(|(owner, _hash)| owner == name),
        Some((kind, owner)) => kind == "StatefulSet" && owner == name,
        None => selector.is_some(),
    });
    Ok(workload_pods)
}

/// Returns the label selector as a query string. A Rollout has it in that form in its status.
fn selector(workload: &DynamicObject) -> Option<String> {
    let selector = value_at(workload, "/spec/selector");
    let labels = selector["matchLabels"].as_object().into_iter().flatten();
    let labels = labels.filter_map(|(key, value)| Some(format!("{key}={}", value.as_str()?)));
    let expressions = items(&selector["matchExpressions"]).iter().filter_map(|expression| {
        let key = expression["key"].as_str()?;
        let values = items(&expression["values"]).iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",");
        Some(match expression["operator"].as_str()? {
            "In" => format!("{key} in ({values})"),
            "NotIn" => format!("{key} notin ({values})"),
            "Exists" => key.to_owned(),
            _ => format!("!{key}"),
        })
    });
    let terms: Vec<String> = labels.chain(expressions).collect();
    if terms.is_empty() {
        value_at(workload, "/status/selector").as_str().map(str::to_owned)
    } else {
        Some(terms.join(","))
    }
}

/// Returns the reason why a Deployment or Rollout cannot create pods, such as an exceeded quota.
pub(crate) fn replica_failure(workload: &DynamicObject) -> Option<String> {
    let is_failure =
        |[kind, status, ..]: &[&str; 4]| matches!(*kind, "ReplicaFailure" | "InvalidSpec") && *status == "True";
    conditions(workload).find(is_failure).map(|[_, _, reason, message]| one_line(&format!("{reason}: {message}")))
}

/// Returns the reason why a workload has too few ready pods, if Kubernetes gives one.
pub(crate) async fn diagnose(
    context: &ActionContext,
    cluster: &Cluster,
    workload: &DynamicObject,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    if let Some(failure) = replica_failure(workload) {
        context.report_blocker(Blocker::NoRoom);
        return Ok(Some(failure));
    }
    let workload_pods = list_for_workload(cluster, workload, deadline).await?;
    let unready = || workload_pods.iter().filter(|pod| is_expected_to_serve(pod) && !is_ready(pod));
    let is_unplaced = |pod| value_at(pod, "/status/phase") == "Pending" && !value_at(pod, "/spec/nodeName").is_string();
    if unready().next().is_some() && unready().all(is_unplaced) {
        context.report_blocker(Blocker::NoRoom);
    }
    if let Some(problem) = unready().find_map(pod_problem) {
        return Ok(Some(problem));
    }
    if let Some(pod) = unready().next() {
        let phase = value_at(pod, "/status/phase").as_str().unwrap_or("Pending");
        return Ok(Some(one_line(&format!("pod {} is {phase} and not ready", pod.name_any()))));
    }
    if integer_at(workload, "/status/replicas") >= integer_at(workload, "/spec/replicas") {
        return Ok(None);
    }
    latest_create_failure(cluster, workload, deadline).await
}

/// Returns the latest `FailedCreate` event. A StatefulSet reports rejected pods only through events.
async fn latest_create_failure(
    cluster: &Cluster,
    workload: &DynamicObject,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let fields = format!("involvedObject.name={},reason=FailedCreate", workload.name_any());
    let (kind, namespace) = (resource("", "v1", "Event", "events"), workload.metadata.namespace.as_deref());
    let events = cluster
        .list_with(&kind, namespace, ListParams::default().fields(&fields), MAX_LISTED_OBJECTS, deadline)
        .await?;
    let newest = events.iter().max_by_key(|event| value_at(event, "/lastTimestamp").as_str());
    Ok(newest
        .and_then(|event| value_at(event, "/message").as_str())
        .map(|text| one_line(&format!("FailedCreate: {text}"))))
}

/// Returns the problem that the scheduler or kubelet reports for a pod that does not start.
pub(crate) fn pod_problem(pod: &DynamicObject) -> Option<String> {
    let describe = |reason: &str, detail: &str| one_line(&format!("pod {}: {reason}: {detail}", pod.name_any()));
    let unscheduled = conditions(pod).find(|[kind, status, ..]| *kind == "PodScheduled" && *status == "False");
    if let Some([_, _, reason, message]) = unscheduled {
        return Some(describe(reason, message));
    }
    let containers =
        ["/status/initContainerStatuses", "/status/containerStatuses"].map(|list| items(value_at(pod, list)));
    containers.into_iter().flatten().find_map(|container| {
        let waiting = &container["state"]["waiting"];
        let reason =
            waiting["reason"].as_str().filter(|reason| !matches!(*reason, "ContainerCreating" | "PodInitializing"))?;
        let last_exit = container["lastState"]["terminated"]["reason"].as_str();
        let reason = last_exit.map_or_else(|| reason.to_owned(), |exit| format!("{reason} after {exit}"));
        Some(describe(&reason, waiting["message"].as_str().or(container["name"].as_str()).unwrap_or_default()))
    })
}
