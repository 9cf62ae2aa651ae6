//! `kubernetes.scale`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use serde_json::Value;

use super::{hpa, quota};
use crate::kubernetes::api::cluster::{Cluster, ObjectRef, abbreviate_list, integer_at, is_status_current, value_at};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::gitops::drift;
use crate::kubernetes::{KubernetesScale, pods};
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use kernel::model::{Applied, Aspect, Finding, Observed, Verified};

/// The key in the saved `before` state that indicates that an autoscaler also sets the replicas.
pub(crate) const AUTOSCALED: &str = "autoscaled";
/// Diagnosing unready pods takes extra requests, which a scale that finishes within this time avoids.
const DIAGNOSE_AFTER: Duration = Duration::from_secs(3);
/// A step with less time left than this is diagnosed at once, so that its final evidence includes the reason.
const DIAGNOSE_WITHIN: Duration = Duration::from_secs(15);
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);

/// Sets the replicas of a Deployment, StatefulSet or Rollout, unless a newer epoch has written it.
/// <https://kubernetes.io/docs/reference/kubernetes-api/workload-resources/deployment-v1/>
pub struct Scale {
    pub(crate) cluster: Cluster,
    pub(crate) kind: ApiResource,
    pub(crate) object_ref: ObjectRef,
    pub(crate) replicas: i64,
    pub(crate) exact: bool,
    pub(crate) keep_limits: bool,
    clients: Arc<Clients>,
    created: Instant,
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
    ///
    /// # Errors
    /// Fails if the workload is not named as `namespace/name`.
    pub fn new(params: &KubernetesScale, replicas: i32, clients: &Arc<Clients>) -> Result<Self, String> {
        let (kind, name) = params.workload();
        Ok(Self {
            cluster: Cluster::new(params.cluster(), Arc::clone(clients)),
            kind,
            object_ref: ObjectRef::parse(name)?,
            replicas: i64::from(replicas),
            exact: params.exact,
            keep_limits: params.keep_limits,
            clients: Arc::clone(clients),
            created: Instant::now(),
        })
    }

