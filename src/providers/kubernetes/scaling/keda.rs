//! Prevents KEDA from undoing a scale by updating the workload's ScaledObject.
//!
//! KEDA overwrites the limits of the HorizontalPodAutoscaler that it owns, and scales to and from zero on its own.
//! <https://keda.sh/docs/latest/reference/scaledobject-spec/>

use std::fmt;
use std::time::{Duration, Instant};

use kube::api::{DynamicObject, Patch};
use kube::core::ApiResource;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::hpa::{Hpa, LIMITS_ANNOTATION, limits_conflict};

use super::target::{AUTOSCALED, ScaleTarget};
use crate::kubernetes::access_review;
use crate::kubernetes::api::cluster::{Cluster, MAX_LISTED_OBJECTS};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, resource, value_at};
use crate::kubernetes::gitops::reconciler::check_revert;
use crate::sdk::action::autoscaler::count_before;
use crate::sdk::action::autoscaler::release::OwnerMinimum;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{Action, ActionContext, ActionResult, AnyAction, Denied, ReadyContext};
use model::{Applied, Aspect, Finding, Observed, Readiness, Verified};

const PAUSED_REPLICAS: &str = "autoscaling.keda.sh/paused-replicas";
/// The failure code used when it cannot be determined whether KEDA is installed.
const DISCOVERY_FAILED: &str = "DiscoveryFailed";
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(4);
const DEFAULT_MAX_REPLICAS: i64 = 100;

fn scaled_object_resource() -> ApiResource {
    resource("keda.sh", "v1alpha1", "ScaledObject", "scaledobjects")
}

/// The replica limits of a ScaledObject. `None` means that the key is not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Limits {
    min: Option<i64>,
    max: Option<i64>,
    /// While no trigger is active, KEDA scales to this and ignores `min`.
    idle: Option<i64>,
    /// If set, KEDA pins the workload to this count and ignores the other limits.
    paused_at: Option<i64>,
}

impl Limits {
    fn from_object(object: &DynamicObject) -> Self {
        Self {
            min: value_at(object, "/spec/minReplicaCount").as_i64(),
            max: value_at(object, "/spec/maxReplicaCount").as_i64(),
            idle: value_at(object, "/spec/idleReplicaCount").as_i64(),
            paused_at: markers::annotation(&object.metadata, PAUSED_REPLICAS).and_then(|text| text.parse().ok()),
        }
    }

    /// Returns the minimum and maximum replica count that KEDA allows.
    fn range(self) -> (i64, i64) {
        let unpaused = (self.idle.or(self.min).unwrap_or(0), self.max.unwrap_or(DEFAULT_MAX_REPLICAS));
        self.paused_at.map_or(unpaused, |count| (count, count))
    }

    fn fields(self) -> [(&'static str, Option<i64>); 3] {
        [("minReplicaCount", self.min), ("maxReplicaCount", self.max), ("idleReplicaCount", self.idle)]
    }

    /// Returns the limits with the original minimum. A raised maximum stays, and so does the end of a pause.
    fn released(self, original: Self, at_least: i64) -> Self {
        if self == original || self.paused_at.is_some() {
            self
        } else if original.idle.or(original.min).unwrap_or(0) >= at_least {
            Self { min: original.min, idle: original.idle, ..self }
        } else {
            Self { min: self.min.min(original.min.max(Some(at_least))), ..self }
        }
    }

    /// Returns limits that preserve `count` replicas. With `exact`, restores the original limits as far as `count`
    /// allows.
    fn adjusted_for(self, original: Self, count: i64, exact: bool) -> Self {
        let with_min = |base: Self, min: i64| Self {
            min: Some(min),
            max: if base.max.unwrap_or(DEFAULT_MAX_REPLICAS) < count { Some(count) } else { base.max },
            idle: None,
            paused_at: None,
        };
        match (exact, original.min.unwrap_or(0)) {
            // Only pausing prevents an active trigger from starting a stopped workload.
            (true, _) if count == 0 || original.paused_at.is_some() => Self { paused_at: Some(count), ..original },
            (true, 0) => with_min(original, count),
            (true, min) => with_min(original, min.min(count)),
            (false, _) if self.range().0 >= count => self,
            (false, min) => with_min(self, min.max(count)),
        }
    }
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.paused_at, self.range()) {
            (Some(count), _) => write!(f, "paused at {count}"),
            (None, (min, max)) => write!(f, "{min}-{max}"),
        }
    }
}

