//! `kubernetes.scale`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use kube::api::{DynamicObject, Patch};
use serde_json::Value;

use super::hpa::Hpa;
use super::keda::{HpaOrKeda, LimitsGoal, WithKeda};
use super::target::{AUTOSCALED, ScaleTarget, replica_count};
use super::{hpa, quota};
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::{RetryOnConflict, Versioned};
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, abbreviate_list, integer_at, is_status_current, value_at};
use crate::kubernetes::api::read_only::as_observed;
use crate::kubernetes::gitops::reconciler::check_revert;
use crate::kubernetes::{KubernetesScale, pods};
use crate::sdk::action::autoscaler::WithAutoscalerLimits;
use crate::sdk::action::autoscaler::release::{ReleaseMinimum, ScaleToMinimum};
use crate::sdk::action::capacity_mirror::Scaling;
use crate::sdk::action::count::Like;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, AnyAction, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Diagnosing unready pods takes extra requests, which a scale that finishes within this time avoids.
const DIAGNOSE_AFTER: Duration = Duration::from_secs(3);
/// A step with less time left than this is diagnosed at once, so that its final evidence includes the reason.
const DIAGNOSE_WITHIN: Duration = Duration::from_secs(15);
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);

/// Sets the replicas of a Deployment, StatefulSet or Rollout, unless a newer epoch has written it.
/// <https://kubernetes.io/docs/reference/kubernetes-api/workload-resources/deployment-v1/>
pub struct Scale {
    target: ScaleTarget,
    clients: Arc<Clients>,
    built_at: Instant,
}

/// The replicas of a workload.
struct WorkloadState {
    desired: i64,
    ready: i64,
    /// All replicas, ready or not. Only a StatefulSet includes its terminating pods.
    total: i64,
    object: DynamicObject,
}

impl WorkloadState {
    fn evidence(&self) -> String {
        let ready = format!("{} of {} replicas are ready", self.ready, self.desired);
        match self.total - self.desired {
            _ if !is_status_current(&self.object) => format!("{ready}; its controller has not seen the change yet"),
            surplus if surplus > 0 => format!("{ready}, {surplus} are still to go"),
            _ => ready,
        }
    }
}

impl Scale {
    /// Creates the action.
    pub(crate) fn with_target(target: ScaleTarget, clients: &Arc<Clients>) -> Self {
        Self { target, clients: Arc::clone(clients), built_at: Instant::now() }
    }

    /// Reads the workload, and fails if it was written under a higher epoch than this run's.
    async fn fetch(&self, context: &ActionContext, deadline: Instant) -> ActionResult<WorkloadState> {
        let object = match self.target.cluster.get(&self.target.kind, &self.target.object_ref, deadline).await {
            Err(failure) if failure.kind == FailureKind::Unknown && self.target.kind.group != "apps" => {
                let reason = "Argo Rollouts is not installed in this cluster";
                let is_missing = matches!(
                    self.target
                        .cluster
                        .resolve_kind(&self.target.kind.api_version, &self.target.kind.kind, deadline)
                        .await,
                    Ok(None)
                );
                return Err(if is_missing { Failure::new(FailureKind::Missing, reason) } else { failure }.into());
            }
            object => object?,
        };
        markers::check_epoch(context, &object)?;
        Ok(WorkloadState {
            // The Kubernetes default.
            desired: value_at(&object, "/spec/replicas").as_i64().unwrap_or(1),
            ready: integer_at(&object, "/status/readyReplicas"),
            total: integer_at(&object, "/status/replicas"),
            object,
        })
    }

    /// True if the spec already requests the replicas.
    fn is_requested(&self, state: &WorkloadState) -> bool {
        if self.target.exact { state.desired == self.target.replicas } else { state.desired >= self.target.replicas }
    }

    /// Describes the running pods in excess of the requested count, or returns `None` if there are none.
    async fn describe_surplus(&self, state: &WorkloadState, deadline: Instant) -> Result<Option<String>, Failure> {
        let terminating = value_at(&state.object, "/status/terminatingReplicas").as_i64();
        let mut running = match pods::list_for_workload(&self.target.cluster, &state.object, deadline).await {
            Ok(pods) => pods,
            // Without permission to list pods, rely on the status. For a stop, it is proof only if it counts
            // terminating pods.
            Err(failure)
                if failure.kind == FailureKind::Denied
                    && (self.target.replicas > 0
                        || terminating.is_some()
                        || self.target.kind.kind == "StatefulSet") =>
            {
                Vec::new()
            }
            Err(failure) => return Err(failure),
        };
        running.retain(|pod| !pods::has_terminated(pod));
        if i64::try_from(running.len()).is_ok_and(|count| count <= self.target.replicas) {
            return Ok(terminating
                .filter(|count| *count > 0)
                .map(|count| format!("{count} pods are still terminating")));
        }
        running.sort_by_key(|pod| pod.metadata.deletion_timestamp.is_none());
        let names: Vec<String> = running.iter().map(|pod| ObjectRef::from_object(pod).name).collect();
        Ok(Some(format!("{} pods still run: {}", names.len(), abbreviate_list(&names))))
    }

