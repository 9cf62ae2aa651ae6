//! Turns Kubernetes permissions into RBAC manifests. Each cluster gets a Role and binding for each namespace, and a
//! ClusterRole and binding for cluster-wide permissions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::{KubernetesGrant, Permissions};
use kernel::model::{EffectKind, Settings};
use providers::registry::possible_step_actions;
use providers::sdk::action::requirements::Verb;
use providers::sdk::config::KubernetesCluster;

/// The RBAC subject that receives the permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A service account, for a failoverd that runs in the cluster.
    Account {
        /// The service account's namespace.
        namespace: String,
        /// The service account's name.
        name: String,
    },
    /// A group that an external identity is mapped to (EKS access entries, OIDC).
    Group(String),
}

impl Subject {
    /// Returns the name of the roles and bindings. Two daemons in one cluster must not replace each other's.
    fn role_name(&self) -> String {
        match self {
            Self::Account { namespace, name } if namespace == NAME && name == NAME => NAME.to_owned(),
            Self::Account { namespace, name } => format!("{NAME}:{namespace}:{name}"),
            // The name is a segment of a URL's path.
            Self::Group(name) => format!("{NAME}:{}", name.replace(['/', '%'], "-")),
        }
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Account { namespace, name } => {
                json!({ "kind": "ServiceAccount", "name": name, "namespace": namespace })
            }
            Self::Group(name) => json!({ "kind": "Group", "name": name, "apiGroup": API_GROUP }),
        }
    }
}

const NAME: &str = "failoverd";
const API_GROUP: &str = "rbac.authorization.k8s.io";

/// The RBAC manifests for one cluster.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterPermissions {
    /// The kubeconfig, if the configuration names one.
    pub kubeconfig: Option<String>,
    /// The context, if the configuration names one.
    pub context: Option<String>,
    /// The roles and bindings to apply there.
    pub manifests: Vec<Value>,
    /// The justification of each rule.
    pub why: Vec<Reason>,
}

/// A rule and the consumers that need it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reason {
    /// The namespace. `None` means cluster-wide.
    pub namespace: Option<String>,
    /// The resource, with its group: `deployments.apps`.
    pub resource: String,
    /// The object names. Empty means all objects.
    pub names: Vec<String>,
    /// The allowed verbs.
    pub verbs: Vec<String>,
    /// The steps and probes that need the rule.
    pub needed_by: Vec<String>,
}

/// The API group, resource and object names of a rule.
type Rule = (String, String, BTreeSet<String>);

/// The verbs and consumers of each rule.
type Rules = BTreeMap<Rule, (BTreeSet<String>, BTreeSet<String>)>;

/// Returns the manifests for each cluster.
pub fn clusters(permissions: &Permissions, subject: &Subject) -> Vec<ClusterPermissions> {
    permissions.clusters().into_iter().map(|cluster| for_cluster(permissions, cluster, subject)).collect()
}

/// Returns the cluster that has the compute or the databases of a region, if there is exactly one.
pub(crate) fn cluster_of_region<'a>(
    settings: &Settings,
    clusters: &'a [ClusterPermissions],
    region: &str,
) -> Option<&'a ClusterPermissions> {
    let mut positions = BTreeSet::new();
    for scenario in &settings.scenarios {
        let leads_there = scenario.regions.as_ref().is_some_and(|pair| pair.to.as_str() == region);
        let Some(plan) = scenario.plan.as_ref().and_then(|plan| settings.plan(plan)) else { continue };
        for step in &plan.steps {
            let Some(spec) = step.work.action() else { continue };
            let acts_there = step.terms.adjustment().is_some_and(|sizing| sizing.region.as_str() == region)
                || (leads_there && spec.effect == EffectKind::Promote);
            if !acts_there {
                continue;
            }
            for action in possible_step_actions(spec, &plan.parameters).unwrap_or_default() {
                let changes = action.needs().kubernetes.into_iter().filter(|need| need.verb == Verb::Patch);
                positions
                    .extend(changes.filter_map(|need| clusters.iter().position(|known| known.is(&need.on.cluster))));
            }
        }
    }
    if positions.len() == 1 { positions.first().map(|position| &clusters[*position]) } else { None }
}

