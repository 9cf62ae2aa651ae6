//! Predicts whether Argo CD or Flux would revert a step's change.
//! <https://argo-cd.readthedocs.io/en/stable/user-guide/resource_tracking/>
//! <https://fluxcd.io/flux/faq/#why-are-kubectl-edits-rolled-back-by-flux>

use std::time::Instant;

use kube::ResourceExt;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::Value;

use super::drift::{Drift, SKIP_RECONCILE};
use super::owners::check_next_deploy;
use super::{argo_cd, flux};
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::markers::annotation;
use crate::kubernetes::api::object::{ObjectRef, value_at};
use crate::kubernetes::pods::controller;
use crate::kubernetes::settings::Controller;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::readiness::{NOT_PROVED, OUTLASTS_DEPLOY, SERVICE_RULE, acceptable_finding};
use model::{Aspect, Finding};

pub(crate) async fn fetch_reconciler(
    cluster: &Cluster,
    kind: Controller,
    object_ref: &ObjectRef,
    deadline: Instant,
) -> Result<(ApiResource, DynamicObject), Failure> {
    for version in kind.versions {
        if let Some((resource, _)) =
            cluster.resolve_kind(&format!("{}/{version}", kind.group), kind.kind, deadline).await?
        {
            let object = cluster.get(&resource, object_ref, deadline).await?;
            return Ok((resource, object));
        }
    }
    Err(Failure::new(FailureKind::Missing, format!("{} is not installed in this cluster", kind.product)))
}

pub(crate) fn is_suspended(object: &DynamicObject) -> bool {
    annotation(&object.metadata, SKIP_RECONCILE) == Some("true") || value_at(object, "/spec/suspend") == true
}

/// Returns the GitOps object that reconciles this object, if any.
fn reconciler_of(object: &DynamicObject) -> Option<(Controller, ObjectRef)> {
    let label = |key: &str| object.labels().get(key).map(String::as_str);
    for kind in [Controller::KUSTOMIZATION, Controller::HELM_RELEASE] {
        let group_label = |key: &str| label(&format!("{}/{key}", kind.group));
        let opted_out = kind == Controller::KUSTOMIZATION && flux::opts_out_of_kustomization(object);
        if let (Some(namespace), Some(name), false) = (group_label("namespace"), group_label("name"), opted_out) {
            return Some((kind, ObjectRef::new(namespace, name)));
        }
    }
    let tracked = annotation(&object.metadata, "argocd.argoproj.io/tracking-id").and_then(|id| id.split(':').next());
    // Helm also sets `app.kubernetes.io/instance`, so it counts only if Argo CD manages fields.
    let by_argo = object
        .managed_fields()
        .iter()
        .any(|entry| entry.manager.as_ref().is_some_and(|name| name.starts_with("argocd")));
    let common_label = if by_argo { label("app.kubernetes.io/instance") } else { None };
    let name = tracked.or(label("argocd.argoproj.io/instance")).or(common_label)?;
    let object_ref =
        name.split_once('_').map_or(ObjectRef { namespace: None, name: name.to_owned() }, |(namespace, name)| {
            ObjectRef::new(namespace, name)
        });
    Some((Controller::APPLICATION, object_ref))
}

/// True if Git defines this field of `spec`, or if there is no evidence either way.
fn is_in_git(object: &DynamicObject, field: &str) -> bool {
    let applied = object.managed_fields().iter().filter(|entry| entry.operation.as_deref() == Some("Apply"));
    let is_gitops = |manager: &str| ["argocd", "kustomize-", "helm"].iter().any(|name| manager.starts_with(name));
    let mut evidence: Vec<bool> = applied
        .filter(|entry| entry.manager.as_deref().is_some_and(is_gitops))
        .filter_map(|entry| entry.fields_v1.as_ref())
        .map(|fields| fields.0["f:spec"].get(format!("f:{field}")).is_some())
        .collect();
    let last_applied = annotation(&object.metadata, "kubectl.kubernetes.io/last-applied-configuration");
    evidence.extend(
        last_applied
            .and_then(|text| serde_json::from_str::<Value>(text).ok())
            .map(|last_applied| last_applied["spec"].get(field).is_some()),
    );
    evidence.is_empty() || evidence.contains(&true)
}

