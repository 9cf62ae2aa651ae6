//! Checks whether a namespace's resource quotas have room for more pods.
//! <https://kubernetes.io/docs/concepts/policy/resource-quotas/>

use std::time::Instant;

use kube::api::DynamicObject;
use serde_json::Value;

use super::pod_resources::{Bound, PodResources};
use super::quantity::json_quantity;
use crate::kubernetes::api::cluster::{Cluster, MAX_LISTED_OBJECTS};
use crate::kubernetes::api::object::{ObjectRef, deployments, resource, value_at};
use crate::sdk::clients::{Failure, FailureKind};
use model::{Aspect, Finding, Readiness};

/// Checks whether `additional` pods of the workload fit.
pub(super) async fn check_capacity(
    cluster: &Cluster,
    object_ref: &ObjectRef,
    workload: &DynamicObject,
    additional: i64,
    deadline: Instant,
) -> Finding {
    let namespace = object_ref.namespace.as_deref().unwrap_or_default();
    let subject = format!("quota of {namespace}");
    if additional <= 0 {
        return Finding::ready(subject, Aspect::Capacity).with("more pods", 0);
    }
    match check_quotas(cluster, namespace, workload, additional, deadline).await {
        Ok((quotas, verdict)) => {
            Finding::new(subject, Aspect::Capacity, verdict).with("quotas", quotas).with("more pods", additional)
        }
        Err(failure) => Finding::unknown(subject, Aspect::Capacity, failure.reason),
    }
}

/// Returns the number of quotas in the namespace, and their verdict.
async fn check_quotas(
    cluster: &Cluster,
    namespace: &str,
    workload: &DynamicObject,
    additional: i64,
    deadline: Instant,
) -> Result<(usize, Readiness), Failure> {
    let kind = resource("", "v1", "ResourceQuota", "resourcequotas");
    let quotas = cluster.list(&kind, Some(namespace), None, MAX_LISTED_OBJECTS, deadline).await?;
    if quotas.is_empty() {
        return Ok((0, Readiness::Ready));
    }
    // A Rollout can take its template from a Deployment.
    let referenced = match value_at(workload, "/spec/workloadRef/name").as_str() {
        Some(name) => Some(cluster.get(&deployments(), &ObjectRef::new(namespace, name), deadline).await?),
        None => None,
    };
    let spec = value_at(referenced.as_ref().unwrap_or(workload), "/spec/template/spec");
    let without_defaults = PodResources { spec, limit_ranges: &[] };
    let mut limit_ranges = Vec::new();
    if quotas.iter().any(|quota| depends_on_defaults(quota, &without_defaults)) {
        let kind = resource("", "v1", "LimitRange", "limitranges");
        limit_ranges = match cluster.list(&kind, Some(namespace), None, MAX_LISTED_OBJECTS, deadline).await {
            Err(Failure { kind: FailureKind::Missing, .. }) => Vec::new(),
            listed => listed?,
        };
    }
    Ok((quotas.len(), evaluate(&quotas, &PodResources { spec, limit_ranges: &limit_ranges }, additional)))
}

/// Returns the hard limits of a quota, by key.
fn hard_limits(quota: &DynamicObject) -> impl Iterator<Item = (&String, &Value)> {
    value_at(quota, "/spec/hard").as_object().into_iter().flatten()
}

/// Returns the container resource that a quota key limits.
fn container_resource(key: &str) -> Option<(Bound, &str)> {
    match key.split_once('.') {
        Some(("requests", name)) if name != "storage" => Some((Bound::Request, name)),
        Some(("limits", name)) => Some((Bound::Limit, name)),
        _ if matches!(key, "cpu" | "memory" | "ephemeral-storage") || key.starts_with("hugepages-") => {
            Some((Bound::Request, key))
        }
        _ => None,
    }
}

/// True if a LimitRange could change the pod's usage against the quota, or whether the pod is in its scope.
fn depends_on_defaults(quota: &DynamicObject, pod: &PodResources<'_>) -> bool {
    let is_scoped = !value_at(quota, "/spec/scopes").is_null() || !value_at(quota, "/spec/scopeSelector").is_null();
    let limited = hard_limits(quota).filter_map(|(key, _)| container_resource(key));
    limited
        .chain(is_scoped.then_some((Bound::Request, "cpu")))
        .any(|(bound, name)| pod.container_without(bound, name).is_some())
}