fn for_cluster(permissions: &Permissions, cluster: KubernetesCluster, subject: &Subject) -> ClusterPermissions {
    let mut by_namespace: BTreeMap<Option<String>, Rules> = BTreeMap::new();
    for permission in permissions.kubernetes.iter().filter(|permission| permission.cluster == cluster) {
        let KubernetesGrant { namespace, group, resource, names, verb, needed_by, .. } = permission.clone();
        let rules = by_namespace.entry(namespace).or_default();
        let (verbs, reasons) = rules.entry((group, resource, names)).or_default();
        verbs.insert(verb);
        reasons.extend(needed_by);
    }
    let (mut manifests, mut reasons) = (Vec::new(), Vec::new());
    for (namespace, rules) in by_namespace {
        let rule_values = rules.iter().map(|((group, resource, names), (verbs, _))| {
            let mut rule = json!({ "apiGroups": [group], "resources": [resource], "verbs": verbs });
            if !names.is_empty() {
                rule["resourceNames"] = json!(names);
            }
            rule
        });
        let rule_values: Vec<Value> = rule_values.collect();
        let (role, binding) = match &namespace {
            Some(_) => ("Role", "RoleBinding"),
            None => ("ClusterRole", "ClusterRoleBinding"),
        };
        let mut metadata = json!({ "name": subject.role_name() });
        if let Some(namespace) = &namespace {
            metadata["namespace"] = json!(namespace);
        }
        let version = format!("{API_GROUP}/v1");
        manifests.push(json!({ "apiVersion": version, "kind": role, "metadata": metadata, "rules": rule_values }));
        manifests.push(json!({
            "apiVersion": version, "kind": binding, "metadata": metadata,
            "roleRef": { "apiGroup": API_GROUP, "kind": role, "name": subject.role_name() },
            "subjects": [subject.to_json()],
        }));
        reasons.extend(rules.into_iter().map(|((group, resource, names), (verbs, needed_by))| Reason {
            namespace: namespace.clone(),
            resource: if group.is_empty() { resource } else { format!("{resource}.{group}") },
            names: names.into_iter().collect(),
            verbs: verbs.into_iter().collect(),
            needed_by: needed_by.into_iter().collect(),
        }));
    }
    let kubeconfig = cluster.kubeconfig.map(|path| path.display().to_string());
    ClusterPermissions { kubeconfig, context: cluster.context, manifests, why: reasons }
}

impl ClusterPermissions {
    fn is(&self, cluster: &KubernetesCluster) -> bool {
        self.context == cluster.context && self.kubeconfig.as_deref().map(Path::new) == cluster.kubeconfig.as_deref()
    }

    /// Returns the manifests as one YAML stream, for `kubectl apply -f -`.
    pub fn yaml(&self) -> String {
        self.documents().iter().map(|document| format!("---\n{document}")).collect()
    }

    fn documents(&self) -> Vec<String> {
        let document = |manifest| {
            let options = serde_saphyr::ser_options! { compact_list_indent: false };
            serde_saphyr::to_string_with_options(&WithInlineLists(manifest), options).expect("all JSON is YAML")
        };
        self.manifests.iter().map(document).collect()
    }
}

/// Writes each list of plain values on one line, as Kubernetes' own examples do: `verbs: [get, patch]`.
struct WithInlineLists<'a>(&'a Value);

impl Serialize for WithInlineLists<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Object(table) => serializer.collect_map(table.iter().map(|(key, value)| (key, Self(value)))),
            Value::Array(items) if items.iter().any(Value::is_object) => serializer.collect_seq(items.iter().map(Self)),
            Value::Array(items) => serde_saphyr::FlowSeq(items).serialize(serializer),
            plain => plain.serialize(serializer),
        }
    }
}