/// The annotation that saves the original limits. It is outdated once another writer has changed the limits.
#[derive(Serialize, Deserialize)]
struct SavedLimits {
    #[serde(rename = "owners")]
    original: Limits,
    written: Limits,
}

struct ScaledObject {
    object: DynamicObject,
    limits: Limits,
    /// The limits before failoverd first changed them.
    original: Limits,
}

impl ScaledObject {
    fn new(object: DynamicObject) -> Self {
        let limits = Limits::from_object(&object);
        let saved = markers::annotation(&object.metadata, LIMITS_ANNOTATION)
            .and_then(|text| serde_json::from_str::<SavedLimits>(text).ok());
        let original = saved.filter(|saved| saved.written == limits).map_or(limits, |saved| saved.original);
        Self { object, limits, original }
    }

    fn name(&self) -> String {
        format!("KEDA ScaledObject {}", ObjectRef::from_object(&self.object))
    }
}

/// True if a scale may proceed after this lookup failure: listing is forbidden, or KEDA discovery failed. Most
/// workloads have no ScaledObject.
fn is_tolerable(failure: &Failure) -> bool {
    failure.kind == FailureKind::Denied || failure.code.as_deref() == Some(DISCOVERY_FAILED)
}

async fn find_scaled_object(scale: &ScaleTarget, deadline: Instant) -> Result<Option<ScaledObject>, Failure> {
    let ScaleTarget { cluster, kind, object_ref, .. } = scale;
    let list = async {
        let installed = cluster
            .serves(&scaled_object_resource().api_version, deadline.min(Instant::now() + DISCOVERY_TIMEOUT))
            .await;
        if !installed.map_err(|failure| failure.with_code(Some(DISCOVERY_FAILED)))? {
            return Ok(Vec::new());
        }
        cluster
            .list(&scaled_object_resource(), object_ref.namespace.as_deref(), None, MAX_LISTED_OBJECTS, deadline)
            .await
    };
    let objects = match list.await {
        Err(Failure { kind: FailureKind::Missing, .. }) => return Ok(None),
        objects => objects?,
    };
    let targets_workload = |object: &DynamicObject| {
        let target = value_at(object, "/spec/scaleTargetRef");
        let target_kind = target["kind"].as_str().unwrap_or("Deployment");
        target_kind.eq_ignore_ascii_case(&kind.kind) && target["name"] == *object_ref.name
    };
    Ok(objects.into_iter().find(targets_workload).map(ScaledObject::new))
}

/// The autoscaler of a workload, whichever kind it is.
pub(super) struct HpaOrKeda(pub(super) Hpa);

impl OwnerMinimum for HpaOrKeda {
    async fn owner_minimum(&self, deadline: Instant) -> Result<Option<i32>, Failure> {
        match find_scaled_object(&self.0.0, deadline).await {
            Ok(Some(ScaledObject { original, .. })) => {
                Ok(original.paused_at.or(original.min).and_then(|count| count.try_into().ok()))
            }
            Err(failure) if !is_tolerable(&failure) => Err(failure),
            Ok(None) | Err(_) => self.0.owner_minimum(deadline).await,
        }
    }
}

/// What a step does to the limits of a ScaledObject.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LimitsGoal {
    /// They keep the step's count.
    KeepCount,
    /// The owner's minimum returns, but no lower than the step's count.
    Release,
}

/// Wraps a scale action so that it also updates the workload's ScaledObject, if there is one.
pub(crate) struct WithKeda {
    pub(crate) action: Box<dyn AnyAction>,
    pub(crate) scale: ScaleTarget,
    pub(crate) goal: LimitsGoal,
}

impl WithKeda {
    fn desired_limits(&self, scaled_object: &ScaledObject) -> Limits {
        let ScaleTarget { replicas, exact, keep_limits, .. } = self.scale;
        let ScaledObject { limits, original, .. } = *scaled_object;
        match self.goal {
            _ if keep_limits => limits,
            LimitsGoal::KeepCount => limits.adjusted_for(original, replicas, exact),
            LimitsGoal::Release => limits.released(original, replicas),
        }
    }

