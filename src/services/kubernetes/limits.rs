//! The HorizontalPodAutoscaler of a workload, and its size in another cluster.
//! <https://kubernetes.io/docs/tasks/run-application/horizontal-pod-autoscale/>

use std::sync::Arc;
use std::time::Instant;

use futures::future::BoxFuture;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use serde_json::json;

use super::cluster::{MOST_SEEN, Place, at, resource};
use super::contended::Contended;
use super::scale::Scale;
use super::{KubernetesScale, gitops, marks};
use crate::clients::{Clients, Failure};
use crate::ports::{ActionContext, AnyAction, Denied};
use crate::services::action::autoscaler::{Autoscaler, Bounds, Found, WithLimits};
use crate::services::action::count::Like;
use crate::services::action::like::Scaling;
use crate::services::action::phases::Halt;
use kernel::model::Finding;

const NOTE: &str = "failoverd/limits";

impl Scaling for KubernetesScale {
    fn action(&self, count: i32, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        let action = Box::new(Contended(Scale::new(self, count, clients)?));
        if self.keep_limits || (count == 0 && !self.exact) {
            return Ok(action);
        }
        Ok(Box::new(WithLimits {
            action,
            autoscaler: Horizontal(Scale::new(self, count, clients)?),
            count,
            exact: self.exact,
        }))
    }

    fn source(&self, like: &Like) -> String {
        let there = self.there(like);
        let (kind, _, place) = there.workload();
        let file = self.kubeconfig.as_ref().map(|path| format!(" of {}", path.display())).unwrap_or_default();
        format!("{kind} {place} in {}{file}", like.like)
    }

    fn wanted_there<'a>(
        &'a self,
        like: &'a Like,
        clients: &'a Arc<Clients>,
        until: Instant,
    ) -> BoxFuture<'a, Result<i32, Failure>> {
        Box::pin(async move {
            let there = Scale::new(&self.there(like), 0, clients).map_err(Failure::refused)?;
            Ok(replicas(&there.cluster.get(&there.kind, &there.place, until).await?, "/spec/replicas"))
        })
    }
}

/// Kubernetes' own default is 1.
fn replicas(object: &DynamicObject, pointer: &str) -> i32 {
    at(object, pointer).as_i64().and_then(|count| count.try_into().ok()).unwrap_or(1)
}

/// Version 1 is served by old and new clusters, and keeps the fields of later ones.
fn autoscalers() -> ApiResource {
    resource("autoscaling", "v1", "HorizontalPodAutoscaler", "horizontalpodautoscalers")
}

struct Horizontal(Scale);

impl Autoscaler for Horizontal {
    type Handle = DynamicObject;
    const LEAST: i32 = 1;

    async fn find(&self, until: Instant) -> Result<Option<Found<DynamicObject>>, Failure> {
        let Scale { cluster, kind, place, .. } = &self.0;
        let all = match cluster.list(&autoscalers(), place.namespace.as_deref(), None, MOST_SEEN, until).await {
            // The API group is switched off.
            Err(failure) if failure.kind == crate::clients::FailureKind::Missing => return Ok(None),
            all => all?,
        };
        let is_ours = |one: &DynamicObject| {
            let target = at(one, "/spec/scaleTargetRef");
            target["kind"] == *kind.kind && target["name"] == *place.name
        };
        Ok(all.into_iter().find(is_ours).map(|one| Found {
            name: format!("HorizontalPodAutoscaler {}", Place::of(&one)),
            bounds: Bounds { min: replicas(&one, "/spec/minReplicas"), max: replicas(&one, "/spec/maxReplicas") },
            scales_in: true,
            note: marks::annotation(&one.metadata, NOTE).map(str::to_owned),
            handle: one,
        }))
    }

    async fn set(
        &self,
        context: &ActionContext,
        seen: &DynamicObject,
        to: Bounds,
        note: &str,
        until: Instant,
    ) -> Result<Result<(), Failure>, Denied> {
        let metadata =
            match marks::ours(context, seen).and_then(|()| Ok(marks::metadata(context, seen, &[(NOTE, note)])?)) {
                Ok(metadata) => metadata,
                Err(Halt::Blind(failure)) => return Ok(Err(failure)),
                Err(Halt::Overtaken(reason)) => return Ok(Err(Failure::refused(reason))),
            };
        let patch =
            Patch::Merge(json!({ "metadata": metadata, "spec": { "minReplicas": to.min, "maxReplicas": to.max } }));
        Ok(self
            .0
            .cluster
            .patch(context, &autoscalers(), &Place::of(seen), &PatchParams::default(), &patch, until)
            .await?
            .map(drop))
    }

    async fn rivals(&self, seen: &DynamicObject, until: Instant) -> Vec<Finding> {
        gitops::rival(&self.0.cluster, seen, "minReplicas", until).await.into_iter().collect()
    }
}
