//! Would Argo CD or Flux set back what a step changes?
//! <https://argo-cd.readthedocs.io/en/stable/user-guide/resource_tracking/>
//! <https://fluxcd.io/flux/faq/#why-are-kubectl-edits-rolled-back-by-flux>

use std::time::Instant;

use kube::ResourceExt;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::Value;

use super::cluster::{Cluster, Place, at};
use super::marks::annotation;
use super::settings::Controller;
use crate::clients::{Failure, FailureKind};
use kernel::model::{Aspect, Finding};

pub(super) const SKIP: &str = "argocd.argoproj.io/skip-reconcile";

pub(super) async fn read(
    cluster: &Cluster,
    kind: Controller,
    place: &Place,
    until: Instant,
) -> Result<(ApiResource, DynamicObject), Failure> {
    for version in kind.versions {
        if let Some((resource, _)) = cluster.kind(&format!("{}/{version}", kind.group), kind.kind, until).await? {
            let object = cluster.get(&resource, place, until).await?;
            return Ok((resource, object));
        }
    }
    Err(Failure::new(FailureKind::Missing, format!("{} is not installed in this cluster", kind.product)))
}

pub(super) fn is_suspended(object: &DynamicObject) -> bool {
    annotation(&object.metadata, SKIP) == Some("true") || at(object, "/spec/suspend") == true
}

/// What keeps an object as Git has it.
fn keeper(object: &DynamicObject) -> Option<(Controller, Place)> {
    let label = |key: &str| object.labels().get(key).map(String::as_str);
    for kind in [Controller::KUSTOMIZATION, Controller::HELM_RELEASE] {
        let of = |key: &str| label(&format!("{}/{key}", kind.group));
        let is_left = annotation(&object.metadata, "kustomize.toolkit.fluxcd.io/reconcile") == Some("disabled");
        if let (Some(namespace), Some(name), false) = (of("namespace"), of("name"), is_left) {
            return Some((kind, Place::new(namespace, name)));
        }
    }
    let tracked = annotation(&object.metadata, "argocd.argoproj.io/tracking-id").and_then(|id| id.split(':').next());
    // Helm writes the last label too.
    let by_argo = object
        .managed_fields()
        .iter()
        .any(|entry| entry.manager.as_ref().is_some_and(|name| name.starts_with("argocd")));
    let name =
        tracked.or(label("argocd.argoproj.io/instance")).or(label("app.kubernetes.io/instance").filter(|_| by_argo))?;
    let place = name
        .split_once('_')
        .map_or(Place { namespace: None, name: name.to_owned() }, |(namespace, name)| Place::new(namespace, name));
    Some((Controller::APPLICATION, place))
}

/// Does Git have this field of `spec`? Where nothing tells, it may.
fn is_in_git(object: &DynamicObject, field: &str) -> bool {
    let applied = object.managed_fields().iter().filter(|entry| entry.operation.as_deref() == Some("Apply"));
    let mut said: Vec<bool> = applied
        .filter_map(|entry| entry.fields_v1.as_ref())
        .map(|fields| fields.0["f:spec"].get(format!("f:{field}")).is_some())
        .collect();
    let last = annotation(&object.metadata, "kubectl.kubernetes.io/last-applied-configuration");
    said.extend(
        last.and_then(|text| serde_json::from_str::<Value>(text).ok()).map(|last| last["spec"].get(field).is_some()),
    );
    said.is_empty() || said.contains(&true)
}

fn corrects(kind: Controller, keeper: &DynamicObject, field: &str) -> bool {
    let pointer = format!("/spec/{field}");
    let ignores = |rules: &str, key: &str| {
        let rules = at(keeper, rules).as_array().into_iter().flatten();
        rules.filter_map(|rule| rule[key].as_array()).flatten().any(|path| *path == *pointer)
    };
    if kind == Controller::APPLICATION {
        let automated = at(keeper, "/spec/syncPolicy/automated");
        return automated["selfHeal"] == true
            && automated["enabled"] != false
            && !ignores("/spec/ignoreDifferences", "jsonPointers");
    }
    kind == Controller::KUSTOMIZATION
        || (at(keeper, "/spec/driftDetection/mode") == "enabled" && !ignores("/spec/driftDetection/ignore", "paths"))
}

/// What would set this field of the object's `spec` back.
pub(super) async fn rival(cluster: &Cluster, object: &DynamicObject, field: &str, until: Instant) -> Option<Finding> {
    let what = format!("`{field}` of {}", Place::of(object));
    if let Some(owner) = object.owner_references().iter().find(|owner| owner.controller == Some(true)) {
        let reason =
            format!("it owns {what} and may set it back: change the {} instead, with `kubernetes.apply`", owner.kind);
        return Some(Finding::unknown(format!("{} {}", owner.kind, owner.name), Aspect::Serves, reason));
    }
    let (kind, mut place) = keeper(object).filter(|_| is_in_git(object, field))?;
    let subject = kind.named(&place.to_string());
    place.namespace.get_or_insert_with(|| "argocd".to_owned());
    let fix = format!("put `kubernetes.suspend = {{ {} = \"{place}\" }}` before this step", kind.key);
    Some(match read(cluster, kind, &place, until).await {
        Ok((_, keeper)) => {
            let undoes = !is_suspended(&keeper) && corrects(kind, &keeper, field);
            Finding::judged(subject, Aspect::Serves, undoes.then(|| format!("it would set {what} back: {fix}")))
        }
        Err(failure) => Finding::unknown(subject, Aspect::Serves, format!("it may set {what} back: {fix} ({failure})")),
    })
}
