//! Finds the workloads whose move a deploy has undone.

use std::sync::Arc;
use std::time::Instant;

use kube::ResourceExt as _;
use kube::api::DynamicObject;

use super::owners::{Tool, is_scaled_by_keda};
use super::reconciler::{fetch_reconciler, is_suspended};
use crate::kubernetes::KubernetesAction;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::markers::{SIZE, annotation};
use crate::kubernetes::api::object::{ObjectRef, value_at};
use crate::sdk::clients::Clients;
use crate::sdk::config::KubernetesCluster;
use crate::sdk::readiness::workload::{Activity, Sides, WorkloadCheck, WorkloadRole};
use crate::sdk::readiness::{COMPARED, acceptable_finding};
use model::{Aspect, Finding};

/// A workload in one region. The size of a CronJob is 1, or 0 while it is suspended.
struct Workload {
    cluster: KubernetesCluster,
    object: DynamicObject,
    kind: String,
    size: i64,
}

/// A size that failoverd had set, and that a deploy has replaced.
struct Overwritten {
    size: i64,
    by: Tool,
}

impl Workload {
    /// Returns `None` if it cannot be read, which the check of its step reports.
    async fn fetch(action: &KubernetesAction, clients: &Arc<Clients>, deadline: Instant) -> Option<Self> {
        let open = |cluster: KubernetesCluster| Cluster::new(cluster, Arc::clone(clients));
        let (cluster, kind, size, object) = match action {
            KubernetesAction::Scale(params) => {
                let (kind, name) = params.workload();
                let object = open(params.cluster()).get(&kind, &name.parse().ok()?, deadline).await.ok()?;
                (params.cluster(), kind, value_at(&object, "/spec/replicas").as_i64()?, object)
            }
            KubernetesAction::Resume(params) => {
                let (kind, name) = params.object();
                let (kind, object) =
                    fetch_reconciler(&open(params.cluster()), kind, &name.parse().ok()?, deadline).await.ok()?;
                (params.cluster(), kind, i64::from(!is_suspended(&object)), object)
            }
            _ => return None,
        };
        Some(Self { cluster, object, kind: kind.kind.to_lowercase(), size })
    }

    fn field(&self) -> &'static str {
        if self.kind == "cronjob" { "suspend" } else { "replicas" }
    }

    fn overwritten(&self) -> Option<Overwritten> {
        let size = annotation(&self.object.metadata, SIZE)?.parse().ok().filter(|size| *size != self.size)?;
        Some(Overwritten { size, by: Tool::owning(&self.object, self.field())? })
    }

    fn activity(&self) -> Activity {
        let set_by_failoverd = annotation(&self.object.metadata, SIZE);
        if self.size > 0 {
            Activity::Running
        } else if self.overwritten().is_some() || is_scaled_by_keda(&self.object) {
            Activity::Idle
        } else if set_by_failoverd.is_some_and(|size| size == "0") {
            Activity::Stopped
        } else {
            Activity::StoppedByOthers
        }
    }

    /// Returns the command that gives it this size.
    fn command(&self, size: i64) -> String {
        let Self { kind, object, .. } = self;
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        let context = self.cluster.context.as_ref().map(|name| format!(" --context {name}")).unwrap_or_default();
        let change = match self.field() {
            "replicas" => format!("scale {kind}/{name} --replicas={size}"),
            _ => format!("patch {kind}/{name} -p '{{\"spec\":{{\"suspend\":{}}}}}'", size == 0),
        };
        format!("`kubectl{context} -n {namespace} {change}`")
    }

    fn finding(&self, region: &str, problem: &str, Overwritten { size, by }: &Overwritten) -> Finding {
        let (command, field) = (self.command(*size), self.field());
        self.objection(region, format!("{} has {problem}: {command}, and take `spec.{field}` out of Git", by.name()))
    }

    fn objection(&self, region: &str, reason: String) -> Finding {
        let object_ref = ObjectRef::from_object(&self.object);
        let (subject, accept_as) =
            (format!("{} {object_ref} in {region}", self.kind), format!("{object_ref}:deployed"));
        acceptable_finding(subject, Aspect::Matches, &accept_as, reason).with_measurement(COMPARED, "its size")
    }
}

/// The step that starts or grows a workload in one region.
pub(crate) struct Side<'a> {
    pub(crate) region: &'a str,
    pub(crate) action: &'a KubernetesAction,
}

/// Reports a workload to which a deploy has given the size of the other role. It is not set right: the tool owns it.
pub(crate) async fn check_last_deploy(
    Sides { active, standby }: Sides<Side<'_>>,
    WorkloadRole { is_active_only, is_at_rest, .. }: WorkloadRole,
    clients: &Arc<Clients>,
    deadline: Instant,
) -> WorkloadCheck {
    let own = Workload::fetch(active.action, clients, deadline).await;
    let activity = own.as_ref().map(Workload::activity);
    let reduced = own.and_then(|own| Some((own.overwritten().filter(|before| own.size < before.size)?, own)));
    let other = if is_active_only || reduced.is_some() {
        Workload::fetch(standby.action, clients, deadline).await
    } else {
        None
    };
    let mut findings = Vec::new();
    match reduced {
        Some((before, own)) if own.size == 0 => {
            findings.push(own.finding(active.region, "stopped it where the service runs", &before));
        }
        Some((before, own)) if other.as_ref().is_some_and(|other| own.size <= other.size) && !is_active_only => {
            findings.push(own.finding(active.region, "set it back to the size of a standby", &before));
        }
        _ => {}
    }
    if let Some(other) = other.filter(|_| is_active_only) {
        if let Some(before) = other.overwritten().filter(|before| before.size == 0) {
            findings.push(other.finding(standby.region, "started it in a standby", &before));
        } else if is_at_rest && other.size > 0 && activity == Some(Activity::Running) {
            // No move has marked it yet.
            let reason =
                format!("it runs in {} too, and may run in one region only: {}", active.region, other.command(0));
            findings.push(other.objection(standby.region, reason));
        }
    }
    WorkloadCheck { findings, activity }
}