fn predict_drift(kind: Controller, reconciler: &DynamicObject, object: &DynamicObject, field: &str) -> Drift {
    if is_suspended(reconciler) {
        Drift::Kept
    } else if kind == Controller::APPLICATION {
        argo_cd::drift(reconciler, object, field)
    } else if kind == Controller::HELM_RELEASE {
        flux::helm_drift(reconciler, object, field)
    } else {
        flux::kustomization_drift(reconciler, object, field)
    }
}

/// Checks whether a controller would revert one of these fields of the object's `spec`.
pub(crate) async fn check_revert(
    cluster: &Cluster,
    object: &DynamicObject,
    fields: &[&str],
    deadline: Instant,
) -> Option<Finding> {
    let describe = |field: &str| format!("`{field}` of {}", ObjectRef::from_object(object));
    if let Some((kind, name)) = controller(object) {
        let subject_field = describe(fields.first()?);
        let reason =
            format!("it owns {subject_field} and may set it back: change the {kind} instead, with `kubernetes.apply`");
        return Some(Finding::unknown(format!("{kind} {name}"), Aspect::Serves, reason));
    }
    let Some((kind, mut object_ref)) = reconciler_of(object) else { return check_next_deploy(object, fields) };
    let fields: Vec<&str> = fields.iter().copied().filter(|field| is_in_git(object, field)).collect();
    let first = *fields.first()?;
    let subject = kind.describe(&object_ref.to_string());
    object_ref.namespace.get_or_insert_with(|| "argocd".to_owned());
    let fix = format!("put `kubernetes.suspend = {{ {} = \"{object_ref}\" }}` before this step", kind.key);
    let reconciler = match fetch_reconciler(cluster, kind, &object_ref, deadline).await {
        Ok((_, reconciler)) => reconciler,
        Err(failure) => {
            let reason = format!("it may set {} back: {fix} ({failure})", describe(first));
            return Some(Finding::unknown(subject, Aspect::Serves, reason));
        }
    };
    // Flux's root Kustomization manages itself.
    if reconciler.metadata.uid.is_some() && reconciler.metadata.uid == object.metadata.uid {
        return None;
    }
    let is_unproved = |field: &str| kind == Controller::HELM_RELEASE && flux::is_chart_unknown(object, field);
    let (worst, field) = fields
        .iter()
        .rev()
        .map(|field| (predict_drift(kind, &reconciler, object, field), field))
        .max_by_key(|(drift, field)| (*drift != Drift::Kept && !is_unproved(field), *drift))?;
    let subject_field = describe(field);
    Some(match worst {
        Drift::Kept => Finding::ready(subject, Aspect::Serves),
        Drift::RevertedByNextDeploy if is_unproved(field) => {
            let remark = format!("its next deploy may undo a move: keep `spec.{field}` out of the chart");
            let finding = Finding::ready(subject, Aspect::Serves).with_measurement("remark", remark);
            finding.with(SERVICE_RULE, OUTLASTS_DEPLOY)
        }
        Drift::Reverted if is_unproved(field) => {
            let reason = format!(
                "it would set {subject_field} back if the chart has it: list `/spec/{field}` in `driftDetection.ignore`"
            );
            Finding::ready(subject, Aspect::Serves).with_measurement(NOT_PROVED, reason)
        }
        Drift::RevertedByNextSync => {
            let reason = format!(
                "its next sync would set {subject_field} back: add the sync option `RespectIgnoreDifferences=true`, or {fix}"
            );
            Finding::unknown(subject, Aspect::Serves, reason)
        }
        Drift::RevertedByNextDeploy => {
            let reason =
                format!("its next deploy would set {subject_field} back: take `spec.{field}` out of Git, or ignore it");
            let accept_as = format!("{}:deployed", ObjectRef::from_object(object));
            acceptable_finding(subject, Aspect::Serves, &accept_as, reason).with(SERVICE_RULE, OUTLASTS_DEPLOY)
        }
        Drift::Reverted => {
            Finding::not_ready(subject, Aspect::Serves, format!("it would set {subject_field} back: {fix}"))
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubernetes::gitops::drift::tests::deployment;

    #[test]
    fn only_gitops_field_managers_reveal_git_fields() {
        for (manager, in_git) in [("kustomize-controller", false), ("argocd-controller", false), ("failoverd", true)] {
            let entry =
                json!({ "manager": manager, "operation": "Apply", "fieldsV1": { "f:spec": { "f:template": {} } } });
            let mut object = deployment();
            object.metadata.managed_fields = serde_json::from_value(json!([entry])).unwrap();
            assert_eq!(is_in_git(&object, "replicas"), in_git, "{manager}");
        }
    }
}
