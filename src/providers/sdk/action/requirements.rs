//! The requirements of an action, declared once next to its parameters: AWS and Kubernetes permissions with their
//! resources, and the servers that it calls.
//!
//! This is the single source for `failoverd iam`, `rbac` and `actions`, for readiness, and for the proof that a plan
//! does not depend on what it recovers from.
//!
//! A generic function here is compiled for each of a hundred actions, closures included, so plain ones do the work.

use serde_json::Value;

use super::objects::{ObjectSelection, ResourceType};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::config::values::arn::Arn;
use crate::sdk::config::values::secret::SecretText;

/// Declares the requirements of an action's parameters. There is no default, so every new action must declare them.
pub trait RequiredPermissions: Sized + 'static {
    /// Every requirement that the action can have. Some apply only with certain parameters.
    const NEEDS: &'static [Requirement<Self>];
    /// True if the action operates on a resource in the region that it calls. If false, only its API is hosted there,
    /// and a plan with this step may well be needed when that region is lost.
    const REGIONAL: bool = true;
}

/// One requirement of an action with the parameters `P`.
pub struct Requirement<P: 'static> {
    kind: RequirementKind<P>,
    applicability: Applicability,
}

enum RequirementKind<P: 'static> {
    Aws { actions: &'static [&'static str], on: fn(&P) -> Vec<Arn>, condition: fn(&P) -> Option<Value> },
    AwsEverywhere { actions: &'static [&'static str], when: fn(&P) -> bool },
    AwsDeclared(fn(&P) -> Vec<AwsPermission>),
    Key { actions: &'static [&'static str], subject: &'static str, via: &'static str, region: fn(&P) -> Option<String> },
    Kubernetes { verbs: &'static [Verb], resource: &'static str, on: fn(&P) -> Vec<ObjectSelection> },
    KubernetesNamed { verbs: &'static [Verb], on: fn(&P) -> (ResourceType, ObjectSelection) },
    Call(fn(&P) -> Endpoint),
    Calls(fn(&P) -> Vec<Endpoint>),
    Manual(&'static str),
}

/// The circumstances in which a requirement applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Applicability {
    /// Applies whenever there is a resource that it is needed on.
    Always,
    /// Applies only with certain parameters, which the string describes.
    Conditional(&'static str),
    /// The step succeeds without it. The string describes what would be missing.
    Optional(&'static str),
}

/// A Kubernetes RBAC verb.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    /// Reads one object.
    Get,
    /// Reads all objects.
    List,
    /// Changes one object.
    Patch,
    /// Creates one object.
    Create,
    /// Deletes one object.
    Delete,
}

impl Verb {
    /// Returns the verb as spelled in RBAC rules.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Patch => "patch",
            Self::Create => "create",
            Self::Delete => "delete",
        }
    }
}

/// A server that an action calls.
#[derive(Clone, Debug, PartialEq)]
pub enum Endpoint {
    /// The API of an AWS service, as called from a region.
    Aws {
        /// The prefix of the service's IAM actions, such as `rds`.
        service: String,
        /// The region whose endpoint is called.
        region: String,
    },
    /// The API server of a cluster.
    Kubernetes(KubernetesCluster),
    /// The server of a PostgreSQL connection string.
    Postgres(SecretText),
    /// The server of a Redis URL.
    Redis(SecretText),
    /// The server of a URL.
    Url(SecretText),
    /// A name server: `address`, `address:port` or a name.
    Dns(String),
    /// A service with servers in several regions, any one of which is enough.
    Anywhere(&'static str),
}

/// The requirements of an action with specific parameters.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Requirements {
    /// The AWS permissions.
    pub aws: Vec<AwsPermission>,
    /// Permissions on KMS keys, which the configuration does not name.
    pub keys: Vec<KmsPermission>,
    /// The Kubernetes permissions.
    pub kubernetes: Vec<KubernetesPermission>,
    /// The servers that the action calls.
    pub calls: Vec<Endpoint>,
}

/// A required IAM action.
#[derive(Clone, Debug, PartialEq)]
pub struct AwsPermission {
    /// The action, such as `rds:PromoteReadReplica`.
    pub action: String,
    /// The resources, or `None` if AWS does not support resource-level permissions for the action.
    pub on: Option<Vec<Arn>>,
    /// A condition that a policy may add, in IAM policy syntax.
    pub condition: Option<Value>,
    /// True if the step succeeds without this permission.
    pub dispensable: bool,
}

/// The permissions required on the target's KMS key, if it has one.
#[derive(Clone, Debug, PartialEq)]
pub struct KmsPermission {
    /// The actions, such as `kms:Decrypt`.
    pub actions: &'static [&'static str],
    /// The service that uses the key on failoverd's behalf, such as `s3`.
    pub via: &'static str,
    /// The region of the key.
    pub region: Option<String>,
    /// A human-readable description.
    pub told: String,
}

