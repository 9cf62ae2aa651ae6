//! Kubernetes actions and probes.
//!
//! Each action has its own file. [`api::cluster`] sends the requests, [`api::conflict_retry`] retries on write
//! conflicts, [`api::markers`] stamps every written object with the epoch, and [`rollout`] reads a Deployment's rollout
//! status.

pub mod access_review;
pub mod actions;
pub mod api;
pub mod client;
pub(crate) mod gitops;
mod part;
mod pods;
pub(crate) mod probe;
pub(crate) mod probe_session;
mod probe_settings;
mod revisions;
pub mod rollout;
pub mod scaling;
pub mod settings;

use std::sync::Arc;

use self::actions::apply::Apply;
use self::actions::cordon::Cordon;
use self::actions::create_job::CreateJob;
use self::actions::delete_pods::DeletePods;
use self::actions::ready::{EndpointsReady, PodsReady};
use self::actions::restart::{RolloutRestart, RolloutStatus};
use self::actions::rollout_undo::RolloutUndo;
use self::actions::secret::WriteSecret;
use self::actions::set_env::SetEnv;
use self::actions::suspend::Suspend;
use self::actions::wait::Wait;
use self::api::conflict_retry::RetryOnConflict;
use self::api::read_only::ReadOnly;
use crate::sdk::action::capacity_mirror::build_scaling_action;
use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::KubernetesPart;
pub use probe_settings::{KubernetesProbe, NodesReady};
pub use settings::{
    KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesEndpointsReady,
    KubernetesPodsReady, KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo, KubernetesScale,
    KubernetesSecret, KubernetesSetEnv, KubernetesSuspend, KubernetesWait,
};

actions! {
    /// Kubernetes.
    KubernetesAction {
        /// Scales a Deployment, a StatefulSet or an Argo Rollout.
        Scale(KubernetesScale) = "kubernetes.scale",
        /// Stops Argo CD or Flux from setting changes back.
        Suspend(KubernetesSuspend) = "kubernetes.suspend",
        /// Lets Argo CD or Flux work again.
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
pub(crate) fn build(action: KubernetesAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    use KubernetesAction as Kind;
    Ok(api::throttle::retrying(match action {
        Kind::Scale(params) => build_scaling_action(params.replicas.clone(), params, clients)?,
        Kind::Suspend(params) => Box::new(RetryOnConflict(Suspend::new(&params, true, clients)?)),
        Kind::Resume(params) => Box::new(RetryOnConflict(Suspend::new(&params, false, clients)?)),
        Kind::SetEnv(params) => Box::new(RetryOnConflict(SetEnv::from_params(params, clients)?)),
        Kind::RolloutRestart(params) => Box::new(RetryOnConflict(RolloutRestart::from_params(params, clients)?)),
        Kind::RolloutUndo(params) => Box::new(RetryOnConflict(RolloutUndo::from_params(params, clients)?)),
        Kind::RolloutStatus(params) => Box::new(ReadOnly(RolloutStatus::from_params(params, clients)?)),
        Kind::Secret(params) => Box::new(RetryOnConflict(WriteSecret::from_params(params, clients)?)),
        Kind::Wait(params) => Box::new(ReadOnly(Wait::from_params(params, clients)?)),
        Kind::PodsReady(params) => Box::new(ReadOnly(PodsReady::new(params, clients))),
        Kind::EndpointsReady(params) => Box::new(ReadOnly(EndpointsReady::from_params(params, clients)?)),
        Kind::CreateJob(params) => Box::new(CreateJob::from_params(params, clients)?),
        Kind::Apply(params) => Box::new(RetryOnConflict(Apply::new(params, clients))),
        Kind::Cordon(params) => Box::new(RetryOnConflict(Cordon::from_params(params, clients)?)),
        Kind::DeletePods(params) => Box::new(DeletePods::from_params(params, clients)?),
    }))
}