fn evaluate(quotas: &[DynamicObject], pod: &PodResources<'_>, additional: i64) -> Readiness {
    #[allow(clippy::cast_precision_loss, reason = "replicas are far below 2^53")]
    let count = additional as f64;
    let mut verdict = Readiness::Ready;
    for quota in quotas.iter().filter(|quota| pod.is_in_scope_of(quota)) {
        let name = quota.metadata.name.as_deref().unwrap_or_default();
        for (key, limit) in hard_limits(quota) {
            let per_pod = match container_resource(key) {
                Some((bound, resource)) => {
                    if let ("cpu" | "memory", Some(container)) = (resource, pod.container_without(bound, resource)) {
                        let reason = format!("{name} would refuse the pods: container {container} has no {key}");
                        return Readiness::NotReady { reason };
                    }
                    pod.total(bound, resource)
                }
                None if key == "pods" || key == "count/pods" => 1.0,
                None => 0.0,
            };
            if per_pod <= 0.0 {
                continue;
            }
            let used = &value_at(quota, "/status/used")[key];
            let Some(available) = json_quantity(limit).zip(json_quantity(used)).map(|(limit, used)| limit - used)
            else {
                verdict = Readiness::Unknown { reason: format!("what {name} has left is not counted yet") };
                continue;
            };
            // Kubernetes counts in thousandths, so a smaller difference is a rounding error.
            if count * per_pod - available > 0.0005 {
                let [used, limit] = [used, limit].map(|value| value.to_string().replace('"', ""));
                let reason = format!(
                    "{name} leaves too little room for {additional} more pods: {key} {used} of {limit} are used"
                );
                return Readiness::NotReady { reason };
            }
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubernetes::gitops::drift::tests::with_spec;

    /// True if three more pods fit into a quota of 3 CPUs, 2.7 of which are used.
    fn fits(spec: &Value, mut quota: Value, limit_ranges: &[DynamicObject]) -> bool {
        quota["hard"] = json!({ "requests.cpu": "3" });
        let mut quota = with_spec(quota);
        quota.data["status"] = json!({ "used": { "requests.cpu": "2700m" } });
        evaluate(&[quota], &PodResources { spec, limit_ranges }, 3) == Readiness::Ready
    }

    fn container(table: &str, cpu: &str) -> Value {
        json!({ "name": "c", "resources": { table: { "cpu": cpu } } })
    }

    #[test]
    fn pod_usage_matches_admission() {
        let requests = |cpu| container("requests", cpu);
        let sidecar = |cpu| {
            let mut sidecar = requests(cpu);
            sidecar["restartPolicy"] = json!("Always");
            sidecar
        };
        for (init, main, expected) in [
            (json!([]), requests("100m"), true),
            (json!([]), requests("101m"), false),
            (json!([]), container("limits", "100m"), true),
            (json!([]), container("limits", "101m"), false),
            (json!([]), json!({ "name": "c" }), false),
            (json!([requests("100m")]), requests("60m"), true),
            (json!([requests("101m")]), requests("60m"), false),
            (json!([sidecar("50m")]), requests("60m"), false),
            (json!([sidecar("30m"), requests("80m")]), requests("10m"), false),
            (json!([requests("80m"), sidecar("30m")]), requests("10m"), true),
        ] {
            let spec = json!({ "initContainers": init, "containers": [main] });
            assert_eq!(fits(&spec, json!({}), &[]), expected, "{spec}");
        }
        for (default, expected) in [("100m", true), ("101m", false)] {
            let range = with_spec(json!({ "limits": [{ "type": "Container", "defaultRequest": { "cpu": default } }] }));
            assert_eq!(fits(&json!({ "containers": [{ "name": "c" }] }), json!({}), &[range]), expected, "{default}");
        }
    }

    #[test]
    fn quota_applies_only_to_pods_in_its_scopes() {
        let spec = json!({ "priorityClassName": "high", "containers": [container("requests", "1")] });
        let class = |operator: &str, value: &str| {
            let expression = json!({ "scopeName": "PriorityClass", "operator": operator, "values": [value] });
            json!({ "scopeSelector": { "matchExpressions": [expression] } })
        };
        for (quota, applies) in [
            (json!({ "scopes": ["NotTerminating", "NotBestEffort"] }), true),
            (json!({ "scopes": ["Terminating", "NotBestEffort"] }), false),
            (json!({ "scopes": ["BestEffort"] }), false),
            (json!({ "scopes": ["CrossNamespacePodAffinity"] }), false),
            (class("In", "high"), true),
            (class("In", "low"), false),
            (class("NotIn", "high"), false),
            (class("Exists", ""), true),
            (class("DoesNotExist", ""), false),
        ] {
            assert_eq!(fits(&spec, quota.clone(), &[]), !applies, "{quota}");
        }
    }
}
