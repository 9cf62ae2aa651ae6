//! Former signatures of the Kubernetes provider.

use std::sync::Arc;
use std::time::Instant;

use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;

use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::object::ObjectRef;
use crate::kubernetes::scaling::scale::Scale;
use crate::kubernetes::scaling::target::ScaleTarget;
use crate::kubernetes::{actions, settings};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, Denied};

type WriteResult<T> = Result<Result<T, Failure>, Denied>;

fn nest<T>(result: ActionResult<T>) -> WriteResult<T> {
    result.map(Ok).or_else(|error| error.into_failure().map(Err))
}

#[doc(hidden)]
impl Cluster {
    #[deprecated = "use the `kubernetes.*` actions"]
    pub async fn patch(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        params: &PatchParams,
        patch: &Patch<serde_json::Value>,
        deadline: Instant,
    ) -> WriteResult<DynamicObject> {
        nest(self.patch_with(context, kind, object_ref, params, patch, deadline).await)
    }
    #[deprecated = "use the `kubernetes.*` actions"]
    pub async fn create(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object: &DynamicObject,
        deadline: Instant,
    ) -> WriteResult<DynamicObject> {
        nest(self.create_object(context, kind, object, deadline).await)
    }
    #[deprecated = "use the `kubernetes.*` actions"]
    pub async fn delete(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        uid: &str,
        deadline: Instant,
    ) -> WriteResult<()> {
        nest(self.delete_object(context, kind, object_ref, uid, deadline).await)
    }
}

#[doc(hidden)]
impl ObjectRef {
    #[deprecated = "use `str::parse`"]
    pub fn parse(text: &str) -> Result<Self, String> {
        text.parse::<Self>().map_err(|error| error.to_string())
    }
}

#[doc(hidden)]
impl Scale {
    #[deprecated = "use `ActionConfig::build`"]
    pub fn new(params: &settings::KubernetesScale, replicas: i32, clients: &Arc<Clients>) -> Result<Self, String> {
        let target = ScaleTarget::new(params, replicas, clients).map_err(|error| error.to_string())?;
        Ok(Self::with_target(target, clients))
    }
}

macro_rules! former_new {
    ($($module:ident::$action:ident($params:ident),)+) => {$(
        #[doc(hidden)]
        impl actions::$module::$action {
            #[deprecated = "use `ActionConfig::build`"]
            pub fn new(params: settings::$params, clients: Arc<Clients>) -> Result<Self, String> {
                Self::from_params(params, clients).map_err(|error| error.to_string())
            }
        }
    )+};
}

former_new! {
    cordon::Cordon(KubernetesCordon),
    create_job::CreateJob(KubernetesCreateJob),
    delete_pods::DeletePods(KubernetesDeletePods),
    ready::EndpointsReady(KubernetesEndpointsReady),
    restart::RolloutRestart(KubernetesRolloutRestart),
    restart::RolloutStatus(KubernetesRolloutStatus),
    rollout_undo::RolloutUndo(KubernetesRolloutUndo),
    secret::WriteSecret(KubernetesSecret),
    set_env::SetEnv(KubernetesSetEnv),
    wait::Wait(KubernetesWait),
}
