//! Kubernetes actions and probes.
//!
//! Each action has its own file. [`cluster`] sends the requests, [`contended`] retries on write conflicts,
//! [`creation_tags`] stamps every written object with the epoch, and [`rollout_status`] reads a Deployment's rollout
//! status.

pub(crate) mod probe;
mod probe_settings;
pub(crate) mod session;
pub(crate) mod settings;

use std::sync::Arc;

use self::contended::RetryOnConflict;
use self::looks::ReadOnly;
use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::action::family::actions;
use crate::services::action::like::build_scaling_action;

pub use probe_settings::{KubernetesProbe, NodesReady};
pub use settings::{
    KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesEndpointsReady,
    KubernetesPodsReady, KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo, KubernetesScale,
    KubernetesSecret, KubernetesSetEnv, KubernetesSuspend, KubernetesWait,
};

pub mod access;
pub mod apply;
mod argo_cd;
pub mod cluster;
pub mod contended;
pub mod cordon;
pub mod create_job;
pub mod delete_pods;
mod flux;
mod gitops;
mod keda;
mod limits;
mod looks;
pub mod manifests;
pub mod marks;
mod pod_resources;
mod pods;
pub(super) mod quota;
pub mod ready;
pub mod restart;
pub mod rollout;
pub mod scale;
pub mod secret;
pub mod set_env;
mod suspend;
pub(super) mod throttle;
pub mod undo;
pub mod wait;

actions! {
    /// Kubernetes.
    KubernetesAction {
        /// Scales a Deployment, a StatefulSet or an Argo Rollout.
        Scale(KubernetesScale) = "kubernetes.scale",
        /// Stops Argo CD or Flux from reverting changes.
        Suspend(KubernetesSuspend) = "kubernetes.suspend",
        /// Resumes reconciliation by Argo CD or Flux.
        Resume(KubernetesSuspend) = "kubernetes.resume",
        /// Sets and removes environment variables of a Deployment.
        SetEnv(KubernetesSetEnv) = "kubernetes.set_env",
        /// Restarts Deployments.
        RolloutRestart(KubernetesRolloutRestart) = "kubernetes.rollout_restart",
        /// Rolls a Deployment back to an earlier revision.
        RolloutUndo(KubernetesRolloutUndo) = "kubernetes.rollout_undo",
        /// Waits until the rollouts of Deployments have finished.
        RolloutStatus(KubernetesRolloutStatus) = "kubernetes.rollout_status",
        /// Writes keys of a Secret.
        Secret(KubernetesSecret) = "kubernetes.secret",
        /// Waits until an object has a condition or a value.
        Wait(KubernetesWait) = "kubernetes.wait",
        /// Waits until all pods of a namespace are ready.
        PodsReady(KubernetesPodsReady) = "kubernetes.pods_ready",
        /// Waits until Services have ready endpoints.
        EndpointsReady(KubernetesEndpointsReady) = "kubernetes.endpoints_ready",
        /// Runs the Job of a CronJob once.
        CreateJob(KubernetesCreateJob) = "kubernetes.create_job",
        /// Applies rendered manifests.
        Apply(KubernetesApply) = "kubernetes.apply",
        /// Marks nodes as unschedulable.
        Cordon(KubernetesCordon) = "kubernetes.cordon",
        /// Deletes the pods that exist now, but not their replacements.
        DeletePods(KubernetesDeletePods) = "kubernetes.delete_pods",
    }
}

/// Builds a `kubernetes.*` action.
///
/// # Errors
/// Fails if the parameters are inconsistent.
pub fn build(action: KubernetesAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    Ok(throttle::retrying(match action {
        KubernetesAction::Scale(params) => build_scaling_action(params.replicas.clone(), params, clients)?,
        KubernetesAction::Suspend(params) => Box::new(RetryOnConflict(suspend::Suspend::new(&params, true, clients)?)),
        KubernetesAction::Resume(params) => Box::new(RetryOnConflict(suspend::Suspend::new(&params, false, clients)?)),
        KubernetesAction::SetEnv(params) => Box::new(RetryOnConflict(set_env::SetEnv::new(params, clients)?)),
        KubernetesAction::RolloutRestart(params) => {
            Box::new(RetryOnConflict(restart::RolloutRestart::new(params, clients)?))
        }
        KubernetesAction::RolloutUndo(params) => Box::new(RetryOnConflict(undo::RolloutUndo::new(params, clients)?)),
        KubernetesAction::RolloutStatus(params) => Box::new(ReadOnly(restart::RolloutStatus::new(params, clients)?)),
        KubernetesAction::Secret(params) => Box::new(RetryOnConflict(secret::WriteSecret::new(params, clients)?)),
        KubernetesAction::Wait(params) => Box::new(ReadOnly(wait::Wait::new(params, clients)?)),
        KubernetesAction::PodsReady(params) => Box::new(ReadOnly(ready::PodsReady::new(params, clients))),
        KubernetesAction::EndpointsReady(params) => Box::new(ReadOnly(ready::EndpointsReady::new(params, clients)?)),
        KubernetesAction::CreateJob(params) => Box::new(create_job::CreateJob::new(params, clients)?),
        KubernetesAction::Apply(params) => Box::new(RetryOnConflict(apply::Apply::new(params, clients))),
        KubernetesAction::Cordon(params) => Box::new(RetryOnConflict(cordon::Cordon::new(params, clients)?)),
        KubernetesAction::DeletePods(params) => Box::new(delete_pods::DeletePods::new(params, clients)?),
    }))
}
