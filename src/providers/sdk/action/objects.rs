//! References to Kubernetes objects, as used in the permissions and touches of any service.

use crate::sdk::config::KubernetesCluster;
use model::{ResourceKind, Touch, UNRESOLVED};

/// The API resource of a Kubernetes kind.
pub struct ResourceType {
    /// The resource with its group, such as `deployments.apps`.
    pub resource: String,
    /// True if the resource is not namespaced.
    pub cluster_wide: bool,
    /// True if the kind is not built in, so that its plural was derived by English rules.
    pub guessed: bool,
}

/// A selection of objects of one resource in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectSelection {
    /// The cluster that holds the objects.
    pub cluster: KubernetesCluster,
    /// The namespace, or `None` for cluster-scoped objects.
    pub namespace: Option<String>,
    /// The object names. Empty means all objects in the namespace or cluster.
    pub names: Vec<String>,
    /// A label selector that narrows the selection.
    pub labels: Option<String>,
}

impl KubernetesCluster {
    /// Selects one object by `namespace/name`.
    pub(crate) fn object(&self, qualified_name: &str) -> ObjectSelection {
        let (_, name) = qualified_name.split_once('/').unwrap_or((UNRESOLVED, UNRESOLVED));
        ObjectSelection { names: vec![name.to_owned()], ..self.namespace_of(qualified_name) }
    }

    /// Selects the whole namespace of `namespace/name`, because RBAC cannot restrict `list` or `create` by name.
    /// <https://kubernetes.io/docs/reference/access-authn-authz/rbac/#referring-to-resources>
    pub(crate) fn namespace_of(&self, qualified_name: &str) -> ObjectSelection {
        self.in_namespace(qualified_name.split_once('/').map_or(UNRESOLVED, |(namespace, _)| namespace), None)
    }

    /// Selects all objects of a namespace, or those that match `labels`.
    pub(crate) fn in_namespace(&self, namespace: &str, labels: Option<&str>) -> ObjectSelection {
        let (cluster, namespace) = (self.clone(), Some(namespace.to_owned()));
        ObjectSelection { cluster, namespace, names: Vec::new(), labels: labels.map(str::to_owned) }
    }

    /// Selects the objects of all namespaces, for an object whose namespace only the cluster knows.
    pub(crate) fn all_namespaces(&self) -> ObjectSelection {
        ObjectSelection { cluster: self.clone(), namespace: None, names: Vec::new(), labels: None }
    }

    /// Returns a touch of a whole namespace or cluster. Clusters are identified by their configured name, so two
    /// contexts count as two clusters.
    pub(crate) fn touch(&self, namespace: Option<&str>) -> Touch {
        Touch::new(ResourceKind::Kubernetes, [self.name()].into_iter().chain(namespace.map(str::to_owned)))
    }

    fn name(&self) -> String {
        let kubeconfig = self.kubeconfig.as_ref().map(|path| path.display().to_string());
        [self.context.clone(), kubeconfig].into_iter().flatten().collect::<Vec<_>>().join(" of ")
    }
}

impl ObjectSelection {
    /// Returns the objects as a step's touches. `resource` includes its group.
    pub(crate) fn touches(&self, resource: &str) -> Vec<Touch> {
        let prefix = [self.cluster.name(), self.namespace.clone().unwrap_or_default(), resource.to_owned()];
        let to_touch = |names: Vec<String>| Touch::new(ResourceKind::Kubernetes, prefix.iter().cloned().chain(names));
        match &self.labels {
            // The matching objects are unknown, so different selectors are assumed to select different objects.
            Some(labels) => vec![to_touch(vec![UNRESOLVED.to_owned(), labels.clone()])],
            None if self.names.is_empty() => vec![to_touch(Vec::new())],
            None => self.names.iter().map(|name| to_touch(vec![name.clone()])).collect(),
        }
    }
}
