//! Kubernetes actions and probes.
//!
//! Each action has its own file. [`api::cluster`] sends the requests, [`api::conflict_retry`] retries on write conflicts,
//! [`creation_tags`] stamps every written object with the epoch, and [`rollout_status`] reads a Deployment's rollout
//! status.

pub mod actions;
pub mod api;
pub mod client;
mod gitops;
pub(crate) mod probe;
pub(crate) mod probe_session;
mod probe_settings;
pub mod scaling;
pub mod settings;

use std::sync::Arc;

use self::api::conflict_retry::RetryOnConflict;
use self::api::read_only::ReadOnly;
use crate::sdk::action::capacity_mirror::build_scaling_action;
use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::AnyAction;

pub use probe_settings::{KubernetesProbe, NodesReady};
pub use settings::{
    KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesEndpointsReady,
    KubernetesPodsReady, KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo, KubernetesScale,
    KubernetesSecret, KubernetesSetEnv, KubernetesSuspend, KubernetesWait,
};

pub mod access_review;
mod pods;
pub mod rollout;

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
    Ok(api::throttle::retrying(match action {
        KubernetesAction::Scale(params) => {
            build_scaling_action(params.replicas.clone(), params, clients).map_err(|error| error.to_string())?
        }
        KubernetesAction::Suspend(params) => {
            Box::new(RetryOnConflict(actions::suspend::Suspend::new(&params, true, clients)?))
        }
        KubernetesAction::Resume(params) => {
            Box::new(RetryOnConflict(actions::suspend::Suspend::new(&params, false, clients)?))
        }
        KubernetesAction::SetEnv(params) => Box::new(RetryOnConflict(actions::set_env::SetEnv::new(params, clients)?)),
        KubernetesAction::RolloutRestart(params) => {
            Box::new(RetryOnConflict(actions::restart::RolloutRestart::new(params, clients)?))
        }
        KubernetesAction::RolloutUndo(params) => {
            Box::new(RetryOnConflict(actions::rollout_undo::RolloutUndo::new(params, clients)?))
        }
        KubernetesAction::RolloutStatus(params) => {
            Box::new(ReadOnly(actions::restart::RolloutStatus::new(params, clients)?))
        }
        KubernetesAction::Secret(params) => {
            Box::new(RetryOnConflict(actions::secret::WriteSecret::new(params, clients)?))
        }
        KubernetesAction::Wait(params) => Box::new(ReadOnly(actions::wait::Wait::new(params, clients)?)),
        KubernetesAction::PodsReady(params) => Box::new(ReadOnly(actions::ready::PodsReady::new(params, clients))),
        KubernetesAction::EndpointsReady(params) => {
            Box::new(ReadOnly(actions::ready::EndpointsReady::new(params, clients)?))
        }
        KubernetesAction::CreateJob(params) => Box::new(actions::create_job::CreateJob::new(params, clients)?),
        KubernetesAction::Apply(params) => Box::new(RetryOnConflict(actions::apply::Apply::new(params, clients))),
        KubernetesAction::Cordon(params) => Box::new(RetryOnConflict(actions::cordon::Cordon::new(params, clients)?)),
        KubernetesAction::DeletePods(params) => Box::new(actions::delete_pods::DeletePods::new(params, clients)?),
    }))
}