    /// Returns the ScaledObject and its new limits if they need to change.
    async fn pending_change(&self, context: &ActionContext) -> Result<Option<(ScaledObject, Limits)>, Failure> {
        if self.scale.keep_limits {
            return Ok(None);
        }
        let scaled_object = find_scaled_object(&self.scale, call_deadline(context, READ_TIMEOUT)).await?;
        Ok(scaled_object
            .map(|scaled_object| (self.desired_limits(&scaled_object), scaled_object))
            .filter(|(desired, scaled_object)| *desired != scaled_object.limits)
            .map(|(desired, scaled_object)| (scaled_object, desired)))
    }

    /// True if the scale may proceed despite missing permissions. Starting pods is still useful, but a stop that KEDA
    /// may undo is not a fence.
    fn can_proceed_after(&self, failure: &Failure) -> bool {
        failure.kind == FailureKind::Denied && self.scale.replicas > 0 && self.goal == LimitsGoal::KeepCount
    }

    async fn write_limits(
        &self,
        context: &ActionContext,
        scaled_object: &ScaledObject,
        desired: Limits,
    ) -> ActionResult<()> {
        markers::check_epoch(context, &scaled_object.object)?;
        let mut patch = json!({ "metadata": markers::patch_metadata(context, &scaled_object.object, &[])? });
        let saved = (desired != scaled_object.original)
            .then(|| json!(SavedLimits { original: scaled_object.original, written: desired }).to_string());
        patch["metadata"]["annotations"][LIMITS_ANNOTATION] = json!(saved);
        patch["metadata"]["annotations"][PAUSED_REPLICAS] = json!(desired.paused_at.map(|count| count.to_string()));
        for (field, value) in desired.fields() {
            patch["spec"][field] = json!(value);
        }
        let (kind, object_ref) = (scaled_object_resource(), ObjectRef::from_object(&scaled_object.object));
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        self.cluster().patch_object(context, &kind, &object_ref, &Patch::Merge(patch), deadline).await.map(drop)
    }

    async fn check_readiness(&self, scaled_object: &ScaledObject, deadline: Instant) -> Vec<Finding> {
        let desired = self.desired_limits(scaled_object);
        let is_paused =
            markers::annotation(&scaled_object.object.metadata, "autoscaling.keda.sh/paused") == Some("true");
        let (min, max) = desired.range();
        let unmet = if self.goal == LimitsGoal::Release || (is_paused && desired.paused_at.is_none()) {
            None
        } else if min == 0 && (max > 0 || self.scale.replicas > 0) {
            Some(format!("it scales to and from zero by itself ({desired}): remove `keep_limits`"))
        } else {
            limits_conflict(&self.scale, min..=max, deadline).await
        };
        let mut findings = vec![
            Finding::from_problem(scaled_object.name(), Aspect::Serves, unmet).with("limits", scaled_object.limits),
        ];
        if desired != scaled_object.limits {
            findings.push(
                access_review::check_patch_permission(
                    self.cluster(),
                    &scaled_object_resource(),
                    &scaled_object.object,
                    deadline,
                )
                .await,
            );
            let changed =
                desired.fields().into_iter().zip(scaled_object.limits.fields()).filter(|(new, old)| new != old);
            let fields: Vec<&str> = changed.map(|((field, _), _)| field).collect();
            findings.extend(check_revert(self.cluster(), &scaled_object.object, &fields, deadline).await);
        }
        findings
    }
}

impl Versioned for WithKeda {
    fn cluster(&self) -> &Cluster {
        &self.scale.cluster
    }
}

