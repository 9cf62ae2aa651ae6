//! Predicts how Argo CD handles a change that is not in Git.
//! <https://argo-cd.readthedocs.io/en/stable/user-guide/diffing/>
//! <https://argo-cd.readthedocs.io/en/stable/operator-manual/applicationset/Controlling-Resource-Modification/>

use std::time::Instant;

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::Value;

use super::drift::{Drift, SKIP_RECONCILE, covers, group_and_kind, matches_whole};
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::object::{ObjectRef, items, resource, value_at};
use crate::kubernetes::pods::controller;
use model::{Aspect, Finding};

/// Predicts what an Application does when this field of the object's `spec` differs from Git.
pub(crate) fn drift(application: &DynamicObject, object: &DynamicObject, field: &str) -> Drift {
    let automated = value_at(application, "/spec/syncPolicy/automated");
    let heals = automated["selfHeal"] == true && automated["enabled"] != false;
    let mut rules = items(value_at(application, "/spec/ignoreDifferences")).iter();
    if !rules.any(|rule| selects(rule, object) && ignores(rule, &["spec", field])) {
        return if heals { Drift::Reverted } else { Drift::RevertedByNextDeploy };
    }
    let options = items(value_at(application, "/spec/syncPolicy/syncOptions"));
    if options.iter().any(|option| option == "RespectIgnoreDifferences=true") {
        Drift::Kept
    } else if heals {
        Drift::RevertedByNextSync
    } else {
        Drift::RevertedByNextDeploy
    }
}

/// Group and kind are globs, and a missing group is the core group. A missing name or namespace means any.
fn selects(rule: &Value, object: &DynamicObject) -> bool {
    let text = |key: &str| rule[key].as_str().unwrap_or_default();
    let glob = |key: &str, value: &str| {
        matches_whole(&regex::escape(text(key)).replace(r"\*", ".*").replace(r"\?", "."), value)
    };
    let (group, kind) = group_and_kind(object);
    glob("group", group)
        && glob("kind", kind)
        && ["", &object.name_any()].contains(&text("name"))
        && ["", &object.namespace().unwrap_or_default()].contains(&text("namespace"))
}

/// True if the rule ignores the field at `path`. Only plain jq paths are supported. `managedFieldsManagers` does not
/// count, because failoverd manages the field after writing it.
fn ignores(rule: &Value, path: &[&str]) -> bool {
    let strings = |key: &str| items(&rule[key]).iter().filter_map(Value::as_str);
    let normalize = |jq: &str| jq.replace(['.', '[', ']', '"', '?', ' '], "");
    strings("jsonPointers").any(|pointer| covers(pointer, path))
        || strings("jqPathExpressions")
            .any(|jq| (1..=path.len()).any(|depth| normalize(jq) == normalize(&path[..depth].concat())))
}

/// Checks whether the ApplicationSet that generated an Application would remove the annotation that suspends it.
pub(crate) async fn check_application_set(
    cluster: &Cluster,
    application: &DynamicObject,
    deadline: Instant,
) -> Option<Finding> {
    let (_, name) = controller(application).filter(|(kind, _)| *kind == "ApplicationSet")?;
    let set_ref = ObjectRef { namespace: application.namespace(), name: name.to_owned() };
    let subject = format!("Argo CD ApplicationSet {set_ref}");
    let undo = format!(
        "undo the suspension of {}: add `{SKIP_RECONCILE}` to its `preservedFields.annotations`",
        application.name_any()
    );
    let kind = resource("argoproj.io", "v1alpha1", "ApplicationSet", "applicationsets");
    Some(match cluster.get(&kind, &set_ref, deadline).await {
        Ok(set) => {
            let reason = (!preserves_suspension(&set, &application.name_any())).then(|| format!("it would {undo}"));
            Finding::from_problem(subject, Aspect::Serves, reason)
        }
        Err(failure) => Finding::unknown(subject, Aspect::Serves, format!("it may {undo} ({failure})")),
    })
}

