//! Maps built-in Kubernetes kinds to their RBAC resource names.

use crate::sdk::action::objects::ResourceType;

/// The group, kind and plural of each built-in kind, and whether it is cluster-scoped.
const BUILTIN_KINDS: &[(&str, &str, &str, bool)] = &[
    ("", "ConfigMap", "configmaps", false),
    ("", "Endpoints", "endpoints", false),
    ("", "Namespace", "namespaces", true),
    ("", "Node", "nodes", true),
    ("", "PersistentVolume", "persistentvolumes", true),
    ("", "PersistentVolumeClaim", "persistentvolumeclaims", false),
    ("", "Pod", "pods", false),
    ("", "ReplicationController", "replicationcontrollers", false),
    ("", "ResourceQuota", "resourcequotas", false),
    ("", "Secret", "secrets", false),
    ("", "Service", "services", false),
    ("", "ServiceAccount", "serviceaccounts", false),
    ("apiextensions.k8s.io", "CustomResourceDefinition", "customresourcedefinitions", true),
    ("apps", "DaemonSet", "daemonsets", false),
    ("apps", "Deployment", "deployments", false),
    ("apps", "ReplicaSet", "replicasets", false),
    ("apps", "StatefulSet", "statefulsets", false),
    ("autoscaling", "HorizontalPodAutoscaler", "horizontalpodautoscalers", false),
    ("batch", "CronJob", "cronjobs", false),
    ("batch", "Job", "jobs", false),
    ("networking.k8s.io", "Ingress", "ingresses", false),
    ("networking.k8s.io", "IngressClass", "ingressclasses", true),
    ("networking.k8s.io", "NetworkPolicy", "networkpolicies", false),
    ("policy", "PodDisruptionBudget", "poddisruptionbudgets", false),
    ("rbac.authorization.k8s.io", "ClusterRole", "clusterroles", true),
    ("rbac.authorization.k8s.io", "ClusterRoleBinding", "clusterrolebindings", true),
    ("rbac.authorization.k8s.io", "Role", "roles", false),
    ("rbac.authorization.k8s.io", "RoleBinding", "rolebindings", false),
    ("scheduling.k8s.io", "PriorityClass", "priorityclasses", true),
    ("storage.k8s.io", "StorageClass", "storageclasses", true),
];

/// Returns the resource for a kind or plural. `api_version` (such as `cert-manager.io/v1`) supplies the group of a
/// custom kind.
pub fn plural(kind: &str, api_version: Option<&str>) -> ResourceType {
    let requested_group = api_version.map(|version| version.split_once('/').map_or("", |(group, _)| group));
    let builtin = BUILTIN_KINDS.iter().find(|(group, builtin, plural, _)| {
        (builtin.eq_ignore_ascii_case(kind) || plural.eq_ignore_ascii_case(kind))
            && requested_group.is_none_or(|requested| requested == *group)
    });
    if let Some((group, _, plural, cluster_wide)) = builtin {
        return ResourceType { resource: with_group(plural, group), cluster_wide: *cluster_wide, guessed: false };
    }
    let singular = kind.to_ascii_lowercase();
    let is_vowel = |c: char| "aeiou".contains(c);
    let plural = match singular.strip_suffix('y') {
        Some(stem) if !stem.ends_with(is_vowel) => format!("{stem}ies"),
        _ if ["s", "x", "ch", "sh"].iter().any(|suffix| singular.ends_with(suffix)) => format!("{singular}es"),
        _ => format!("{singular}s"),
    };
    ResourceType {
        resource: with_group(&plural, requested_group.unwrap_or_default()),
        cluster_wide: false,
        guessed: true,
    }
}

fn with_group(plural: &str, group: &str) -> String {
    if group.is_empty() { plural.to_owned() } else { format!("{plural}.{group}") }
}