    /// Checks whether the scale is complete and, if not, describes what it is waiting for.
    async fn check_progress(
        &self,
        context: &ActionContext,
        state: &WorkloadState,
        diagnose: bool,
    ) -> Result<Verified, Failure> {
        let evidence = state.evidence();
        let is_settled = self.is_requested(state) && is_status_current(&state.object);
        let cause = if state.ready < self.target.replicas {
            self.unready_cause(context, state, diagnose).await
        } else if !is_settled || (self.target.exact && state.total > self.target.replicas) {
            None
        } else if self.target.exact
            && let Some(surplus) = self.describe_surplus(state, call_deadline(context, READ_TIMEOUT)).await?
        {
            Some(surplus)
        } else {
            return Ok(Verified::yes(evidence));
        };
        Ok(Verified::NotYet { evidence: cause.map(|cause| format!("{evidence}; {cause}")).unwrap_or(evidence) })
    }

    /// Returns the reason why too few pods are ready.
    async fn unready_cause(&self, context: &ActionContext, state: &WorkloadState, diagnose: bool) -> Option<String> {
        if !diagnose {
            return pods::replica_failure(&state.object);
        }
        match pods::diagnose(context, &self.target.cluster, &state.object, call_deadline(context, DIAGNOSIS_TIMEOUT))
            .await
        {
            Ok(cause) => {
                if let Some((key, cause)) = Self::cause_key(context).zip(cause.as_ref()) {
                    self.clients.remember_change(&key, cause);
                }
                cause
            }
            Err(failure) => self.last_cause(context).or_else(|| Some(format!("the reason is not known: {failure}"))),
        }
    }

    fn cause_key(context: &ActionContext) -> Option<String> {
        context.run.as_ref().map(|_| format!("stalled scale {}", markers::token(context)))
    }

    /// Returns the last diagnosed cause. The step's deadline often cuts off its final poll, whose evidence is shown to
    /// operators.
    fn last_cause(&self, context: &ActionContext) -> Option<String> {
        self.clients.last_change(&Self::cause_key(context)?)
    }

    /// Writes the replicas and the epoch, unless the workload has changed since `state` was read.
    async fn set_replicas(
        &self,
        context: &ActionContext,
        state: &WorkloadState,
        replicas: i64,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let ScaleTarget { cluster, kind, object_ref, .. } = &self.target;
        let metadata = markers::patch_metadata(context, &state.object, &[(markers::SIZE, &replicas.to_string())])?;
        let patch = Patch::Merge(serde_json::json!({ "metadata": metadata, "spec": { "replicas": replicas } }));
        let updated = cluster.patch_object(context, kind, object_ref, &patch, deadline).await?;
        let version = updated.metadata.resource_version.unwrap_or_default();
        let evidence =
            format!("{object_ref} set from {} to {replicas} replicas (resourceVersion {version})", state.desired);
        Ok(Applied::Accepted { evidence })
    }
}

impl Scaling for KubernetesScale {
    fn action(&self, count: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let target = || ScaleTarget::new(self, count, clients).map_err(|error| error.to_string());
        let mut action: Box<dyn AnyAction> = Box::new(RetryOnConflict(Scale::with_target(target()?, clients)));
        if count == 0 && !self.exact {
            return Ok(action);
        }
        if !self.keep_limits {
            action = Box::new(WithAutoscalerLimits { action, autoscaler: Hpa(target()?), count, exact: self.exact });
        }
        Ok(Box::new(RetryOnConflict(WithKeda { action, scale: target()?, goal: LimitsGoal::KeepCount })))
    }

    fn autoscaled(&self, at_least: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let target = || ScaleTarget::new(self, at_least, clients).map_err(|error| error.to_string());
        if !self.exact {
            let action = Box::new(ReleaseMinimum { autoscaler: Hpa(target()?), at_least });
            return Ok(Box::new(RetryOnConflict(WithKeda { action, scale: target()?, goal: LimitsGoal::Release })));
        }
        let (autoscaler, params, clients) = (HpaOrKeda(Hpa(target()?)), self.clone(), Arc::clone(clients));
        Ok(Box::new(ScaleToMinimum { autoscaler, at_least, scale_to: move |count| params.action(count, &clients) }))
    }

    fn source(&self, like: &Like) -> String {
        let source = self.source_workload(like);
        let (kind, object_ref) = source.workload();
        let file = source.kubeconfig.as_ref().map(|path| format!(" of {}", path.display())).unwrap_or_default();
        format!("{} {object_ref} in {}{file}", kind.kind, like.like)
    }

