//! Predicts how Flux handles a change that is not in Git.
//! <https://fluxcd.io/flux/components/kustomize/kustomizations/#controlling-the-apply-behavior-of-resources>
//! <https://fluxcd.io/flux/components/helm/helmreleases/#drift-detection>

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::Value;

use super::drift::{Drift, covers, group_and_kind, matches_whole};
use crate::kubernetes::api::object::{items, value_at};

fn has_label_or_annotation(object: &DynamicObject, key: &str, value: &str) -> bool {
    let mut marks = [object.labels(), object.annotations()].into_iter().filter_map(|marks| marks.get(key));
    marks.any(|mark| mark.eq_ignore_ascii_case(value))
}

/// True if the object opts out of updates by its Kustomization.
pub(crate) fn opts_out_of_kustomization(object: &DynamicObject) -> bool {
    [("reconcile", "disabled"), ("ssa", "IfNotPresent"), ("ssa", "Ignore")]
        .iter()
        .any(|(key, value)| has_label_or_annotation(object, &format!("kustomize.toolkit.fluxcd.io/{key}"), value))
}

/// True if one of these ignore rules covers this field of the object's `spec`.
fn is_ignored(rules: &Value, object: &DynamicObject, field: &str) -> bool {
    items(rules).iter().any(|rule| {
        selects(&rule["target"], object)
            && items(&rule["paths"]).iter().filter_map(Value::as_str).any(|path| covers(path, &["spec", field]))
    })
}

/// Predicts what a Kustomization does when this field of the object's `spec` differs from Git. Its `spec.ignore` takes a
/// field out of both the detection of drift and the apply.
pub(crate) fn kustomization_drift(kustomization: &DynamicObject, object: &DynamicObject, field: &str) -> Drift {
    if is_ignored(value_at(kustomization, "/spec/ignore"), object, field) { Drift::Kept } else { Drift::Reverted }
}

/// True if nothing on the object shows whether its chart has this field of `spec`.
///
/// A release that is applied on the client's side, as by Helm 3, leaves no list of the chart's fields. Its controller
/// owns the defaults of the API server too, and loses a field to whoever sets it next. Only a field that it still owns,
/// with another value than the default, must come from the chart.
pub(crate) fn is_chart_unknown(object: &DynamicObject, field: &str) -> bool {
    let entries: Vec<_> =
        object.managed_fields().iter().filter(|entry| entry.manager.as_deref() == Some("helm-controller")).collect();
    let is_client_side = !entries.is_empty() && entries.iter().all(|entry| entry.operation.as_deref() != Some("Apply"));
    let mut owned = entries.iter().filter_map(|entry| entry.fields_v1.as_ref());
    let is_owned = owned.any(|fields| fields.0["f:spec"].get(format!("f:{field}")).is_some());
    let value = &object.data["spec"][field];
    let may_be_default = *value == 1 || *value == false;
    is_client_side && (!is_owned || may_be_default)
}

/// Predicts what a HelmRelease does when this field of the object's `spec` differs from the release.
pub(crate) fn helm_drift(release: &DynamicObject, object: &DynamicObject, field: &str) -> Drift {
    if has_label_or_annotation(object, "helm.toolkit.fluxcd.io/driftDetection", "disabled")
        || is_ignored(value_at(release, "/spec/driftDetection/ignore"), object, field)
    {
        Drift::Kept
    } else if value_at(release, "/spec/driftDetection/mode") == "enabled" {
        Drift::Reverted
    } else {
        Drift::RevertedByNextDeploy
    }
}

/// True if the target selects the object. Its values are regular expressions, and a missing one matches everything.
fn selects(target: &Value, object: &DynamicObject) -> bool {
    let text = |key: &str| target[key].as_str().filter(|text| !text.is_empty());
    let (group, kind) = group_and_kind(object);
    let (name, namespace) = (object.name_any(), object.namespace().unwrap_or_default());
    [("group", group), ("kind", kind), ("name", &name), ("namespace", &namespace)]
        .iter()
        .all(|(key, value)| text(key).is_none_or(|pattern| matches_whole(pattern, value)))
        && text("labelSelector").is_none_or(|selector| matches_selector(selector, object.labels()))
        && text("annotationSelector").is_none_or(|selector| matches_selector(selector, object.annotations()))
}

/// Supports only `key=value` and `key` terms. Any other term does not match, so that readiness warns.
fn matches_selector(selector: &str, pairs: &BTreeMap<String, String>) -> bool {
    selector.split(',').all(|term| match term.split_once('=') {
        Some((key, value)) => {
            pairs.get(key.trim()).is_some_and(|actual| actual == value.trim_start_matches('=').trim())
        }
        None => pairs.contains_key(term.trim()),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::drift::tests::{deployment, with_spec};
    use super::*;

    #[test]
    fn ignore_rule_applies_only_to_its_target() {
        for (target, expected) in [
            (json!(null), Drift::Kept),
            (json!({ "kind": "(Deployment|StatefulSet)", "name": "a.*", "labelSelector": "app=api" }), Drift::Kept),
            (json!({ "kind": "StatefulSet" }), Drift::Reverted),
            (json!({ "name": "ap" }), Drift::Reverted),
            (json!({ "labelSelector": "app=web" }), Drift::Reverted),
        ] {
            let ignore = json!([{ "paths": ["/spec/replicas"], "target": target }]);
            let release = with_spec(json!({ "driftDetection": { "mode": "enabled", "ignore": ignore } }));
            assert_eq!(helm_drift(&release, &deployment(), "replicas"), expected, "{target}");
            let kustomization = with_spec(json!({ "ignore": ignore }));
            assert_eq!(kustomization_drift(&kustomization, &deployment(), "replicas"), expected, "{target}");
        }
    }

    #[test]
    fn client_side_release_shows_its_chart_only_by_a_value_that_is_no_default() {
        for (operation, owned, replicas, is_unknown) in [
            ("Update", "f:template", 2, true),
            ("Update", "f:replicas", 1, true),
            ("Update", "f:replicas", 2, false),
            ("Apply", "f:replicas", 1, false),
        ] {
            let entry = json!({ "manager": "helm-controller", "operation": operation, "fieldsV1": { "f:spec": { owned: {} } } });
            let mut object = deployment().data(json!({ "spec": { "replicas": replicas } }));
            object.metadata.managed_fields = serde_json::from_value(json!([entry])).unwrap();
            assert_eq!(is_chart_unknown(&object, "replicas"), is_unknown, "{entry}, {replicas}");
        }
    }
}