/// A required Kubernetes permission.
#[derive(Clone, Debug, PartialEq)]
pub struct KubernetesPermission {
    /// The RBAC verb.
    pub verb: Verb,
    /// The resource with its group, such as `deployments.apps`.
    pub resource: String,
    /// True if the kind is not built into Kubernetes, so that the resource name was derived from it.
    pub guessed: bool,
    /// The objects that the permission applies to.
    pub on: ObjectSelection,
    /// True if the step succeeds without this permission.
    pub dispensable: bool,
}

impl<P: 'static> Requirement<P> {
    const fn new(kind: RequirementKind<P>) -> Self {
        Self { kind, applicability: Applicability::Always }
    }

    /// Requires IAM actions on each resource that `on` returns. An empty list means that they are not required.
    pub const fn aws(actions: &'static [&'static str], on: fn(&P) -> Vec<Arn>) -> Self {
        Self::aws_if(actions, on, |_| None)
    }

    /// Like `aws`, with a condition that a policy may add.
    pub const fn aws_if(
        actions: &'static [&'static str],
        on: fn(&P) -> Vec<Arn>,
        condition: fn(&P) -> Option<Value>,
    ) -> Self {
        Self::new(RequirementKind::Aws { actions, on, condition })
    }

    /// Requires IAM actions that do not support resource-level permissions.
    /// <https://docs.aws.amazon.com/service-authorization/latest/reference/>
    pub const fn aws_everywhere(actions: &'static [&'static str]) -> Self {
        Self::aws_everywhere_if(actions, |_| true)
    }

    /// Like `aws_everywhere`, but only for parameters that satisfy `when`.
    pub(crate) const fn aws_everywhere_if(actions: &'static [&'static str], when: fn(&P) -> bool) -> Self {
        Self::new(RequirementKind::AwsEverywhere { actions, when })
    }

    /// Requires actions on the KMS key of `subject`, which the service `via` uses in `region`.
    pub const fn kms_key(
        actions: &'static [&'static str],
        subject: &'static str,
        via: &'static str,
        region: fn(&P) -> Option<String>,
    ) -> Self {
        Self::new(RequirementKind::Key { actions, subject, via, region })
    }

    /// Requires the IAM actions that the parameters themselves list.
    pub const fn aws_declared(needs: fn(&P) -> Vec<AwsPermission>) -> Self {
        Self::new(RequirementKind::AwsDeclared(needs))
    }

    /// Requires verbs on objects of a resource, given with its group: `deployments.apps`.
    pub const fn kubernetes(
        verbs: &'static [Verb],
        resource: &'static str,
        on: fn(&P) -> Vec<ObjectSelection>,
    ) -> Self {
        Self::new(RequirementKind::Kubernetes { verbs, resource, on })
    }

    /// Like `kubernetes`, for a resource that the parameters name.
    pub const fn kubernetes_named(verbs: &'static [Verb], on: fn(&P) -> (ResourceType, ObjectSelection)) -> Self {
        Self::new(RequirementKind::KubernetesNamed { verbs, on })
    }

    /// Declares a server that is called. AWS and Kubernetes API servers are derived from the permissions instead.
    pub const fn call(server: fn(&P) -> Endpoint) -> Self {
        Self::new(RequirementKind::Call(server))
    }

    /// Like `call`, for a list of servers.
    pub(crate) const fn calls(servers: fn(&P) -> Vec<Endpoint>) -> Self {
        Self::new(RequirementKind::Calls(servers))
    }

    /// Declares a requirement that only an operator can check.
    pub const fn manual(text: &'static str) -> Self {
        Self::new(RequirementKind::Manual(text))
    }

    /// Marks the requirement as conditional on the parameters that `condition` describes.
    pub const fn conditional(self, condition: &'static str) -> Self {
        Self { applicability: Applicability::Conditional(condition), ..self }
    }

    /// Marks the requirement as optional: it is needed only for `purpose`, not for the step itself.
    pub const fn optional(self, purpose: &'static str) -> Self {
        Self { applicability: Applicability::Optional(purpose), ..self }
    }

    /// Describes the requirement as parts of a sentence.
    fn describe(&self) -> Vec<String> {
        let parts = match &self.kind {
            RequirementKind::Aws { actions, .. } | RequirementKind::AwsEverywhere { actions, .. } => quoted(actions),
            RequirementKind::Key { actions, subject, .. } => describe_key(actions, subject),
            RequirementKind::Kubernetes { verbs, resource, .. } => describe_verbs(verbs, Some(resource)),
            RequirementKind::KubernetesNamed { verbs, .. } => describe_verbs(verbs, None),
            RequirementKind::AwsDeclared(_) => vec!["the permissions that the step names".to_owned()],
            RequirementKind::Call(_) | RequirementKind::Calls(_) => Vec::new(),
            RequirementKind::Manual(text) => vec![(*text).to_owned()],
        };
        self.applicability.qualify(parts)
    }
}

impl Applicability {
    fn qualify(self, parts: Vec<String>) -> Vec<String> {
        match self {
            Self::Always => parts,
            Self::Conditional(text) | Self::Optional(text) => vec![format!("{} ({text})", join_with_and(&parts))],
        }
    }
}

fn quoted(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| format!("`{name}`")).collect()
}

fn describe_key(actions: &[&str], subject: &str) -> Vec<String> {
    vec![format!("{} on the KMS key of {subject}", join_with_and(&quoted(actions)))]
}

