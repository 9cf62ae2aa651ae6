//! Names and fields of Kubernetes objects of any kind.

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::Value;

use crate::sdk::traits::ParameterError;

/// Builds an API resource, for example `resource("apps", "v1", "Deployment", "deployments")`.
pub fn resource(group: &str, version: &str, kind: &str, plural: &str) -> ApiResource {
    let api_version = if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") };
    ApiResource {
        group: group.to_owned(),
        version: version.to_owned(),
        api_version,
        kind: kind.to_owned(),
        plural: plural.to_owned(),
    }
}

/// Returns the resource `deployments.apps`.
pub fn deployments() -> ApiResource {
    resource("apps", "v1", "Deployment", "deployments")
}

/// The namespace and name of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectRef {
    /// The namespace, or `None` for a cluster-scoped kind.
    pub namespace: Option<String>,
    /// The object's name.
    pub name: String,
}

impl ObjectRef {
    /// Creates a reference to a namespaced object.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: Some(namespace.to_owned()), name: name.to_owned() }
    }

    /// Returns the reference to a fetched object.
    pub fn from_object(object: &DynamicObject) -> Self {
        Self { namespace: object.metadata.namespace.clone(), name: object.metadata.name.clone().unwrap_or_default() }
    }
}

impl std::str::FromStr for ObjectRef {
    type Err = ParameterError;

    /// Parses `namespace/name`.
    fn from_str(text: &str) -> Result<Self, ParameterError> {
        match text.split('/').collect::<Vec<_>>()[..] {
            [namespace, name] if !namespace.is_empty() && !name.is_empty() => Ok(Self::new(namespace, name)),
            _ => Err(ParameterError::invalid(text, "of the form namespace/name")),
        }
    }
}

impl std::fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{namespace}/{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Returns the value at a JSON pointer in an object, or null.
pub fn value_at<'o>(object: &'o DynamicObject, pointer: &str) -> &'o Value {
    object.data.pointer(pointer).unwrap_or(&Value::Null)
}

/// Returns the integer at a JSON pointer, or 0 if it is absent, since Go omits zero values.
pub fn integer_at(object: &DynamicObject, pointer: &str) -> i64 {
    value_at(object, pointer).as_i64().unwrap_or(0)
}

/// Returns the elements of an array, or an empty slice for any other value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// False while the status describes an earlier version of the spec. Argo Rollouts writes the number as a string.
pub(crate) fn is_status_current(object: &DynamicObject) -> bool {
    let generation = object.metadata.generation.unwrap_or(0);
    match value_at(object, "/status/observedGeneration") {
        // Old versions of Argo Rollouts write a hash, which cannot be compared.
        Value::String(text) => text.parse().ok().is_none_or(|observed: i64| observed >= generation),
        other => other.as_i64().unwrap_or(0) >= generation,
    }
}

/// Returns the status conditions as `(type, status, reason, message)`.
pub fn conditions(object: &DynamicObject) -> impl Iterator<Item = [&str; 4]> {
    let conditions = value_at(object, "/status/conditions").as_array().map(Vec::as_slice).unwrap_or_default();
    conditions.iter().map(|condition| {
        ["type", "status", "reason", "message"].map(|key| condition.get(key).and_then(Value::as_str).unwrap_or(""))
    })
}

/// Formats the first few names on one line, followed by the number of remaining ones.
pub fn abbreviate_list<T: std::fmt::Display>(names: &[T]) -> String {
    const MAX_NAMES: usize = 5;
    let mut text = names.iter().take(MAX_NAMES).map(T::to_string).collect::<Vec<_>>().join(", ");
    if names.len() > MAX_NAMES {
        text.push_str(&format!(" and {} more", names.len() - MAX_NAMES));
    }
    text
}