fn preserves_suspension(set: &DynamicObject, application: &str) -> bool {
    let is_ignored = |rule: &Value| {
        rule["name"].as_str().is_none_or(|name| name.is_empty() || name == application)
            && ignores(rule, &["metadata", "annotations", SKIP_RECONCILE])
    };
    items(value_at(set, "/spec/preservedFields/annotations")).iter().any(|annotation| annotation == SKIP_RECONCILE)
        || items(value_at(set, "/spec/ignoreApplicationDifferences")).iter().any(is_ignored)
        || matches!(value_at(set, "/spec/syncPolicy/applicationsSync").as_str(), Some("create-only" | "create-delete"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::drift::tests::{deployment, with_spec};
    use super::*;

    #[test]
    fn ignore_rule_applies_only_to_its_objects_and_fields() {
        for (change, expected) in [
            (json!({}), Drift::Kept),
            (json!({ "group": "*", "kind": "*" }), Drift::Kept),
            (json!({ "name": "api", "namespace": "shop" }), Drift::Kept),
            (json!({ "jsonPointers": ["/spec"] }), Drift::Kept),
            (json!({ "jsonPointers": null, "jqPathExpressions": [".spec.replicas"] }), Drift::Kept),
            (json!({ "group": null }), Drift::Reverted),
            (json!({ "kind": "StatefulSet" }), Drift::Reverted),
            (json!({ "name": "web" }), Drift::Reverted),
            (json!({ "namespace": "other" }), Drift::Reverted),
            (json!({ "jsonPointers": ["/spec/rep", "/spec/template"] }), Drift::Reverted),
            (json!({ "jsonPointers": null, "managedFieldsManagers": ["kube-controller-manager"] }), Drift::Reverted),
        ] {
            let mut rule = json!({ "group": "apps", "kind": "Deployment", "jsonPointers": ["/spec/replicas"] });
            rule.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
            let predict = |options: &[&str]| {
                let policy = json!({ "automated": { "selfHeal": true }, "syncOptions": options });
                drift(
                    &with_spec(json!({ "syncPolicy": policy, "ignoreDifferences": [rule] })),
                    &deployment(),
                    "replicas",
                )
            };
            assert_eq!(predict(&["RespectIgnoreDifferences=true"]), expected, "{change}");
            assert_eq!(predict(&[]) == Drift::RevertedByNextSync, expected == Drift::Kept, "{change}");
        }
    }

    #[test]
    fn sync_without_self_heal_reverts_at_the_next_deploy() {
        let application = with_spec(json!({ "syncPolicy": { "automated": {} } }));
        assert_eq!(drift(&application, &deployment(), "replicas"), Drift::RevertedByNextDeploy);
    }

    #[test]
    fn application_set_preserves_suspension_only_if_configured() {
        let ignoring = |rule: Value| json!({ "ignoreApplicationDifferences": [rule] });
        let pointer = "/metadata/annotations/argocd.argoproj.io~1skip-reconcile";
        for (spec, preserves) in [
            (json!({}), false),
            (json!({ "preservedFields": { "annotations": [SKIP_RECONCILE] } }), true),
            (json!({ "syncPolicy": { "applicationsSync": "create-only" } }), true),
            (json!({ "syncPolicy": { "applicationsSync": "create-update" } }), false),
            (ignoring(json!({ "jsonPointers": [pointer] })), true),
            (ignoring(json!({ "jqPathExpressions": [format!(".metadata.annotations[\"{SKIP_RECONCILE}\"]")] })), true),
            (ignoring(json!({ "name": "other", "jsonPointers": [pointer] })), false),
            (ignoring(json!({ "jsonPointers": ["/spec/syncPolicy"] })), false),
        ] {
            assert_eq!(preserves_suspension(&with_spec(spec.clone()), "shop"), preserves, "{spec}");
        }
    }
}
