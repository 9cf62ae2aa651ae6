//! Compares the workloads that two steps scale in two regions.

use std::sync::Arc;
use std::time::Instant;

use super::stopped_workers::{self, Sighting};
use crate::ActionConfig;
#[cfg(feature = "ecs")]
use crate::aws::ecs::EcsAction;
use crate::kubernetes::KubernetesAction;
use crate::kubernetes::gitops::deploys::{Side, check_last_deploy};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::description::{Comparison, Description, Harm, Impact};
use crate::sdk::readiness::workload::{Sides, WorkloadCheck, WorkloadRole};
use model::{ActionSpec, Aspect, Finding, StepName};

/// Returns no findings for a kind of workload that does not show its release.
#[doc(hidden)]
pub async fn compare_workloads(
    subject: &str,
    (active, standby): (&ActionSpec, &ActionSpec),
    clients: &Clients,
    deadline: Instant,
) -> Vec<Finding> {
    let (Some(own), Some(other)) =
        tokio::join!(describe(active, clients, deadline), describe(standby, clients, deadline))
    else {
        return Vec::new();
    };
    Comparison { subject, aspect: Aspect::Matches, impact_of: |_| Impact::Harm(Harm::RELEASE) }.findings(own, other)
}

/// Reports a workload whose size contradicts the role of its region. Each side is a step that grows it, with the region
/// of that step, the active one first. `worker` names that step if a move may leave the workload stopped.
#[doc(hidden)]
pub async fn check_workload(
    [(active, active_region), (standby, standby_region)]: [(&ActionSpec, &str); 2],
    role: WorkloadRole,
    worker: Option<&StepName>,
    clients: &Clients,
    deadline: Instant,
) -> Vec<Finding> {
    let clients = Arc::new(clients.acting_as(active.role.as_deref()));
    let check = match (ActionConfig::from_spec(active), ActionConfig::from_spec(standby)) {
        (Ok(ActionConfig::Kubernetes(active)), Ok(ActionConfig::Kubernetes(standby))) => {
            let active = Side { region: active_region, action: &active };
            let standby = Side { region: standby_region, action: &standby };
            check_last_deploy(Sides { active, standby }, role, &clients, deadline).await
        }
        #[cfg(feature = "ecs")]
        (
            Ok(ActionConfig::Ecs(EcsAction::UpdateService(active))),
            Ok(ActionConfig::Ecs(EcsAction::UpdateService(standby))),
        ) => {
            let sides = Sides { active: &active, standby: &standby };
            crate::aws::ecs::limits::check_sizes(sides, role, &clients, deadline).await
        }
        #[cfg(feature = "autoscaling")]
        (
            Ok(ActionConfig::Autoscaling(crate::aws::autoscaling::AutoscalingAction::SetDesired(active))),
            Ok(ActionConfig::Autoscaling(crate::aws::autoscaling::AutoscalingAction::SetDesired(standby))),
        ) => {
            let sides = Sides { active: &active, standby: &standby };
            crate::aws::autoscaling::limits::check_sizes(sides, role, &clients, deadline).await
        }
        _ => WorkloadCheck::default(),
    };
    if let Some((step, activity)) = worker.filter(|_| role.is_at_rest).zip(check.activity) {
        let seen =
            Sighting { step: step.clone(), region: active_region.to_owned(), activity, has_moved: role.has_moved };
        stopped_workers::record(Sides { active, standby }, seen, &clients, deadline).await;
    }
    check.findings
}

async fn describe(spec: &ActionSpec, clients: &Clients, deadline: Instant) -> Option<Result<Description, Failure>> {
    let clients = Arc::new(clients.acting_as(spec.role.as_deref()));
    match ActionConfig::from_spec(spec).ok()? {
        ActionConfig::Kubernetes(KubernetesAction::Scale(params)) => {
            Some(crate::kubernetes::scaling::description::describe(&params, &clients, deadline).await)
        }
        #[cfg(feature = "ecs")]
        ActionConfig::Ecs(EcsAction::UpdateService(params)) => {
            Some(crate::aws::ecs::description::describe(&params, &clients, deadline).await)
        }
        _ => None,
    }
}
