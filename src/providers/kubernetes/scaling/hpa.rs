//! The HorizontalPodAutoscaler of a workload.
//! <https://kubernetes.io/docs/tasks/run-application/horizontal-pod-autoscale/>

use std::ops::RangeInclusive;
use std::time::Instant;

use kube::api::{DynamicObject, Patch};
use kube::core::ApiResource;
use serde_json::json;

use super::target::{ScaleTarget, replica_count};
use crate::kubernetes::access_review;
use crate::kubernetes::api::cluster::MAX_LISTED_OBJECTS;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, resource, value_at};
use crate::kubernetes::gitops::reconciler::check_revert;
use crate::kubernetes::pods::controller;
use crate::sdk::action::autoscaler::{Autoscaler, AutoscalerState, Bounds};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, Denied};
use model::{Aspect, Finding};

/// The annotation that saves an autoscaler's original limits.
pub(crate) const LIMITS_ANNOTATION: &str = "failoverd/limits";

/// Uses version 1, which old and new clusters serve and which preserves the fields of later versions.
fn hpa_resource() -> ApiResource {
    resource("autoscaling", "v1", "HorizontalPodAutoscaler", "horizontalpodautoscalers")
}

fn bounds(autoscaler: &DynamicObject) -> Bounds {
    Bounds { min: replica_count(autoscaler, "/spec/minReplicas"), max: replica_count(autoscaler, "/spec/maxReplicas") }
}

/// Finds the workload's autoscaler. One that KEDA owns is ignored, because the ScaledObject controls its limits.
async fn find_autoscaler(scale: &ScaleTarget, deadline: Instant) -> Result<Option<DynamicObject>, Failure> {
    let ScaleTarget { cluster, kind, object_ref, .. } = scale;
    let hpas = match cluster
        .list(&hpa_resource(), object_ref.namespace.as_deref(), None, MAX_LISTED_OBJECTS, deadline)
        .await
    {
        // The API group is disabled.
        Err(failure) if failure.kind == FailureKind::Missing => return Ok(None),
        hpas => hpas?,
    };
    Ok(hpas.into_iter().find(|hpa| {
        let target = value_at(hpa, "/spec/scaleTargetRef");
        target["kind"] == *kind.kind
            && target["name"] == *object_ref.name
            && !matches!(controller(hpa), Some(("ScaledObject", _)))
    }))
}

/// Returns the reason why an autoscaler with these limits would undo the step, if it would.
pub(crate) async fn limits_conflict(
    scale: &ScaleTarget,
    limits: RangeInclusive<i64>,
    deadline: Instant,
) -> Option<String> {
    let (min, max) = limits.into_inner();
    let count = scale.replicas;
    if count > max || (scale.exact && count < min) {
        return Some(format!("it would set {count} replicas back to its limits of {min}-{max}: remove `keep_limits`"));
    }
    if !scale.exact || scale.keep_limits || count <= min {
        return None;
    }
    let workload = scale.cluster.get(&scale.kind, &scale.object_ref, deadline).await.ok()?;
    (count > replica_count(&workload, "/spec/replicas").into())
        .then(|| format!("it would scale in to {min}, because `exact` does not raise its minimum: remove `exact`"))
}

/// Checks whether the autoscaler would undo a step that does not raise its minimum.
pub(crate) async fn check_autoscaler(scale: &ScaleTarget, deadline: Instant) -> Option<Finding> {
    // An autoscaler is inactive while its workload has no replicas.
    if scale.replicas == 0 || !(scale.keep_limits || scale.exact) {
        return None;
    }
    // Without `keep_limits`, a failure is reported with the limits. With it, the permission is optional.
    let autoscaler = find_autoscaler(scale, deadline).await.ok()??;
    let Bounds { min, max } = bounds(&autoscaler);
    let (min, max, count) = (i64::from(min), i64::from(max), scale.replicas);
    let limits = if scale.keep_limits { min..=max } else { min.min(count)..=max.max(count) };
    let subject = format!("HorizontalPodAutoscaler {}", ObjectRef::from_object(&autoscaler));
    Some(Finding::from_problem(subject, Aspect::Serves, limits_conflict(scale, limits, deadline).await))
}

/// The HorizontalPodAutoscaler of a workload.
pub(super) struct Hpa(pub(super) ScaleTarget);

impl Autoscaler for Hpa {
    type Handle = DynamicObject;
    const LEAST: i32 = 1;

    async fn find(&self, deadline: Instant) -> Result<Option<AutoscalerState<DynamicObject>>, Failure> {
        Ok(find_autoscaler(&self.0, deadline).await?.map(|hpa| AutoscalerState {
            name: format!("HorizontalPodAutoscaler {}", ObjectRef::from_object(&hpa)),
            bounds: bounds(&hpa),
            scales_in: true,
            note: markers::annotation(&hpa.metadata, LIMITS_ANNOTATION).map(str::to_owned),
            handle: hpa,
        }))
    }

    async fn set(
        &self,
        context: &ActionContext,
        hpa: &DynamicObject,
        to: Bounds,
        note: &str,
        deadline: Instant,
    ) -> Result<Result<(), Failure>, Denied> {
        let write = async {
            markers::check_epoch(context, hpa)?;
            let metadata = markers::patch_metadata(context, hpa, &[(LIMITS_ANNOTATION, note)])?;
            let spec = json!({ "minReplicas": to.min, "maxReplicas": to.max });
            let patch = Patch::Merge(json!({ "metadata": metadata, "spec": spec }));
            self.0.cluster.patch_object(context, &hpa_resource(), &ObjectRef::from_object(hpa), &patch, deadline).await
        };
        write.await.map(|_| Ok(())).or_else(|error| error.into_failure().map(Err))
    }

    async fn rivals(&self, hpa: &DynamicObject, deadline: Instant) -> Vec<Finding> {
        let ScaleTarget { cluster, replicas, exact, .. } = &self.0;
        let Bounds { min, max } = bounds(hpa);
        let changes = [("minReplicas", *exact || *replicas > min.into()), ("maxReplicas", *replicas > max.into())];
        let fields: Vec<&str> = changes.iter().filter(|(_, changes)| *changes).map(|(field, _)| *field).collect();
        let permission = access_review::check_patch_permission(cluster, &hpa_resource(), hpa, deadline).await;
        std::iter::once(permission).chain(check_revert(cluster, hpa, &fields, deadline).await).collect()
    }
}