    fn as_source(&self) -> Option<Like> {
        Some(Like { like: self.context.clone().unwrap_or_default(), ..Like::default() })
    }

    fn wanted_there<'a>(
        &'a self,
        like: &'a Like,
        clients: &'a Arc<Clients>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<i32, Failure>> {
        Box::pin(async move {
            let source = ScaleTarget::new(&self.source_workload(like), 0, clients)
                .map_err(|error| Failure::refused(error.to_string()))?;
            Ok(replica_count(&source.cluster.get(&source.kind, &source.object_ref, deadline).await?, "/spec/replicas"))
        })
    }
}

impl Versioned for Scale {
    fn cluster(&self) -> &Cluster {
        &self.target.cluster
    }
}

impl TryAction for Scale {
    async fn warm(&self) {
        self.target.cluster.warm().await;
    }

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let name = format!("{} {}", self.target.kind.kind, self.target.object_ref);
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let state = self.fetch(&context.context, deadline).await.map_err(|error| match error {
            ActionError::NotSent(failure) => finding_from_failure(&name, failure),
            fenced => Finding::not_ready(&name, Aspect::Matches, fenced.to_string()),
        })?;
        let additional = if self.is_requested(&state) { 0 } else { self.target.replicas - state.desired };
        let images = value_at(&state.object, "/spec/template/spec/containers").as_array().into_iter().flatten();
        let images: Vec<&str> = images.filter_map(|container| container["image"].as_str()).collect();
        let mut shortfall = None;
        if state.ready < state.desired {
            let cause =
                pods::diagnose(&context.context, &self.target.cluster, &state.object, deadline).await.ok().flatten();
            let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
            shortfall = Some(format!("only {} of its {} replicas are ready now{cause}", state.ready, state.desired));
        }
        let workload_finding = Finding::from_problem(&name, Aspect::Exists, shortfall)
            .with("replicas", state.desired)
            .with("images", images.join(", "))
            .with_measurement("ready", state.ready);
        let mut findings = vec![
            workload_finding,
            quota::check_capacity(&self.target.cluster, &self.target.object_ref, &state.object, additional, deadline)
                .await,
        ];
        if additional != 0 {
            findings.extend(check_revert(&self.target.cluster, &state.object, &["replicas"], deadline).await);
        }
        findings.extend(hpa::check_autoscaler(&self.target, deadline).await);
        if self.target.exact
            && let Err(failure) = self.describe_surplus(&state, deadline).await
        {
            findings.push(finding_from_failure(&format!("pods of {name}"), failure));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let state = self.fetch(context, call_deadline(context, READ_TIMEOUT)).await?;
        if !self.is_requested(&state) {
            let before = serde_json::json!({ "replicas": state.desired, "resource_version": state.object.metadata.resource_version });
            return Ok(Observed::NotDone { evidence: state.evidence(), before });
        }
        Ok(as_observed(self.check_progress(context, &state, true).await?))
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = self.fetch(context, deadline).await?;
        if self.is_requested(&state) {
            // Never scale down unless `exact` is set: the higher count may be deliberate.
            return Ok(Applied::Accepted { evidence: format!("{} replicas are asked for already", state.desired) });
        }
        self.set_replicas(context, &state, self.target.replicas, deadline).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let started = context.call_start().unwrap_or(self.built_at);
        let diagnose = started.elapsed() >= DIAGNOSE_AFTER || context.remaining() <= DIAGNOSE_WITHIN;
        let verified = match self.fetch(context, call_deadline(context, READ_TIMEOUT)).await {
            Ok(state) => self.check_progress(context, &state, diagnose).await.unwrap_or_else(Failure::into_verified),
            Err(ActionError::NotSent(failure)) => {
                let cause = self.last_cause(context).map(|cause| format!("{cause}; then ")).unwrap_or_default();
                Verified::NotYet { evidence: format!("{cause}{failure}") }
            }
            Err(error) => error.into_verified(),
        };
        if let (Verified::Yes { .. }, Some(key)) = (&verified, Self::cause_key(context)) {
            self.clients.forget_change(&key);
        }
        Ok(verified)
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let Some(replicas) = before.get("replicas").and_then(Value::as_i64) else {
            return Err(Failure::refused("it is not known how many replicas there were before").into());
        };
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = self.fetch(context, deadline).await?;
        if state.desired == replicas {
            return Ok(Applied::Accepted { evidence: format!("{replicas} replicas, as before") });
        }
        if state.desired != self.target.replicas && before[AUTOSCALED] == true {
            return Ok(Applied::Accepted { evidence: format!("its autoscaler has set {} replicas", state.desired) });
        }
        if state.desired != self.target.replicas {
            let reason = format!("somebody else has set it to {} replicas; it is left alone", state.desired);
            return Err(Failure::refused(reason).into());
        }
        self.set_replicas(context, &state, replicas, deadline).await
    }

    fn is_paced(&self) -> bool {
        true
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
