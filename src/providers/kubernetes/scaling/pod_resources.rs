//! Computes a pod template's usage against a quota, and the quota scopes that it is in.
//! <https://kubernetes.io/docs/concepts/workloads/pods/sidecar-containers/#resource-sharing-within-containers>
//! <https://kubernetes.io/docs/concepts/policy/limit-range/>

use kube::api::DynamicObject;
use serde_json::Value;

use super::quantity::json_quantity;
use crate::kubernetes::api::object::{items, value_at};

/// The two tables of a container's `resources`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    Request,
    Limit,
}

/// A pod spec, with the LimitRanges that supply defaults for its containers.
pub(crate) struct PodResources<'a> {
    pub(crate) spec: &'a Value,
    pub(crate) limit_ranges: &'a [DynamicObject],
}

impl PodResources<'_> {
    fn containers(&self) -> impl Iterator<Item = &Value> {
        items(&self.spec["initContainers"]).iter().chain(items(&self.spec["containers"]))
    }

    /// Returns a container's request or limit. A missing request defaults first to the container's own limit, then to a
    /// LimitRange.
    fn container_amount(&self, container: &Value, bound: Bound, name: &str) -> Option<f64> {
        let explicit = |table: &str| json_quantity(&container["resources"][table][name]);
        let default = |table: &str| {
            let ranges = self.limit_ranges.iter().flat_map(|range| items(value_at(range, "/spec/limits")));
            ranges.filter(|range| range["type"] == "Container").find_map(|range| json_quantity(&range[table][name]))
        };
        match bound {
            Bound::Limit => explicit("limits").or_else(|| default("default")),
            Bound::Request => explicit("requests")
                .or_else(|| explicit("limits"))
                .or_else(|| default("defaultRequest"))
                .or_else(|| default("default")),
        }
    }

    /// Returns the pod-level value from `spec.resources`.
    fn pod_amount(&self, bound: Bound, name: &str) -> Option<f64> {
        let explicit = |table: &str| json_quantity(&self.spec["resources"][table][name]);
        match bound {
            Bound::Limit => explicit("limits"),
            Bound::Request => explicit("requests").or_else(|| {
                let has_request = |container| self.container_amount(container, bound, name).is_some();
                if self.containers().any(has_request) { None } else { explicit("limits") }
            }),
        }
    }

    /// Returns the pod's effective value: the larger of the running pod's total, including sidecars, and the peak of
    /// any init container plus the sidecars started before it.
    pub(crate) fn total(&self, bound: Bound, name: &str) -> f64 {
        let amount_of = |container: &Value| self.container_amount(container, bound, name).unwrap_or(0.0);
        let (mut sidecars, mut init_peak) = (0.0, 0.0_f64);
        for container in items(&self.spec["initContainers"]) {
            if container["restartPolicy"] == "Always" {
                sidecars += amount_of(container);
            } else {
                init_peak = init_peak.max(sidecars + amount_of(container));
            }
        }
        let running = sidecars + items(&self.spec["containers"]).iter().map(amount_of).sum::<f64>();
        self.pod_amount(bound, name).unwrap_or(running.max(init_peak))
            + json_quantity(&self.spec["overhead"][name]).unwrap_or(0.0)
    }

    /// Returns the name of a container that lacks this request or limit.
    pub(crate) fn container_without(&self, bound: Bound, name: &str) -> Option<&str> {
        let container = self.containers().find(|container| self.container_amount(container, bound, name).is_none())?;
        self.spec["resources"].is_null().then(|| container["name"].as_str().unwrap_or_default())
    }

    /// True if the pod is in all scopes of a quota.
    /// <https://kubernetes.io/docs/concepts/policy/resource-quotas/#quota-scopes>
    pub(crate) fn is_in_scope_of(&self, quota: &DynamicObject) -> bool {
        let mut expressions = items(value_at(quota, "/spec/scopeSelector/matchExpressions")).iter();
        items(value_at(quota, "/spec/scopes")).iter().all(|scope| self.matches_scope(scope))
            && expressions.all(|expression| {
                let is_listed = items(&expression["values"]).contains(&self.spec["priorityClassName"]);
                match expression["operator"].as_str() {
                    Some("In") => is_listed,
                    Some("NotIn") => !is_listed,
                    Some("DoesNotExist") => !self.matches_scope(&expression["scopeName"]),
                    _ => self.matches_scope(&expression["scopeName"]),
                }
            })
    }

    fn matches_scope(&self, scope: &Value) -> bool {
        let is_best_effort = || {
            ["cpu", "memory"]
                .iter()
                .all(|name| self.total(Bound::Request, name) + self.total(Bound::Limit, name) <= 0.0)
        };
        match scope.as_str().unwrap_or_default() {
            "Terminating" => !self.spec["activeDeadlineSeconds"].is_null(),
            "NotTerminating" => self.spec["activeDeadlineSeconds"].is_null(),
            "BestEffort" => is_best_effort(),
            "NotBestEffort" => !is_best_effort(),
            "PriorityClass" => self.spec["priorityClassName"].as_str().is_some_and(|name| !name.is_empty()),
            "CrossNamespacePodAffinity" => self.has_cross_namespace_affinity(),
            _ => false,
        }
    }

    fn has_cross_namespace_affinity(&self) -> bool {
        ["podAffinity", "podAntiAffinity"].iter().any(|kind| {
            let affinity = &self.spec["affinity"][kind];
            let preferred = items(&affinity["preferredDuringSchedulingIgnoredDuringExecution"]).iter();
            let required = items(&affinity["requiredDuringSchedulingIgnoredDuringExecution"]).iter();
            let mut terms = required.chain(preferred.map(|weighted| &weighted["podAffinityTerm"]));
            terms.any(|term| !items(&term["namespaces"]).is_empty() || !term["namespaceSelector"].is_null())
        })
    }
}