impl Action for WithKeda {
    async fn observe(&self, context: &ActionContext) -> Observed {
        let observed = self.action.observe(context).await;
        let Some((evidence, mut before)) = count_before(&observed, "only_keda") else { return observed };
        match self.pending_change(context).await {
            Ok(Some((scaled_object, desired))) => {
                (before["keda"], before[AUTOSCALED]) = (json!([scaled_object.limits, desired]), json!(true));
                let evidence =
                    format!("{evidence}; {} goes from {} to {desired}", scaled_object.name(), scaled_object.limits);
                Observed::NotDone { evidence, before }
            }
            Err(failure) if !is_tolerable(&failure) => failure.into_observed(),
            Ok(None) | Err(_) => observed,
        }
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let remark = match self.pending_change(context).await {
            Ok(None) => String::new(),
            Ok(Some((scaled_object, desired))) => match self.write_limits(context, &scaled_object, desired).await {
                Ok(()) => format!("; {} went from {} to {desired}", scaled_object.name(), scaled_object.limits),
                Err(error) => match error.into_failure()? {
                    failure if self.can_proceed_after(&failure) => {
                        format!("; {} may undo it: {failure}", scaled_object.name())
                    }
                    failure => return Ok(failure.into_applied()),
                },
            },
            Err(failure) if is_tolerable(&failure) => format!("; KEDA may undo it: {failure}"),
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        Ok(match self.action.apply(context, before).await? {
            Applied::Accepted { evidence } => Applied::Accepted { evidence: evidence + &remark },
            other => other,
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        self.action.verify(context).await
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        if let Ok([previous, written]) = <[Limits; 2]>::deserialize(&before["keda"]) {
            match find_scaled_object(&self.scale, call_deadline(context, READ_TIMEOUT)).await {
                Ok(Some(scaled_object)) if scaled_object.limits == written => {
                    if let Err(error) = self.write_limits(context, &scaled_object, previous).await {
                        return Ok(error.into_failure()?.into_applied());
                    }
                }
                Ok(_) => {}
                Err(failure) => return Ok(failure.into_not_sent()),
            }
        }
        if before["only_keda"] == true {
            let evidence = "the ScaledObject is as before, unless somebody else has changed it".to_owned();
            return Ok(Applied::Accepted { evidence });
        }
        self.action.compensate(context, before).await
    }

    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let (mut findings, scaled_object) =
            tokio::join!(self.action.ready(context), find_scaled_object(&self.scale, deadline));
        let is_unreadable = |finding: &Finding| finding.aspect == Aspect::Exists && finding.verdict != Readiness::Ready;
        match scaled_object {
            Ok(Some(scaled_object)) => findings.extend(self.check_readiness(&scaled_object, deadline).await),
            // A problem with the cluster itself is reported once.
            Err(failure) if !findings.iter().any(is_unreadable) => {
                let subject = format!("KEDA ScaledObject of {}", self.scale.object_ref);
                findings.push(Finding::unknown(subject, Aspect::Serves, failure.reason));
            }
            Ok(None) | Err(_) => {}
        }
        findings
    }

    async fn warm(&self) {
        self.action.warm().await;
    }

    fn verify_interval(&self) -> Duration {
        self.action.verify_interval()
    }

    fn is_paced(&self) -> bool {
        self.action.is_paced()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_lowers_the_minimum_and_keeps_room_for_the_load() {
        let range = |min, max| Limits { min: Some(min), max: Some(max), ..Limits::default() };
        let paused = Limits { paused_at: Some(0), ..range(1, 9) };
        for (original, at_least, expected) in
            [(range(0, 9), 0, "0-9"), (range(2, 4), 0, "2-6"), (range(2, 9), 3, "3-9"), (paused, 0, "1-9")]
        {
            let released = original.adjusted_for(original, 6, false).released(original, at_least);
            assert_eq!(released.to_string(), expected, "{original:?}");
        }
    }

    #[test]
    fn limits_preserve_count_and_restore_original() {
        let range = |min, max| Limits { min: Some(min), max: Some(max), ..Limits::default() };
        let idle = Limits { idle: Some(0), ..range(8, 9) };
        let paused = Limits { paused_at: Some(0), ..range(1, 4) };
        for (original, steps) in [
            (Limits::default(), [(6, false, "6-100"), (3, false, "6-100"), (0, true, "paused at 0")]),
            (range(1, 4), [(6, false, "6-6"), (2, true, "1-4"), (1, false, "1-4")]),
            (range(0, 4), [(0, true, "paused at 0"), (3, false, "3-4"), (2, true, "2-4")]),
            (idle, [(6, false, "8-9"), (0, true, "paused at 0"), (2, true, "2-9")]),
            (paused, [(6, false, "6-6"), (2, true, "paused at 2"), (0, true, "paused at 0")]),
        ] {
            let mut limits = original;
            for (count, exact, expected) in steps {
                limits = limits.adjusted_for(original, count, exact);
                assert_eq!(limits.to_string(), expected, "{original:?} to {count}");
                assert_eq!(limits.adjusted_for(original, count, exact), limits, "a repeated step changes nothing");
            }
        }
    }
}
