//! The responses of GitOps controllers to drift, and the matching of their ignore rules.

use kube::api::DynamicObject;

pub(crate) const SKIP_RECONCILE: &str = "argocd.argoproj.io/skip-reconcile";

/// A controller's response to a field that differs from Git.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Drift {
    Kept,
    /// The difference triggers no sync, but a sync for any other reason overwrites it.
    RevertedByNextSync,
    /// Nothing corrects it by itself, and no rule keeps the next deploy from overwriting it.
    RevertedByNextDeploy,
    Reverted,
}

/// True if a JSON pointer names the field at `path` or one of its ancestors.
pub(crate) fn covers(pointer: &str, path: &[&str]) -> bool {
    let keys: Vec<String> = pointer.split('/').skip(1).map(|key| key.replace("~1", "/").replace("~0", "~")).collect();
    (pointer.is_empty() || pointer.starts_with('/'))
        && keys.len() <= path.len()
        && keys.iter().zip(path).all(|(key, segment)| key == segment)
}

/// True if a regular expression matches the whole string. An invalid one matches nothing.
pub(crate) fn matches_whole(pattern: &str, text: &str) -> bool {
    regex::Regex::new(&format!("^(?:{pattern})$")).is_ok_and(|pattern| pattern.is_match(text))
}

/// Returns the API group (empty for the core group) and the kind.
pub(crate) fn group_and_kind(object: &DynamicObject) -> (&str, &str) {
    let Some(types) = &object.types else { return ("", "") };
    (types.api_version.split_once('/').map_or("", |(group, _)| group), &types.kind)
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::{Value, json};

    use super::*;

    pub(crate) fn with_spec(spec: Value) -> DynamicObject {
        serde_json::from_value(json!({ "metadata": { "name": "all" }, "spec": spec })).unwrap()
    }

    pub(crate) fn deployment() -> DynamicObject {
        let metadata = json!({ "namespace": "shop", "name": "api", "labels": { "app": "api" } });
        serde_json::from_value(json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata })).unwrap()
    }
}