    /// Reads the workload, and fails if it was written under a higher epoch than this run's.
    async fn fetch(&self, context: &ActionContext, deadline: Instant) -> Result<WorkloadState, FencedReadError> {
        let object = match self.cluster.get(&self.kind, &self.object_ref, deadline).await {
            Err(failure) if failure.kind == FailureKind::Unknown && self.kind.group != "apps" => {
                let reason = "Argo Rollouts is not installed in this cluster";
                let is_missing = matches!(
                    self.cluster.resolve_kind(&self.kind.api_version, &self.kind.kind, deadline).await,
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
        if self.exact { state.desired == self.replicas } else { state.desired >= self.replicas }
    }

    /// Describes the running pods in excess of the requested count, or returns `None` if there are none.
    async fn describe_surplus(&self, state: &WorkloadState, deadline: Instant) -> Result<Option<String>, Failure> {
        let terminating = value_at(&state.object, "/status/terminatingReplicas").as_i64();
        let mut running = match pods::list_for_workload(&self.cluster, &state.object, deadline).await {
            Ok(pods) => pods,
            // Without permission to list pods, rely on the status. For a stop, it is proof only if it counts
            // terminating pods.
            Err(failure)
                if failure.kind == FailureKind::Denied
                    && (self.replicas > 0 || terminating.is_some() || self.kind.kind == "StatefulSet") =>
            {
                Vec::new()
            }
            Err(failure) => return Err(failure),
        };
        running.retain(|pod| !pods::has_terminated(pod));
        if i64::try_from(running.len()).is_ok_and(|count| count <= self.replicas) {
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
        let cause = if state.ready < self.replicas {
            self.unready_cause(context, state, diagnose).await
        } else if !is_settled || (self.exact && state.total > self.replicas) {
            None
        } else if self.exact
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
        match pods::diagnose(&self.cluster, &state.object, call_deadline(context, DIAGNOSIS_TIMEOUT)).await {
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
    ) -> Result<Applied, Denied> {
        let metadata = match markers::patch_metadata(context, &state.object, &[]) {
            Ok(metadata) => metadata,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let patch = Patch::Merge(serde_json::json!({ "metadata": metadata, "spec": { "replicas": replicas } }));
        let params = PatchParams::default();
        let patched = self.cluster.patch(context, &self.kind, &self.object_ref, &params, &patch, deadline).await?;
        Ok(match patched {
            Ok(updated) => {
                let version = updated.metadata.resource_version.unwrap_or_default();
                Applied::Accepted {
                    evidence: format!(
                        "{} set from {} to {replicas} replicas (resourceVersion {version})",
                        self.object_ref, state.desired
                    ),
                }
            }
            Err(failure) => failure.into_applied(),
        })
    }
}

impl Versioned for Scale {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl Action for Scale {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let name = format!("{} {}", self.kind.kind, self.object_ref);
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let state = match self.fetch(&context.context, deadline).await {
            Ok(state) => state,
            Err(FencedReadError::Blind(failure)) => return vec![finding_from_failure(&name, failure)],
            Err(FencedReadError::Overtaken(reason)) => return vec![Finding::not_ready(name, Aspect::Matches, reason)],
        };
        let additional = if self.is_requested(&state) { 0 } else { self.replicas - state.desired };
        let images = value_at(&state.object, "/spec/template/spec/containers").as_array().into_iter().flatten();
        let images: Vec<&str> = images.filter_map(|container| container["image"].as_str()).collect();
        let mut shortfall = None;
        if state.ready < state.desired {
            let cause = pods::diagnose(&self.cluster, &state.object, deadline).await.ok().flatten();
            let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
            shortfall = Some(format!("only {} of its {} replicas are ready now{cause}", state.ready, state.desired));
        }
        let workload_finding = Finding::from_problem(&name, Aspect::Exists, shortfall)
            .with("replicas", state.desired)
            .with("images", images.join(", "))
            .with_measurement("ready", state.ready);
        let mut findings = vec![
            workload_finding,
            quota::check_capacity(&self.cluster, &self.object_ref, &state.object, additional, deadline).await,
        ];
        if additional != 0 {
            findings.extend(drift::check_revert(&self.cluster, &state.object, &["replicas"], deadline).await);
        }
        findings.extend(hpa::check_autoscaler(self, deadline).await);
        if self.exact
            && let Err(failure) = self.describe_surplus(&state, deadline).await
        {
            findings.push(finding_from_failure(&format!("pods of {name}"), failure));
        }
        findings
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let state = match self.fetch(context, call_deadline(context, READ_TIMEOUT)).await {
            Ok(state) => state,
            Err(halt) => return halt.into_observed(),
        };
        if !self.is_requested(&state) {
            let before = serde_json::json!({ "replicas": state.desired, "resource_version": state.object.metadata.resource_version });
            return Observed::NotDone { evidence: state.evidence(), before };
        }
        match self.check_progress(context, &state, true).await {
            Ok(Verified::Yes { evidence, .. }) => Observed::Done { evidence },
            Ok(Verified::NotYet { evidence } | Verified::Lost { reason: evidence }) => {
                Observed::InProgress { evidence }
            }
            Ok(Verified::Failed { reason }) => Observed::Impossible { reason },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = match self.fetch(context, deadline).await {
            Ok(state) => state,
            Err(halt) => return Ok(halt.into_not_sent()),
        };
        if self.is_requested(&state) {
            // Never scale down unless `exact` is set: the higher count may be deliberate.
            return Ok(Applied::Accepted { evidence: format!("{} replicas are asked for already", state.desired) });
        }
        self.set_replicas(context, &state, self.replicas, deadline).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let diagnose = self.created.elapsed() >= DIAGNOSE_AFTER || context.remaining() <= DIAGNOSE_WITHIN;
        let verified = match self.fetch(context, call_deadline(context, READ_TIMEOUT)).await {
            Ok(state) => self.check_progress(context, &state, diagnose).await.unwrap_or_else(Failure::into_verified),
            Err(FencedReadError::Blind(failure)) => {
                let cause = self.last_cause(context).map(|cause| format!("{cause}; then ")).unwrap_or_default();
                Verified::NotYet { evidence: format!("{cause}{failure}") }
            }
            Err(halt) => halt.into_verified(),
        };
        if let (Verified::Yes { .. }, Some(key)) = (&verified, Self::cause_key(context)) {
            self.clients.forget_change(&key);
        }
        verified
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let Some(replicas) = before.get("replicas").and_then(Value::as_i64) else {
            return Ok(Failure::refused("it is not known how many replicas there were before").into_not_sent());
        };
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let state = match self.fetch(context, deadline).await {
            Ok(state) => state,
            Err(halt) => return Ok(halt.into_not_sent()),
        };
        if state.desired == replicas {
            return Ok(Applied::Accepted { evidence: format!("{replicas} replicas, as before") });
        }
        if state.desired != self.replicas && before[AUTOSCALED] == true {
            return Ok(Applied::Accepted { evidence: format!("its autoscaler has set {} replicas", state.desired) });
        }
        if state.desired != self.replicas {
            let reason = format!("somebody else has set it to {} replicas; it is left alone", state.desired);
            return Ok(Failure::refused(reason).into_not_sent());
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
