//! The permissions that a configuration requires, and the options for collecting them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use providers::kubernetes::KubernetesApply;
use providers::sdk::config::KubernetesCluster;
use providers::sdk::config::values::arn::Arn;

/// Placeholder for an unknown account ID. AWS rejects a policy that contains it.
pub const ACCOUNT: &str = "ACCOUNT";

/// Inputs that the configuration does not provide.
pub struct Options<'a> {
    /// The account of failoverd's own credentials. Defaults to the only account named in the configuration.
    pub account: Option<String>,
    /// The role that failoverd runs as. Readiness simulates this role's policy.
    pub role: Option<String>,
    /// The KMS keys that encrypt the databases, topics, buckets and secrets.
    pub keys: Vec<Arn>,
    /// Reads the objects in an `apply` step's manifests.
    pub manifests: &'a dyn Fn(&KubernetesApply) -> Result<Vec<Manifest>, String>,
}

/// The identity of an object in a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The API version, such as `apps/v1`.
    pub api_version: String,
    /// The kind, such as `Deployment`.
    pub kind: String,
    /// The object's namespace, if the manifest sets one.
    pub namespace: Option<String>,
    /// The object's name.
    pub name: String,
}

/// All permissions that a configuration requires.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    /// The AWS permissions.
    pub aws: Vec<AwsGrant>,
    /// The Kubernetes permissions.
    pub kubernetes: Vec<KubernetesGrant>,
    /// Notes on permissions that are broader than necessary or must be completed by hand.
    pub notes: BTreeSet<String>,
    /// Notes that apply only to AWS.
    pub aws_notes: BTreeSet<String>,
    /// The account of failoverd's own credentials, or [`ACCOUNT`].
    pub account: String,
    /// The role that failoverd runs as, if specified.
    pub own_role: Option<String>,
    /// The KMS keys that were specified.
    pub keys: Vec<Arn>,
    /// The roles that steps assume, by ARN, with their external IDs.
    pub roles: BTreeMap<String, BTreeSet<String>>,
}

impl Permissions {
    /// Returns the clusters in which permissions are required.
    pub fn clusters(&self) -> BTreeSet<KubernetesCluster> {
        self.kubernetes.iter().map(|permission| permission.cluster.clone()).collect()
    }
}

/// One AWS action on a set of resources.
#[derive(Clone, Debug, PartialEq)]
pub struct AwsGrant {
    /// The ARN of the role that needs the permission. `None` means failoverd's own role.
    pub role: Option<String>,
    /// The account of the resources, if it differs from that of failoverd's own credentials.
    pub account: Option<String>,
    /// The IAM action, such as `rds:PromoteReadReplica`.
    pub action: String,
    /// The ARNs of the resources, sorted.
    pub on: Vec<String>,
    /// The condition, in IAM policy syntax.
    pub condition: Option<Value>,
    /// The consumers of the permission, such as `plan regional-failover, step promote`.
    pub needed_by: BTreeSet<String>,
}

impl AwsGrant {
    /// Returns the key shared by permissions in one statement: the resources and the condition.
    pub fn key(&self) -> String {
        format!("{:?} {}", self.on, self.condition.as_ref().unwrap_or(&Value::Null))
    }
}

/// One verb on objects of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubernetesGrant {
    /// The cluster in which the verb must be allowed.
    pub cluster: KubernetesCluster,
    /// The namespace. `None` means cluster-wide.
    pub namespace: Option<String>,
    /// The API group. Empty for the core group.
    pub group: String,
    /// The resource, in the plural.
    pub resource: String,
    /// The object names. Empty means all objects in the namespace or cluster.
    pub names: BTreeSet<String>,
    /// The verb, such as `get` or `patch`.
    pub verb: String,
    /// The consumers of the permission, such as `plan regional-failover, step scale`.
    pub needed_by: BTreeSet<String>,
}

/// The identity of a permission, for deduplication.
pub(super) type Key = (KubernetesCluster, Option<String>, String, String, BTreeSet<String>, String);

impl KubernetesGrant {
    pub(super) fn key(&self) -> Key {
        let Self { cluster, namespace, group, resource, names, verb, .. } = self.clone();
        (cluster, namespace, group, resource, names, verb)
    }
}