fn describe_verbs(verbs: &[Verb], resource: Option<&str>) -> Vec<String> {
    let verbs: Vec<&str> = verbs.iter().map(|verb| verb.as_str()).collect();
    let resource = resource.map_or_else(|| "its resource".to_owned(), |resource| format!("`{resource}`"));
    vec![format!("{} on {resource}", join_with_and(&quoted(&verbs)))]
}

/// Joins parts as `a`, `a and b` or `a, b and c`.
fn join_with_and(parts: &[String]) -> String {
    match parts {
        [] => String::new(),
        [part] => part.clone(),
        [init @ .., last] => {
            // Add a serial comma if a part contains "and" itself.
            let comma = if parts.iter().any(|part| part.contains(" and ")) { "," } else { "" };
            format!("{}{comma} and {last}", init.join(", "))
        }
    }
}

/// Describes an action's requirements. Returns `None` if they depend on what the step does.
pub fn describe_requirements<P: RequiredPermissions>() -> Option<String> {
    let mut parts = Vec::new();
    for requirement in P::NEEDS {
        parts.extend(requirement.describe());
    }
    if parts.is_empty() { None } else { Some(join_with_and(&parts)) }
}

/// Returns true if an action with these parameters calls AWS.
pub fn calls_aws<P: RequiredPermissions>() -> bool {
    P::NEEDS.iter().any(|requirement| {
        matches!(
            requirement.kind,
            RequirementKind::Aws { .. }
                | RequirementKind::AwsEverywhere { .. }
                | RequirementKind::AwsDeclared(_)
                | RequirementKind::Key { .. }
        )
    })
}

impl Requirements {
    /// Collects the requirements of `parameters`, which call AWS in `region`.
    pub fn for_parameters<P: RequiredPermissions>(parameters: &P, region: Option<&str>) -> Self {
        let mut requirements = Self::default();
        for requirement in P::NEEDS {
            requirements.add(requirement, parameters);
        }
        requirements.add_api_servers(region);
        requirements
    }

    /// Adds the servers that the permissions imply.
    fn add_api_servers(&mut self, region: Option<&str>) {
        let mut services: Vec<&str> = self
            .aws
            .iter()
            .filter(|requirement| !requirement.dispensable)
            .filter_map(|requirement| Some(requirement.action.split_once(':')?.0))
            .collect();
        services.dedup();
        if let Some(region) = region {
            let api = |service: &str| Endpoint::Aws { service: service.to_owned(), region: region.to_owned() };
            self.calls.extend(services.into_iter().map(api));
        }
        for requirement in self.kubernetes.iter().filter(|requirement| !requirement.dispensable) {
            let server = Endpoint::Kubernetes(requirement.on.cluster.clone());
            if !self.calls.contains(&server) {
                self.calls.push(server);
            }
        }
    }

    fn add<P: 'static>(&mut self, requirement: &Requirement<P>, parameters: &P) {
        let optional = matches!(requirement.applicability, Applicability::Optional(_));
        match &requirement.kind {
            RequirementKind::Aws { actions, on, condition } => {
                let on = on(parameters);
                if !on.is_empty() {
                    self.add_actions(actions, Some(on), condition(parameters), optional);
                }
            }
            RequirementKind::AwsEverywhere { actions, when } => {
                if when(parameters) {
                    self.add_actions(actions, None, None, optional);
                }
            }
            RequirementKind::AwsDeclared(needs) => self.aws.extend(needs(parameters)),
            RequirementKind::Key { actions, via, region, .. } => {
                self.keys.push(KmsPermission {
                    actions,
                    via,
                    region: region(parameters),
                    told: requirement.describe().concat(),
                });
            }
            RequirementKind::Kubernetes { verbs, resource, on } => {
                for on in on(parameters) {
                    let plural = ResourceType { resource: (*resource).to_owned(), cluster_wide: false, guessed: false };
                    self.add_verbs(verbs, &plural, &on, optional);
                }
            }
            RequirementKind::KubernetesNamed { verbs, on } => {
                let (resource, on) = on(parameters);
                self.add_verbs(verbs, &resource, &on, optional);
            }
            RequirementKind::Call(server) => self.calls.push(server(parameters)),
            RequirementKind::Calls(servers) => self.calls.extend(servers(parameters)),
            RequirementKind::Manual(_) => {}
        }
    }

    fn add_actions(&mut self, actions: &[&str], on: Option<Vec<Arn>>, condition: Option<Value>, optional: bool) {
        self.aws.extend(actions.iter().map(|&action| AwsPermission {
            action: action.to_owned(),
            on: on.clone(),
            condition: condition.clone(),
            dispensable: optional,
        }));
    }

    fn add_verbs(&mut self, verbs: &[Verb], kind: &ResourceType, on: &ObjectSelection, optional: bool) {
        let requirement = |verb: &Verb| KubernetesPermission {
            verb: *verb,
            resource: kind.resource.clone(),
            guessed: kind.guessed,
            on: on.clone(),
            dispensable: optional,
        };
        self.kubernetes.extend(verbs.iter().map(requirement));
    }
}
